"""Makes the same random calls, as four users, in mounts and in a local directory, and compares all results.

usage: acls.py LOCAL SEED CALLS MOUNT...
"""

import errno
import os
import random
import stat
import struct
import sys

USERS = {5001: [5001, 7000], 5002: [5002, 7000, 7001], 5003: [5003, 7001], 5004: [5004]}
GROUPS = [5001, 5002, 7000, 7001, 7002]
ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
NOBODY = 0xFFFFFFFF


def bits(pick):
    return pick.choice([7, 7, 7, 6, 5, 5, 4, 3, 2, 1, 0])


def some_acl(pick):
    named = [(2, bits(pick), user) for user in USERS if pick.random() < 0.3]
    groups = [(8, bits(pick), group) for group in GROUPS if pick.random() < 0.2]
    mask = [(16, bits(pick), NOBODY)] if named or groups or pick.random() < 0.3 else []
    owner, group, other = [[(tag, bits(pick), NOBODY)] for tag in (1, 4, 32)]
    entries = owner + named + group + groups + mask + other
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)


def describe(path):
    found = os.lstat(path)
    names = sorted(os.listxattr(path, follow_symlinks=False))
    values = [os.getxattr(path, name).hex() for name in names if name in (ACCESS, DEFAULT)]
    return oct(found.st_mode), found.st_uid, found.st_gid, names, values


def get_acl(path, name):
    """Reads an ACL as getfacl does. Without the stat, the kernel can still hold the old one after another mount's rename."""
    os.stat(path)
    return os.getxattr(path, name)


def unnamed(path, mode):
    file = os.open(os.path.dirname(path), os.O_TMPFILE | os.O_WRONLY, mode)
    try:
        os.link(str(file), path, src_dir_fd=DESCRIPTORS)
    finally:
        os.close(file)


def some_call(pick, existing):
    """Returns a description, a path, and a function of the top directory."""
    parents = [path for path, kind in existing.items() if kind == "d" and path.count("/") < 3]
    new = pick.choice(parents) + "/" + pick.choice("abcd")
    old = pick.choice([path for path in existing if path] or [new])
    mode = bits(pick) << 6 | bits(pick) << 3 | bits(pick) | pick.choice([0, 0, 0, 0o2000, 0o1000])
    acl, name = some_acl(pick), pick.choice([ACCESS, DEFAULT])
    flags = pick.choice([os.O_RDONLY, os.O_WRONLY, os.O_RDWR]) | os.O_NONBLOCK
    wanted, group, user = pick.randrange(1, 8), pick.choice(GROUPS), pick.choice(list(USERS))
    calls = [
        ("mkdir", new, lambda top: os.mkdir(top + new, mode)),
        ("create", new, lambda top: os.close(os.open(top + new, os.O_CREAT | flags, mode))),
        ("mkfifo", new, lambda top: os.mkfifo(top + new, mode)),
        ("tmpfile", new, lambda top: unnamed(top + new, mode)),
        ("symlink", new, lambda top: os.symlink("missing/target", top + new)),
        ("link", new, lambda top: os.link(top + old, top + new, follow_symlinks=False)),
        ("rename", new, lambda top: os.rename(top + old, top + new)),
        ("remove", old, lambda top: (os.rmdir if existing.get(old) == "d" else os.unlink)(top + old)),
        ("chmod", old, lambda top: os.chmod(top + old, mode)),
        ("chgrp", old, lambda top: os.chown(top + old, -1, group)),
        ("chown", old, lambda top: os.chown(top + old, user, -1)),
        ("set the ACL", old, lambda top: os.setxattr(top + old, ACCESS, acl)),
        ("set an ACL", old, lambda top: os.setxattr(top + old, name, acl)),
        ("set the default ACL", old, lambda top: os.setxattr(top + old, DEFAULT, acl)),
        ("remove an ACL", old, lambda top: os.removexattr(top + old, name)),
        ("get an ACL", old, lambda top: get_acl(top + old, name)),
        ("set an attribute", old, lambda top: os.setxattr(top + old, "user.a", acl)),
        ("get an attribute", old, lambda top: os.getxattr(top + old, "user.a")),
        ("open", old, lambda top: os.close(os.open(top + old, flags))),
        ("access", old, lambda top: os.access(top + old, wanted, effective_ids=True)),
        ("list", old, lambda top: sorted(os.listdir(top + old))),
        ("stat", old, lambda top: describe(top + old)),
    ]
    what, path, call = pick.choice(calls)
    return f"{what} (old {old}, new {new}, mode {mode:o}, {name}, {acl.hex()}, group {group})", path, call


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]


def act_as(user, call, *tops):
    os.setgroups(USERS.get(user, []))
    os.setegid(user)
    os.seteuid(user)
    try:
        return [outcome(call, top) for top in tops]
    finally:
        os.seteuid(0)
        os.setegid(0)


def entries(top, below=""):
    found = {below: "d"}
    for entry in os.scandir(top + below):
        path = f"{below}/{entry.name}"
        found.update(entries(top, path) if stat.S_ISDIR(entry.stat(follow_symlinks=False).st_mode) else {path: "f"})
    return found


def compare(local, mounts, pick, calls):
    succeeded = 0
    for number in range(calls):
        existing = entries(local)
        what, path, call = some_call(pick, dict(sorted(existing.items())))
        owner = os.lstat(local + path).st_uid if path in existing else 0
        user, umask = pick.choice([0, owner, owner, *USERS]), pick.choice([0, 0o002, 0o022, 0o077])
        os.umask(umask)
        mount = mounts[0] if pick.random() < 0.9 else pick.choice(mounts)
        expected, found = act_as(user, call, local, mount)
        context = f"call {number} of user {user} with umask {umask:o} in {mount}: {what}"
        assert found == expected, f"{context}: {found} instead of {expected}"
        succeeded += not isinstance(expected, str)
        for checked in entries(local) if number % 100 == 99 else [path]:
            expected, found = [outcome(describe, top + checked) for top in (local, mount)]
            assert found == expected, f"{context}: {checked} has {found} instead of {expected}"
    return succeeded


DESCRIPTORS = os.open("/proc/self/fd", os.O_RDONLY)


def main(local, seed, calls, *mounts):
    pick, succeeded, rounds = random.Random(int(seed)), 0, int(calls) // 500
    for number in range(rounds):
        tops = [f"{top}/{seed}-{number}" for top in (local, *mounts)]
        os.umask(0)
        for top in tops[:2]:
            os.mkdir(top)
        succeeded += compare(tops[0], tops[1:], pick, 500)
    print(f"{succeeded} of {calls} calls have succeeded")
    assert int(calls) / 4 < succeeded < int(calls) * 3 / 4


main(*sys.argv[1:])
