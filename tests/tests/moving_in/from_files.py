"""`gabion sync --archive` between a changing local tree, the cluster and a second local tree. rsync judges the result."""

import json
import os
import random
import shutil
import stat
import struct
import subprocess
import sys

NAMES = [b"a", b"b", b"c", b"d d", b"caf\xe9", b"caf\xc3\xa9", b"\xe9" * 255, b"n" * 255, b".snapshot", b"line\nend"]
NAMES += ["\ufdd0café".encode(), "\ufdd1x".encode()]
CAPABILITY = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)


def sync(*words):
    done = subprocess.run([os.environ["GABION"], "sync", *words], capture_output=True, check=False)
    assert done.returncode == 0, (words, done.stderr.decode())
    return done.stdout, done.stderr.decode()


def entries(top):
    return sorted(
        os.path.join(above, name) for above, directories, files in os.walk(top) for name in directories + files
    )


def create(dice, path, others):
    linkable = [other for other in others if os.path.lexists(other) and not stat.S_ISDIR(os.lstat(other).st_mode)]
    kind = dice.choice(
        ["directory", "directory", "file", "file", "sparse", "symlink", "special", "link", "link", "link"]
    )
    if kind == "directory":
        os.mkdir(path)
    elif kind == "symlink":
        os.symlink(dice.choice([b"a", b"../caf\xe9", b"/nowhere//x/"]), path)
    elif kind == "special":
        kind = dice.choice([stat.S_IFIFO, stat.S_IFSOCK, stat.S_IFCHR, stat.S_IFBLK])
        os.mknod(path, kind | 0o600, os.makedev(240, dice.randrange(300)))
    elif kind == "link" and linkable:
        os.link(dice.choice(linkable), path, follow_symlinks=False)
    else:
        with open(path, "wb") as file:
            file.seek(8 << 20 if kind == "sparse" else 0)
            file.write(dice.choice([b"", b"same", b"same", b"else"]))


def alter(dice, path):
    mode = os.lstat(path).st_mode
    is_plain = stat.S_ISREG(mode) or stat.S_ISDIR(mode)
    what = dice.choice(["owner", "time", "mode", "acl", "attribute", "content", "separate"])
    if what == "owner":
        os.lchown(path, dice.choice([0, 1, 54321]), dice.choice([0, 2, 54321]))
    elif what == "time":
        # rsync and the kernel both keep times before 1970.
        os.utime(path, ns=(0, dice.randrange(-(10**17), 10**18)), follow_symlinks=False)
    elif what == "mode" and not stat.S_ISLNK(mode):
        os.chmod(path, dice.randrange(0o10000))
    elif what == "acl" and is_plain:
        choices = [["-b"], ["-m", "u:daemon:rw"], ["-m", "g:54321:-,m::r"]]
        choices += [["-m", "d:u:bin:rwx"], ["-k"]] * stat.S_ISDIR(mode)
        subprocess.run(["setfacl", *dice.choice(choices), path], check=True)
    elif what == "attribute":
        name = dice.choice(
            ["trusted.t"] + ["user.u", "user.v"] * is_plain + ["security.capability"] * stat.S_ISREG(mode)
        )
        if name in os.listxattr(path, follow_symlinks=False):
            os.removexattr(path, name, follow_symlinks=False)
        else:
            value = CAPABILITY if name == "security.capability" else dice.randbytes(dice.randrange(3))
            os.setxattr(path, name, value, follow_symlinks=False)
    elif what == "content" and stat.S_ISREG(mode):
        with open(path, "r+b") as file:
            file.write(dice.randbytes(4))
    elif what == "separate" and stat.S_ISREG(mode):
        subprocess.run(["cp", "-a", path, b"aside"], check=True)
        os.rename(b"aside", path)


def change(dice, top):
    all_entries = entries(top)
    if all_entries and dice.random() < 0.6:
        return alter(dice, dice.choice([top, *all_entries]))
    directories = [top] + [
        path for path in all_entries if stat.S_ISDIR(os.lstat(path).st_mode) and path.count(b"/") < 3
    ]
    path = os.path.join(dice.choice(directories), dice.choice(NAMES))
    if os.path.lexists(path):
        (shutil.rmtree if stat.S_ISDIR(os.lstat(path).st_mode) else os.remove)(path)
    if dice.random() < 0.9:
        create(dice, path, all_entries)


def describe(top):
    """Returns what rsync does not compare: exact times, and links that only the copy has."""
    found = [(path[len(top) :], os.lstat(path)) for path in [top, *entries(top)]]
    return [(name, status.st_mtime_ns, stat.S_ISDIR(status.st_mode) or status.st_nlink) for name, status in found]


def round_trips():
    dice = random.Random(int(os.environ.get("SEED", "1")))
    os.mkdir("source")
    with open("source/stays", "wb") as file:
        file.truncate(64 << 20)
    for number in range(12):
        for _ in range(150 if number == 0 else 25):
            change(dice, b"source")
        options = ["--archive", "--delete", *["--quick"] * (number % 2)]
        for sides in [("source", "gabion:/tree"), ("gabion:/tree", "copy")]:
            sync(*options, *sides)
            again = json.loads(sync("-o", "json", *options, *sides)[0])["actions"]
            assert again == [], (number, sides, again)
        differences = subprocess.check_output(["rsync", "-aHAXni", "--checksum", "--delete", "source/", "copy"])
        assert differences == b"", (number, differences)
        assert describe(b"source") == describe(b"copy"), number
    assert os.stat("copy/stays").st_blocks < 2048


def losses():
    os.mkdir("source")
    for name in "abcd":
        with open(f"source/{name}", "w") as file:
            file.write(name)
    assert "not kept" not in sync("source", "gabion:/plain")[1]
    os.link("source/a", "source/link")
    os.mkfifo("source/fifo")
    os.chown("source/b", 1, 1)
    subprocess.run(["setfacl", "-m", "u:daemon:r", "source/c"], check=True)
    os.setxattr("source/d", "user.u", b"1")
    always = "not kept without --archive: 2 hard links, 1 special file"
    everything = always + ", the owner of 1 entry, the ACL of 1 entry, extended attributes of 1 entry\n"
    assert everything in sync("--dry-run", "source", "gabion:/up")[1]
    assert everything in sync("source", "gabion:/up")[1]
    assert always + "\n" in sync("--preserve", "source", "gabion:/preserved")[1]
    assert "not kept" not in sync("--archive", "source", "gabion:/exact")[1]
    assert everything in sync("gabion:/exact", "down")[1]


{"round_trips": round_trips, "losses": losses}[sys.argv[1]]()
