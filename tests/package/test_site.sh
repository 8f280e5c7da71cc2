#!/usr/bin/env bash
# Goal: `make site` needs no network, and writes a complete site whose links and search work without another host.
# Method: it runs in an empty network namespace. site_links.py reads the HTML, and Chromium uses the search.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/package/checks.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tools/packages.sh site
web/packages.sh all

offline() { unshare --map-root-user --net sh -ec 'ip link set lo up; exec "$@"' sh "$@"; }

# Builds a manual that has only an index with the given text.
small_manual() { # TEXT
    mkdir -p "$work"/{docs,tools}
    cp -r tools/{manual_pages.py,manual_site.py,site_theme} "$work/tools/"
    printf '# Index\n\n%s\n' "$1" >"$work/docs/README.md"
    tools/python "$work/tools/manual_site.py" "$work/site"
}

ok "the site is built without a network" offline make site
ok "its links and anchors exist, and its navigation is complete" tools/python tests/package/site_links.py build/site
ok "the search leads to a section" offline node tests/package/site_search.mjs build/site
ok "a link to a missing file is an error" refuses "link to absent.md" small_manual "[x](absent.md)"
ok "so is a link to a missing heading" refuses "README.md#absent" small_manual "[x](#absent)"
ok "a directory with other files is not overwritten" refuses "other files" tools/python tools/manual_site.py "$work"
finish
