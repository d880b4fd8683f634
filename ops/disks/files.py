"""The workloads of ops/disks/measure that no standard program provides.

files.py write DIRECTORY COUNT WRITERS BYTES
files.py read DIRECTORY COUNT
files.py overwrite FILE COUNT
"""

import os
import random
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

BLOCK_BYTES = 4096


def write(directory: Path, count: int, writers: int, size: int) -> None:
    """Creates numbered files in a directory, and syncs each one."""
    data = os.urandom(size)

    def write_share(first: int) -> None:
        for number in range(first, count, writers):
            file = os.open(directory / str(number), os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
            assert os.write(file, data) == size
            os.fsync(file)
            os.close(file)

    with ThreadPoolExecutor(writers) as pool:
        list(pool.map(write_share, range(writers)))


def read(directory: Path, count: int) -> None:
    """Reads those files in the order of their numbers."""
    for number in range(count):
        assert (directory / str(number)).read_bytes()


def overwrite(path: Path, count: int) -> None:
    """Overwrites random blocks of a file, and syncs each one."""
    random.seed(1)
    blocks = path.stat().st_size // BLOCK_BYTES
    with path.open("r+b", buffering=0) as file:
        for _ in range(count):
            os.pwrite(file.fileno(), os.urandom(BLOCK_BYTES), random.randrange(blocks) * BLOCK_BYTES)
            os.fsync(file)


if __name__ == "__main__":
    workloads: dict[str, Callable[..., None]] = {"write": write, "read": read, "overwrite": overwrite}
    workloads[sys.argv[1]](Path(sys.argv[2]), *map(int, sys.argv[3:]))
