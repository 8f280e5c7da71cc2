#!/usr/bin/env bash
# Runs a program in an emulated machine with Debian's kernel and all controllers of cgroup v2. It exits with the
# program's exit code.
#
#   tools/vm.sh PROGRAM [ARG...]                an x86-64 program of this machine, with the commands in TOOLS
#   tools/vm.sh --arm64 ROOT PROGRAM [ARG...]   a program in ROOT, an arm64 tree with a kernel and busybox-static
#   tools/vm.sh --kernel                        prints the path of the x86-64 kernel, which it downloads once
set -euo pipefail
[[ $# -gt 0 ]] || { sed -n '2,7s/^# \{0,1\}//p' "$0"; exit 2; }
if [[ $1 == --arm64 ]]; then
    qemu=(qemu-system-aarch64 -machine virt -cpu cortex-a72)
    console=ttyAMA0
else
    qemu=(qemu-system-x86_64 -cpu max)
    console=ttyS0
fi
for program in "${qemu[0]}" busybox cpio; do
    command -v "$program" >/dev/null || {
        echo "$program is missing: apt-get install qemu-system-x86 qemu-system-arm busybox-static cpio" >&2
        exit 2
    }
done
TOOLS=(sh sleep cat sed grep env setsid head tail wc true false kill rm mkdir chmod ls id dd)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

x86_kernel() {
    local cache=${XDG_CACHE_HOME:-$HOME/.cache}/chronos-vm package
    if [[ ! -d $cache/boot ]]; then
        mkdir -p "${cache%/*}"
        rm -rf "$cache" "$cache.new"
        package=$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends: linux-image/ {print $2}')
        (cd "$work" && apt-get download -q "$package" >&2 && dpkg -x ./*.deb "$cache.new" && mv "$cache.new" "$cache")
    fi
    find "$cache/boot" -name 'vmlinuz-*' | sort | tail -n 1 | grep .
}

# Copies a program and its libraries to the same paths in the root.
put() {
    local file
    install -D "$1" "$root$1"
    for file in $(ldd "$1" 2>/dev/null | grep -o '/[^ ]*' || true); do
        [[ -e $root$file ]] || install -D "$file" "$root$file"
    done
}

case $1 in
--kernel)
    x86_kernel
    exit
    ;;
--arm64)
    root=$2 program=$3
    shift 2
    kernel=$(echo "$root"/boot/vmlinuz-*)
    cp "$(find "$root/bin/" "$root/usr/bin" -name busybox -print -quit)" "$root/busybox"
    ;;
*)
    root=$work/root program=$(realpath "$1") kernel=$(x86_kernel)
    mkdir -p "$root"/{bin,usr/bin}
    install -D /etc/ld.so.cache "$root/etc/ld.so.cache" # The compiler's libraries can be in another directory.
    put "$program"
    for sibling in "$(dirname "$program")"/../chronos "$(dirname "$program")"/../chronos-keeper; do
        [[ ! -x $sibling ]] || put "$(realpath "$sibling")"
    done
    for tool in "${TOOLS[@]}"; do
        path=$(type -P "$tool")
        put "$path"
        [[ -e $root/bin/$tool ]] || cp "$root$path" "$root/bin/$tool"
        [[ -e $root/usr/bin/$tool ]] || cp "$root$path" "$root/usr/bin/$tool"
    done
    cp "$(command -v busybox)" "$root/busybox"
    ;;
esac
mkdir -p "$root"/{proc,sys,dev,tmp,etc}
printf 'root:x:0:0:root:/:/bin/sh\ndaemon:x:1:1:daemon:/:/bin/false\nnobody:x:65534:65534:nobody:/:/bin/false\n' >"$root/etc/passwd"
printf 'root:x:0:\ndaemon:x:1:\nnogroup:x:65534:\n' >"$root/etc/group"
shift
printf '%q ' "$program" "$@" >"$root/command"
cat >"$root/init" <<'INIT'
#!/busybox sh
/busybox mount -t proc proc /proc
/busybox mount -t sysfs sysfs /sys
/busybox mount -t devtmpfs dev /dev
/busybox ln -s /proc/self/fd /dev/fd
/busybox ln -s fd/1 /dev/stdout
/busybox ln -s fd/2 /dev/stderr
/busybox hostname vm
/busybox chmod 1777 /tmp
/busybox mount -t cgroup2 cgroup /sys/fs/cgroup
/busybox ifconfig lo up
echo "+memory +cpu +pids" >/sys/fs/cgroup/cgroup.subtree_control
export PATH=/usr/bin:/bin HOME=/ LC_ALL=C
/busybox sh /command </dev/null
echo "exit code: $?"
/busybox poweroff -f
INIT
chmod +x "$root/init"
(cd "$root" && find . | cpio -o -H newc --quiet) >"$work/initrd"

# Emulation also works on a host that is itself a virtual machine. The clock counts instructions, so the tests'
# deadlines depend neither on the speed of the emulation nor on the host's load.
timeout --foreground 3600 "${qemu[@]}" -accel tcg -icount shift=0,sleep=off -m 3072 -nographic -no-reboot \
    -net none -kernel "$kernel" -initrd "$work/initrd" -append "console=$console quiet panic=-1" </dev/null |
    sed -u 's/\r//' | tee "$work/output"
exit "$(sed -n 's/^exit code: //p' "$work/output" | tail -n 1 | grep . || echo 1)"
