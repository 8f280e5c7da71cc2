"""Checks the lists of mutants against the sources, without building anything."""
import re
from collections.abc import Iterator

import mutants
from mutants import Mutant, StaleError
from mutation.tree import File

KNOWN_BUGS = 50
OPTIONS = {"says", "by", "else", "sim"}


def edited_sources(mutant: Mutant, files: dict[str, File]) -> dict[str, str]:
    """Returns the mutated text of each file, or raises StaleError."""
    return mutant.apply(lambda path: files[path].content.decode() if path in files else "")


def problems_of(mutant: Mutant, files: dict[str, File]) -> Iterator[str]:
    if not re.fullmatch(r"[\w.-]+", mutant.name):
        yield "its name may contain only letters, digits, dots, hyphens and underscores"
    yield from (f'"{key}" is not an option' for key in mutant.options.keys() - OPTIONS)
    yield from (f"it changes nothing in {path}" for path, old, new in mutant.edits if old == new)
    yield from (f"{test.script} does not exist" for test in mutant.tests if test.script and test.script not in files)
    for path in mutant.paths:
        if not path.endswith(".c") and not path.startswith("sdk/"):
            yield f"{path} is neither a .c file nor in sdk/"
        elif path.startswith("sdk/") and (mutant.is_simulated or not all(test.script for test in mutant.tests)):
            yield f'only a system test can detect a change to {path}; name one in "by"'
    if mutant.says and mutant.name in mutants.ANY_RULE:
        yield "it has a pattern; remove it from tools/mutants/any_rule.py"
    if not mutant.says and mutant.name not in mutants.ANY_RULE:
        yield 'it has no pattern; add {"says": "a pattern of the expected failure"}'


def problems(entries: list[Mutant], files: dict[str, File]) -> Iterator[str]:
    """Yields a message for each mistake in the lists."""
    by_name: dict[str, Mutant] = {}
    by_sources: dict[frozenset[tuple[str, str]], Mutant] = {}
    for mutant in entries:
        found = list(problems_of(mutant, files))
        if by_name.setdefault(mutant.name, mutant) is not mutant:
            found.append("another mutant has this name")
        try:
            twin = by_sources.setdefault(frozenset(edited_sources(mutant, files).items()), mutant)
            if twin is not mutant:
                found.append(f"it is the same bug as {twin.name}")
        except StaleError as error:
            found.append(str(error))
        yield from (f"{mutant.number} {mutant.name}: {problem}" for problem in found)
    known = {mutant.known for mutant in entries} | {bug for bug, _ in mutants.NOT_APPLICABLE}
    yield from (f"M{n} has no mutant" for n in range(1, KNOWN_BUGS + 1) if f"M{n}" not in known)
    for path, file in files.items():
        found_list = re.fullmatch(r"tools/mutants/(\w+)\.py", path)
        if found_list and b"\nMUTANTS =" in file.content and found_list[1] not in (*mutants.PARTS, "open"):
            yield f"{path} is never loaded; add it to PARTS in tools/mutants/__init__.py"
