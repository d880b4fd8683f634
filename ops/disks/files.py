"""The workloads of ops/disks/measure that no standard program provides.

files.py write DIRECTORY COUNT WRITERS BYTES
files.py read DIRECTORY COUNT
files.py overwrite FILE COUNT
files.py median-write DIRECTORY COUNT
files.py median-read DIRECTORY COUNT
"""

import os
import random
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

BLOCK_BYTES = 4096


def write_file(path: Path, data: bytes) -> None:
    """Creates a file, and syncs it."""
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
    assert os.write(file, data) == len(data)
    os.fsync(file)
    os.close(file)


def write(directory: Path, count: int, writers: int, size: int) -> None:
    """Creates numbered files in a directory, and syncs each one."""
    data = os.urandom(size)

    def write_share(first: int) -> None:
        for number in range(first, count, writers):
            write_file(directory / str(number), data)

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


def print_median(action: Callable[[Path], object], directory: Path, count: int) -> None:
    """Applies an action to numbered files at random moments, and prints its median time in milliseconds."""
    times = []
    for number in range(count):
        time.sleep(random.uniform(0, 0.2))
        began = time.monotonic()
        action(directory / str(number))
        times.append(time.monotonic() - began)
    print(round(1000 * statistics.median(times)))


def median_write(directory: Path, count: int) -> None:
    """Times the writing of small files."""
    print_median(lambda path: write_file(path, os.urandom(BLOCK_BYTES)), directory, count)


def median_read(directory: Path, count: int) -> None:
    """Times the reading of files."""
    print_median(Path.read_bytes, directory, count)


if __name__ == "__main__":
    workloads: dict[str, Callable[..., None]] = {
        "write": write,
        "read": read,
        "overwrite": overwrite,
        "median-write": median_write,
        "median-read": median_read,
    }
    workloads[sys.argv[1]](Path(sys.argv[2]), *map(int, sys.argv[3:]))
