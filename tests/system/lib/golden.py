"""Data directories of nodes as golden files."""
import pathlib
import tarfile


def pack(directory, target):
    """Writes a new archive of the data directory, without locks, RocksDB's logs and the worker."""
    skip = {"LOCK", "server.pid", "worker.pid"}
    with tarfile.open(target, "x:xz") as t:
        for p in sorted(pathlib.Path(directory).rglob("*")):
            inside = p.relative_to(directory)
            if p.is_file() and p.name not in skip and not p.name.startswith("LOG") and \
                    inside.parts[0] != "worker":
                t.add(p, arcname=str(inside), recursive=False)


def unpack(archive, target):
    safely = {"filter": "data"} if hasattr(tarfile, "data_filter") else {}
    with tarfile.open(archive) as t:
        t.extractall(target, **safely)
