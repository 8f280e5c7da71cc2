#!/usr/bin/env bash
# Builds and tests Chronos for the supported platforms other than the build machine's.
#
#   tools/portable.sh                        both of the following
#   tools/portable.sh debian13 [COMMAND...]  `make run`, `make test` and `make dist` on a minimal Debian 13,
#                                            or COMMAND in the copy of the sources there
#   tools/portable.sh arm64 [REGEX]          cross-compiles, and runs the unit tests, the golden files, the
#                                            simulator and the tarball under qemu; REGEX selects among the tests
#
# It needs root. The root file systems and the builds stay in ~/.cache/chronos-portable and build/arm64, so
# later runs are incremental.
set -euo pipefail
cd "$(dirname "$0")/.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/chronos-portable
[[ $(id -u) -eq 0 ]] || { echo "tools/portable.sh: only root can create a root file system" >&2; exit 2; }
mkdir -p "$cache"
# These tests run on an emulated machine with a real kernel. qemu-user 7.2 rejects PR_SET_CHILD_SUBREAPER, turns
# clone(CLONE_VM | CLONE_VFORK) into fork(), reports no memory use in /proc/self/stat, and aborts at a stack overflow.
NEED_KERNEL=(crash os_small spawn worker_{jobs,keepers,limits,node,reconnect,users})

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
    in_root "$root" make dist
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

# Runs the tarball's installer, tests/package/smoke.sh and the given unit tests under an arm64 kernel.
in_machine() {
    local tree root=$cache/arm64-root name

    tree=$(tools/sysroot.sh arm64-machine linux-image-cloud-arm64 busybox-static bash dash coreutils findutils grep sed \
        util-linux procps passwd libc-bin libpam-modules tzdata)
    rsync -a --delete --delete-excluded --exclude={'*.a',/usr/include,/usr/share/{doc,man,locale},modules} "$tree/" "$root/"
    mkdir -p "$root/test/bin"
    cp build/dist/chronos-*-linux-arm64.tar.gz "$root/test/"
    cp tests/package/{checks,smoke}.sh "$root/test/"
    for name in chronos chronos-keeper; do aarch64-linux-gnu-strip -o "$root/test/$name" "build/arm64/$name"; done
    for name; do aarch64-linux-gnu-strip -o "$root/test/bin/test_$name" "build/arm64/tests/test_$name"; done
    # shellcheck disable=SC2016
    tools/vm.sh --arm64 "$root" bash -c '. /test/checks.sh
        export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
        shopt -s nullglob
        for program in /test/bin/*; do "$program"; ok "${program##*/}" test $? -eq 0; done
        ldconfig && /busybox tar -x -z -f /test/*.tar.gz -C /test
        ok "the tarball installs" /test/*/install.sh
        ok "jobs run" sh -c "bash /test/smoke.sh >/test/log 2>&1 || ! cat /test/log"
        finish'
}

arm64() {
    local pattern=${1:-^(unit|golden)} name selected=() status=0

    make --no-print-directory dist ARCH=arm64 ONLY='tar deb rpm'
    QEMU_LD_PREFIX=$(tools/sysroot.sh)
    # `make dist` builds a copy of the sources, without the tests.
    CHRONOS_SYSROOT=$QEMU_LD_PREFIX cmake --preset arm64 --log-level=WARNING
    cmake --build --preset arm64
    # qemu's default CPU has pointer authentication, which is very slow to emulate.
    export QEMU_LD_PREFIX QEMU_CPU=cortex-a72
    compare_simulators
    with_qemu ctest --test-dir build/arm64 --output-on-failure --timeout 3600 -j "$(nproc)" \
        -R "$pattern" -E "^unit[.]($(IFS='|' && echo "${NEED_KERNEL[*]}"))$" || status=1
    for name in "${NEED_KERNEL[@]}"; do
        [[ ! unit.$name =~ $pattern ]] || selected+=("$name")
    done
    in_machine "${selected[@]}"
    return "$status"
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
