#!/usr/bin/env bash
# Goal: what `chronos completion SHELL` prints completes commands, options and their values in bash, zsh
# and fish. Method: complete a few words with it, in each of those shells that is here; the answers
# themselves are compared in bash, for all three ask the same program.
set -euo pipefail
program=$(realpath "${1:-build/release}/chronos")
PATH=$(dirname "$program"):$PATH
export CHRONOS_ADDRESS=127.0.0.1:1 # nobody: names of a cluster are a matter of tests/system/cli/test_cli.py
source <(chronos completion bash)
complete_line() { # word... ; the last is being typed
    COMP_WORDS=(chronos "$@")
    COMP_CWORD=$#
    _chronos
    printf '%s ' "${COMPREPLY[@]}"
}
expect() { # wanted, words...
    local want=$1 got
    shift
    got=$(complete_line "$@")
    [[ " $got " == *" $want "* ]] || { echo "completing '$*' gives '$got', not '$want'" >&2; exit 1; }
}
expect job jo
expect submit job su
expect --follow job submit --fo
expect json job list --output js
expect json job list --output = js
expect --node.data_dir server --node.d
expect trigger schedule tr
expect skip_repeat schedule create --dst sk
expect --concurrency bench --con
expect any bench --via a
expect --data-dir worker --dat
expect wan server --cluster.raft.profile w
expect /etc/passwd backup verify /etc/passw
expect bash job submit -- bas
expect /etc/passwd job submit -- cat /etc/passw

# The other two have no function that a script could ask, but a terminal or a command for it.
if command -v fish >/dev/null; then
    home=$(mktemp -d)
    trap 'rm -rf "$home"' EXIT
    got=$(HOME=$home fish -c 'chronos completion fish | source; complete -C "chronos job submit --fo"')
    [[ $got == --follow* ]] || { echo "fish completes '$got'" >&2; exit 1; }
else
    echo "SKIPPED fish: it is not installed"
fi
if command -v zsh >/dev/null; then
    got=$(zsh -f -c '
        compdef() { :; }; _describe() { print -l -- $found; }
        source <(chronos completion zsh)
        words=(chronos job submit --fo) CURRENT=4; _chronos')
    [[ $got == --follow:* ]] || { echo "zsh completes '$got'" >&2; exit 1; }
else
    echo "SKIPPED zsh: it is not installed"
fi
echo "words are completed"
