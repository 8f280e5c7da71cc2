"""Lists the tests of today's tree, with the builds and downloads that they need.

Tests are found by file name or through CMake, so adding one needs no change here. suite_compatibility.py and
suite_platforms.py list the tests that involve the newest release and other systems.
tests/tiers.txt assigns them to tiers, and tools/run_tests.py runs them.
"""
import ast
import dataclasses
import enum
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import tomllib
from collections.abc import Callable, Iterable, Iterator

ROOT = pathlib.Path(__file__).resolve().parents[1]
RELEASE = ROOT / "build/release"
CHRONOS = str(RELEASE / "chronos")
SIM = str(RELEASE / "chronos-sim")
PYTHON = str(ROOT / "tools/python")
EXIT_SKIPPED = 77

# Unit tests in these folders use no real clock, thread or socket.
DETERMINISTIC = ("base", "lib", "core", "sim")
# Unit tests that also run under ThreadSanitizer.
THREADED = ("disk_queue", "kv_behind", "kv_rocks_stage", "peer_net", "peer_net_bulk", "rpc",
            "rpc_chaos")
# Tests that read the calendar also run with the wall clock set to other dates: when all stored
# data is old, just before a leap day, and just before a century year that is not a leap year.
DATES = {"later": "400 days", "leap_day": "2096-02-28 23:59:50Z",
         "century": "2099-12-31 23:59:50Z"}
CALENDAR_UNITS = re.compile(
    r"unit\.(api_(schedule_)?(calls|validate)|civil|cli_text|clock_watch|config|cron|crontab"
    r"|handover|os_small|preview|replica_ticks|schedule_yaml|ticker|tz|tzdir)")
CALENDAR_SYSTEM = ("system.golden", "system.offline_upgrade", "system.schedules", "system.schedule_cli")
# The system tests that need Django 6 or Python 3.14, and the CMake targets that any system test can run.
NEED_DJANGO6 = ("django6", "python_libraries", "python314")
# The system tests that count elections or bound the lateness of ticks. The writes of another test can delay a sync on
# the same disk by a second, and a leader then resigns by design.
NEED_QUIET_DISK = ("faults", "large_batch", "leader_freeze", "long_outage", "malformed", "pki", "schedule_failover",
                   "schedule_load", "slow_disk")
# These system tests are too slow for CI, but their subject has no other test. The test sample.NAME runs some parts.
SAMPLES = {"system.pages": ("test_incident", "test_queues"), "system.faults": ("test_table",),
           "system.outbox": ("example_table",)}
SYSTEM_TARGETS = ("chronos", "interop_server", "cron_next_lines")
LINTERS = ("tidy", "cppcheck", "clang-format", "flake8", "mypy", "shellcheck", "ansible-lint")


class Load(enum.Enum):
    """How a task shares the machine."""

    COMPUTE = enum.auto()  # Needs only CPU time, so it can run at a low priority.
    TIMED = enum.auto()  # Runs real processes or timers, and mostly waits.
    EXCLUSIVE = enum.auto()  # Timed, and no other timed task may run concurrently.
    ALONE = enum.auto()  # Measures time, so no other task may run concurrently.


@dataclasses.dataclass(eq=False)
class Task:
    """A test, or a step that prepares tests. A build step gets its targets from its users."""

    name: str
    command: list[str]
    load: Load = Load.COMPUTE
    needs: tuple["Task", ...] = ()
    targets: tuple[str, ...] = ()  # The CMake targets that needs[0] must build for this task.
    cwd: pathlib.Path = ROOT
    is_test: bool = True
    timeout_s: int | None = None  # By default, the load determines the time limit.


@dataclasses.dataclass(frozen=True)
class Release:
    """A line of tools/releases.txt."""

    version: str
    commit: str


def releases() -> list[Release]:
    """Returns the releases, newest first."""
    lines = (ROOT / "tools/releases.txt").read_text(encoding="utf-8").splitlines()
    return [Release(*line.split()) for line in lines if line and not line.startswith("#")]


def is_in_history(release: Release) -> bool:
    """Returns false if git cannot provide the release, as in a source archive or a shallow clone."""
    command = ["git", "cat-file", "-e", f"{release.commit}^{{commit}}"]
    return bool(shutil.which("git")) and subprocess.run(command, cwd=ROOT, capture_output=True).returncode == 0


def build_step(name: str, preset: str, needs: tuple[Task, ...] = ()) -> Task:
    """Returns a step that builds the targets that are appended to its command."""
    script = (f"test -f build/{preset}/build.ninja || cmake --preset {preset} && "
              f'exec ninja -C build/{preset} "$@"')
    return Task(f"build.{name}", ["sh", "-c", script, "sh"], needs=needs, is_test=False)


def full_build_step() -> Task:
    """Returns a step that fails in a quick build, in which a benchmark would not measure the shipped optimization."""
    script = ("! grep -ix CHRONOS_QUICK:BOOL=ON build/release/CMakeCache.txt || "
              "{ echo 'ERROR: this test needs the full build. Run make first.'; exit 1; }")
    return Task("full_build", ["sh", "-c", script], is_test=False)


def npm_step(folder: pathlib.Path, command: str) -> Task:
    """Returns a step that installs npm packages. If it cannot, its users are skipped."""
    script = (f"{command} || {{ echo 'SKIPPED the npm packages of {folder.relative_to(ROOT)} "
              f"could not be installed'; exit {EXIT_SKIPPED}; }}")
    return Task(f"npm.{folder.name}", ["sh", "-c", script], Load.TIMED, cwd=folder, is_test=False)


def conda_step(name: str, packages: str, setup: str = "true") -> Task:
    """Returns a step that installs conda-forge's packages in build/NAME, and then runs the shell command `setup`."""
    recipe = shlex.quote(f"{packages}; {setup}")
    script = (f"set -e; grep -qsxF {recipe} build/{name}/complete && exit; "
              "command -v micromamba || { echo 'SKIPPED micromamba is not installed'; "
              f"exit {EXIT_SKIPPED}; }}; rm -rf build/{name}; "
              f'micromamba create --yes --quiet --prefix "$PWD/build/{name}" --override-channels '
              f"--channel conda-forge {packages}; {setup}; echo {recipe} >build/{name}/complete")
    return Task(f"conda.{name}", ["sh", "-c", script], Load.TIMED, is_test=False)


def django6_step() -> Task:
    """Returns a step that installs Python 3.14 with Django 6, and current versions of the other
    libraries that the Python SDK integrates with."""
    packages = ("python=3.14 django=6.0 psycopg psycopg-pool gunicorn sentry-sdk=2 opentelemetry-sdk "
                "pydantic=2 opentelemetry-exporter-otlp-proto-grpc gevent anyio=4")
    # Gunicorn 25.1 forks while the thread of its control socket logs, which can deadlock the new worker. Python runs
    # this line at each start.
    startup = 'import os; os.environ["GUNICORN_CMD_ARGS"] = "--no-control-socket"'
    startup_file = "build/django6/lib/python3.14/site-packages/gunicorn_options.pth"
    return conda_step("django6", packages, f"echo '{startup}' >{startup_file}")


def oldest_python_step() -> Task:
    """Returns a step that installs the oldest Python that the SDK supports."""
    project = tomllib.loads((ROOT / "sdk/python/pyproject.toml").read_text(encoding="utf-8"))["project"]
    return conda_step("python_oldest", f"python={project['requires-python'].removeprefix('>=')}")


class Steps:
    """The steps that tests of several kinds need."""

    def __init__(self) -> None:
        # The program is built first, so that system tests run while the other tests are compiled.
        self.program = build_step("program", "release")
        self.release = build_step("release", "release", (self.program,))
        self.pythons = dict.fromkeys(NEED_DJANGO6, django6_step()) | {"python_oldest": oldest_python_step()}
        self.web = npm_step(ROOT / "web", "./packages.sh all")
        self.old_programs = {old.version: Task(f"old_program.{old.version}", ["tools/previous_release.sh", old.version],
                                               is_test=False) for old in releases()}
        self.previous = self.old_programs[releases()[0].version]


def script_command(path: pathlib.Path) -> list[str]:
    return [{".py": PYTHON, ".sh": "bash", ".js": "node"}[path.suffix], str(path)]


def scripts(pattern: str) -> list[pathlib.Path]:
    return sorted(p for p in ROOT.glob(pattern) if p.suffix in (".py", ".sh", ".js"))


def output(*command: str) -> str:
    """Returns the standard output of a command. If the command fails, the program exits."""
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"{done.stdout}Cannot list the tests: `{shlex.join(command)}` failed.")
    return done.stdout


def cmake_tests(build: Task) -> Iterator[Task]:
    """Yields the unit, golden and fuzz replay tests that CMake registers."""
    if (RELEASE / "build.ninja").exists():
        output("ninja", "-C", str(RELEASE), "build.ninja")
    else:
        output("cmake", "--preset", "release")
    timed = {p.stem for p in ROOT.glob("tests/unit/**/test_*.c")
             if p.relative_to(ROOT).parts[2] not in DETERMINISTIC}
    # `ctest --show-only` omits the command of a test whose program is not built yet.
    registered = (RELEASE / "tests/CTestTestfile.cmake").read_text(encoding="utf-8")
    for name, *command in map(shlex.split, re.findall(r"^add_test\((.*)\)$", registered, re.M)):
        program = os.path.basename(command[0])
        yield Task(name, command, Load.TIMED if program in timed else Load.COMPUTE, (build,),
                   (program,), RELEASE / "tests")


def sanitized(test: Task, preset: str, build: Task) -> Task:
    """Returns the same test in the build of a sanitizer preset."""
    directory = ROOT / "build" / preset
    command = [word.replace(str(RELEASE), str(directory)) for word in test.command]
    options = f'TSAN_OPTIONS=suppressions="{ROOT}/tools/tsan.supp" atexit_sleep_ms=0'
    return dataclasses.replace(test, name=f"{preset}.{test.name}", needs=(build,),
                               command=["env", options, *command], cwd=directory / "tests")


def on_date(test: Task, date: str) -> Task:
    """Returns the same test with the wall clock set to one of DATES."""
    command = [str(ROOT / "tools/at_time.sh"), DATES[date], *test.command]
    return dataclasses.replace(test, name=f"date.{date}.{test.name}", command=command)


def system_scripts(paths: Iterable[str]) -> dict[str, str]:
    """Returns the system tests among paths that are relative to the root, by name."""
    found: dict[str, str] = {}
    for path in paths:
        if match := re.fullmatch(r"tests/system/[^/]+/(?:test_(\w+)\.(?:py|sh)|[^/]+/test_(\w+)\.js)", path):
            name = match[1] or f"{match[2]}_js"
            if found.setdefault(name, path) != path:
                raise SystemExit(f"Two tests are named system.{name}. Rename one of their files.")
    return found


def needs_cluster(script: pathlib.Path) -> bool:
    """Returns true if a system test runs against a cluster that is started for it. The others get
    the program as their argument."""
    return "CHRONOS_ADDRESSES" in "".join(script.read_text(encoding="utf-8").splitlines()[:20])


def system_tests(build: Task, web: Task, pythons: dict[str, Task]) -> Iterator[Task]:
    """Yields today's system tests. `pythons` has the step for each test that needs another interpreter."""
    port = 9600  # Below the range from which tests/system/lib/cluster.py draws.
    installs: dict[pathlib.Path, Task] = {}
    paths = scripts("tests/system/*/test_*") + scripts("tests/system/*/*/test_*.js")
    for name, script in system_scripts(str(path.relative_to(ROOT)) for path in paths).items():
        path = ROOT / script
        reads_web = name in ("pages", "proxies", "sign_on_browser", "tarball")
        needs: tuple[Task, ...] = (build, web) if reads_web else (build,)
        if name in pythons:
            needs += (pythons[name],)
        if path.suffix == ".js":
            npm = "timeout 300 npm ci --prefer-offline --no-audit --no-fund"
            needs += (installs.setdefault(path.parent, npm_step(path.parent, npm)),)
        command = [*script_command(path), CHRONOS]
        if needs_cluster(path):
            port += 30
            command = ["env", f"BASE_PORT={port}", str(ROOT / "tools/with_cluster.sh"), CHRONOS,
                       *script_command(path)]
        load = Load.EXCLUSIVE if name in NEED_QUIET_DISK else Load.TIMED
        yield Task(f"system.{name}", command, load, needs, SYSTEM_TARGETS)


def script_of(test: Task) -> pathlib.Path:
    """Returns the script of a system test."""
    return next(pathlib.Path(word) for word in test.command if word.startswith(f"{ROOT}/tests/system/"))


def bounds_wall_time(script: pathlib.Path) -> bool:
    """Returns true if the condition of a check depends on checks.patience(), directly or through a name."""
    if script.suffix != ".py" or "patience()" not in (source := script.read_text(encoding="utf-8")):
        return False

    def names(node: ast.AST) -> set[str]:
        return {name for child in ast.walk(node) for name in (getattr(child, "id", ""), getattr(child, "attr", ""))}

    nodes = list(ast.walk(ast.parse(source)))
    slack = {"patience"} | {name for node in nodes if isinstance(node, ast.Assign) and "patience" in names(node.value)
                            for target in node.targets for name in names(target) if "slack" in name.lower()}
    return any(isinstance(node, ast.Compare) and slack & names(node) for node in nodes)


def with_strict_bounds(test: Task) -> Task:
    """Returns the same system test on an idle machine, where its bounds on wall time do not grow with the load."""
    return dataclasses.replace(test, name=f"strict.{test.name.removeprefix('system.')}", load=Load.ALONE,
                               command=["env", "CHRONOS_TEST_PATIENCE=1", *test.command])


def sample_of(test: Task) -> Task:
    return dataclasses.replace(test, name=f"sample.{test.name.removeprefix('system.')}", load=Load.TIMED,
                               command=["env", f"CHRONOS_TEST_PARTS={','.join(SAMPLES[test.name])}", *test.command])


def race_tests(system: list[Task]) -> Iterator[Task]:
    """Yields the system tests that tools/races.sh can run, with its delays and a fixed seed."""
    for test in system:
        script, name = script_of(test), test.name.removeprefix("system.")
        if script.suffix == ".py" and not needs_cluster(script):
            yield dataclasses.replace(test, name=f"races.{name}",
                                      command=["env", "LAG_SEED=1", "tools/races.sh", CHRONOS, "1", name])


def races_of_new_tests(tests: list[Task]) -> list[Task]:
    """Returns the runs with delays of the system tests that the newest release lacks."""
    newest = releases()[0]
    paths = output("git", "ls-tree", "-r", "--name-only", newest.commit) if is_in_history(newest) else ""
    released = system_scripts(paths.splitlines())
    return [test for test in tests if test.name.startswith("races.") and test.name.partition(".")[2] not in released]


# The sets of tests that tests/tiers.txt can name.
SETS: dict[str, Callable[[list[Task]], list[Task]]] = {"@new_races": races_of_new_tests}


def chaos_tests(build: Task) -> Iterator[Task]:
    """Yields the short chaos cases. The seed is fixed, so every run injects the same faults."""
    lines = output("tools/chaos.sh", CHRONOS, "--list").splitlines()
    for name in (line.split()[0] for line in lines if "--full only" not in line):
        yield Task(f"chaos.{name}", ["tools/chaos.sh", CHRONOS, "--only", name, "--seed", "1"],
                   Load.EXCLUSIVE, (build,), ("chronos",))


def tree_checks(build: Task, web: Task) -> Iterator[Task]:
    """Yields the checks in tests/lint."""
    for path in scripts("tests/lint/check_*"):
        name = "check." + path.stem.removeprefix("check_")
        yield Task(name, [*script_command(path), "build/release"],
                   needs=(build, web) if name in ("check.pages", "check.package") else (build,),
                   targets=("all",) if name == "check.touched" else ("chronos", "chronos-sim", "print_tables"))


def own_tests(steps: Steps) -> list[Task]:
    """Returns the tests of today's tree in the order in which to start them: the long ones come first."""
    program, release = steps.program, steps.release
    asan = build_step("asan", "asan")
    tsan = build_step("tsan", "tsan")
    full = full_build_step()

    def simulator(name: str, *command: str) -> Task:
        return Task(f"sim.{name}", list(command), needs=(release,), targets=("chronos-sim",))

    units = list(cmake_tests(release))
    system = list(system_tests(program, steps.web, steps.pythons))
    return [
        *system,
        *(on_date(test, "later") for test in system if test.name in CALENDAR_SYSTEM),
        *(sample_of(test) for test in system if test.name in SAMPLES),
        *(with_strict_bounds(test) for test in system if bounds_wall_time(script_of(test))),
        *race_tests(system),
        Task("model", ["model/run.sh"]),
        Task("coverage", ["tools/coverage.sh"]),
        Task("compile.clang", ["sh", "-c", "cmake --preset clang && ninja -C build/clang"]),
        Task("compile.libfuzzer", ["sh", "-c", "cmake --preset fuzz && ninja -C build/fuzz fuzz_targets"]),
        Task("mutant.entries", ["tools/mutate.py", "--check"]),
        # sim.seeds, sim.more_seeds and the campaign have consecutive ranges.
        simulator("campaign", SIM, "--seeds", "301-5000", "--stats", "--require-counters", "15"),
        simulator("scenarios", "tests/sim/run_scenarios.sh", SIM),
        simulator("regressions", "tests/seeds/replay.sh", SIM),
        simulator("more_seeds", SIM, "--seeds", "101-300"),
        simulator("seeds", SIM, "--seeds", "1-100"),
        *tree_checks(release, steps.web),
        *units,
        *(sanitized(test, "asan", asan) for test in units),
        *(sanitized(test, "tsan", tsan) for test in units
          if test.name.removeprefix("unit.") in THREADED),
        *(on_date(test, date) for date in DATES for test in units
          if CALENDAR_UNITS.fullmatch(test.name)),
        *chaos_tests(program),
        Task("load.batch", ["env", "MEMBERS=100000", *script_command(ROOT / "tests/system/sdk/test_large_batch.py"),
                            CHRONOS], Load.EXCLUSIVE, (program,), ("chronos",)),
        Task("load.slow_disk", ["env", "CHRONOS_STRICT=1",
                                *script_command(ROOT / "tests/system/storage/test_slow_disk.py"), CHRONOS],
             Load.EXCLUSIVE, (program,), ("chronos",)),
        Task("load.scale", script_command(ROOT / "tests/bench/bench_scale.py") + [CHRONOS], Load.ALONE,
             (program, full), ("chronos",)),
        Task("load.instructions", ["sh", "-c", 'old=$(OPTIMIZED=1 tools/previous_release.sh) && exec "$@" "$old"', "sh",
                                   *script_command(ROOT / "tests/bench/bench_instructions.py"), CHRONOS],
             Load.TIMED, (program, full), ("chronos",), timeout_s=1800),
        # clang-tidy generates headers in build/release, so it must not run during the build.
        *(Task(f"lint.{name}", ["tools/lint.sh", name], needs=(release,) if name == "tidy" else ())
          for name in LINTERS),
        Task("tidy.changed", ["tools/lint.sh", "tidy", releases()[0].commit], needs=(release,)),
        Task("tidy.deep", ["env", "TIDY_DEEP=1", "tools/lint.sh", "tidy"], needs=(release,)),
        # Some mutants are detected by system tests.
        Task("mutant.changed", ["tools/mutate.py", "--changed", releases()[0].commit], Load.TIMED, (release, steps.web),
             ("all",), timeout_s=7200),
        Task("mutant.all", ["tools/mutate.py"], Load.TIMED, (release, steps.web), ("all",), timeout_s=86400),
    ]
