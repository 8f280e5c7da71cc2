#!/usr/bin/env bash
# Prints the path of a directory with the programs of Kubernetes. The first call installs them from conda-forge.
set -euo pipefail
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/chronos-kubernetes
mkdir -p "${prefix%/*}"
exec 9>"$prefix.lock"
flock 9
if [[ ! -f $prefix/complete ]]; then
    command -v micromamba >/dev/null || { echo "SKIPPED micromamba is not installed" >&2; exit 77; }
    rm -rf "$prefix"
    micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge \
        kubernetes-{node,server,client}=1.34 etcd coredns >&2
    touch "$prefix/complete"
fi
echo "$prefix/bin"
