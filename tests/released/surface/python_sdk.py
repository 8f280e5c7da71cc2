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
        if p.name == "self" or p.name.startswith("_"):
            continue
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            members["*" if p.kind == p.VAR_POSITIONAL else "**"] = ""
            continue
        if p.kind == p.POSITIONAL_OR_KEYWORD:
            members[f"#{position}"] = p.name
        key = f"argument {position}" if p.kind == p.POSITIONAL_ONLY else p.name  # No caller can use that name.
        # The representation of a sentinel contains its address.
        members[key] = "required" if p.default is p.empty else repr(p.default).partition(" at 0x")[0]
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


def add_app_defaults(sdk):
    """Observes the defaults that App's signature gives only as None, in an app as the released manual creates it."""
    task = sdk.App("shop", edition=2).task("echo")(lambda value: value)
    try:
        task.request((1, 2))  # A tuple would arrive as a list.
        is_strict = False
    except (TypeError, ValueError):
        is_strict = True
    surface["python App.__init__()"] |= {"namespaced": str(task.name == "shop:echo"), "strict": str(is_strict)}


def add_worker_options(cli):
    parser = argparse.ArgumentParser(add_help=False)
    cli.add_worker_arguments(parser)
    surface["python command chronos-tasks"] = {option: f"{action.dest} {action.default}" for action in parser._actions
                                               for option in action.option_strings}


def main():
    modules = [PACKAGE + suffix for suffix in MODULES if importlib.util.find_spec(PACKAGE + suffix)]
    if f"{PACKAGE}.django" in modules:
        settings.configure(INSTALLED_APPS=[f"{PACKAGE}.django"], CHRONOS={"NAME": "shop", "EDITION": 2})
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
    add_app_defaults(importlib.import_module(PACKAGE))
    print(json.dumps(surface))


if __name__ == "__main__":
    main()
