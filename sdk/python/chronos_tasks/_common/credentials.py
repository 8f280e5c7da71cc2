"""A client's token and TLS context. Their files are read again when they change.

Threads share this state without a lock. At worst, two of them read the same file.
"""
from __future__ import annotations

import logging
import os
import ssl
from collections.abc import Callable
from typing import Generic, TypeVar, Union

T = TypeVar("T")
Path = Union[str, "os.PathLike[str]"]


class Watched(Generic[T]):
    """A value that is loaded from files at its first use. `load` raises ValueError if they are unusable."""

    def __init__(self, load: Callable[[], T], *paths: Path | None) -> None:
        self.paths = [path for path in paths if path]
        self._load = load
        self._state: tuple[object, T] | None = None  # The status of the files, and the value.

    def _stat(self) -> list[tuple[int, int, int]] | None:
        try:
            return [(s.st_ino, s.st_ctime_ns, s.st_size) for s in map(os.stat, self.paths)]
        except OSError:
            return None

    def get(self) -> T:
        """Returns the current value. While a replacement is incomplete, this is the previous value."""
        state, stamp = self._state, self._stat()
        if state is None or state[0] != stamp:
            try:
                state = stamp, self._load()
            except ValueError as error:
                if state is None:
                    raise
                logging.getLogger("chronos_tasks").warning("keeping the previous credentials: %s", error)
                state = stamp, state[1]
            self._state = state
        return state[1]


def _checked(token: str) -> str:
    token = token.strip()
    if not (token.isascii() and token.isprintable()):
        raise ValueError("the Chronos token must consist of printable ASCII characters")
    return token


def _read_token(path: Path) -> str:
    try:
        with open(path, encoding="latin-1") as file:
            token = _checked(file.read())
    except OSError as error:
        raise ValueError(f"cannot read the token file: {error}") from error
    if not token:
        raise ValueError(f"the token file {path} is empty")
    return token


def token_source(token: str | None, token_file: Path | None) -> Watched[str]:
    """Selects the first of `token`, `token_file`, CHRONOS_TOKEN and CHRONOS_TOKEN_FILE. "" means no token."""
    if token is None and token_file is None:
        token, token_file = os.environ.get("CHRONOS_TOKEN") or None, os.environ.get("CHRONOS_TOKEN_FILE")
    if token is None and token_file:
        path = os.path.abspath(token_file)  # A handler may change the working directory.
        return Watched(lambda: _read_token(path), path)
    fixed = _checked(token or "")
    return Watched(lambda: fixed)


def tls_files() -> list[str | None]:
    """Returns the paths of the CA, the certificate and the key from the environment."""
    paths = (os.environ.get(f"CHRONOS_TLS_{name}") for name in ("CA", "CERT", "KEY"))
    return [os.path.abspath(path) if path else None for path in paths]


def tls_source(context: ssl.SSLContext | None, needed: bool) -> Watched[ssl.SSLContext | None]:
    """Selects `context`, or else the files of the environment if a context is needed."""
    if context or not needed:
        return Watched(lambda: context)
    ca, cert, key = tls_files()

    def load() -> ssl.SSLContext | None:
        try:
            loaded = ssl.create_default_context(cafile=ca)
            if cert:
                loaded.load_cert_chain(cert, key)
        except OSError as error:
            raise ValueError(f"cannot load the files in CHRONOS_TLS_CA, _CERT and _KEY: {error}") from error
        return loaded

    return Watched(load, ca, cert, key)


def has_saved_login() -> bool:
    """Returns True if `chronos login` has saved credentials for the CLI."""
    directory = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    return os.path.exists(os.path.join(directory, "chronos", "login"))
