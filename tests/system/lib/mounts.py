"""File systems of a test's own, in a mount namespace that ends with it.

Call own_namespace() first of all: it starts the script once more below unshare(1), so that nothing
that is mounted is seen outside or stays.
"""
import contextlib
import fcntl
import os
import pathlib
import struct
import subprocess
import tempfile

from tests.system.lib import checks

_MARK = "CHRONOS_TEST_MOUNTS"
_FICLONE = 0x40049409  # of linux/fs.h
_LOOP_SET_STATUS64, _LOOP_GET_STATUS64 = 0x4C04, 0x4C05  # of linux/loop.h
_LOOP_INFO64_BYTES, _LO_SIZELIMIT_OFFSET = 232, 32


def own_namespace():
    if os.environ.get(_MARK) == "yes":
        return
    os.environ[_MARK] = "yes"
    checks.restart_in_namespaces("--mount")


def tmpfs(path, mebibytes):
    os.makedirs(path, mode=0o700, exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m,mode=0700", "tmpfs", path],
                   check=True)


def resize(path, mebibytes):
    subprocess.run(["mount", "-o", f"remount,size={mebibytes}m", path], check=True)


def loop(image, path, options="loop"):
    os.makedirs(path, mode=0o700, exist_ok=True)
    subprocess.run(["mount", "-o", options, image, path], check=True)


def limit_loop(path, mebibytes):
    """Sets the size of the loop device that is mounted at the path. Its image keeps its contents."""
    device = subprocess.run(["findmnt", "--noheadings", "--output", "SOURCE", "--mountpoint", path],
                            check=True, capture_output=True, text=True).stdout.strip()
    assert device.startswith("/dev/loop"), device
    info = bytearray(_LOOP_INFO64_BYTES)
    with open(device, "rb", buffering=0) as f:
        fcntl.ioctl(f, _LOOP_GET_STATUS64, info)
        struct.pack_into("=Q", info, _LO_SIZELIMIT_OFFSET, mebibytes << 20)
        fcntl.ioctl(f, _LOOP_SET_STATUS64, info)


def formatted(image, mebibytes, *mkfs):
    """A new sparse file with a file system in it, made by such a command."""
    checks.need_root("mount a loop device")
    with open(image, "wb") as f:
        f.truncate(mebibytes << 20)
    subprocess.run([*mkfs, "-q", image], check=True, stdout=subprocess.DEVNULL)


def unmount(path):
    """True when it went: nothing below may be open."""
    return subprocess.run(["umount", path], check=False).returncode == 0


class Freezable:
    """A mounted file system whose writes can be blocked."""

    def __init__(self, path):
        self.path, self.is_frozen = path, False

    def freeze(self):
        subprocess.run(["fsfreeze", "--freeze", self.path], check=True)
        self.is_frozen = True

    def thaw(self):
        if self.is_frozen:
            subprocess.run(["fsfreeze", "--unfreeze", self.path], check=True)
        self.is_frozen = False


@contextlib.contextmanager
def freezable(mebibytes=64):
    """Yields a new Freezable. It is thawed at the end, because a process that waits for it cannot be killed."""
    with tempfile.TemporaryDirectory() as directory:
        disk = Freezable(pathlib.Path(directory, "disk"))
        formatted(f"{directory}/image", mebibytes, "mkfs.ext4")
        loop(f"{directory}/image", disk.path)
        try:
            yield disk
        finally:
            disk.thaw()
            subprocess.run(["umount", "--lazy", disk.path], check=True)


@contextlib.contextmanager
def unresponsive(path):
    """Mounts a FUSE file system without a server. Every access blocks until the process is killed."""
    with open("/dev/fuse", "r+b", buffering=0) as device:
        subprocess.run(["mount", "--internal-only", "-t", "fuse", "-o",
                        f"fd={device.fileno()},rootmode=40000,user_id=0,group_id=0", "unresponsive", path],
                       check=True, pass_fds=[device.fileno()])
        yield
    unmount(path)


def free_bytes(path):
    s = os.statvfs(path)
    return s.f_bavail * s.f_frsize


def fill(directory, leave_bytes):
    """A stranger's file there, growing until so much of the file system is left."""
    with open(f"{directory}/stranger", "ab", buffering=0) as f:
        try:
            while (left := free_bytes(directory)) > leave_bytes:
                f.write(bytes(min(65536, max(4096, left - leave_bytes))))
        except OSError:
            pass  # to the last byte


def clone(path, copy):
    """A second file with the same blocks, as they are at this moment: XFS, below one mount."""
    with open(path, "rb") as source, open(copy, "wb") as target:
        fcntl.ioctl(target.fileno(), _FICLONE, source.fileno())
