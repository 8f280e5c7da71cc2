#!/bin/sh
# Starts the image's node for development, which has a token but no TLS. Only entrypoint.sh calls it.
#
# Arguments: the data directory, the engine's command that runs a program in this container, and the image's options.
set -eu
data=$1 inside=$2
shift 2
token_file=$data/admin-token
READY_TRIES=150

fail() {
    echo "chronos --dev: $*" >&2
    exit 2
}

# Creates the token files of a new cluster. The developer's token is CHRONOS_TOKEN if that is set. Without a token of
# its own, the node's worker would log a rejection at the first start.
create_tokens() (
    umask 077
    mkdir -p "$data"
    scratch=$(mktemp -d -p "$data")
    trap 'rm -rf "$scratch"' EXIT
    [ -z "${CHRONOS_TOKEN:-}" ] || printf '%s\n' "$CHRONOS_TOKEN" >"$scratch/admin-token"
    if ! chronos credentials "$scratch" >/dev/null; then
        [ -z "${CHRONOS_TOKEN:-}" ] || fail "CHRONOS_TOKEN must be a token that Chronos has created; omit it to get one"
        exit 1
    fi
    : >"$data/development"
    mv "$scratch/admin-token" "$scratch/worker-token" "$data"
)

# Prints the instructions as soon as the node accepts the token. Only a terminal gets the token itself.
announce() {
    tries=0
    until problem=$(CHRONOS_TOKEN_FILE=$token_file chronos queue list --address 127.0.0.1:7400 2>&1); do
        tries=$((tries + 1))
        [ $tries -lt $READY_TRIES ] ||
            fail "the node is not ready: $problem. If the token was revoked, start once with --new-admin-token."
        sleep 0.2
    done
    if [ -t 1 ]; then
        token=$(cat "$token_file")
        login="log in with this token" for_sh=$token for_powershell="'$token'"
    else
        token="$inside cat $token_file"
        login="log in with the token that this command prints" for_sh="\$($token)" for_powershell=$token
    fi
    cat <<TEXT
Chronos is ready for development, with one node and a worker.

Paste one of these lines into each terminal that runs your programs. The second is for PowerShell.

  export CHRONOS_TOKEN=$for_sh
  \$env:CHRONOS_TOKEN = $for_powershell

Open the dashboard at http://127.0.0.1:7400/ and $login:

  $token

To use the command line: $inside chronos status

Connections are not encrypted, so publish the port only on 127.0.0.1: -p 127.0.0.1:7400:7400
If you published another port than 7400, also set CHRONOS_ADDRESS=127.0.0.1:PORT for your programs.

TEXT
}

for option; do
    shift
    case $option in
    --dev) ;;
    --node.data_dir | --node.data_dir=*) fail "set CHRONOS_SERVER_NODE_DATA_DIR instead of --node.data_dir" ;;
    *) set -- "$@" "$option" ;;
    esac
done
[ -z "${CHRONOS_SERVER_CONFIG:-}${CHRONOS_SERVER_MEMBER:-}${CHRONOS_SERVER_JOIN:-}" ] ||
    fail "this is a single node with its own settings; unset CHRONOS_SERVER_CONFIG, _MEMBER and _JOIN"
[ -e "$data/development" ] || [ ! -e "$data/meta" ] ||
    fail "the volume contains a cluster that was created without --dev; use another volume"

[ -e "$data/meta" ] || create_tokens
[ -z "${CHRONOS_TOKEN:-}" ] || [ "$CHRONOS_TOKEN" = "$(cat "$token_file")" ] ||
    fail "the cluster in the volume has another token than CHRONOS_TOKEN; omit the variable, or use another volume"
unset CHRONOS_TOKEN

# The subshell makes the init process the parent of announce, because the server does not collect unknown children.
(announce &)
export CHRONOS_SERVER_CONFIG=/etc/chronos/development.yaml CHRONOS_SERVER_BOOTSTRAP=true
export CHRONOS_SERVER_SECURITY_ADMIN_TOKEN_FILE="$token_file"
export CHRONOS_SERVER_SECURITY_WORKER_TOKEN_FILE="$data/worker-token"
exec chronos server "$@"
