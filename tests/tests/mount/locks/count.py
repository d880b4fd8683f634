"""Increments a counter in the current directory under a lock, again and again, and reports each value that it has stored.

Usage: count.py flock|fcntl|sqlite NAME CONTROL
The test and this program communicate through files in the local directory CONTROL:

    NAME.log      gets a line for each attempt: the new value, or `failed` after an I/O error
    NAME.hold     makes the program stop halfway through its next increment, until the file is removed
    NAME.holding  shows that it has stopped there
    NAME.awaited  makes the other programs rest after a few more increments, until the file is removed
    stop          ends the program
"""

import errno
import fcntl
import os
import random
import sqlite3
import sys
import time
from contextlib import closing
from pathlib import Path

method, name, control = sys.argv[1], sys.argv[2], Path(sys.argv[3])


def pause_if_asked():
    if (control / f"{name}.hold").exists():
        (control / f"{name}.holding").touch()
        while (control / f"{name}.hold").exists():
            time.sleep(0.01)


def another_is_awaited():
    return any(path.stem != name for path in control.glob("*.awaited"))


def increments_of_a_file():
    lock = fcntl.flock if method == "flock" else fcntl.lockf
    with open("counter", "r+b", buffering=0) as file:
        while True:
            lock(file, fcntl.LOCK_EX)
            value = int(os.pread(file.fileno(), 20, 0)) + 1
            pause_if_asked()
            os.pwrite(file.fileno(), str(value).encode(), 0)
            lock(file, fcntl.LOCK_UN)
            yield value


def increments_of_a_database():
    with closing(sqlite3.connect("counter.db", timeout=600, isolation_level=None)) as database:
        # With so small a cache, a transaction changes the database before it commits, and leaves a hot journal behind.
        database.execute("pragma cache_size = 2")
        while True:
            database.execute("begin immediate")
            [(value,)] = database.execute("update counter set value = value + 1 returning value").fetchall()
            database.execute("insert into history values (?, ?, randomblob(30000))", (value, name))
            database.execute("update history set padding = null where value = ? - 3", (value,))
            pause_if_asked()
            database.execute("commit")
            yield value
            [(total, rows)] = database.execute("select value, (select count(*) from history) from counter").fetchall()
            assert total == rows >= value, (total, rows, value)
            # SQLite polls for its locks, so the others only get a turn if this writer pauses.
            time.sleep(random.uniform(0, 0.2))


def is_io_error(error):
    return error.errno == errno.EIO if isinstance(error, OSError) else "disk I/O error" in str(error)


overtakes = 0
with open(control / f"{name}.log", "w", buffering=1) as log:
    while not (control / "stop").exists():
        try:
            with closing(increments_of_a_database() if method == "sqlite" else increments_of_a_file()) as increments:
                for value in increments:
                    print(value, file=log)
                    # Polling is not fair: on a busy machine, two writers can keep the third waiting for minutes.
                    overtakes = overtakes + 1 if another_is_awaited() else 0
                    while overtakes >= 3 and another_is_awaited():
                        time.sleep(0.01)
                    if random.random() < 0.1 or (control / "stop").exists():
                        break
        except (OSError, sqlite3.OperationalError) as error:
            if not is_io_error(error):
                raise
            print("failed", file=log)
