"""An endless sequence of changes that depends only on a seed, and the state of a directory after each of them.

changes.py make DIRECTORY SEED PROGRESS    makes the changes until PROGRESS.stop exists, and then syncs them
changes.py check DIRECTORY SEED PROGRESS   fails unless DIRECTORY holds a prefix that includes the last fsync

The file PROGRESS gets a line with the number of changes after each fsync.
"""

import itertools
import os
import random
import sys

# About one change in 200 is an fsync, so the next one is much closer than this.
CHANGES_AFTER_SYNC_MAX = 5000


def changes(seed):
    """Yields each call together with the state after it, which maps paths to a mode and the content or None."""
    draw, state = random.Random(seed), {}
    for number in itertools.count():
        files = [path for path, (_, content) in state.items() if content is not None]
        directories = [path for path in state if path not in files]
        new = os.path.join(draw.choice(["", *directories]), str(number))
        kind = draw.choices(
            ["create", "rename", "remove", "chmod", "mkdir", "move", "sync"], [60, 30, 2 * len(files), 20, 6, 1, 1]
        )[0]
        if kind == "create" or not files:
            state[new] = (0o644, b"")
            yield ("create", new), state
            # The largest size is not queued, but must keep its place in the order.
            state[new] = (0o644, draw.randbytes(draw.choices([9, 5000, 300_000], [50, 50, 1])[0]))
            yield ("write", state[new][1]), state
        elif kind == "rename":
            old, new = draw.choice(files), draw.choice([new, draw.choice(files)])
            state[new] = state.pop(old)
            yield ("rename", old, new), state
        elif kind == "remove":
            old = draw.choice(files)
            del state[old]
            yield ("unlink", old), state
        elif kind == "chmod":
            path, mode = draw.choice(files), 0o600 | draw.randrange(0o100)
            state[path] = (mode, state[path][1])
            yield ("chmod", path, mode), state
        elif kind == "mkdir" and len(directories) < 5:
            state[new] = (0o755, None)
            yield ("mkdir", new), state
        elif kind == "move" and directories:
            old, new = draw.choice(directories), str(number)
            for path in [path for path in state if f"{path}/".startswith(f"{old}/")]:
                state[new + path[len(old) :]] = state.pop(path)
            yield ("rename", old, new), state
        elif kind == "sync":
            yield ("sync",), state


def make(seed, progress):
    os.umask(0o022)
    directory = os.open(".", os.O_RDONLY)
    for count, ((call, *arguments), _) in enumerate(changes(seed)):
        if call == "create":
            file = open(arguments[0], "xb")
        elif call == "write":
            file.write(arguments[0])
            file.close()
        elif call == "sync":
            os.fsync(directory)
            with open(progress, "a") as lines:
                print(count, file=lines)
            if os.path.exists(f"{progress}.stop"):
                return
        else:
            getattr(os, call)(*arguments)


def check(seed, progress):
    found = {}
    for top, directories, files in os.walk("."):
        for name in directories + files:
            path = os.path.normpath(f"{top}/{name}")
            found[path] = (os.stat(path).st_mode & 0o777, open(path, "rb").read() if name in files else None)
    synced = int(open(progress).read().split()[-1])
    candidates = itertools.islice(changes(seed), synced, synced + CHANGES_AFTER_SYNC_MAX)
    assert any(state == found for _, state in candidates), f"no prefix after change {synced} leaves {sorted(found)}"


if __name__ == "__main__":
    _, command, directory, seed, progress = sys.argv
    os.chdir(directory)
    {"make": make, "check": check}[command](int(seed), progress)
