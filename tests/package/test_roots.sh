#!/usr/bin/env bash
# Goal: the downloads install and run on systems other than the build machine, and refuse one that is too old.
# Method: minimal Debian root file systems without systemd, compilers or development packages. No Red Hat system is
# available, so real rpm runs on Debian, and one root gets the glibc 2.34 of conda-forge's AlmaLinux 9 sysroot.
# Usage: test_roots.sh BUILD_DIR SCENARIO, after downloads.sh. tools/suite_platforms.py lists the scenarios.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/package/checks.sh
need_root
build=$1
scenario=$2
need_downloads "$build"

work=$(mktemp -d)
root=$work/root
trap 'rm -rf --one-file-system "$work"' EXIT
deb=/test/new/$(basename "$downloads"/new/*.deb)
rpm=/test/new/$(basename "$downloads"/new/*.rpm)
installer=/test/$(basename "$downloads"/new/*.tar.gz .tar.gz)/install.sh

new_root() { # RELEASE [PACKAGES]
    mkdir -p "$root/test"
    tar -x -f "$(tools/hosts.sh archive "$@")" -C "$root"
    cp -r "$downloads/new" tests/package/{checks,smoke}.sh "$root/test/"
    tar -x -f "$downloads"/new/*.tar.gz -C "$root/test"
}

smoke() { in_root --private-network --system-call-filter='~close_range' bash /test/smoke.sh "$@"; }

# Registers the root's libraries in rpm's database, with the capabilities that rpm itself finds in them.
register_libraries() {
    # shellcheck disable=SC2016
    in_root bash -ec '{
        printf "Name: system\nVersion: 1\nRelease: 1\nSummary: The libraries of this root\nLicense: none\n"
        ls /{usr/,}lib/*-linux-gnu/lib{ssl,crypto,curl,pam}.so.? 2>/dev/null | /usr/lib/rpm/elfdeps --provides |
            sed "s/^/Provides: /"
        echo "Provides: glibc = $(getconf GNU_LIBC_VERSION | cut -d " " -f 2), tzdata, /bin/sh /usr/sbin/useradd"
        echo "Provides:" /usr/bin/{getconf,grep,sed,sort}
        printf "%%description\n%%files\n"
    } >/test/system.spec
    rpmbuild --quiet -bb --define "_rpmdir /test/system" /test/system.spec
    rpm -i /test/system/*/*.rpm'
}

repack() {
    local name
    # A commit during the test must not change the packages.
    for name in first again; do
        SOURCE_DATE_EPOCH=1700000000 tools/dist.py --build "$build" --out "$work/$name" --xz-level 0 tar deb rpm >/dev/null
    done
    ok "the same build gives the same files" diff "$work"/{first,again}/SHA256SUMS
}

debian() { # RELEASE
    new_root "$1"
    ok "the installer names the missing library" refuses 'libcurl.so.4. Install' in_root "$installer"
    in_root apt-get update -q=2
    ok "apt installs the package" apt_install "$deb"
    ok "without development packages or systemd" no grep -E '^Package: (.*-dev|systemd)$' "$root/var/lib/dpkg/status"
    ok "jobs run while close_range is denied" smoke
    ok "the installer refuses to hide the package" refuses 'a package has installed' in_root "$installer"
    ok "the package is removed" in_root dpkg -r chronos
    ok "the tarball installs" in_root "$installer"
    mkdir -p "$root/var/lib/chronos"
    ok "the package is purged" in_root dpkg -P chronos
    ok "which keeps the tarball's data" test -d "$root/var/lib/chronos"
    ok "the package refuses to be hidden by it" refuses 'Run chronos-uninstall first' in_root dpkg -i "$deb"
    apt_install slapd libnss-ldapd >"$work/log" 2>&1 || { cat "$work/log"; exit 1; }
    sed -i 's/^passwd:.*/passwd: files ldap/' "$root/etc/nsswitch.conf"
    ok "jobs run as a user from LDAP" smoke ldap
}
debian12() { debian bookworm; }
debian13() { debian trixie; }

with_rpm() {
    new_root bookworm rpm,libcurl4,tzdata
    cp -r "$downloads/older" "$root/test/old"
    ok "rpm names the missing libraries" refuses 'libcurl.so.4()(64bit) is needed' in_root rpm -i "$rpm"
    ok "the root's libraries are registered" register_libraries
    ok "rpm installs the package" in_root sh -c 'rpm -i /test/old/*.rpm'
    ok "rpm upgrades it" in_root rpm -U "$rpm"
    ok "one version remains, with intact files" in_root sh -c 'rpm -V chronos && ! rpm -q chronos-0.0.1'
    rm -f "$root/etc/default/locale"
    rm -rf "$root"/etc/cron*
    echo 'LANG="en_GB.UTF-8"' >"$root/etc/locale.conf"
    ok "jobs run with Red Hat's file locations" smoke redhat
    ok "rpm removes the package" in_root rpm -e chronos
    ok "no file remains" test -z "$(find "$root/usr" -name '*chronos*')"
}

too_old() {
    local message='this system has glibc 2.31, but Chronos needs glibc 2.34 or later'
    new_root bullseye rpm,libcurl4,tzdata
    ok "the installer refuses" refuses "$message" in_root "$installer"
    ok "apt refuses" refuses 'libc6 (>= 2.34)' in_root apt-get install -y "$deb"
    ok "dpkg refuses" refuses 'pre-depends on libc6 (>= 2.34)' in_root dpkg -i "$deb"
    ok "also if it is forced" refuses "$message" in_root dpkg -i --force-depends "$deb"
    ok "the root's libraries are registered" register_libraries
    ok "rpm refuses" refuses 'glibc >= 2.34 is needed' in_root rpm -i "$rpm"
    ok "also if it is forced" refuses "$message" in_root rpm -i --nodeps "$rpm"
    ok "nothing was installed" test -z "$(find "$root/usr" -name '*chronos*')"
}

# Debian 11 has PAM 1.4 and libcurl 7.74, which are older than those of RHEL 9. It gets glibc 2.34 and OpenSSL 3.
oldest() {
    local sysroot=$work/conda/x86_64-conda-linux-gnu/sysroot libraries=$root/lib/x86_64-linux-gnu file
    if ! command -v micromamba >/dev/null || [[ $(uname -m) != x86_64 ]]; then
        echo "SKIPPED oldest: the sysroot with glibc 2.34 needs micromamba and x86-64"
        exit 77
    fi
    micromamba create -y -q -p "$work/conda" --override-channels -c conda-forge sysroot_linux-64=2.34
    new_root bullseye rpm,libcurl4,tzdata
    for file in "$sysroot"/lib64/{ld-linux-x86-64,lib{c,m,dl,pthread,resolv,rt,util,nss_{files,dns,compat}}}.so.?; do
        rm -f "$libraries/$(basename "$file" | cut -d . -f 1)"{-2.31.so,.so.?}
        cp -L "$file" "$libraries/"
    done
    ln -sf /lib/x86_64-linux-gnu/ld-linux-x86-64.so.2 "$root/lib64/"
    rm -f "$libraries/ld-2.31.so"
    cp -L /usr/lib/x86_64-linux-gnu/lib{ssl,crypto}.so.3 "$libraries/"
    ldconfig -r "$root"
    ok "the root has glibc 2.34" says 'glibc 2.34' in_root getconf GNU_LIBC_VERSION
    ok "the tarball installs" in_root "$installer"
    ok "jobs run" smoke
    # The root has only the libraries of the program, so the unit test brings its own.
    cp -L "$build/tests/test_sender" /usr/lib/x86_64-linux-gnu/lib{cmocka.so.0,jansson.so.4} "$root/test/"
    ok "notifications work" in_root --private-network -E LD_LIBRARY_PATH=/test /test/test_sender
}

run_scenario "$scenario"
