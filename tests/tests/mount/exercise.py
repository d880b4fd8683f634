"""Makes the same random calls on a file in a mount and on a local one, and compares what they return."""

import ctypes
import mmap
import os
import random

LENGTH_MAX = 2_500_000
KEEP_SIZE, PUNCH_HOLE = 1, 2
libc = ctypes.CDLL(None, use_errno=True)
libc.fallocate.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64]


class File:
    def __init__(self, path):
        self.path = path
        self.fd = os.open(path, os.O_CREAT | os.O_RDWR)
        self.appender = os.open(path, os.O_WRONLY | os.O_APPEND)

    def write(self, offset, data):
        return os.pwrite(self.fd, data, offset)

    def append(self, _, data):
        return os.write(self.appender, data)

    def read(self, offset, data):
        return os.pread(self.fd, 8 * len(data), offset)

    def read_end(self, _, data):
        length = os.stat(self.path).st_size
        return length, self.read(max(0, length - len(data)), data)

    def read_uncached(self, *_):
        os.posix_fadvise(self.fd, 0, 0, os.POSIX_FADV_DONTNEED)
        return os.pread(self.fd, 4 * LENGTH_MAX, 0)

    def swap_mapped(self, offset, data):
        if offset >= os.fstat(self.fd).st_size:
            return None
        with mmap.mmap(self.fd, 0) as mapped:
            old = mapped[offset : offset + len(data)]
            mapped[offset : offset + len(old)] = data[: len(old)]
            return old

    def truncate(self, offset, _):
        os.truncate(self.fd if offset % 4 else self.path, offset)

    def punch(self, offset, data):
        return libc.fallocate(self.fd, KEEP_SIZE | PUNCH_HOLE, offset, len(data))

    def sync(self, *_):
        os.fsync(self.fd)

    def reopen(self, offset, _):
        os.close(self.fd)
        os.close(self.appender)
        self.fd = os.open(self.path, os.O_RDWR | (0 if offset % 4 else os.O_TRUNC))
        self.appender = os.open(self.path, os.O_WRONLY | os.O_APPEND)


CALLS = 6 * ["write"] + 2 * ["read", "read_end", "append", "truncate"]
CALLS += ["read_uncached", "swap_mapped", "punch", "sync", "reopen"]


def exercise(mounted, local, seed, steps):
    chance = random.Random(seed)
    for step in range(steps):
        call, offset = chance.choice(CALLS), chance.randrange(chance.choice([20_000, LENGTH_MAX]))
        data = chance.randbytes(chance.randint(1, chance.choice([10, 9000, 600_000])))
        found, expected = (getattr(file, call)(offset, data) for file in (mounted, local))
        assert found == expected, f"seed {seed}, step {step}: {call} of {len(data)} bytes at {offset}"
