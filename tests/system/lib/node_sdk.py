"""Builds the TypeScript SDK as an npm tarball, and installs it in a project outside the checkout."""
import json
import pathlib
import shutil
import subprocess

from tests.system.lib import checks
from tests.system.lib.cluster import ROOT, temporary_directory

SDK = ROOT / "sdk/typescript"


def build():
    """Compiles the SDK in the checkout, or skips the test."""
    if not shutil.which("node") or not shutil.which("npm"):
        checks.skip_script("node and npm are not installed")
    built = subprocess.run([SDK / "build.sh"], check=False)
    if built.returncode == checks.EXIT_SKIPPED:
        checks.skip_script("the TypeScript compiler could not be installed")
    built.check_returncode()


def install():
    """Returns the project's directory, which also has the programs of tests/system/sdk/typescript."""
    build()
    project = pathlib.Path(temporary_directory())
    (project / "package.json").write_text('{"private": true, "type": "module"}', encoding="ascii")
    packed = json.loads(subprocess.check_output(["npm", "pack", "--json", "--silent", "--pack-destination", project],
                                                cwd=SDK))
    subprocess.run(["npm", "install", "--offline", "--no-audit", "--no-fund", "--loglevel=error",
                    project / packed[0]["filename"]], cwd=project, check=True, stdout=subprocess.DEVNULL)
    shutil.copytree(ROOT / "tests/system/sdk/typescript", project, dirs_exist_ok=True)
    return project
