# shellcheck shell=bash
# Functions for the tests in this directory, on the build machine and inside their root file systems.
export LC_ALL=C
passed=0
failed=0

ok() { # NAME COMMAND...: the command must succeed
    local name=$1 out
    shift
    if out=$("$@" 2>&1); then
        echo "ok      $name"
        passed=$((passed + 1))
    else
        echo "FAILED  $name: $(tail -n 15 <<<"$out")"
        failed=$((failed + 1))
    fi
}

# Like ok, for a command that has checks of its own. Any of them can fail, so its whole output is printed.
suite() { # NAME COMMAND...
    local status=0
    (set -o pipefail && "${@:2}" 2>&1 | sed -u 's/^/    /') || status=$?
    ok "$1" test "$status" -eq 0
}

no() { ! "$@"; }

within() { # SECONDS COMMAND...: the limit is for an idle machine, and grows with the load
    local load cpus end
    read -r load _ </proc/loadavg
    load=${load%.*} cpus=$(nproc)
    end=$((SECONDS + $1 * (load > cpus ? load : cpus) / cpus))
    shift
    until "$@" >/dev/null 2>&1; do
        [[ $SECONDS -lt $end ]] || { "$@"; return 1; }
        sleep 0.5
    done
}

says() { # TEXT COMMAND...: the output must contain the text
    local text=$1 out
    shift
    out=$("$@" 2>&1)
    [[ $out == *"$text"* ]] || { printf '%s\nThe output lacks "%s".\n' "$out" "$text"; return 1; }
}

refuses() { # TEXT COMMAND...: the command must also fail
    local out
    if out=$("${@:2}" 2>&1); then
        printf '%s\nThe command succeeded.\n' "$out"
        return 1
    fi
    says "$1" echo "$out"
}

finish() {
    echo "$passed passed, $failed failed"
    [[ $failed -eq 0 ]]
}

# Runs the function $1 and reports the total. Any other name is rejected, so that it cannot run a program as root.
run_scenario() {
    declare -F "$1" >/dev/null || { echo "There is no scenario $1. See tools/suite_platforms.py." >&2; exit 2; }
    "$1"
    finish
}

need_root() {
    [[ $(id -u) -eq 0 ]] || { echo "SKIPPED only root can create a root file system"; exit 77; }
}

# Sets $downloads to the directory that downloads.sh has written for the build $1.
need_downloads() {
    downloads=$1/downloads
    [[ -f $downloads/older/SHA256SUMS ]] || { echo "$downloads is incomplete. Run tests/package/downloads.sh $1." >&2; exit 2; }
}

# Runs a command in the root file system $root, with its own mounts and processes. Options of systemd-nspawn may
# precede the command.
in_root() {
    nspawn --resolv-conf=copy-host --as-pid2 -E DEBIAN_FRONTEND=noninteractive -E LC_ALL=C "$@"
}

# Runs systemd-nspawn on $root, for at most 15 minutes. It keeps its state in a private directory.
nspawn() {
    unshare --mount sh -ec 'mount --mkdir -t tmpfs tmpfs /run/systemd/nspawn; exec "$@"' sh timeout --foreground 900 \
        systemd-nspawn --quiet --register=no --keep-unit --console=pipe -D "${root:?}" "$@" </dev/null
}

apt_install() { in_root apt-get install -q=2 --no-install-recommends "$@"; }

install_download() { # KIND DIRECTORY
    case $1 in
    deb) dpkg -i "$2"/*.deb ;;
    rpm) rpm -U --nodeps "$2"/*.rpm ;; # test_roots.sh tests the dependencies.
    tar) tar -x -f "$2"/*.tar.gz -C "$2" && sh "$2"/*/install.sh ;;
    esac
}

remove_download() { # KIND
    case $1 in
    deb) dpkg -r chronos ;;
    rpm) rpm -e chronos ;;
    tar) chronos-uninstall ;;
    esac
}
