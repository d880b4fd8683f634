"""The client together with the cluster's other features."""

import errno
import json
import os
import random
import subprocess
import time

import fsspec
import pytest


def run(cluster, line):
    return subprocess.check_output(line.split(), env=os.environ | cluster.env, cwd=cluster.directory)


def test_snapshots_and_copies_keep_their_content(fs, root):
    fs.write_text(f"{root}/f", "old")
    fs.symlink("f", f"{root}/link")
    fs.copy(f"{root}/link", f"{root}/copy")
    snapshot = fs.create_snapshot(root, "s")
    for mode in "r+", "a", "w", "w+":
        with fs.open(f"{root}/link", mode) as file:
            file.write(mode)
        with pytest.raises(OSError) as raised:
            fs.open(f"{snapshot.path}/f", mode)
        assert raised.value.errno == errno.EROFS
    assert fs.read_many([f"{root}/f", f"{root}/copy", f"{snapshot.path}/link"]) == [b"w+", b"old", b"old"]
    assert (fs.snapshots(root), fs.listdir(f"{root}/.snapshot")) == ([snapshot], ["s"])
    fs.remove_snapshot(root, "s")
    assert not fs.exists(snapshot.path)


def test_removal_uses_the_trash(fs, root):
    for text in "first", "second", "third":
        fs.remove(fs.write_text(f"{root}/f", text), trash=text != "third")
    first, _ = sorted((entry for entry in fs.trash() if entry.path == f"{root}/f"), key=lambda entry: entry.size)
    fs.restore(first, f"{root}/g")
    fs.restore(f"{root}/f")
    assert fs.read_many(fs.scandir(root)) == [b"second", b"first"]


@pytest.mark.parametrize(("old_permissions", "mode"), [(False, 0o600), (True, 0o644)])
def test_a_restore_widens_permissions_only_on_request(fs, root, old_permissions, mode):
    for name, text, bits in ("f", "old", 0o644), ("g", "new", 0o600):
        fs.chmod(fs.write_text(f"{root}/{name}", text), bits)
    fs.replace(f"{root}/g", f"{root}/f")
    fs.restore(f"{root}/f", old_permissions=old_permissions)
    assert (fs.read_text(f"{root}/f"), fs.stat(f"{root}/f").st_mode & 0o777) == ("old", mode)


@pytest.mark.parametrize("mode", ["wb", "w+b", "ab", "r+b"])
def test_close_reports_a_full_quota(fs, root, mode):
    entry = fs.write_text(f"{root}/f", "old")
    fs.set_quota(root, max_size=10)
    with pytest.raises(OSError) as raised, fs.open(entry, mode) as file:
        file.write(bytes(100))
    assert (raised.value.errno, fs.read_text(entry), fs.quota(root).max_size) == (errno.EDQUOT, "old", 10)
    fs.remove_quota(root)
    assert fs.append(entry, bytes(100)) == 3


def test_grants_apply(fs, cluster, root):
    fs.write_many({f"{root}/shared/f": b"shared", f"{root}/private": b""}, parents=True)
    run(cluster, "gabion-master keys issue --root keys/root.key --role client --id ann --out ann.key")
    run(cluster, f"gabion admin key grant ann {root}/shared --read --apply")
    with cluster.connect(key_file=cluster.directory / "ann.key") as ann:
        assert ann.open(f"{root}/shared/f").read() == "shared"
        for mode in "w", "a", "r+":
            with pytest.raises(PermissionError), ann.open(f"{root}/shared/f", mode) as file:
                file.write("denied")
        with pytest.raises(PermissionError):
            ann.exists(f"{root}/private")


def test_a_withdrawn_directory_does_not_look_removed(fs, cluster, root):
    fs.write_many({f"{root}/a/f": b"", f"{root}/b/f": b""}, parents=True)
    fs.symlink(f"{root}/b", f"{root}/a/other")
    fs.symlink("../a/other/f", f"{root}/a/link")
    run(cluster, "gabion-master keys issue --root keys/root.key --role client --id job --out job.key")
    for change in f"grant job {root}/a --read", f"grant job {root}/b --read", f"withdraw job {root}/b":
        run(cluster, f"gabion admin key {change} --apply")
    with cluster.connect(key_file=cluster.directory / "job.key") as job:
        with pytest.raises(PermissionError, match="lost a grant"):
            list(job.find(root))
        spec = fsspec.filesystem("gabion", key_file=str(cluster.directory / "job.key"))
        with pytest.raises(PermissionError, match="lost a grant"):
            spec.glob(f"{root}/a/l*")
        run(cluster, "gabion admin key forget job --apply")
        assert job.listdir(root) == ["a"]
        assert [info["type"] for info in spec.ls(f"{root}/a")] == ["file", "link", "link"]


def test_an_open_file_survives_encoding_and_a_crash(new_cluster):
    data = random.randbytes(4 << 20)
    with new_cluster(chunkservers=4) as cluster, cluster.connect() as fs:
        fs.write_bytes("/cold/f", data, parents=True)
        file = fs.open("/cold/f", "rb")
        run(cluster, "gabion ec set /cold --scheme 2+2 --after 0s")
        while json.loads(run(cluster, "gabion ec status /cold -o json"))["bytes"]["encoded"] < len(data):
            time.sleep(0.1)
        cluster.kill("c1")
        assert b"".join(iter(lambda: file.read(100_000), b"")) == data
        with fs.open("/cold/f", "r+b") as edited:
            edited.write(b"new")
        assert fs.read_bytes("/cold/f") == b"new" + data[3:]
