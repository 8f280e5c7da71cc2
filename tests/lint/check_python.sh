#!/usr/bin/env bash
# The Python of tests and tools names only what exists: functions, attributes, arguments. A case of chaos
# that runs once a day must not be the first to find out.
set -euo pipefail
cd "$(dirname "$0")/../.."

# The folders share one cache, so that the standard library is analyzed once.
cache=$(mktemp -d)
trap 'rm -rf "$cache"' EXIT
off=(union-attr var-annotated index arg-type operator misc call-overload assignment return-value
    import func-returns-value list-item dict-item type-var override has-type)
check() {
    mypy --check-untyped-defs --ignore-missing-imports --no-error-summary --explicit-package-bases \
        --cache-dir="$cache" "${off[@]/#/--disable-error-code=}" "$@"
}
check tests/system/*/*.py
for folder in tests/chaos tests/lint tools; do
    MYPYPATH=$folder check "$folder"/*.py
done
echo "0 problems"
