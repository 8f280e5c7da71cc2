#!/usr/bin/env bash
# tools/lint.sh format   rewrite the sources by .clang-format
# tools/lint.sh check    report what would change
# tools/lint.sh all      check, then clang-tidy and cppcheck over src/ and tests/
# tools/lint.sh files FILE...   the same for these files only; build/release has what they include
# tools/lint.sh recent   check, and the same for all tests and the 30 sources that were changed last
set -uo pipefail
cd "$(dirname "$0")/.."

mapfile -t files < <(git ls-files 'src/*.c' 'src/*.h' 'tests/*.c' 'tests/*.h')
mapfile -t tests < <(git ls-files 'tests/unit/*.c' 'tests/golden/*.c' 'tests/fuzz/*.c')
mapfile -t sources < <(git ls-files 'src/*.c' 'tests/sim/*.c')
sources+=("${tests[@]}")
bad=0
mode=${1:-all}
if [[ $mode == files ]]; then
    shift
    [[ $# -gt 0 ]] || exit 0
    files=("$@")
    mapfile -t sources < <(printf '%s\n' "$@" | grep -xFf <(printf '%s\n' "${sources[@]}"))
elif [[ $mode == recent ]]; then
    mapfile -t sources < <({ git diff --name-only HEAD; git log -100 --format= --name-only; } |
        grep -xFf <(git ls-files 'src/*.c') | awk '!seen[$0]++ && ++n <= 30')
    sources+=("${tests[@]}")
fi
case $mode in
format)
    clang-format -i "${files[@]}"
    exit
    ;;
check | all | files | recent)
    clang-format --dry-run --Werror "${files[@]}" || bad=1
    [[ $mode == check ]] && exit "$bad"
    ;;
*)
    echo "usage: tools/lint.sh format|check|all|recent|files FILE..." >&2
    exit 2
    ;;
esac

[[ ${#sources[@]} -gt 0 ]] || exit "$bad"
if [[ $mode == all ]]; then
    test -f build/release/build.ninja || cmake --preset release >/dev/null
    cmake --build --preset release --target chronos_proto >/dev/null || bad=1
fi
# Off: what cannot see _cleanup_ (unix.Malloc, DeadStores) or va_start, or cries at bytes, at constant
# products and at arrays of pointers.
checks='-*,bugprone-*,clang-analyzer-*,-bugprone-easily-swappable-parameters,-bugprone-reserved-identifier,-bugprone-assignment-in-if-condition,-bugprone-narrowing-conversions,-bugprone-implicit-widening-of-multiplication-result,-bugprone-not-null-terminated-result,-clang-analyzer-valist.Uninitialized,-clang-analyzer-deadcode.DeadStores,-bugprone-sizeof-expression,-clang-analyzer-unix.Malloc,-clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling'
tidy() { # folder checks
    printf '%s\n' "${sources[@]}" | { grep "^$1/" || true; } |
        xargs -r -P "$(nproc)" -n 4 clang-tidy --quiet -p build/release --warnings-as-errors='*' \
            --checks="$2" 2>/dev/null
}
tidy src "$checks" || bad=1
# The analyzer does not know that a failed assertion of cmocka ends the test.
tidy tests "$checks,-clang-analyzer-*" || bad=1
# memleak and uninitvar: it sees neither _cleanup_ nor compound literals behind a macro.
cppcheck --quiet --std=c17 --enable=warning,portability,performance --inline-suppr \
    --suppress=missingIncludeSystem --suppress=memleak --suppress=legacyUninitvar --error-exitcode=1 -D_GNU_SOURCE -Isrc -Itests "${sources[@]}" || bad=1
exit "$bad"
