"""Takes files of the newest release from the git history."""
import pathlib
import subprocess
import sys

from tests.system.lib import checks
from tests.system.lib.cluster import ROOT, temporary_directory

sys.path.append(str(ROOT / "tools"))

import suite  # noqa: E402

RELEASE = suite.releases()[0]


def extract(*paths: str) -> pathlib.Path:
    """Returns a temporary directory that has these paths, or skips the script."""
    if not suite.is_in_history(RELEASE):
        checks.skip_script(f"the git history lacks release {RELEASE.version} ({RELEASE.commit}); fetch it")
    directory = temporary_directory()
    archive = subprocess.check_output(["git", "archive", RELEASE.commit, *paths], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
    return pathlib.Path(directory)
