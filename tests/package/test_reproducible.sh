#!/usr/bin/env bash
# Goal: anyone who runs `make dist` on the source archive gets the published downloads, and can verify the signature.
# Method: root builds a copy of this checkout. Another user then builds its source archive, in another directory, on
# another date, and with another umask, time zone, locale, environment and number of CPUs. Neither build uses ccache.
# Usage: test_reproducible.sh
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/package/checks.sh
need_root
[[ -e .git ]] || { echo "SKIPPED the test needs a git checkout"; exit 77; }
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
chmod 755 "$work"
unset MAKEFLAGS ONLY SIGNING_KEY SOURCE_DATE_EPOCH
export CCACHE_DISABLE=1 npm_config_cache=$work/npm
first=$work/first
home=$work/home
second=$home/another/directory

git clone --quiet --shared --no-checkout . "$first"
git -C "$first" checkout --quiet --detach "$(git rev-parse HEAD)"
git diff --binary HEAD | git -C "$first" apply --index --allow-empty
echo untracked | tee "$first/docs/untracked.md" "$first/src/base/untracked.c" >/dev/null
mkdir -p "$first/build/dist"
touch "$first/build/dist/chronos-0.0.1-stale.rpm"
ssh-keygen -q -t ed25519 -N '' -C '' -f "$work/key"

bad_settings() {
    local key
    install -m 644 "$work/key" "$work/readable"
    cp "$work/key.pub" "$work/alone.pub"
    for key in "$work"/{absent,readable,alone.pub} "$first/LICENSE"; do
        ok "the key ${key##*/} is rejected" \
            refuses "cannot sign with $key" env -u SSH_AUTH_SOCK make -C "$first" dist SIGNING_KEY="$key"
    done
    install -m 600 "$work/key" "$first/key"
    git -C "$first" add key
    ok "a key among the sources is rejected" refuses "would contain the key" make -C "$first" dist SIGNING_KEY=key
    git -C "$first" rm --quiet --force key
    cp "$first/packaging/publisher.conf" "$work/"
    echo "maintainer = no address" >"$first/packaging/publisher.conf"
    ok "an invalid maintainer is rejected" refuses "publisher.conf:1: write" make -C "$first" dist
    cp "$work/publisher.conf" "$first/packaging/"
    ok "an unknown part is rejected" refuses "there is no part" make -C "$first" dist ONLY=zip
    ok "all of that happens before the build" test ! -e "$first/build/source"
}

# Runs the manual's commands in a directory with downloads.
verify() { # DIRECTORY
    local commands
    commands=$(tools/python -c 'from tests.system.lib import manual
print(manual.blocks(manual.section("docs/operations/install.md", "Verifying a download"), "sh")[0])')
    cp "$work/key.pub" "$1/publisher.pub"
    (cd "$1" && bash -ec "$commands")
}

first_build() {
    ok "root builds the checkout" make -C "$first" dist SIGNING_KEY="$work/key"
    cp -r "$first/build/dist" "$work/published"
    ok "it writes nine downloads, and deletes one of another source" test "$(wc -l <"$work/published/SHA256SUMS")" -eq 9
    ok "untracked files are omitted" no grep untracked < <(tar -t -f "$work"/published/*-source.tar.gz)
    ok "the manual's commands verify the downloads" says 'Good "file" signature' verify "$work/published"
    sed -i 1d "$work/published/SHA256SUMS"
    ok "and reject altered checksums" refuses "verification failed" verify "$work/published"
    cp "$first/build/dist/SHA256SUMS" "$work/published/"
    echo >>"$(echo "$work"/published/*.deb)"
    ok "and an altered package" refuses ".deb: FAILED" verify "$work/published"
}

# The symbols must still resolve a crash although their paths are rewritten.
first_program() {
    dpkg-deb --extract "$first"/build/dist/*.deb "$work/root"
    tar -x -f "$first"/build/dist/*.symbols.tar -C "$work"
    ok "the program names its commit" says "$(git -C "$first" rev-parse HEAD | cut -c 1-12)" \
        "$work/root/usr/bin/chronos" version
    ok "the symbols resolve a crash" env CHRONOS_SYMBOLS="$work/symbols" \
        tools/python tests/system/cluster/test_crash_reports.py "$work/root/usr/bin/chronos"
}

as_other_user() (
    umask 077
    # npm uses the first build's cache, because the registry's certificate is not valid on every date.
    exec setpriv --reuid=nobody --regid=nogroup --clear-groups taskset -c "$(taskset -cp $$ | grep -oE '[0-9]+$')" \
        env -C "$second" HOME="$home" USER=nobody LOGNAME=nobody TMPDIR="$home" TZ=Pacific/Kiritimati LC_ALL=C.UTF-8 \
        CFLAGS=-O0 GZIP=-1 npm_config_offline=true "$@"
)

second_build() {
    mkdir -p "$second"
    echo '%vendor Another' >"$home/.rpmmacros"
    chown -R nobody: "$home" "$npm_config_cache"
    as_other_user tar -x --touch --strip-components=1 -z <"$(echo "$first"/build/dist/*-source.tar.gz)"
    as_other_user touch build.log
    rm -rf "$first/build/source"
    ok "another user builds the source archive" as_other_user tools/at_time.sh "400 days" make dist
    ok "the downloads are identical" diff -r -x SHA256SUMS.sig "$first/build/dist" "$second/build/dist"
    ok "without a key, there is no signature" test ! -e "$second/build/dist/SHA256SUMS.sig"
}

bad_settings
first_build
first_program
second_build
finish
