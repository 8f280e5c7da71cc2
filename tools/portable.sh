#!/usr/bin/env bash
# Builds and tests Chronos for the supported platforms other than the build machine's.
#
#   tools/portable.sh                        both of the following
#   tools/portable.sh debian13 [COMMAND...]  `make run`, `make test` and `make deb` on a minimal Debian 13,
#                                            or COMMAND in the copy of the sources there
#   tools/portable.sh arm64 [REGEX]          cross-compiles, and runs the unit tests, the golden files and the
#                                            simulator under qemu-user; REGEX selects among the tests
#
# It needs root. The root file systems and the builds stay in ~/.cache/chronos-portable and build/arm64, so
# later runs are incremental.
set -euo pipefail
cd "$(dirname "$0")/.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/chronos-portable
[[ $(id -u) -eq 0 ]] || { echo "tools/portable.sh: only root can create a root file system" >&2; exit 2; }
mkdir -p "$cache"
# qemu-user 7.2 rejects PR_SET_CHILD_SUBREAPER, without which no worker starts. It also reports no memory use in
# /proc/self/stat.
NOT_EMULATED='^unit[.](os_small|spawn|worker_(jobs|keepers|limits|node|reconnect|users))$'

# Runs a command in the directory /src of the root file system $1. The mounts and any remaining
# processes disappear when the command exits.
in_root() {
    # shellcheck disable=SC2016
    unshare --mount --pid --fork --kill-child sh -ec '
        mount --bind "$0" "$0"
        mount -t proc proc "$0/proc"
        mount --rbind /dev "$0/dev"
        mount --rbind /sys "$0/sys"
        chroot "$0" env -i -C /src HOME=/root LANG=C.UTF-8 PATH=/usr/local/bin:/usr/sbin:/usr/bin \
            NODE_EXTRA_CA_CERTS=/etc/host-ca.crt "$@"' "$@"
}

debian13() {
    local root=$cache/debian13

    if [[ ! -d $root ]]; then
        rm -rf --one-file-system "$root.new"
        debootstrap --variant=minbase --include=make trixie "$root.new"
        mv "$root.new" "$root"
    fi
    # npm must trust the same CAs as the host, which may be behind a proxy.
    cp /etc/ssl/certs/ca-certificates.crt "$root/etc/host-ca.crt"
    # Only changed files get a new modification time, so that only they are compiled again.
    rsync -rlp --checksum --delete --exclude=/.git --filter=':- .gitignore' ./ "$root/src/"
    if [[ $# -gt 0 ]]; then
        in_root "$root" "$@"
        return
    fi
    in_root "$root" make run ONCE=1 WERROR=ON
    in_root "$root" make test
    in_root "$root" make deb
}

make_sysroot() {
    local libraries link

    libraries=$(sed -n '/^\[build\]/,/^\[test\]/p' packages.txt | grep -E '^[a-z0-9-]+-dev( |$)' |
        grep -v "# debian:" | cut -d ' ' -f 1 | xargs)
    [[ $(sed -n 's/^VERSION_ID=//p' /etc/os-release) == '"12"' ]] || libraries+=" libllhttp-dev"
    [[ $(cat "$1/libraries" 2>/dev/null) != "$libraries" ]] || return 0
    rm -rf --one-file-system "$1"
    # The release is the host's, so that the C library matches the cross-compiler's.
    mmdebstrap --quiet --variant=extract --architectures=arm64 --include="$libraries" \
        "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" "$1"
    [[ -e $1/lib ]] || ln -s usr/lib "$1/lib"
    # An absolute link would point to the host's files.
    find "$1/usr/lib" "$1/lib/" -type l -lname '/*' | while read -r link; do
        ln -sfnr "$1$(readlink "$link")" "$link"
    done
    echo "$libraries" >"$1/libraries"
}

# Runs a command so that it and its children can execute arm64 programs. If the host has no handler for
# them, one is registered in a private user namespace, which needs Linux 6.7.
with_qemu() {
    if [[ -e /proc/sys/fs/binfmt_misc/qemu-aarch64 ]]; then
        "$@"
        return
    fi
    # shellcheck disable=SC2016
    unshare --map-root-user --mount sh -ec '
        mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
        cat /usr/lib/binfmt.d/qemu-aarch64.conf >/proc/sys/fs/binfmt_misc/register
        exec unshare --map-user=1000 --map-group=1000 "$@"' sh "$@"
}

# The simulator is deterministic, so its statistics must not depend on the architecture or the page size.
compare_simulators() {
    local expected page

    make --no-print-directory sim
    expected=$(build/release/chronos-sim --seeds 1-20 --stats | grep -v events/s)
    for page in 4096 65536; do
        diff <(echo "$expected") \
            <(qemu-aarch64-static -p "$page" build/arm64/chronos-sim --seeds 1-20 --stats | grep -v events/s)
        echo "ok: with pages of $page bytes, the simulator gives the same results as on this machine"
    done
}

arm64() {
    export CHRONOS_SYSROOT=$cache/arm64
    make_sysroot "$CHRONOS_SYSROOT"
    [[ -f build/arm64/build.ninja ]] || cmake --preset arm64
    cmake --build --preset arm64
    # qemu's default CPU has pointer authentication, which is very slow to emulate.
    export QEMU_LD_PREFIX=$CHRONOS_SYSROOT QEMU_CPU=cortex-a72
    compare_simulators
    echo "SKIPPED $NOT_EMULATED: qemu-user lacks kernel features that they need"
    with_qemu ctest --test-dir build/arm64 --output-on-failure --timeout 3600 -j "$(nproc)" \
        -R "${1:-^(unit|golden)}" -E "$NOT_EMULATED"
}

case ${1:-} in
debian13 | arm64) "$@" ;;
"")
    debian13 "${@:2}"
    arm64 "${@:2}"
    ;;
*)
    echo "tools/portable.sh: unknown platform \"$1\"; use debian13 or arm64" >&2
    exit 2
    ;;
esac
