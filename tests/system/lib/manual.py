"""Reads sections and code blocks from the manual, for the tests that run its examples."""
import re
import shlex
import textwrap

from tests.system.lib.cluster import ROOT

JOB_ID = r"\bj[1-2][0-9a-z]{1,2}\b"
VARIABLE = [
    JOB_ID,
    r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d)?(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)?(?: (?:UTC|CES?T)\b)?",
    r"(?:\b\d+(?:\.\d+)? ?(?:ms|min|days?|[smhd])\b ?)+(?: ago)?|\bnever\b",
    r"127\.0\.0\.1:\d+", r"\bnode\d\b", r"\b\d+/\d+\b", r"(?<=fencing token )\d+", r'(?<="index":)\d+',
    r'(?<=etag: ")\d+', r"\bchr_\w+", r"\bwhsec_\S+", r"\b\d+ +\d+ +/\S+(?: +\(leader\))?",
]


def section(page, heading):
    """Returns the text from the heading to the next heading of any level."""
    text = (ROOT / page).read_text(encoding="utf-8")
    rest = re.split(rf"^#+ {re.escape(heading)}\n", text, flags=re.M)[1]
    return re.match(r"(?:```.*?```|(?!\n#+ ).)*", rest, re.S)[0]


def blocks(text, language):
    """Returns the contents of the fenced blocks of one language, including those in list items."""
    found = re.findall(rf"^( *)```{language}\n(.*?)^\1```$", text, re.S | re.M)
    return [textwrap.dedent(body) for _, body in found]


def first_task(page):
    """Returns the section "A first task" as (its text, its commands as lists of words, the last one's output)."""
    text = section(page, "A first task")
    commands = [shlex.split(line) for block in blocks(text, "sh") for line in block.splitlines()]
    return text, commands, re.search(r"The command prints `(.*?)`", text)[1] + "\n"


def join_continued(found):
    """Appends each block whose first line is a comment such as "# tasks.py, continued" to the first block."""
    parts = [block for block in found if block.partition("\n")[0].endswith(", continued")]
    return ["\n\n".join([found[0], *parts]), *(block for block in found[1:] if block not in parts)]


def steps(page, heading):
    """Returns the `sh` blocks of a section as a list of (hosts, commands).

    A comment such as "# On 10.0.0.2 and 10.0.0.3, ...:" starts a step for hosts 2 and 3. Continuation
    lines and the body of a loop belong to the command that they continue."""
    found = []
    for block in blocks(section(page, heading), "sh"):
        for command in re.split(r"\n(?! |done$)", block.replace("\\\n", " "), flags=re.M):
            if hosts := re.match(r"# On ((?:10\.0\.0\.\d+(?:, | and )?)+)", command):
                found.append(([int(n) for n in re.findall(r"10\.0\.0\.(\d+)", hosts[1])], []))
            elif command and not command.startswith("#"):
                found[-1][1].append(command)
    return found


def commands(page):
    """Returns the page's examples as a list of (command, documented output)."""
    text = "".join(blocks(page.read_text(encoding="utf-8"), "console"))
    return [tuple(part.split("\n", 1)) for part in re.split(r"^\$ ", text, flags=re.M)[1:]]


def match(documented, output):
    """Returns a map from documented to actual job ids if the output matches, or None."""
    pattern, ids = "", []
    for token in re.finditer("|".join(f"({p})" for p in (r"\s*\.\.\.\s*", *VARIABLE, r"\s+", ".")), documented.strip()):
        kind = token.lastindex - 2
        if kind < 0:
            pattern += ".*?"
        elif kind == 0:
            pattern += f"({JOB_ID})"
            ids.append(token[0])
        elif kind < len(VARIABLE):
            pattern += f"(?:{VARIABLE[kind]})\\s*"
        else:
            pattern += r"\s*" if token[0].isspace() else re.escape(token[0])
    found = re.fullmatch(pattern, output.strip(), re.S)
    return found and dict(zip(ids, found.groups()))
