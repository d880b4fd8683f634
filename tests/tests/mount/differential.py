"""Makes random calls on a few paths through mounts, the command line and S3, and the same calls on a local directory.

Every result must be the same. The test relies only on what the manual promises: it syncs a writer before another client
acts, and it closes a descriptor for reading once another client has changed the file's content.

Usage: differential.py MOUNT:MOUNT[:MOUNT] LOCAL FIRST_SEED SEEDS STEPS [OPENING]
With OPENING, one mount first makes up to that many calls alone.
All mounts show the root of the cluster. The environment names the cluster and the gateway, whose bucket is `shared`.
"""

import ctypes
import errno
import hashlib
import hmac
import http.client
import mmap
import os
import random
import shutil
import stat
import subprocess
import sys
import time
import zlib

LENGTH_MAX = 400_000
DESCRIPTORS_MAX = 4
KEEP_SIZE, PUNCH_HOLE = 1, 2
AT_FDCWD, RENAME_EXCHANGE = -100, 2
NOT_UTF8 = os.fsdecode(b"caf\xe9")
libc = ctypes.CDLL(None, use_errno=True)
libc.fallocate.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64]


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]


def summary(value):
    if isinstance(value, tuple):
        return tuple(map(summary, value))
    if isinstance(value, bytes):
        return f"{len(value)} bytes with {value.count(0)} zeros and CRC {zlib.crc32(value):08x}"
    return value


def content(path):
    with open(path, "rb") as file:
        return file.read()


def write(path, flags, data):
    fd = os.open(path, os.O_WRONLY | flags, 0o644)
    try:
        return os.write(fd, data)
    finally:
        os.close(fd)


def describe(path):
    with open(path, "rb") as file:
        fd = file.fileno()
        found = os.fstat(fd)
        return found.st_size, found.st_mode & 0o100, outcome(os.getxattr, fd, "user.tag"), file.read()


def copy_without_holes(path):
    """Reads a file as cp does: what lseek calls a hole is skipped."""
    with open(path, "rb") as file:
        fd = file.fileno()
        copy, offset = bytearray(os.fstat(fd).st_size), 0
        while (start := outcome(os.lseek, fd, offset, os.SEEK_DATA)) != "ENXIO":
            offset = os.lseek(fd, start, os.SEEK_HOLE)
            copy[start:offset] = os.pread(fd, offset - start, start)
        return bytes(copy)


def copy_range(source, target, source_offset, offset):
    with open(source, "rb") as old, open(os.open(target, os.O_WRONLY | os.O_CREAT, 0o644), "wb") as new:
        done = 0
        # A file that is copied onto its own end would never stop growing.
        if os.path.sameopenfile(old.fileno(), new.fileno()):
            return os.copy_file_range(
                old.fileno(), new.fileno(), min(offset - source_offset, 4096), source_offset, offset
            )
        while copied := os.copy_file_range(old.fileno(), new.fileno(), 1 << 30, source_offset + done, offset + done):
            done += copied
        return done


def exchange(one, other):
    if libc.renameat2(AT_FDCWD, os.fsencode(one), AT_FDCWD, os.fsencode(other), RENAME_EXCHANGE):
        raise OSError(ctypes.get_errno(), "renameat2")


def publish(directory, path, data):
    """Writes a file without a name, and then gives it one."""
    fd = os.open(directory, os.O_TMPFILE | os.O_WRONLY, 0o644)
    try:
        os.write(fd, data)
        # Python follows the symlink in /proc only if it is given a descriptor.
        os.link(f"/proc/self/fd/{fd}", path, src_dir_fd=fd, follow_symlinks=True)
    finally:
        os.close(fd)


def kind_of(path):
    return stat.S_IFMT(os.stat(path).st_mode)


def set_times(path, times):
    os.utime(path, ns=times)
    found = os.stat(path)
    return found.st_atime_ns, found.st_mtime_ns


def count_links(path, is_local):
    found = os.stat(path)
    if is_local and stat.S_ISDIR(found.st_mode):
        # Not every local file system counts the links of a directory.
        return 2 + sum(entry.is_dir(follow_symlinks=False) for entry in os.scandir(path))
    return found.st_nlink


def write_after_chdir(directory, name, data):
    try:
        os.chdir(directory)
        return write(name, os.O_CREAT | os.O_TRUNC, data)
    finally:
        os.chdir("/")


def remove_tree(path):
    """Removes a directory as rm -r does, through descriptors."""
    fd = os.open(path, os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        for entry in list(os.scandir(fd)):
            if entry.is_dir(follow_symlinks=False):
                shutil.rmtree(f"/proc/self/fd/{fd}/{entry.name}")
            else:
                os.unlink(entry.name, dir_fd=fd)
    finally:
        os.close(fd)
    os.rmdir(path)


def tree(top):
    """Returns the paths below `top`, each with the target of its symlink or with its kind."""
    found = {}
    for entry in os.scandir(top):
        if entry.is_symlink():
            found[entry.name] = "-> " + os.readlink(entry.path)
        elif entry.is_dir():
            found[entry.name] = "directory"
            found.update((f"{entry.name}/{path}", kind) for path, kind in tree(entry.path).items())
        elif entry.is_file():
            found[entry.name] = "file"
        else:
            node = os.stat(entry.path)
            found[entry.name] = f"special {stat.S_IFMT(node.st_mode):o} {node.st_rdev}"
    return dict(sorted(found.items()))


def gabion(*arguments, data=b""):
    return subprocess.run(["gabion", *arguments], input=data, stdout=subprocess.PIPE, check=True).stdout


def s3(method, path, data=b""):
    host, now = os.environ["S3_ADDRESS"], time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    headers = {"host": host, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
    names, scope = ";".join(headers), f"{now[:8]}/us-east-1/s3/aws4_request"
    request = [method, path, "", *(f"{name}:{value}" for name, value in headers.items()), "", names, "UNSIGNED-PAYLOAD"]
    signed = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n" + hashlib.sha256("\n".join(request).encode()).hexdigest()
    key = b"AWS4" + os.environ["S3_SECRET"].encode()
    for part in [*scope.split("/"), signed]:
        key = hmac.digest(key, part.encode(), "sha256")
    credential = f"Credential={os.environ['S3_KEY']}/{scope}"
    headers["authorization"] = f"AWS4-HMAC-SHA256 {credential}, SignedHeaders={names}, Signature={key.hex()}"
    connection = http.client.HTTPConnection(host)
    connection.request(method, path, data, headers)
    answer = connection.getresponse()
    body = answer.read()
    connection.close()
    assert answer.status < 300, body
    return body


class Descriptor:
    """An open file, and its shared memory map if it has one."""

    def __init__(self, path, flags):
        self.fd, self.map = os.open(path, flags, 0o644), None

    def read(self, offset, data):
        return os.pread(self.fd, 4 * len(data), offset)

    def read_from_cluster(self, *_):
        os.posix_fadvise(self.fd, 0, 0, os.POSIX_FADV_DONTNEED)
        return os.fstat(self.fd).st_size, os.pread(self.fd, 8 * LENGTH_MAX, 0)

    def append(self, _, data):
        return os.write(self.fd, data)

    def write(self, offset, data):
        return os.pwrite(self.fd, data, offset)

    def write_mapped(self, offset, data):
        if os.fstat(self.fd).st_size < offset + len(data):
            os.ftruncate(self.fd, offset + len(data))
        self.unmap()
        self.map = mmap.mmap(self.fd, 0)
        self.map[offset : offset + len(data)] = data

    def punch(self, offset, data):
        return libc.fallocate(self.fd, KEEP_SIZE | PUNCH_HOLE, offset, len(data))

    def truncate(self, offset, _):
        os.ftruncate(self.fd, offset)

    def unmap(self):
        if self.map:
            self.map.close()
        self.map = None

    def close(self):
        self.unmap()
        os.close(self.fd)


READS = ["read", "read_from_cluster"]
CALLS_BY_FLAGS = {
    os.O_RDONLY: READS,
    os.O_RDWR | os.O_CREAT: READS + ["write", "write_mapped", "write_mapped", "punch", "truncate"],
    os.O_RDWR | os.O_CREAT | os.O_TRUNC: READS + ["write", "write_mapped"],
    os.O_RDWR | os.O_APPEND: READS + ["append"],
    os.O_WRONLY | os.O_CREAT | os.O_APPEND: ["append"],
}


class Pair:
    """The same file, open in a mount and in the local directory."""

    def __init__(self, client, path, flags, real, model):
        self.client, self.path, self.calls, self.real, self.model = client, path, CALLS_BY_FLAGS[flags], real, model

    def state(self):
        return os.fstat(self.model.fd).st_nlink, content(f"/proc/self/fd/{self.model.fd}")


class Run:
    def __init__(self, mounts, local, seed):
        self.random, self.history, self.pairs = random.Random(seed), [], []
        # The paths that were renamed last, of a file and of a directory. Other clients may still have them cached.
        self.renamed = {False: "f", True: "d"}
        # The names in a tree that was removed as a whole count as links until it is reclaimed.
        self.are_links_exact = True
        self.is_opening = True
        self.key = f"/shared/{seed}"
        self.tops = {name: f"{mount}/s3{self.key}" for name, mount in zip("ABC", mounts)}
        self.model = f"{local}/{seed}"
        os.mkdir(self.model)
        os.mkdir(self.tops["A"])

    def path(self, directory=False):
        """Returns a path that probably exists, or has existed."""
        if self.random.random() < 0.3:
            return self.renamed[directory]
        choice = self.random.choice
        last = choice(choice(["de", "de", "de", "l", "fg"] if directory else ["fg", "fg", "fg", "fg", "l", "de"]))
        return choice(["", "", "", "", "d/", "d/", "e/", "l/", "d/e/"]) + last

    def data(self):
        return self.random.randbytes(self.random.randint(1, self.random.choice([10, 9000, 9000, 200_000])))

    def compare(self, what, found, expected):
        self.history.append(what)
        assert found == expected, f"{what}: found {summary(found)}, expected {summary(expected)}"

    def by_path(self, client):
        path, other, data = self.path(), self.path(), self.data()
        directory, other_directory = self.path(True), self.path(True)
        offset, mode = self.random.randrange(LENGTH_MAX), self.random.choice([0o644, 0o744])
        times = tuple(self.random.randrange(-(10**18), 2 * 10**18) for _ in range(2))
        offsets = self.random.choice([(0, 0), (0, 0), (offset // 4, offset)])
        # No other call uses the names p and q, because opening a FIFO would block.
        special, other_special = (f"{os.path.dirname(one)}/{self.random.choice('pq')}" for one in (path, other))
        kind = self.random.choice([stat.S_IFIFO, stat.S_IFSOCK, stat.S_IFCHR, stat.S_IFBLK])
        device = os.makedev(self.random.randrange(1, 4096), self.random.randrange(1 << 20))
        counted, swapped = self.random.choice([path, directory]), self.random.choice([other, other_directory])
        calls = [
            (4, f"link {path} {other}", lambda top: os.link(f"{top}/{path}", f"{top}/{other}", follow_symlinks=False)),
            (2, f"rename_exchange {path} {swapped}", lambda top: exchange(f"{top}/{path}", f"{top}/{swapped}")),
            (2, f"publish {directory} {path}", lambda top: publish(f"{top}/{directory}", f"{top}/{path}", data)),
            (3, f"copy {path} {other} {offsets}", lambda top: copy_range(f"{top}/{path}", f"{top}/{other}", *offsets)),
            (1, f"utime {counted}", lambda top: set_times(f"{top}/{counted}", times)),
            (
                3 * self.are_links_exact,
                f"count_links {counted}",
                lambda top: count_links(f"{top}/{counted}", top == self.model),
            ),
            (1, f"mknod {special}", lambda top: os.mknod(f"{top}/{special}", kind | 0o644, device)),
            (1, f"link {special} {other_special}", lambda top: os.link(f"{top}/{special}", f"{top}/{other_special}")),
            (1, f"unlink {special}", lambda top: os.unlink(f"{top}/{special}")),
            (
                1,
                f"link_not_utf8 {path}",
                lambda top: os.link(f"{top}/{path}", f"{top}/{NOT_UTF8}", follow_symlinks=False),
            ),
            (1, "unlink_not_utf8", lambda top: os.unlink(f"{top}/{NOT_UTF8}")),
            (4, f"overwrite {path}", lambda top: write(f"{top}/{path}", os.O_CREAT | os.O_TRUNC, data)),
            (4, f"append {path}", lambda top: write(f"{top}/{path}", os.O_CREAT | os.O_APPEND, data)),
            (1, f"create {path}", lambda top: write(f"{top}/{path}", os.O_CREAT | os.O_EXCL, data)),
            (4, f"read {path}", lambda top: describe(f"{top}/{path}")),
            (1, f"truncate {path} {offset}", lambda top: os.truncate(f"{top}/{path}", offset)),
            (1, f"chmod {path}", lambda top: os.chmod(f"{top}/{path}", mode)),
            (1, f"setxattr {path}", lambda top: os.setxattr(f"{top}/{path}", "user.tag", data[:9])),
            (1, f"unlink {path}", lambda top: os.unlink(f"{top}/{path}")),
            (4, f"rename {path} {other}", lambda top: os.rename(f"{top}/{path}", f"{top}/{other}")),
            (1, f"symlink l {other_directory}", lambda top: os.symlink(other_directory, f"{top}/l")),
            (4, f"mkdir {directory}", lambda top: os.mkdir(f"{top}/{directory}")),
            (1, f"rmdir {directory}", lambda top: os.rmdir(f"{top}/{directory}")),
            (2, f"list {directory}", lambda top: sorted(os.listdir(f"{top}/{directory}"))),
            (2, f"remove_tree {directory}", lambda top: remove_tree(f"{top}/{directory}")),
            (2, f"chdir {directory}", lambda top: write_after_chdir(f"{top}/{directory}", "f", data)),
            (
                4,
                f"rename {directory} {other_directory}",
                lambda top: os.rename(f"{top}/{directory}", f"{top}/{other_directory}"),
            ),
        ]
        _, what, call = self.random.choices(calls, [weight for weight, _, _ in calls])[0]
        # Every mount keeps taking leases, so that most changes have some to recall.
        onlooker, seen = self.random.choice([client] if self.is_opening else [*self.tops]), self.path()
        kinds = [outcome(kind_of, f"{top}/{seen}") for top in (self.tops[onlooker], self.model)]
        assert kinds[0] == kinds[1], f"{onlooker}: stat {seen}: found {kinds[0]}, expected {kinds[1]}"
        found = outcome(call, self.tops[client])
        if found == "ESTALE" and what.startswith("rename") and any(pair.client == client for pair in self.pairs):
            # The manual names this case: a directory with an open file in it has been moved by another client.
            for name in what.split()[1:]:
                outcome(os.lstat, f"{self.tops[client]}/{name}")
            found = outcome(call, self.tops[client])
        self.compare(f"{client}: {what}", found, outcome(call, self.model))
        if what.startswith("rename") and found is None:
            _, source, target = what.split()
            self.renamed[os.path.isdir(f"{self.model}/{target}")] = source

    def open(self, client):
        path, flags = self.path(), self.random.choice(list(CALLS_BY_FLAGS))
        if os.path.isdir(f"{self.model}/{path}"):
            return
        real, model = (outcome(Descriptor, f"{top}/{path}", flags) for top in (self.tops[client], self.model))
        errors = [one if isinstance(one, str) else None for one in (real, model)]
        self.compare(f"{client}: open {path} {flags:#o}", *errors)
        if isinstance(real, Descriptor):
            self.pairs.append(Pair(client, path, flags, real, model))
        if len(self.pairs) > DESCRIPTORS_MAX:
            self.close(self.pairs[0])

    def close(self, pair):
        self.pairs.remove(pair)
        self.history.append(f"{pair.client}: close {pair.path}")
        if pair.real.map:
            os.fsync(pair.real.fd)
        pair.real.close()
        pair.model.close()

    def by_descriptor(self, client):
        pairs = [pair for pair in self.pairs if pair.client == client]
        if not pairs:
            return self.open(client)
        pair, offset, data = self.random.choice(pairs), self.random.randrange(LENGTH_MAX), self.data()
        call = self.random.choice(pair.calls)
        found, expected = (outcome(getattr(one, call), offset, data) for one in (pair.real, pair.model))
        self.compare(f"{client}: {call} {len(data)} bytes at {offset} of what was {pair.path}", found, expected)
        if self.random.random() < 0.5:
            found, expected = (
                outcome(copy_without_holes, f"{top}/{pair.path}") for top in (self.tops[client], self.model)
            )
            self.compare(f"{client}: copy_without_holes {pair.path}", found, expected)

    def replace(self, path, data):
        write(f"{self.model}/new", os.O_CREAT, data)
        os.rename(f"{self.model}/new", f"{self.model}/{path}")

    def by_tool(self, client):
        """The command line and S3 have rules of their own for errors and symlinks, so they get only calls that succeed."""
        kinds, path, other, data = tree(self.model), self.path(self.random.random() < 0.3), self.path(), self.data()
        kind, coin = kinds.get(path), self.random.randrange(4)

        def is_free(path):
            return path not in kinds and kinds.get(os.path.dirname(path), "/" not in path) in (True, "directory")

        key, local = f"{self.key}/{path}", f"{self.model}/{path}"
        if is_free(path) or (kind == "file" and coin == 0):
            self.history.append(f"{client}: replace {path}")
            s3("PUT", key, data) if client == "S3" else gabion("upload", "-qf", "-", f"/s3{key}", data=data)
            self.replace(path, data)
        elif kind == "file" and coin == 1:
            found = s3("GET", key) if client == "S3" else gabion("cat", f"/s3{key}")
            self.compare(f"{client}: read {path}", found, content(local))
        elif client == "S3":
            # The gateway removes a directory together with its last object.
            if kind == "file" and len(os.listdir(os.path.dirname(local))) > 1:
                self.history.append(f"S3: delete {path}")
                s3("DELETE", key)
                os.unlink(local)
        elif kind == "file" and coin == 2:
            self.history.append(f"gabion: append {path}")
            gabion("append", "-q", "-", f"/s3{key}", data=data)
            write(local, os.O_APPEND, data)
        elif kind in ("file", "directory") and is_free(other) and not other.startswith(f"{path}/"):
            self.history.append(f"gabion: mv {path} {other}")
            gabion("mv", "-q", f"/s3{key}", f"/s3{self.key}/{other}")
            os.rename(local, f"{self.model}/{other}")
        elif kind == "directory":
            self.history.append(f"gabion: rm -r {path}")
            gabion("rm", "-qr", f"/s3{key}")
            shutil.rmtree(local)
            self.are_links_exact = False

    def turn(self, client, steps):
        """Lets one client make some calls, and then takes from the others' descriptors what they can no longer do."""
        others = [(pair, pair.state()) for pair in self.pairs if pair.client != client]
        for _ in range(steps):
            if client in self.tops:
                self.random.choices([self.by_path, self.by_descriptor, self.open], [8, 3, 1])[0](client)
            else:
                self.by_tool(client)
        for pair in self.pairs:
            if pair.client == client:
                os.fsync(pair.real.fd)
        for pair, (links, data) in others:
            if pair in self.pairs:
                links_now, data_now = pair.state()
                if links_now < links:
                    pair.calls = [call for call in pair.calls if call in READS]
                if data_now != data:
                    pair.calls = [call for call in pair.calls if call == "append"]
                if not pair.calls:
                    self.close(pair)

    def run(self, steps, opening):
        if opening:
            self.turn(self.random.choice("AB"), self.random.randint(10, opening))
        self.is_opening = False
        while len(self.history) < steps:
            self.turn(self.random.choice([*self.tops] * 4 + ["gabion", "S3"]), self.random.randint(1, 4))
        expected = tree(self.model)
        for client, top in self.tops.items():
            self.compare(f"{client}: tree", tree(top), expected)
            for path in (path for path, kind in expected.items() if kind == "file"):
                self.compare(f"{client}: last read {path}", describe(f"{top}/{path}"), describe(f"{self.model}/{path}"))
        while self.pairs:
            self.close(self.pairs[0])
        gabion("rm", "-qr", "--now", f"/s3{self.key}")
        shutil.rmtree(self.model)


def main(mounts, local, first_seed, seeds, steps, opening=0):
    for seed in range(int(first_seed), int(first_seed) + int(seeds)):
        run = Run(mounts.split(":"), local, seed)
        try:
            run.run(int(steps), int(opening))
        except BaseException:
            print(f"seed {seed}, after {len(run.history)} calls:", *run.history[-25:], sep="\n", file=sys.stderr)
            raise


if __name__ == "__main__":
    main(*sys.argv[1:])
