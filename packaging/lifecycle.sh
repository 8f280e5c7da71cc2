# shellcheck shell=sh
# The steps of installing, upgrading and removing Chronos. The Debian package, the RPM and the tarball's scripts all
# call these functions. tools/dist.py copies this file into each of those scripts, and fills in the @NAMES@.

PREFIX=@PREFIX@
GLIBC=@GLIBC@
UNITS='chronos-worker.service chronos.service'
TARBALL_FILES=/usr/local/lib/chronos/installed-files
PATH=$PATH:/usr/sbin:/sbin

fail() {
    echo "chronos: $*" >&2
    exit 1
}

warn() { echo "chronos: warning: $*" >&2; }
has() { command -v "$1" >/dev/null; }
systemd_runs() { [ -d /run/systemd/system ]; }

# Applies the systemctl command $1 to the services. Debian's wrapper also obeys the host's policy-rc.d.
services() {
    systemd_runs || return 0
    tool=$(command -v deb-systemd-invoke || echo systemctl)
    # shellcheck disable=SC2086
    "$tool" "$1" $UNITS >/dev/null || warn "\"$1\" failed for the services; see: systemctl status $UNITS"
}

reload_units() {
    if systemd_runs; then
        systemctl daemon-reload || warn 'systemd did not reload its units'
    fi
}

# Creates the users and directories that the files for systemd-sysusers and systemd-tmpfiles declare.
create_users() {
    if has systemd-sysusers && has systemd-tmpfiles; then
        systemd-sysusers chronos.conf
        systemd-tmpfiles --create chronos.conf || warn 'systemd will create the directories at the next boot'
        return
    fi
    sed -n 's/^u \([^ ]*\) - "\(.*\)" \(.*\)/\1 \3 \2/p' "$PREFIX/lib/sysusers.d/chronos.conf" |
        while read -r user home comment; do
            getent passwd "$user" >/dev/null ||
                useradd --system --user-group --no-create-home --home-dir "$home" --comment "$comment" \
                    --shell "$(command -v nologin || echo /bin/false)" "$user"
        done
    sed -n 's/^d //p' "$PREFIX/lib/tmpfiles.d/chronos.conf" | while read -r path mode user group _; do
        install -d -m "$mode" -o "$user" -g "$group" "$path"
    done
}

# Refuses a system on which the program would not start, and a second kind of installation. It changes nothing.
before_install() {
    found=$(getconf GNU_LIBC_VERSION 2>/dev/null) || found=
    if [ "$(printf '%s\n' "$GLIBC" "${found#glibc }" | sort -t . -k 1,1n -k 2,2n | head -n 1)" != "$GLIBC" ]; then
        fail "this system has ${found:-no glibc}, but Chronos needs glibc $GLIBC or later." \
            'Upgrade the system, or use the container image.'
    fi
    if [ "$PREFIX" = /usr ] && [ -e "$TARBALL_FILES" ]; then
        fail 'the tarball is installed in /usr/local. Run chronos-uninstall first; it keeps the settings and the data.'
    fi
    if [ "$PREFIX" != /usr ] && [ -e /usr/bin/chronos ]; then
        fail 'a package has installed /usr/bin/chronos. Upgrade that package, or remove it first.'
    fi
}

# Runs when the new files are in place, also in an upgrade. Only running services are restarted: a node transfers
# leadership first, and jobs outlive the worker.
after_install() {
    create_users
    reload_units
    services try-restart
    if [ ! -e /etc/chronos/worker.env ]; then
        echo 'Chronos is installed but not yet configured. To replace cron on a single server, run: chronos cron enable --edition 2'
        echo 'On the first machine of a cluster, run: chronos setup first --edition 2'
        echo 'On the others, run "chronos setup node TOKEN" with a token from "chronos cluster join-token".'
    elif systemd_runs && ! systemctl is-active --quiet chronos-worker.service; then
        echo 'Chronos is configured but not running. To start it, run: systemctl enable --now chronos-worker'
        echo 'On a node, also run: systemctl enable --now chronos'
    fi
}

return_crontabs() {
    "$PREFIX/bin/chronos" cron disable --if-enabled ||
        warn 'the return of the crontabs to cron is incomplete. Unless cron is running, install and start it.'
}

migrated_crontabs() { grep -rls '^#chronos# ' /etc/crontab /etc/cron.d /var/spool/cron | tr '\n' ' '; }

# Runs before a release that cannot mirror crontabs replaces this one. The crontabs are not changed to match a backup,
# because it is not known here which backup will be restored, if any.
before_downgrade() {
    return_crontabs
    if [ -n "$(migrated_crontabs)" ]; then
        warn 'if you restore a backup, the migrated crontab entries of this host may lack their schedules.' \
            'After the restore, run: chronos migrate-cron'
    elif has cron || has crond; then
        warn 'if you restore a backup in which crontab entries of this host were migrated, they will run twice,' \
            'under cron and as schedules. To prevent that, keep chronos-worker stopped during the restore, and then run:'
        echo "  chronos schedule pause -l crontab.host=$(uname -n)" >&2
        echo 'Wait 60 seconds, and then run: systemctl start chronos-worker' >&2
    fi
}

# Runs while the files still exist, and not in an upgrade.
before_removal() {
    # The worker is still needed to end the schedules of mirrored crontabs.
    return_crontabs
    services stop
    # The entries are not restored automatically, because their schedules may have moved or been deleted.
    files=$(migrated_crontabs)
    if [ -n "$files" ]; then
        warn 'cron does not run the entries that were migrated to Chronos. To enable them again, run:'
        echo "  sed -i --follow-symlinks 's/^#chronos# //' $files" >&2
    fi
}

# Runs when the files are gone, and not in an upgrade.
after_removal() {
    reload_units
}

# Disables the services, whose unit files may be gone. The Debian package does this only when it is purged.
disable_services() {
    for unit in $UNITS; do
        rm -f /etc/systemd/system/*.wants/"$unit"
    done
}

# Jobs can outlive the worker and the installation, and they write to the worker's data directory. A keeper without
# children only holds a result, and exits once that directory is empty or gone.
jobs_run() {
    for process in /proc/[0-9]*; do
        case $(readlink "$process/exe" 2>/dev/null) in
        /var/lib/chronos-worker/* | /memfd:chronos-keeper*)
            ! grep -qsx "PPid:[[:space:]]*${process#/proc/}" /proc/[0-9]*/status || return 0
            ;;
        esac
    done
    return 1
}

# Deletes a directory, or only its content if it is a mount point.
remove_tree() {
    rm -rf --one-file-system "$1" 2>/dev/null || find "$1" -xdev -mindepth 1 -delete
}

# Deletes the settings and the data. It keeps the users, and any files that jobs have left in their home directory.
purge() {
    # shellcheck disable=SC2086
    if systemd_runs && systemctl is-active --quiet $UNITS; then
        fail "Chronos is still running, so its data was kept. Run: systemctl stop $UNITS"
    fi
    remove_tree /etc/chronos
    remove_tree /var/lib/chronos
    [ ! -d /var/lib/chronos-jobs ] || rmdir --ignore-fail-on-non-empty /var/lib/chronos-jobs
    if jobs_run; then
        warn 'keeping /var/lib/chronos-worker because jobs are still running. Remove it when they have finished.'
        # A later installation must not use the addresses and credentials of the old cluster.
        rm -rf /var/lib/chronos-worker/connection* /var/lib/chronos-worker/pki
    else
        remove_tree /var/lib/chronos-worker
    fi
}
