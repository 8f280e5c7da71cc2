#!/usr/bin/env bash
# Boots disposable Debian 12 hosts with systemd, for `make test-package` and for trying the package.
#
#   tools/hosts.sh init DEB [PACKAGE...]   prepare the network and the image, with more packages such as cron
#   tools/hosts.sh fetch PACKAGE...        download each package, with what the hosts lack for it, to /shared/PACKAGE
#   tools/hosts.sh up N...                 boot the hosts serverN at 10.0.0.N; a new host has DEB in /root
#   tools/hosts.sh run N [COMMAND]         run a shell command as root on a host, or open a shell
#   tools/hosts.sh outside PROGRAM...      run a program of this machine on the hosts' network, at 10.0.0.254
#   tools/hosts.sh is-off N                succeed if the host has finished shutting down
#   tools/hosts.sh kill N...               cut the power; `up` boots the host again
#   tools/hosts.sh clone N M               copy the disk of a host that is off to a new host, with its own name and address
#   tools/hosts.sh destroy N...            also erase the disk
#   tools/hosts.sh down                    destroy all hosts and the network
#
# The hosts reach only each other. They have the package's dependencies, but not the package itself, and share the
# directory /shared. Their state is in CHRONOS_HOSTS (default /var/tmp/chronos-hosts), where rootN is the root
# directory of a running host. Needs root, overlayfs, cgroup v2 (a hybrid layout will do), mmdebstrap and
# systemd-container. This machine need not run systemd. Images stay in ~/.cache/chronos-package. Sets of hosts with
# different state directories can run concurrently.
set -euo pipefail
self=$(realpath "$0")
state=${CHRONOS_HOSTS:-/var/tmp/chronos-hosts}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/chronos-package

fail() { echo "tools/hosts.sh: $*" >&2; exit 2; }

# Locks the cache entry $1 until this shell exits, so that concurrent callers create the entry only once.
lock() {
    mkdir -p "$cache"
    exec 9>"$1.lock"
    flock 9
}

# Prints the path of an archive of the minimal Debian release $1, with the comma-separated packages $2.
archive() {
    local path=$cache/$1${2:+,$2}.tar
    lock "$path"
    if [[ ! -f $path ]]; then
        echo "Fetching Debian $1" >&2
        rm -f "$path.new"
        mmdebstrap --quiet --format=tar --variant=minbase ${2:+"--include=$2"} "$1" "$path.new"
        mv "$path.new" "$path"
    fi
    echo "$path"
}

# Does the same for a release that can boot.
plain() { archive "$1" systemd-sysv,dbus,iproute2; }

# Runs systemd-nspawn without booting. It keeps its state in a private directory.
nspawn() {
    unshare --mount sh -ec 'mount --mkdir -t tmpfs tmpfs /run/systemd/nspawn; exec systemd-nspawn "$@"' sh \
        --quiet --register=no --keep-unit --console=pipe -E LC_ALL=C "$@" </dev/null
}

# Prints the path of a root directory in which the dependencies $1 are installed.
image() (
    path=$cache/image-$(sha256sum <<<"$1" | cut -c 1-16)
    lock "$path"
    if [[ ! -d $path ]]; then
        rm -rf --one-file-system "$path.new"
        mkdir -p "$path.new"
        tar -x -f "$(plain bookworm)" -C "$path.new"
        # shellcheck disable=SC2016
        nspawn --resolv-conf=copy-host -D "$path.new" -E DEBIAN_FRONTEND=noninteractive sh -ec \
            'apt-get update; apt-get satisfy -y --no-install-recommends "$1"; systemctl enable systemd-networkd' \
            sh "$1" >"$path.log" 2>&1 || { cat "$path.log" >&2; exit 1; }
        : >"$path.new/etc/machine-id"
        mv "$path.new" "$path"
    fi
    echo "$path"
)

# Prints the id of the process in the pid file $1 if it still is the same process. The file also has its start time.
pid_of() {
    local pid started
    [[ -f $1 ]] && read -r pid started <"$1" && [[ $(start_time "$pid") == "$started" ]] && echo "$pid"
}
start_time() { sed 's/.*) //' "/proc/$1/stat" 2>/dev/null | awk '$1 != "Z" { print $20 }'; }
save_pid() { echo "$1 $(start_time "$1")" >"$2"; }

outside() {
    local pid
    pid=$(pid_of "$state/network.pid") || fail "there is no network in $state; run init first"
    nsenter --net="/proc/$pid/ns/net" -- "$@"
}

# Prints the id of the host's init process.
init_of() {
    local pid child
    ! pid_of "$state/$1/init.pid" || return 0
    pid=$(pid_of "$state/$1/pid") && child=$(pgrep -n -P "$pid") && pid=$(pgrep -x -P "$child" systemd) || return 1
    save_pid "$pid" "$state/$1/init.pid"
    echo "$pid"
}

init() {
    local deb=$1 depends package pid
    shift
    ! pid_of "$state/network.pid" >/dev/null || fail "$state is in use; run down first"
    depends=$(dpkg-deb -f "$deb" Depends)
    for package in ca-certificates procps "$@"; do depends+=", $package"; done
    mkdir -p "$state/shared"
    cp "$deb" "$state/"
    image "$depends" >"$state/image"
    setsid unshare --net sleep infinity </dev/null >/dev/null 2>&1 &
    pid=$!
    until [[ $(cat "/proc/$pid/comm") == sleep ]]; do sleep 0.05; done
    save_pid "$pid" "$state/network.pid"
    outside sh -ec 'ip link set lo up; ip link add hosts0 up type bridge; ip addr add 10.0.0.254/24 dev hosts0'
}

fetch() {
    local package
    for package; do
        mkdir -p "$state/shared/$package/partial"
        nspawn --read-only -D "$(<"$state/image")" --resolv-conf=bind-host \
            --bind="$state/shared/$package:/var/cache/apt/archives" \
            apt-get install -q=2 --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 \
            -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= "$package" >"$state/fetch.log" 2>&1 ||
            fail "cannot fetch $package: $(<"$state/fetch.log")"
    done
}

# Runs a host until it is powered off. It has private mounts, and a cgroup below this process's.
boot() {
    local dir=$state/$1 mount group code=133
    save_pid $$ "$dir/pid"
    mount -t tmpfs tmpfs /run
    # Without xino, a directory gets another inode number at each boot if the layers are on different file systems.
    mount -t overlay overlay -o "xino=on,lowerdir=$(<"$state/image"),upperdir=$dir/disk,workdir=$dir/work" "$dir/root"
    mount=$(findmnt -n -f -t cgroup2 -o TARGET)
    group=$mount$(sed -n 's/^0:://p' /proc/self/cgroup)/chronos-host-$$
    mkdir "$group"
    echo "$group" >"$dir/cgroup"
    echo $$ >"$group/cgroup.procs"
    while [[ $code -eq 133 ]]; do # the exit code of a reboot
        code=0
        SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --quiet --register=no --keep-unit --boot --console=pipe \
            --machine="server$1" --network-bridge=hosts0 --bind="$state/shared:/shared" -D "$dir/root" || code=$?
    done
}

check_number() { [[ $1 =~ ^[1-9][0-9]?$ ]] || fail "$1: a host is a number from 1 to 99"; }

# Writes the name and the address of the host $1 to its disk, which is created if necessary.
name_disk() {
    local disk=$state/$1/disk
    mkdir -p "$disk"/{etc/systemd/network,root} "$state/$1"/{work,root}
    echo "server$1" >"$disk/etc/hostname"
    echo "127.0.0.1 localhost server$1" >"$disk/etc/hosts"
    printf '[Match]\nName=host0\n[Network]\nAddress=10.0.0.%s/24\nLinkLocalAddressing=no\nIPv6AcceptRA=no\n' "$1" \
        >"$disk/etc/systemd/network/10-host0.network"
}

clone() {
    check_number "$1"
    check_number "${2:-}"
    ! pid_of "$state/$1/pid" >/dev/null || fail "host $1 is running; power it off first"
    [[ ! -e $state/$2 ]] || fail "host $2 exists; destroy it first"
    mkdir "$state/$2"
    cp -a "$state/$1/disk" "$state/$2/"
    name_disk "$2"
}

up() {
    local n disk
    for n; do
        check_number "$n"
        disk=$state/$n/disk
        ! init_of "$n" >/dev/null || continue
        power_off "$n"
        if [[ ! -d $disk ]]; then
            name_disk "$n"
            cp "$state"/*.deb "$disk/root/"
        fi
        outside setsid --fork unshare --mount "$self" boot "$n" </dev/null >"$state/$n/boot.log" 2>&1
    done
    for n; do
        for _ in {1..600}; do
            [[ $(run "$n" 'systemctl is-system-running' 2>/dev/null </dev/null) =~ running|degraded ]] && continue 2
            sleep 0.2
        done
        fail "host $n did not boot: $(tail -n 20 "$state/$n/boot.log")"
    done
}

run() {
    local pid
    pid=$(init_of "$1") || fail "host $1 is not running"
    ln -sfn "/proc/$pid/root" "$state/root$1"
    # A shutdown stops all processes before it kills them. If nsenter were the parent, it would then stop itself, and the
    # host would wait forever for it to reap the command. Therefore, timeout(1) forks instead, without a time limit.
    nsenter --target "$pid" --all --no-fork env -i -C /root HOME=/root LANG=C.UTF-8 TERM="${TERM:-dumb}" \
        PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin timeout --foreground 0 bash ${2+-c "${*:2}"}
}

power_off() {
    local pid group
    if pid=$(init_of "$1"); then kill -KILL "$pid"; fi
    while pid_of "$state/$1/pid" >/dev/null; do sleep 0.05; done
    if [[ -f $state/$1/cgroup ]]; then
        group=$(<"$state/$1/cgroup")
        if [[ -d $group ]]; then
            grep '^usage_usec' "$group/cpu.stat" >>"$state/usage"
            find "$group" -depth -type d -exec rmdir {} +
        fi
        rm "$state/$1/cgroup"
    fi
    rm -f "$state/root$1"
}

down() {
    local dir pid
    [[ -f $state/image ]] || return 0
    for dir in "$state"/[0-9]*/; do power_off "$(basename "$dir")"; done
    if pid=$(pid_of "$state/network.pid"); then kill "$pid"; fi
    # The hosts are not descendants of the caller, so time(1) and the test runner do not count their CPU time.
    [[ ! -f $state/usage ]] || awk '{ sum += $2 } END { printf "The hosts used %.0f s of CPU time.\n", sum / 1e6 }' "$state/usage"
    rm -rf --one-file-system "$state"
}

[[ $(id -u) -eq 0 ]] || fail "only root can boot a host"
for program in mmdebstrap systemd-nspawn; do
    command -v "$program" >/dev/null || fail "$program is missing: apt-get install mmdebstrap systemd-container"
done
case ${1:-} in
down) "$@" ;;
archive | plain | init | fetch | clone | up | run | outside | boot) [[ $# -ge 2 ]] || fail "$1 needs an argument"; "$@" ;;
is-off) ! pid_of "$state/${2:?}/pid" >/dev/null ;;
kill) for n in "${@:2}"; do power_off "$n"; done ;;
destroy) for n in "${@:2}"; do power_off "$n"; rm -rf --one-file-system "${state:?}/${n:?}"; done ;;
*) sed -n '2,/^set/s/^# \?//p' "$self" >&2; exit 2 ;;
esac
