"""Describes the libraries in the program, and the tools that built it, in the format CycloneDX 1.6."""
import datetime
import json
import platform
import subprocess
import urllib.parse

import notices

# The other Debian packages whose versions can affect the bytes of the downloads, as patterns of dpkg-query.
COMPILERS = ("gcc-[0-9][0-9]", "binutils")
TOOLS = ("cmake", "dpkg", "gzip", "libcurl4-openssl-dev", "liblzma5", "libpam0g-dev", "libssl-dev", "linux-libc-dev",
         "protobuf-c-compiler", "protobuf-compiler", "python3", "python3-setuptools", "python3-wheel", "rpm", "tar")
# The build takes these programs from PATH, so they need not come from a Debian package.
PROGRAMS = ("node", "npm")


def package_url(library: notices.Library) -> str:
    name = f"{urllib.parse.quote(library.package)}@{urllib.parse.quote(library.version, safe=':')}"
    if library.registry == "npm":
        return f"pkg:npm/{name}"
    system = platform.freedesktop_os_release()
    distro = "-".join(system[key] for key in ("ID", "VERSION_ID") if key in system)
    # Security advisories name the source package, which scanners read from "upstream".
    upstream = urllib.parse.quote(library.source.replace(" (= ", "@").removesuffix(")"), safe=":")
    return f"pkg:deb/{system['ID']}/{name}?arch={library.arch}&distro={distro}&upstream={upstream}"


def build_tools(cross_target: str) -> list[dict[str, str]]:
    """Returns the installed packages of COMPILERS and TOOLS, and the PROGRAMS."""
    compilers = [f"{name}-{cross_target}" if cross_target else name for name in COMPILERS]
    found = subprocess.run(["dpkg-query", "--show", "--showformat", "${db:Status-Status} ${Package} ${Version}\n",
                            *compilers, *TOOLS], capture_output=True, text=True, check=False)
    rows = {tuple(line.split()[1:]) for line in found.stdout.splitlines() if line.startswith("installed ")}
    rows |= {(name, subprocess.check_output([name, "--version"], text=True).strip().removeprefix("v"))
             for name in PROGRAMS}
    return [{"type": "library" if "lib" in name else "application", "name": name, "version": version}
            for name, version in sorted(rows)]


def document(libraries: list[notices.Library], version: str, arch: str, machine: str, epoch: int) -> str:
    """Returns the JSON text. It has no serial number, because that would have to differ between builds."""
    components = [{"type": "library", "bom-ref": x.name, "name": x.name, "version": x.version,
                   "licenses": [{"expression": x.licence}], "purl": package_url(x)} for x in libraries]
    tools = build_tools("" if machine == platform.machine() else f"{machine}-linux-gnu")
    return json.dumps({
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {
            "timestamp": datetime.datetime.fromtimestamp(epoch, datetime.timezone.utc).isoformat(),
            "component": {"type": "application", "bom-ref": "chronos", "name": "chronos", "version": version,
                          "licenses": [{"expression": "Apache-2.0"}],
                          "purl": f"pkg:generic/chronos@{version}?arch={arch}"},
        },
        "components": components,
        "dependencies": [{"ref": "chronos", "dependsOn": [x.name for x in libraries]}],
        "formulation": [{"components": tools}],
    }, indent=2) + "\n"
