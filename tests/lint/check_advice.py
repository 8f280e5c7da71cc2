#!/usr/bin/env tools/python
"""Goal: every command that the product or its manual suggests is valid as written.

Method: advice_sources.py collects the commands from the sources. This script fills in their placeholders and runs the
real program, which no_effects.c ends before its first effect. By then the program has checked the subcommand, the
options, their values and the number of arguments, and must not have reported a usage error.
Usage: check_advice.py [BUILD_DIR]
"""
import collections
import functools
import pathlib
import re
import shlex
import signal
import subprocess
import sys
import tempfile

from advice_sources import ROOT, VALUE, Mention, commands_in, markdown_texts, mentions

# A sample for each placeholder. If the program inserts the value, the help of the option gives its placeholder.
SAMPLES = {"N": "1", "TIME": "1h", "N/TIME": "1/1s", "SIZE": "1GiB", "DATE": "2026-07-01", "KEY=VALUE": "a=b",
           "NAME=VALUE": "A=b", "SELECTOR": "a=b", "HOST:PORT": "127.0.0.1:7400", "HOST:PORT[,...]": "127.0.0.1:7400",
           "PEER_ADDRESS": "127.0.0.1:7402", "ADDRESS": "127.0.0.1:7400", "OLD_ID": "1", "NEW_ID": "2", "NODE": "1",
           "URL": "https://example.com/", "ZONE": "UTC", "EXPR": "@daily"}
OPTION_SAMPLES = {"--node.peer_listen": "127.0.0.1:7402", "--role": "viewer"}
LAST_ARGUMENT_SAMPLES = {"schedule set-completed": "1h"}
# Other placeholders stand for the name or the id of an object.
IDS = "j11", "1"
PLACEHOLDER = re.compile(rf"{VALUE}+|^[A-Z][A-Z_:/]*$|^\$\w+$")
# These errors are about the files and credentials that the user would supply.
ABOUT_INPUT = re.compile(r"No such file|invalid token|join token is incomplete|the input is empty|standard input"
                         r"|uses node.listen in|without TLS and authentication")
INCOMPLETE = re.compile(r"missing argument|is missing|needs a value|^Usage:", re.M)


class Program:
    def __init__(self, path: pathlib.Path, directory: str) -> None:
        self.argv, self.directory = [f"{directory}/no_effects", str(path)], directory
        subprocess.run(["gcc", "-O1", "-o", self.argv[0], ROOT / "tests/lint/no_effects.c"], check=True)

    @functools.cache
    def run(self, *words: str) -> tuple[int, str]:
        done = subprocess.run([*self.argv, *words], cwd=self.directory, env={"HOME": self.directory}, check=False,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if done.returncode not in (0, 1, 2, 3, 4, -signal.SIGSYS):
            sys.exit(f"chronos {shlex.join(words)}: exit status {done.returncode}: {done.stdout}")
        return done.returncode, done.stdout

    def sample_for(self, words: list[str], option: str) -> str | None:
        path = re.match(r"(?:[a-z][-a-z]* ){0,3}", " ".join(words) + " ")[0].split()
        found = re.search(rf"^ +(?:-\w, )?{re.escape(option)}(?:, \S+)? (\S+)", self.run("help", *path, "--help")[1],
                          re.M)
        return found and SAMPLES.get(found[1], found[1].split("|")[0] if "|" in found[1] else None)

    def filled(self, words: list[str], name: str) -> list[str]:
        def fill(before: str, word: str) -> str:
            if word not in SAMPLES and not PLACEHOLDER.search(word):
                return word
            is_whole = word in SAMPLES or PLACEHOLDER.fullmatch(word)
            of_option = before.startswith("-") and (OPTION_SAMPLES.get(before) or self.sample_for(words, before))
            return is_whole and (of_option or SAMPLES.get(word)) or PLACEHOLDER.sub(name, word)

        if words[-1] == VALUE and (sample := LAST_ARGUMENT_SAMPLES.get(" ".join(words[:2]))):
            words = [*words[:-1], sample]
        return [fill(before, word) for before, word in zip(["", *words], words)]

    def choices(self, words: list[str]) -> list[list[str]]:
        """If the program inserts the subcommand, returns the words once for each subcommand that it could insert."""
        at = words.index(VALUE) if VALUE in words[:2] else None
        listed = "" if at is None else self.run("help", *words[:at], "--help")[1]
        names = re.findall(r"^  ([a-z][-a-z]*)  ", listed, re.M) if "<command>" in listed else []
        return [[*words[:at], name, *words[at + 1:]] for name in names] or [words]

    def usage_error(self, words: list[str], is_advice: bool) -> str:
        code, output = self.run(*words)
        if code != (3 if words[0] == "check" else 2) or ABOUT_INPUT.search(output):
            return ""
        is_from_parser = re.search(r'^See "chronos.* --help"|unknown (?:command|option)', output, re.M)
        return output.splitlines()[0] if is_advice or (is_from_parser and not INCOMPLETE.search(output)) else ""

    def error(self, command: str, is_advice: bool) -> str:
        """Returns the reason why the command is invalid, or an empty string."""
        lexer = shlex.shlex(re.sub(r"\$\([^()]*\)", VALUE, command), posix=True, punctuation_chars="|&;<>()")
        lexer.whitespace_split, words = True, []
        try:
            for word in lexer:
                if word and not word.strip("|&;<>()"):
                    break
                words.append(word)
        except ValueError as e:
            return str(e)
        words = words[1:]
        if "..." in words:  # The text omits the rest.
            words, is_advice = words[:words.index("...")], False
        errors = (self.usage_error(self.filled(choice, name), is_advice)
                  for choice in self.choices(words) for name in IDS)
        return (first := next(errors)) and all(errors) and first or ""


def check_itself(program: Program) -> None:
    """Fails unless each kind of fault is detected, in each way of quoting a command."""
    for command in ("chronos jbo list", "chronos job list --failed", "chronos schedule history", "chronos job retry",
                    "chronos job get ID ID ID --timeout", "chronos version now", "chronos job list --state broken",
                    "chronos check --timout 1s", "chronos server --node.idd 1", "chronos job"):
        for text in f'run "{command}" first', f"Run: {command}", f"or replace it ({command})", f"run `{command}`":
            assert [bool(program.error(found, True)) for found in commands_in(text)] == [True], text
    assert not program.error("chronos schedule history", False) and program.error("chronos schedule histroy", False)
    for text, is_advice in ("To see it, use\n`chronos job get`.", True), ("`chronos job get` shows it.", False):
        assert [found[2] for found in markdown_texts(text)] == [is_advice], text
    assert program.run("credentials", "made")[0] == -signal.SIGSYS


def main() -> int:
    build = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/release").resolve()
    found: list[Mention] = list(dict.fromkeys(mentions()))
    with tempfile.TemporaryDirectory() as directory:
        program = Program(build / "chronos", directory)
        check_itself(program)
        wrong = [(m, error) for m in found if (error := program.error(m.command, m.is_advice))]
    for m, error in wrong:
        print(f"{m.place}: {m.command.replace(VALUE, '{}')}\n    {error}")
    counts = collections.Counter(m.source for m in found)
    print(f"{len(found)} commands ({len({m.command for m in found})} different ones; "
          f"{sum(m.is_advice for m in found)} must be complete), {len(wrong)} invalid:",
          ", ".join(f"{source} {count}" for source, count in counts.most_common()))
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
