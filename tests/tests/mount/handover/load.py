"""Uses a mount in many ways at once, and checks every result. Each worker is a process that keeps its files open.

It answers each line of its input once every worker has made a further step, with the seconds that the longest step has taken.
"""

import fcntl
import itertools
import mmap
import multiprocessing
import os
import random
import sqlite3
import sys
import time

SIZE = 1 << 18


def stored(name):
    """Reads a file past the kernel's pages and the mount's caches."""
    with open(os.open(name, os.O_RDONLY | os.O_DIRECT), "rb", 0) as file:
        return file.read()


def writer(name, is_mapped):
    file, model, chance = os.open(name, os.O_CREAT | os.O_RDWR), bytearray(SIZE), random.Random(name)
    os.ftruncate(file, SIZE)
    pages = mmap.mmap(file, SIZE)
    while True:
        for _ in range(4):
            start = chance.randrange(SIZE - 20_000)
            data = chance.randbytes(chance.randrange(1, 20_000))
            model[start : start + len(data)] = data
            if is_mapped:
                pages[start : start + len(data)] = data
            else:
                assert os.pwrite(file, data, start) == len(data)
        assert pages[:] == model
        if chance.random() < 0.3:
            os.fsync(file)
            assert stored(name) == model
        yield


def appender():
    file, reader = os.open("log", os.O_CREAT | os.O_WRONLY | os.O_APPEND), os.open("log", os.O_RDONLY)
    for step in itertools.count():
        os.write(file, b"%d\n" % step)
        assert os.read(reader, 100) == b"%d\n" % step
        yield


def database(mode):
    connection = sqlite3.connect(mode, isolation_level=None)
    connection.executescript(f"PRAGMA journal_mode={mode}; CREATE TABLE t(x)")
    for step in itertools.count(1):
        connection.execute("INSERT INTO t VALUES (randomblob(500))")
        connection.execute("PRAGMA shrink_memory")
        assert connection.execute("SELECT count(*) FROM t").fetchone() == (step,)
        assert connection.execute("PRAGMA integrity_check").fetchone() == ("ok",)
        yield


def locker(lock):
    file = os.open(lock.__name__, os.O_CREAT | os.O_RDWR)
    while True:
        lock(file, fcntl.LOCK_EX)
        os.mkdir(f"{lock.__name__}.alone")
        os.rmdir(f"{lock.__name__}.alone")
        lock(file, fcntl.LOCK_UN)
        yield


def namer():
    os.mkdir("names")
    os.chdir("names")
    for step in itertools.count():
        with open("new", "x") as file:
            file.write(str(step))
        os.rename("new", "current")
        with open("current") as file:
            assert (os.listdir(), file.read()) == (["current"], str(step))
        yield


def work(worker, index):
    while True:
        began = time.monotonic()
        next(worker)
        longest[index] = max(longest[index], time.monotonic() - began) if steps[index] else 0
        steps[index] += 1
        time.sleep(0.02)


workers = [writer("written", False), writer("mapped", True), appender(), database("wal"), database("delete"), namer()]
workers += [locker(lock) for lock in [fcntl.flock, fcntl.lockf] * 2]
forking = multiprocessing.get_context("fork")
steps, longest = forking.RawArray("q", len(workers)), forking.RawArray("d", len(workers))
processes = [forking.Process(target=work, args=(worker, index), daemon=True) for index, worker in enumerate(workers)]
for process in processes:
    process.start()
for _ in sys.stdin:
    for index, before in enumerate(list(steps)):
        while steps[index] == before:
            assert all(process.is_alive() for process in processes)
            time.sleep(0.005)
    print(f"{max(longest):.3f}", flush=True)
