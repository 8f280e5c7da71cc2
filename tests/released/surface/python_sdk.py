"""Prints the surface of the Python SDK on the module path as JSON. collect.py describes the format."""
import argparse
import dis
import importlib
import importlib.util
import inspect
import json
import typing

import django
from django.conf import settings

MODULES = ["", ".testing", ".cli", ".opentelemetry", ".sentry", ".django"]
PACKAGE = "chronos_tasks"
surface = {}


def add_function(name, function):
    members = surface[f"python {name}()"] = {}
    for position, p in enumerate(inspect.signature(function).parameters.values()):
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            members["*" if p.kind == p.VAR_POSITIONAL else "**"] = ""
            continue
        if p.kind != p.KEYWORD_ONLY and p.name != "self":
            members[f"#{position}"] = p.name
        # The representation of a sentinel contains its address.
        members[p.name] = "required" if p.default is p.empty else repr(p.default).partition(" at 0x")[0]
    members.pop("self", None)
    members["is async"] = str(inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function))


def add_class(name, cls):
    members = surface[f"python {name}"] = {f"base {base.__name__}": "" for base in cls.__mro__[1:-1]
                                           if not base.__name__.startswith("_")}
    for base in reversed([base for base in cls.__mro__ if base.__module__.startswith(PACKAGE)]):
        code = getattr(vars(base).get("__init__"), "__code__", None)
        stored = [step.argval for step in dis.get_instructions(code) if step.opname == "STORE_ATTR"] if code else []
        for member in [*stored, *vars(base).get("__annotations__", ()), *vars(base)]:
            if not member.startswith("_"):
                members[member] = "required" if member in getattr(cls, "__required_keys__", ()) else ""
            function = inspect.isfunction(value := getattr(cls, member, None))
            if function and (not member.startswith("_") or member in ("__init__", "__call__")):
                add_function(f"{name}.{member}", value)
    if typing.is_typeddict(cls):
        del members["base dict"]


def apply_first_edition():
    """Replaces the parts of App's signature that an edition decides with their meaning for a program without one."""
    if importlib.util.find_spec(f"{PACKAGE}._editions"):
        members = surface["python App.__init__()"]
        defaults = importlib.import_module(f"{PACKAGE}._editions").defaults_of(int(members["edition"]))._asdict()
        members["#1"] = defaults.pop(members["#1"])
        members.update({name: repr(value) for name, value in defaults.items() if members.get(name) == "None"})


def add_worker_options(cli):
    parser = argparse.ArgumentParser(add_help=False)
    cli.add_worker_arguments(parser)
    surface["python command chronos-tasks"] = {option: f"{action.dest} {action.default}" for action in parser._actions
                                               for option in action.option_strings}


def main():
    modules = [PACKAGE + suffix for suffix in MODULES if importlib.util.find_spec(PACKAGE + suffix)]
    if f"{PACKAGE}.django" in modules:
        settings.configure(INSTALLED_APPS=[f"{PACKAGE}.django"])
        django.setup()
    for module in map(importlib.import_module, modules):
        surface[f"python {module.__name__}"] = dict.fromkeys(module.__all__, "")
        for export in module.__all__:
            name, value = f"{module.__name__}.{export}".removeprefix(f"{PACKAGE}."), getattr(module, export)
            if inspect.isclass(value):
                add_class(name, value)
            elif inspect.isfunction(value):
                add_function(name, value)
        if module.__name__.endswith(".cli"):
            add_worker_options(module)
    apply_first_edition()
    print(json.dumps(surface))


if __name__ == "__main__":
    main()
