"""Makes random lock calls from four processes on two mounts, and the same calls on a local file.

Every result must be the same. A process that gets an fcntl lock also compares the bytes under it, and overwrites them if the lock
is exclusive.

Usage: differential.py MOUNT MOUNT LOCAL FIRST_SEED SEEDS STEPS
"""

import errno
import fcntl
import multiprocessing
import os
import random
import struct
import sys
from collections import Counter

BYTES = 12
SLOTS = 2
FLOCK = "hhqqi"
MODES = {fcntl.F_RDLCK: fcntl.LOCK_SH, fcntl.F_WRLCK: fcntl.LOCK_EX, fcntl.F_UNLCK: fcntl.LOCK_UN}


def call(path, fds, action, slot, kind, start, length, byte):
    """Makes one call, and returns what must be the same on both sides."""
    if slot not in fds:
        fds[slot] = os.open(path, os.O_RDWR)
    fd, lock = fds[slot], struct.pack(FLOCK, kind, os.SEEK_SET, start, length, 0)
    try:
        if action == "close":
            os.close(fds.pop(slot))
        elif action == "close a copy":
            os.close(os.dup(fd))
        elif action == "close a reader":
            os.close(os.open(path, os.O_RDONLY))
        elif action == "flock":
            fcntl.flock(fd, MODES[kind] | fcntl.LOCK_NB)
        elif action.endswith("GETLK"):
            if kind != fcntl.F_UNLCK:
                # If several locks are in the way, any of them may be reported.
                return (
                    "free"
                    if struct.unpack(FLOCK, fcntl.fcntl(fd, getattr(fcntl, action), lock))[0] == fcntl.F_UNLCK
                    else "taken"
                )
        else:
            fcntl.fcntl(fd, getattr(fcntl, action), lock)
            if kind != fcntl.F_UNLCK:
                seen = os.pread(fd, length or BYTES, start)
                if kind == fcntl.F_WRLCK:
                    os.pwrite(fd, bytes([byte]) * len(seen), start)
                return seen
    except OSError as error:
        return errno.errorcode[error.errno]
    return "done"


def serve(pipe, paths):
    descriptors = [{} for _ in paths]
    while arguments := pipe.recv():
        pipe.send([call(path, fds, *arguments) for path, fds in zip(paths, descriptors)])


class Process:
    def __init__(self, *paths):
        self.paths = paths
        self.pipe, other = multiprocessing.Pipe()
        self.process = multiprocessing.Process(target=serve, args=(other, paths), daemon=True)
        self.process.start()

    def kill(self):
        self.process.kill()
        self.process.join()


def compare(mounts, local, seed, steps, outcomes):
    dice, name, history = random.Random(seed), f"locked-{seed}", []
    for directory in mounts[0], local:
        with open(f"{directory}/{name}", "wb") as file:
            file.write(bytes(BYTES))
    processes = [Process(f"{mount}/{name}", f"{local}/{name}") for mount in mounts * 2]
    actions = {"F_SETLK": 12, "F_OFD_SETLK": 8, "flock": 8, "F_GETLK": 4, "F_OFD_GETLK": 3}
    actions |= {"close": 3, "close a copy": 0.5, "close a reader": 1, "die": 1}
    for _ in range(steps):
        who, [action] = dice.randrange(len(processes)), dice.choices(list(actions), list(actions.values()))
        start = dice.randrange(BYTES)
        length = dice.choice([0, 1, 1, 2, 3])
        arguments = action, dice.randrange(SLOTS), dice.choice(list(MODES)), start, length, dice.randrange(256)
        history.append((who, arguments))
        if action == "die":
            processes[who].kill()
            processes[who] = Process(*processes[who].paths)
            continue
        processes[who].pipe.send(arguments)
        mounted, expected = processes[who].pipe.recv()
        if mounted != expected:
            print(*history, sep="\n")
            sys.exit(f"seed {seed}: the last call returned {mounted}, but {expected} on a local file")
        outcomes[expected if isinstance(expected, str) else "locked"] += 1
    for process in processes:
        process.kill()


def main():
    *mounts, local, first, seeds, steps = sys.argv[1:]
    multiprocessing.set_start_method("fork")
    outcomes = Counter()
    for seed in range(int(first), int(first) + int(seeds)):
        compare(mounts, local, seed, int(steps), outcomes)
    print(outcomes)
    assert set(outcomes) == {"done", "locked", "EAGAIN", "free", "taken"}, outcomes


main()
