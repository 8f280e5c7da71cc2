#!/usr/bin/env tools/python
"""Goal: the programs in the manual of the newest release still work with today's SDKs.

Method: the Python, TypeScript, Django and Celery examples of that manual are saved unchanged, and run with its commands
against installed packages and a real node. Each example stops at its first failure, which expected.toml must list.
"""
import contextlib
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any

from tests.released import checkout, expected
from tests.system.lib import checks, manual, node_sdk, processes
from tests.system.lib.cluster import BIN, ROOT, Cluster, temporary_directory

MANUAL = checkout.extract("README.md", "docs", "sdk/python/README.md")
MODULES = node_sdk.SDK / "node_modules"
TSC = f"node {MODULES}/typescript/bin/tsc --typeRoots {MODULES}/@types"
MODELS = """from django.db import models
class Order(models.Model): pass
class Invoice(models.Model):
    order_id, amount = models.IntegerField(), models.DecimalField(max_digits=9, decimal_places=2)
"""
CHECKOUT = """
import time, django.test, shop.models, shop.views
shop.views.checkout(django.test.RequestFactory().post("/", {"amount": "9.50"}))
while not shop.models.Invoice.objects.exists():
    time.sleep(0.1)
print(shop.models.Invoice.objects.get().amount)
"""


class Failure(Exception):
    """An example does not behave as its page states."""


class Reader:
    """A reader's terminal, with a new directory and a new cluster."""

    def __init__(self, directory: pathlib.Path, packages: pathlib.Path) -> None:
        self.directory = directory
        self.cluster = Cluster(1, flags=["--worker.heartbeat_interval", "250ms", "--worker.http_allow", "127.0.0.1"])
        self.env = {"PATH": f"{packages}/bin:{os.environ['PATH']}", "PYTHONPATH": str(packages),
                    "HOME": str(directory), "CHRONOS_ADDRESS": self.cluster.addresses}
        directory.mkdir()

    def save(self, name: str, text: str) -> None:
        """Appends to a file, because a page can continue a module."""
        with open(self.directory / name, "a", encoding="utf-8") as file:
            file.write(text.replace("127.0.0.1:7400", self.cluster.addresses) + "\n")

    def run(self, command: str, prints: str = "") -> None:
        code, output, errors = processes.run(shlex.split(command), 60, env=self.env, cwd=self.directory)
        if code != 0 or not f"\n{output}".endswith(f"\n{prints}" if prints else ""):
            wanted = f", and should print {prints!r}" if prints else ""
            raise Failure(f"{command} exits with {code}{wanted}\n{output}{errors}")

    @contextlib.contextmanager
    def running(self, command: str) -> Iterator[None]:
        with open(self.directory / "log", "ab") as log:
            process = processes.start(shlex.split(command), env=self.env, cwd=self.directory, stdout=log, stderr=log)
        try:
            yield
        finally:
            if process.poll() is not None:  # This is the cause of any other failure.
                raise Failure(f"{command} has exited\n{(self.directory / 'log').read_text('utf-8')}")
            process.terminate()
            process.wait(60)


def blocks(page: str, language: str, heading: str = "") -> list[str]:
    text = manual.section(MANUAL / page, heading) if heading else (MANUAL / page).read_text("utf-8")
    return list(manual.blocks(text, language))


def first_task(page: str) -> tuple[Any, ...]:
    """Returns the commands of the section "A first task", followed by the output of the last one."""
    _, commands, output = manual.first_task(MANUAL / page)
    return *map(shlex.join, commands), output


def python_first_task(r: Reader, page: str) -> None:
    start, submit, output = first_task(page)
    r.save("tasks.py", blocks(page, "python", "A first task")[0])
    with r.running(start):
        r.run(submit, output)


def python_blocks(r: Reader, page: str) -> None:
    """The first block is the module with the tasks, and each further one is a program."""
    found = manual.join_continued(blocks(page, "python"))
    names = ["tasks.py", *(f"block{i}.py" for i in range(1, len(found)))]
    for name, block in zip(names, found):
        r.save(name, block)
    with r.running("chronos-tasks tasks:app --processes 1"):
        for name in names:
            r.run(f"python3 {name}", "3\n" if page == "README.md" else "")


def javascript(r: Reader, page: str) -> None:
    r.save("main.mjs", blocks(page, "js")[0])
    r.run("node main.mjs", "3\n" if page == "README.md" else first_task(page)[-1])


def typescript_first_task(r: Reader, page: str) -> None:
    build, start, submit, output = first_task(page)
    for block in blocks(page, "ts", "A first task"):
        r.save(block.split()[1], block)
    r.run(build.replace("npx tsc", TSC))
    with r.running(start):
        r.run(submit, output)


def typescript_blocks(r: Reader, page: str) -> None:
    """A block that starts with a file name is that module, and any other is a program. Two guides add to the page."""
    names, programs = [], []
    for each in page, "docs/guide/long-tasks.md", "docs/guide/migrating-from-bullmq.md":
        for block in manual.join_continued(blocks(each, "ts")):
            named = re.match(r"// (\w+)\.ts\n", block)
            names.append(named[1] if named else f"block{len(names)}")
            r.save(f"{names[-1]}.ts", block)
            programs += [] if named else names[-1:]
    r.run(f"{TSC} --strict --module node16 --target es2022 --types node --skipLibCheck "
          + " ".join(f"{name}.ts" for name in names))
    with r.running("node worker.js"):
        for name in programs:
            r.run(f"node {name}.js")


def django(r: Reader, page: str) -> None:
    """The project is a new one with SQLite. It has the models that the page assumes."""
    r.run("python3 -m django startproject project .")
    r.run("python3 manage.py startapp shop")
    r.save("project/settings.py", 'INSTALLED_APPS += ["shop"]')
    r.save("shop/models.py", MODELS)
    for heading in "A first task", "Models and schedules", "Transactions":
        for block in blocks(page, "python", heading):
            name = block.split()[1].rstrip(",")
            r.save("project/settings.py" if name == "settings.py" else name, block)
    migrate, start, submit, output = first_task(page)
    for command in "python3 manage.py makemigrations shop", migrate, "python3 manage.py chronos_schedules":
        r.run(command)
    with r.running(start), r.running("python3 manage.py chronos_outbox"):
        r.run(submit, output)
        r.run(f"python3 manage.py shell -c {shlex.quote(CHECKOUT)}", "9.50\n")


def celery(r: Reader, page: str) -> None:
    (start,), (send, listing) = (block.splitlines() for block in blocks(page, "sh", "A first task"))
    r.save("shop.py", blocks(page, "python", "A first task")[0])
    with r.running(f"python3 -m {start}"):
        r.run(send)
        job, = json.loads(r.cluster.must(*listing.split()[1:], "-o", "json"))["jobs"]
        r.run(f"chronos job wait {job['id']}")
        if (result := r.cluster.nodes[0].client.get(job["id"]).result) != '"5"':
            raise Failure(f"the result is {result}")


EXAMPLES: dict[Callable[[Reader, str], None], list[str]] = {
    python_first_task: [f"docs/guide/{name}.md" for name in ("tasks", "python", "long-tasks", "migrating-from-celery")],
    python_blocks: ["README.md", "sdk/python/README.md", "docs/guide/python.md", "docs/guide/migrating-from-celery.md"],
    javascript: ["README.md", "docs/guide/migrating-from-bullmq.md"],
    typescript_first_task: ["docs/guide/typescript.md"],
    typescript_blocks: ["docs/guide/typescript.md"],
    django: ["docs/guide/django.md"],
    celery: ["docs/guide/celery.md"],
}


def install_python_sdk() -> pathlib.Path:
    """Returns a directory with the package, whose folder `bin` has all programs that the examples start by name."""
    packages = pathlib.Path(temporary_directory())
    source = shutil.copytree(ROOT / "sdk/python", f"{temporary_directory()}/source")
    subprocess.run([sys.executable, "-m", "pip", "--isolated", "--no-cache-dir", "--quiet", "install", "--no-index",
                    "--no-build-isolation", "--root-user-action=ignore", "--target", packages, source], check=True)
    (packages / "bin/chronos").symlink_to(BIN)
    (packages / "bin/python3").symlink_to(sys.executable)
    return packages


def main() -> int:
    try:
        node_project = node_sdk.add_libraries(node_sdk.install())
    except checks.Skip as reason:
        checks.skip_script(reason)
    packages, found = install_python_sdk(), {}
    examples = [(example, page) for example, pages in EXAMPLES.items() for page in pages]
    for number, (example, page) in enumerate(examples):
        print(place := f"{page}: {example.__name__}", flush=True)
        reader = Reader(node_project / f"example{number}", packages)  # Node.js finds its packages in the parents.
        try:
            example(reader, page)
        except Failure as failure:
            found[place] = str(failure)
        reader.cluster.stop()
    return expected.report("sdks", found, f"{len(examples)} examples of {checkout.RELEASE.version}")


if __name__ == "__main__":
    sys.exit(main())
