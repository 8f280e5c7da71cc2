"""Installs the counterparts of a test: the programs and libraries with which the manual's examples run.

Nothing is kept between runs, so a name without a version always gets the newest one. Each installation prints a line
"VERSION NAME NUMBER", from which tools/suite_current.py builds its table.
"""
import json
import os
import pathlib
import shutil
import subprocess

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, ROOT, temporary_directory

CONDA_FORGE = ("--override-channels", "--channel", "conda-forge")
# micromamba fails if another process replaces its cached index while it is reading that file.
MICROMAMBA = ("flock", ROOT / "tests/current", "micromamba")
SECONDS = 600


def report(name, version):
    print(f"VERSION {name} {version}", flush=True)


class Counterparts:
    """A set of installed counterparts. `env` is an environment whose PATH has them, and `chronos`."""

    def __init__(self):
        self.directory = pathlib.Path(temporary_directory())
        self.prefix = self.directory / "conda"
        (self.directory / "chronos").symlink_to(BIN)
        folders = ("npm/node_modules/.bin", "conda/bin", "debian/usr/bin", ".")
        # The other variables stay, because they can select a mirror of a registry.
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("CHRONOS_", "PYTHON"))}
        self.env["PATH"] = ":".join([*(str(self.directory / folder) for folder in folders), os.environ["PATH"]])

    def output(self, *command, cwd=None):
        """Returns the standard output of a command. Raises Abort if the command fails."""
        code, output, errors = processes.run(command, SECONDS, env=self.env, cwd=cwd or self.directory)
        if code != 0:
            raise checks.Abort(f"{' '.join(map(str, command))} exited with {code}:\n{output}{errors}")
        return output

    def from_conda(self, subject, *others):
        """Installs packages from conda-forge, such as `django` or `python=3.9`. It can be called once.

        The subject gets its newest matching version. The others get the newest versions that are compatible with it."""
        if not shutil.which("micromamba"):
            checks.skip_script("micromamba is not installed")
        offered = json.loads(self.output(*MICROMAMBA, "search", "--json", *CONDA_FORGE, subject))["result"]["pkgs"]
        releases = [package["version"] for package in offered if package["version"].replace(".", "").isdigit()]
        if not releases:
            raise checks.Abort(f"conda-forge has no release of {subject}")
        newest = max(releases, key=lambda version: [int(number) for number in version.split(".")])
        names = [specification.partition("=")[0] for specification in (subject, *others)]
        self.output(*MICROMAMBA, "create", "--yes", "--quiet", "--no-pyc", "--prefix", self.prefix, *CONDA_FORGE,
                    f"{names[0]}=={newest}", *others)
        records = [json.loads(path.read_bytes()) for path in self.prefix.glob("conda-meta/*.json")]
        versions = {record["name"]: record["version"] for record in records}
        for name in names:
            report(name, versions[name])

    def from_npm(self, name, version="latest"):
        """Installs a program from the npm registry, with its installation scripts. It can be called once."""
        (project := self.directory / "npm").mkdir()
        manifest = {"dependencies": {name: version}, "allowScripts": {name: True}}
        (project / "package.json").write_text(json.dumps(manifest), encoding="ascii")
        self.output("npm", "install", cwd=project)
        report_npm_packages(project, name)

    def from_debian(self, *names):
        """Unpacks programs of Debian's newest stable release, which then run with this machine's libraries.

        This source is for programs that npm and conda-forge lack. It can be called once."""
        if not shutil.which("mmdebstrap"):
            checks.skip_script("mmdebstrap is not installed")
        root, archives = self.directory / "debian-root", self.directory / "archives"
        self.output("mmdebstrap", "--quiet", "--mode=chrootless", "--skip=check/chrootless", "--variant=extract",
                    f"--include={','.join(names)}", f'--extract-hook=cp -r "$1/var/cache/apt/archives" {archives}',
                    "stable", root)
        for name in names:  # The programs of their dependencies must not get into PATH.
            archive, = archives.glob(f"{name}_*.deb")
            subprocess.run(["dpkg-deb", "--extract", archive, self.directory / "debian"], check=True)
            report(name, self.output("dpkg-deb", "--field", archive, "Version").strip())


def report_npm_packages(project, *names):
    for name in names:
        report(name, json.loads((project / "node_modules" / name / "package.json").read_bytes())["version"])
