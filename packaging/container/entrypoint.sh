#!/bin/sh
# The entry point of the image. If the first argument is a command, such as "server" or "worker", it runs that
# command of chronos. Otherwise it starts a single-node cluster, and passes any options on to the server.
set -eu
case ${1:--} in
-h | --help | --version | [!-]*) exec chronos "$@" ;;
esac
# A member of a larger cluster must not get the addresses of the single node.
[ -z "${CHRONOS_SERVER_MEMBER:-}${CHRONOS_SERVER_JOIN:-}" ] || exec chronos server "$@"

export CHRONOS_SERVER_BOOTSTRAP="${CHRONOS_SERVER_BOOTSTRAP:-true}"
[ -z "${CHRONOS_SERVER_CONFIG:-}" ] || exec chronos server "$@"

export CHRONOS_SERVER_CONFIG=/etc/chronos/single-node.yaml
token=${CHRONOS_SERVER_SECURITY_ADMIN_TOKEN_FILE:-${CHRONOS_SERVER_NODE_DATA_DIR:-chronos-data}/admin-token}
engine=docker
[ "${container:-}" != podman ] || engine=podman
name=$(uname -n)
cat <<TEXT
Starting Chronos with one node and a worker. If you published port 7400:

  1. Open https://localhost:7400/ and accept the certificate, which comes from the cluster's own CA.
  2. Log in with the token that this command prints:

       $engine exec $name cat $token

To use the command line: $engine exec $name chronos status

TEXT
exec chronos server "$@"
