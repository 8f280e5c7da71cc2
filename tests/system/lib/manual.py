"""Reads sections and code blocks from the manual, for the tests that run its examples."""
import re
import textwrap

from tests.system.lib.cluster import ROOT


def section(page, heading):
    """Returns the text from the heading to the next heading of any level."""
    text = (ROOT / page).read_text(encoding="utf-8")
    rest = re.split(rf"^#+ {re.escape(heading)}\n", text, flags=re.M)[1]
    return re.match(r"(?:```.*?```|(?!\n#+ ).)*", rest, re.S)[0]


def blocks(text, language):
    """Returns the contents of the fenced blocks of one language, including those in list items."""
    found = re.findall(rf"^( *)```{language}\n(.*?)^\1```$", text, re.S | re.M)
    return [textwrap.dedent(body) for _, body in found]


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
