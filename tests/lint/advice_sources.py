"""Finds the `chronos` commands in the texts that users read. check_advice.py validates them.

A value that the program inserts appears as VALUE. Messages, alerts, examples and code blocks give *advice*, which must
be complete, and so does a sentence of the manual that tells the reader to use or run a command. Help texts and other
prose may also give just the *name* of a command or of its option.
"""
import ast
import dataclasses
import pathlib
import re
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
VALUE = "\x01"
# A text, the line on which it starts, and whether the commands in it must be complete.
Text = tuple[str, int, bool]


@dataclasses.dataclass(frozen=True)
class Mention:
    command: str
    place: str
    source: str
    is_advice: bool


def line_at(text: str, offset: int) -> int:
    return text.count("\n", 0, offset) + 1


def unescaped(literal: str) -> str:
    return re.sub(r"\\(.)", lambda m: {"n": "\n", "t": " ", "\n": ""}.get(m[1], m[1]), literal, flags=re.S)


C_STRING = r'"(?:\\.|[^"\\\n])*"'
C_GAP = r"(?:\s|\\\n)*"
C_TOKEN = re.compile(rf"/\*.*?\*/|//[^\n]*|'(?:\\.|[^'\\])'|({C_STRING}(?:{C_GAP}(?:{C_STRING}|[A-Z]\w+))*)", re.S)
C_HELP = re.compile(r"\bstruct (?:arg_command|arg_option|metric\w*)\b|^#define \w*(?:DETAILS|HELP|OPTIONS?)\b"
                    r"|^static const char \w*(?:details|help)\w*\[|synonyms")


def c_texts(source: str) -> Iterator[Text]:
    """Joins adjacent literals, as the compiler does."""
    for match in C_TOKEN.finditer(source):
        if not match[1] or "chronos" not in match[1]:
            continue
        text = "".join(unescaped(part[1:-1]) if part[0] == '"' else "d" if part.startswith("PRI") else "%s"
                       for part in re.findall(rf"{C_STRING}|\w+", match[1]))
        before = source[:match.start()]
        declaration = re.findall(r"^[#a-z].*", before, re.M)[-1]
        is_help = C_HELP.search(declaration) or re.search(r"\.details =\s*$", before[-40:]) or text[0] == "#"
        yield (re.sub(r"%%|%[-\d.*]*[lzh]*[a-z]", lambda m: "%" if m[0] == "%%" else VALUE, text),
               line_at(source, match.start()), not is_help or bool(re.search(r"\.examples =\s*$", before[-40:])))


def alarm_texts(source: str) -> Iterator[Text]:
    """Reads the table of alarms, in which {} stands for the object of an alarm, or for the options that select it."""
    return c_texts(source.replace("--failed {}", "--failed --queue %s --task %s").replace(" {}", " %s"))


def stored_texts(source: str) -> Iterator[Text]:
    """Reads the state machine, whose texts can be part of the digest. They name commands and keep their wording."""
    return ((text, line, False) for text, line, _ in c_texts(source))


def python_texts(source: str) -> Iterator[Text]:
    tree = ast.parse(source)
    docstrings = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    parts = {part for node in ast.walk(tree) if isinstance(node, ast.JoinedStr) for part in node.values}
    for node in ast.walk(tree):
        if isinstance(node, ast.JoinedStr):
            yield "".join(p.value if isinstance(p, ast.Constant) else VALUE for p in node.values), node.lineno, True
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in parts:
            yield node.value, node.lineno, node not in docstrings


def typescript_texts(source: str) -> Iterator[Text]:
    for number, line in enumerate(source.splitlines(), 1):
        line = re.sub(r"(?<=\w)\{[^{}<>]*&&[^{}<>]*\}", "", line.replace("\\`", '"'))  # An optional suffix.
        line = re.sub(r"\$?\{[^{}<>]*\}", VALUE, line)
        yield re.sub(r"</?code>", "`", line), number, not re.match(r"\s*(/?\*|//)", line)


def schema_texts(source: str) -> Iterator[Text]:
    lines = source.splitlines()
    for number, line in enumerate(lines, 1):
        command = re.search(r"@(?:command|verify) (.*)", line)
        # A listing selects a task with a pair of options (see operand_of in alarm.c).
        is_listing = "@command chronos job list" in line and "@target task" in lines[number]
        operand = f"--queue {VALUE} --task {VALUE}" if is_listing else VALUE
        yield (f'"{command[1].replace("{}", operand)}"' if command else line), number, bool(command)


def rule_texts(source: str) -> Iterator[Text]:
    """Reads the rules of Prometheus, whose folded scalars continue a command on the next line."""
    for match in re.finditer(r"^( *)\w+: >-?\n(?:\1 .*\n)+|^.*\n", source, re.M):
        yield (" ".join(re.sub(r"{{.*?}}", VALUE, match[0], flags=re.S).split()), line_at(source, match.start()),
               not match[0].lstrip().startswith("#"))


def json_texts(source: str) -> Iterator[Text]:
    for match in re.finditer(C_STRING, source):
        yield unescaped(match[0][1:-1]).rstrip("."), line_at(source, match.start()), True


def script_texts(source: str) -> Iterator[Text]:
    for number, line in enumerate(source.splitlines(), 1):
        line = re.sub(r"\$\([^()]*\)|\$\{[^{}]*\}|\$\w+", VALUE, line.replace('\\"', '"'))
        yield re.sub(r"""^\s*(?:echo )?(['"])(.*)\1(?: >&2)?(?:; .*)?$""", r"\2", line), number, "#" not in line


INSTRUCTION = re.compile(r"\b(?:[Uu]se|[Rr]un)\s+$")


def markdown_texts(source: str) -> Iterator[Text]:
    for match in re.finditer(r"^ *```(\w*)\n(.*?)^ *```$|`[^`]+`", source, re.S | re.M):
        line = line_at(source, match.start())
        if match[2] is None:
            is_instruction = bool(INSTRUCTION.search(source[max(match.start() - 8, 0):match.start()]))
            yield " ".join(match[0].replace("\\|", "|").split()), line, is_instruction
        elif match[1] in ("sh", "console", "text"):
            # The output in a console block comes from messages, which are checked at their source.
            for step in re.finditer(r"^ *\$ ((?:.*\\\n)*.*)" if match[1] == "console" else r"^((?:.*\\\n)*.+)",
                                    match[2], re.M):
                yield "  " + step[1].replace("\\\n", " "), line + line_at(match[2], step.start()), True


FOLDERS = ("docs", "examples", "packaging", "proto", "sdk/python/chronos_tasks", "sdk/typescript/src", "src", "web/src")
# The name of a source, its files, and their reader. The first row that matches a file applies.
SOURCES = (
    ("alarms and why", r"proto/.*\.proto", schema_texts),
    ("alarms and why", r"src/lib/diagnosis/alarm\.c", alarm_texts),
    ("alarms and why", r"src/(lib/diagnosis/|core/(node|controllers)/(?!notify/)|.*explain).*\.[ch]", c_texts),
    ("notifications", r"src/core/controllers/notify/.*\.[ch]", c_texts),
    ("errors and help", r"src/core/fsm/.*\.[ch]", stored_texts),
    ("errors and help", r"src/.*\.[ch]", c_texts),
    ("alerts", r"examples/prometheus/.*\.yml", rule_texts),
    ("alerts", r"examples/grafana/.*\.json", json_texts),
    ("dashboard", r"web/src/.*\.(tsx?|html)", typescript_texts),
    ("SDKs", r"sdk/python/chronos_tasks/.*\.py", python_texts),
    ("SDKs", r"sdk/typescript/src/.*\.ts", typescript_texts),
    # The generated reference repeats the help, and the internals are for contributors.
    ("manual", r"(?!CHANGELOG|docs/internals/|docs/reference/cli\b).*\.md", markdown_texts),
    ("packages", r"packaging/.*", script_texts),
)
QUOTED = re.compile(r"""(["`]|(?<!\w)')(?:sudo )?(chronos [-a-z\x01](?:(?!\1).)*)\1""", re.S)
# A command without quotes starts a line or a command of the shell, or follows a colon, a parenthesis or a verb.
ON_ITS_LINE = re.compile(r"(?:^ +|\A(?=chronos[-a-z ]* (?:--|\x01)[^:]*\Z)|: +"
                         r"|\b(?:sudo|until|do|exec \S+) |(?:\||&&|--) )"
                         r"(?:[A-Z_]+=(?:\$\(.*?\)|\S+) )*(chronos [-a-z\x01](?:.*\\\n)*.*)", re.M)
IN_A_SENTENCE = re.compile(r'(?:\(|\b(?:[Rr]un|use|with|see) )(chronos [-a-z\x01].*?)(?=\)|[;,.](?:\s|$)|"?$|\n)')


def commands_in(text: str) -> Iterator[str]:
    for match in ON_ITS_LINE.finditer(text):
        command = re.sub(r"\$\([^()]*\)", VALUE, match[1].replace("\\\n", " "))
        yield re.sub(r'</\w+>.*|\. [A-Z].*|(?:\)"|`)$', "", command)
    for match in QUOTED.finditer(text):
        yield " ".join(match[2].split())
    for match in IN_A_SENTENCE.finditer(QUOTED.sub("", text)):
        yield match[1]


def mentions() -> Iterator[Mention]:
    paths = [*ROOT.glob("*.md"), *(path for folder in FOLDERS for path in (ROOT / folder).rglob("*") if path.is_file())]
    for name in sorted(str(path.relative_to(ROOT)) for path in paths):
        source, read = next(((s, read) for s, files, read in SOURCES if re.fullmatch(files, name)), ("", None))
        if read and "chronos" in (content := (ROOT / name).read_text(encoding="utf-8")):
            for text, line, is_advice in read(content):
                for command in commands_in(text):
                    yield Mention(command, f"{name}:{line}", source, is_advice)
