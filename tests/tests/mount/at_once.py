"""The concurrent mode of the differential test: two mounts make one call each at the same moment.

Each call is a single step on a local file system. So the two results and the files afterwards must be those that a local directory
shows for one of the two orders.

Usage: at_once.py MOUNT MOUNT LOCAL SEED ROUNDS GROUP...
Every pair of calls in each GROUP meets ROUNDS times. Both mounts show the same directory.
"""

import ctypes
import errno
import itertools
import os
import random
import shutil
import stat
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE = 1, 2, 16
AT_FDCWD, RENAME_NOREPLACE, RENAME_EXCHANGE = -100, 1, 2
ON_PATHS = {"names", "claims", "linked_claims", "directory_claims"}
libc = ctypes.CDLL(None, use_errno=True)
libc.fallocate.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64]


def check(result):
    if result:
        raise OSError(ctypes.get_errno(), "")


class Client:
    """One view of the directory of a round."""

    def __init__(self, top, is_local, opens):
        self.top, self.is_local = top, is_local
        self.fds = [os.open(f"{top}/f", flags) for flags in (os.O_RDWR, os.O_WRONLY | os.O_APPEND) if opens]
        self.fd, self.log = self.fds or (None, None)

    def path(self, name):
        return f"{self.top}/{name}"

    def write(self, fd, data, offset):
        os.pwrite(fd, data, offset)
        os.fsync(fd)

    def fallocate(self, mode, offset, length):
        if mode & ZERO_RANGE and self.is_local:
            # Not every local file system has this mode.
            self.fallocate(KEEP_SIZE | PUNCH_HOLE, offset, length)
            if mode & KEEP_SIZE:
                return
            mode = 0
        check(libc.fallocate(self.fd, mode, offset, length))

    def copy(self):
        with open(self.path("g"), "rb") as source:
            os.copy_file_range(source.fileno(), self.fd, 1 << 20, 0, 0)
        os.fsync(self.fd)

    def create(self, name, flags):
        os.close(os.open(self.path(name), os.O_WRONLY | os.O_CREAT | flags, 0o644))

    def read(self, name):
        with open(self.path(name), "rb") as file:
            return file.read()

    def rename(self, source, target, flags=0):
        check(libc.renameat2(AT_FDCWD, self.path(source).encode(), AT_FDCWD, self.path(target).encode(), flags))

    def close(self):
        for fd in self.fds:
            os.close(fd)


# The calls that can get in each other's way. The second argument is a byte that tells the two callers apart.
GROUPS = {
    "content": {
        "write": lambda client, own: client.write(client.fd, own * 40, 5),
        "append": lambda client, own: client.write(client.log, own * 9, 0),
        "truncate": lambda client, _: os.ftruncate(client.fd, 3),
        "allocate": lambda client, _: client.fallocate(0, 50, 10),
        "punch": lambda client, _: client.fallocate(KEEP_SIZE | PUNCH_HOLE, 1, 30),
        "zero": lambda client, _: client.fallocate(ZERO_RANGE, 8, 20),
        "copy": lambda client, _: client.copy(),
    },
    "xattrs": {
        "create": lambda client, own: os.setxattr(client.fd, "user.new", own, os.XATTR_CREATE),
        "replace": lambda client, own: os.setxattr(client.fd, "user.old", own, os.XATTR_REPLACE),
        "remove": lambda client, _: os.removexattr(client.fd, "user.old"),
    },
    "modes": {
        "close_up": lambda client, _: os.fchmod(client.fd, 0o700),
        "set_setgid": lambda client, _: os.fchmod(client.fd, 0o2750),
        "chown": lambda client, own: os.fchown(client.fd, 1000 + own[0], -1),
    },
    "names": {
        "create_exclusively": lambda client, _: client.create("new", os.O_EXCL),
        "create": lambda client, _: client.create("new", os.O_TRUNC),
        "mkdir": lambda client, _: os.mkdir(client.path("new")),
        "claim": lambda client, _: client.rename("f", "new"),
        "claim_if_free": lambda client, _: client.rename("g", "new", RENAME_NOREPLACE),
        "replace": lambda client, _: client.rename("g", "f"),
        "exchange": lambda client, _: client.rename("f", "g", RENAME_EXCHANGE),
        "unlink": lambda client, _: os.unlink(client.path("f")),
        "read": lambda client, _: client.read("f"),
    },
    "claims": {"claim": lambda client, _: client.rename("f", "new")},
    "linked_claims": {"claim": lambda client, _: client.rename("f", "new")},
    "directory_claims": {"claim": lambda client, _: client.rename("d", "new")},
}


def prepare(top, group):
    os.mkdir(top)
    for name, data in [("f", b"0123456789"), ("g", b"the other file")][: 2 if group in ("content", "names") else 1]:
        with open(f"{top}/{name}", "wb") as file:
            file.write(data)
    if group == "linked_claims":
        os.link(f"{top}/f", f"{top}/g")
    if group == "directory_claims":
        os.mkdir(f"{top}/d")
    if group == "xattrs":
        os.setxattr(f"{top}/f", "user.old", b"0")
    if group == "modes":
        os.chmod(f"{top}/f", 0o4755)


def outcome(call, client, own):
    try:
        return call(client, own)
    except OSError as error:
        return errno.errorcode[error.errno]


def describe(path):
    fd = os.open(path, os.O_RDONLY)
    try:
        found = os.fstat(fd)
        if stat.S_ISDIR(found.st_mode):
            return "directory"
        xattrs = {name: os.getxattr(fd, name) for name in os.listxattr(fd) if name.startswith("user.")}
        return oct(found.st_mode), found.st_uid, xattrs, os.read(fd, 1000)
    finally:
        os.close(fd)


def state(top):
    return {name: describe(f"{top}/{name}") for name in os.listdir(top)}


def in_order(local, group, calls, order):
    top, results = f"{local}/model", [None, None]
    prepare(top, group)
    clients = [Client(top, True, group not in ON_PATHS) for _ in calls]
    for side in order:
        results[side] = outcome(calls[side], clients[side], b"AB"[side : side + 1])
    for client in clients:
        client.close()
    expected = results, state(top)
    shutil.rmtree(top)
    return expected


def at_once(pool, tops, group, calls, delays):
    """Returns the results with the state afterwards, and how long the slower call took."""
    prepare(tops[0], group)
    clients, together = [Client(top, False, group not in ON_PATHS) for top in tops], threading.Barrier(2)

    def run(side):
        together.wait()
        time.sleep(delays[side])
        began = time.monotonic()
        return outcome(calls[side], clients[side], b"AB"[side : side + 1]), time.monotonic() - began

    results, times = zip(*pool.map(run, range(2)))
    for client in clients:
        client.close()
    return (list(results), state(tops[1])), max(times)


def main(one, other, local, seed, rounds, *groups):
    chance, numbers, pool = random.Random(int(seed)), itertools.count(), ThreadPoolExecutor(2)
    for group in groups:
        for names in itertools.combinations_with_replacement(GROUPS[group], 2):
            calls, took = [GROUPS[group][name] for name in names], 0
            allowed = [in_order(local, group, calls, order) for order in [(0, 1), (1, 0)]]
            for _ in range(int(rounds)):
                # The delay follows the speed of the machine, so that each call meets every phase of the other.
                delay, directory = chance.uniform(-took, took), f"{seed}-{group}-{next(numbers)}"
                tops = [f"{mount}/{directory}" for mount in (one, other)]
                found, took = at_once(pool, tops, group, calls, [max(delay, 0), max(-delay, 0)])
                assert found in allowed, f"{names} in {directory}: found {found}, expected one of {allowed}"


if __name__ == "__main__":
    main(*sys.argv[1:])
