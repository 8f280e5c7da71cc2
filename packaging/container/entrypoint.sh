#!/bin/sh
# The entry point of the image. If the first argument is a command, such as "server" or "worker", it runs that
# command of chronos. Otherwise it starts a single-node cluster, and passes any options on to the server.
# The option --dev selects the node for development.
set -eu
[ "${1:-}" != dev ] || echo "Note: \"dev\" listens only on the container's loopback address. To connect through a" \
    "published port, start the image with \"--dev\" instead." >&2
data=${CHRONOS_SERVER_NODE_DATA_DIR:-chronos-data}

# Prepares the volume for a node without --dev.
prepare_volume() {
    [ -e "$data/development" ] || return 0
    if [ -e "$data/meta" ]; then
        echo "chronos: the volume contains a cluster for development; add --dev, or use another volume" >&2
        exit 2
    fi
    # A first start with --dev has failed before it created a cluster. Its token may be known, so it must not be used.
    rm -f "$data/admin-token" "$data/worker-token" "$data/development"
}

[ "${1:-}" != server ] || prepare_volume
case ${1:--} in
-h | --help | --version | [!-]*) exec chronos "$@" ;;
esac

engine=docker
[ "${container:-}" != podman ] || engine=podman
name=$(uname -n)
for option; do
    [ "$option" != --dev ] || exec chronos-development "$data" "$engine exec $name" "$@"
done
prepare_volume

# A member of a larger cluster must not get the addresses of the single node.
[ -z "${CHRONOS_SERVER_MEMBER:-}${CHRONOS_SERVER_JOIN:-}" ] || exec chronos server "$@"

export CHRONOS_SERVER_BOOTSTRAP="${CHRONOS_SERVER_BOOTSTRAP:-true}"
[ -z "${CHRONOS_SERVER_CONFIG:-}" ] || exec chronos server "$@"

export CHRONOS_SERVER_CONFIG=/etc/chronos/single-node.yaml
token=${CHRONOS_SERVER_SECURITY_ADMIN_TOKEN_FILE:-$data/admin-token}
cat <<TEXT
Starting Chronos with one node and a worker. If you published port 7400:

  1. Open https://localhost:7400/ and accept the certificate, which comes from the cluster's own CA.
  2. Log in with the token that this command prints:

       $engine exec $name cat $token

To use the command line: $engine exec $name chronos status

To stop it without killing jobs that clean up: $engine stop -t 30 $name

TEXT
exec chronos server "$@"
