"""Derives an app's name, and whether it has a namespace, from the arguments of its constructor.

A program for release 0.9.0 had no namespace unless it declared edition 2, and its first argument was an address. With
today's defaults, it would rename its tasks, queue and keys, and strand its jobs. Such programs are therefore rejected.
"""
from __future__ import annotations

import os
import re
import socket

from .http import DEFAULT_ADDRESS, parse_address

MOVE = ('then read "Before you upgrade" in the changelog, because values are now checked strictly; to move it into a '
        'namespace, first follow "Moving an app into a namespace" there, with chronos-tasks 0.9.0')


def _known_hosts() -> set[str]:
    """Returns the host names by which a program can reach the cluster that its environment selects."""
    addresses = (os.environ.get("CHRONOS_ADDRESS") or DEFAULT_ADDRESS).split(",")
    hosts = {parse_address(address.strip(), False).host for address in addresses}
    if hosts & {"127.0.0.1", "::1", "localhost"}:
        hosts.add(socket.gethostname().lower().partition(".")[0])
    return {"localhost", *hosts}


def _check_first(first: object, name: str, may_be_address: bool, is_plain: bool) -> str:
    """Returns the positional argument. Raises TypeError if it is an address, or may be one."""
    if name or not isinstance(first, str) or re.search("[:,/]", first):
        raise TypeError(f"the first argument of App is its name; if {first!r} is an address, pass it as address=, and "
                        f"add namespaced=False unless the app already has a namespace; {MOVE}")
    if may_be_address and (is_plain or "." in first or first.lower() in _known_hosts()):
        raise TypeError(f"the first argument of App is its name, but {first!r} may be the address of a node; for an "
                        f"address, write App(address={first!r}, namespaced=False), and for a name, "
                        f"App(name={first!r}, namespaced={not is_plain})")
    return first


def check_edition(edition: object, option: str, keeping: str) -> None:
    """Raises ValueError unless the edition is 2. `keeping` is the option with which an app keeps its plain names."""
    if type(edition) is int and edition == 1:
        raise ValueError(f"edition 1 has been removed; delete {option}, add {keeping} unless the app already has a "
                         'namespace, and read "Before you upgrade" in the changelog')
    if type(edition) is not int or edition != 2:
        raise ValueError(f"unknown edition {edition!r}; delete {option}")


def naming(first: object, name: str, namespaced: bool | None, edition: object, has_address: bool) -> tuple[str, bool]:
    """Returns the app's name, and True if it is namespaced. `first` is the positional argument, or None."""
    if edition is not None:
        check_edition(edition, "the argument edition", "namespaced=False")
    if namespaced is not None and not isinstance(namespaced, bool):
        raise TypeError(f"namespaced must be True or False, but it is {namespaced!r}")
    if first is not None:
        name = _check_first(first, name, edition is None and not (has_address or namespaced), namespaced is False)
    elif edition is None and namespaced is None:
        raise TypeError("this App does not state whether it has a namespace; for a new app, or one that had edition=2, "
                        f'write App("{name or "shop"}"); for an app that never had a namespace, add namespaced=False, '
                        f"which keeps the names of its tasks, queue, keys and schedules; {MOVE}")
    if not re.fullmatch(r"[A-Za-z0-9._-]{0,63}", name):
        raise ValueError(f"invalid app name {name!r}; use at most 63 letters, digits and ._-")
    if namespaced is False:
        return name, False
    if not name:
        raise ValueError('a namespaced app needs a name, as in App("shop")')
    if "." in name:  # The schedules of "shop.eu" would be inside the namespace "shop".
        raise ValueError(f"the name of the namespaced app {name} cannot contain a dot; use - or _")
    return name, True
