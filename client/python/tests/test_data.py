"""Whole files, batches, buffers and transfers."""

import pickle
import random
import subprocess
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

import gabionfs


@pytest.mark.parametrize("size", [0, 1, (128 << 10) + 1, (7 << 20) + 1])
def test_every_way_to_read_returns_the_same_bytes(fs, root, size):
    rng, path = random.Random(size), f"{root}/f"
    data = rng.randbytes(size)
    assert fs.write_bytes(path, data).crc32 == zlib.crc32(data)
    ranges = [(0, 2**63), (-3, 9), (size + 5, 1), (0, 0), (1, size)]
    ranges += [(rng.randint(-size, size), rng.randrange(200_000)) for _ in range(10)]
    expected = [data[offset:][:length] for offset, length in ranges]
    assert fs.read_ranges(path, ranges) == expected
    assert [fs.read_bytes(path, *span) for span in ranges] == expected
    assert [b"".join(fs.iter_blocks(path, *span)) for span in ranges] == expected
    buffer = bytearray(b"-" * (size + 2))
    assert (fs.read_into(path, buffer), buffer) == (size, data + b"--")


def test_arrays_are_read_in_place(fs, root):
    path, array, target = f"{root}/f", np.arange(12.0).reshape(3, 4), np.zeros((2, 4))
    fs.write_bytes(path, array)
    assert fs.read_into(path, target, offset=32) == 64
    assert (target == array[1:]).all()
    for wrong in b"read-only", target.T, np.array([None]), "text":
        with pytest.raises((TypeError, BufferError)):
            fs.read_into(path, wrong)


def test_batches_keep_their_order_and_name_the_failure(fs, root):
    def reusing_a_buffer():
        buffer = bytearray(1)
        for buffer[0] in range(150):
            yield f"{root}/d/{buffer[0] % 100}", buffer

    fs.write_many(reusing_a_buffer(), parents=True)
    paths = [f"{root}/d/{number}" for number in range(100)]
    assert b"".join(fs.read_many(paths)) == bytes([*range(100, 150), *range(50, 100)])
    paths[7] = f"{root}/none"
    with pytest.raises(FileNotFoundError) as raised:
        fs.read_many(paths)
    assert raised.value.filename == paths[7]
    results = fs.read_many(paths, return_exceptions=True)
    assert [isinstance(result, FileNotFoundError) for result in results] == [number == 7 for number in range(100)]
    with pytest.raises(FileExistsError) as raised:
        fs.write_many({paths[0]: b"", paths[7]: b""}, overwrite=False, concurrency=1)
    assert (raised.value.filename, fs.exists(paths[7])) == (paths[0], False)


def test_a_file_that_does_not_fit_in_memory_raises_an_error(fs, root):
    entry = fs.write_bytes(f"{root}/sparse", b"")
    fs.truncate(entry, 1 << 58)
    with pytest.raises(MemoryError):
        fs.read_bytes(entry)
    with pytest.raises(OSError, match="does not fit in memory"):
        fs.read_many([entry])
    fs.remove(entry, trash=False)


@pytest.mark.parametrize("name, value", [("memory", "1GiB"), ("wait", "5s"), ("wait", -1), ("key", "client.key")])
def test_a_wrong_setting_is_named(cluster, name, value):
    with pytest.raises(ValueError, match=name):
        cluster.connect(**{name: value})


def test_conditional_writes_lose_no_update(fs, root):
    def increment(path):
        while True:
            data, version = fs.read_versioned(path)
            try:
                return fs.write_text(path, str(int(data) + 1), if_version=version)
            except gabionfs.PreconditionError:
                pass

    first = fs.write_text(f"{root}/n", "0")
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(increment, [first.path] * 20))
    with pytest.raises(gabionfs.PreconditionError):
        fs.remove(first, if_version=first.version)
    assert fs.read_text(first) == "20"


STREAM = """
import gabionfs, re, sys
def peak():
    return int(re.search(r"VmHWM:\\s*(\\d+)", open("/proc/self/status").read())[1]) >> 10
fs, path, block = gabionfs.connect(memory=16 << 20), sys.argv[1], b"x" * (1 << 18)
before = peak()
with fs.open(path, "wb", replicas=1) as file:
    file.writelines([block] * 1024)
with fs.open(path, "rb") as file:
    assert all(file.read(len(block)) == block for _ in range(1024))
assert sum(map(len, fs.iter_blocks(path))) == 256 << 20
fs.remove(path, trash=False)
fs.write_bytes(path, block[:20_000])
assert len(fs.read_many([path] * 1000)) == 1000
print(peak() - before)
"""


def test_streaming_takes_bounded_memory(fs, root):
    assert int(subprocess.check_output([sys.executable, "-c", STREAM, f"{root}/f"])) < 160


def test_trees_travel_in_both_directions(fs, root, tmp_path, capsys):
    source, reports = tmp_path / "source", []
    source.mkdir()
    for name in "a", "b", "c.tmp":
        (source / name).write_text(name)
    assert fs.upload(source, root, exclude="*.tmp", progress=reports.append).copied == ["a", "b"]
    assert reports[-1] == gabionfs.Progress(2, 2, 2, 2)
    with pytest.raises(gabionfs.TransferError) as raised:
        fs.upload(source, root, exclude="*.tmp", overwrite=False)
    assert [error.code for error in pickle.loads(pickle.dumps(raised.value)).failures] == ["EXISTS"] * 2
    (source / "a").unlink()
    for dry_run, names in (True, ["a", "b"]), (False, ["b", "c.tmp"]):
        report = fs.sync(source, f"gabion:{root}/source", delete=True, dry_run=dry_run)
        assert (report.copied, report.removed, report.unchanged) == (["c.tmp"], ["a"], 1)
        assert fs.listdir(f"{root}/source") == names
    fs.download(f"{root}/source", tmp_path / "copy", progress=True)
    assert "6 B of 6 B, 2 of 2 files" in capsys.readouterr().err
    assert fs.sync(f"gabion:{root}/source", tmp_path / "copy").unchanged == 2


def test_a_mistaken_transfer_removes_nothing(fs, root, tmp_path):
    fs.write_text(f"{root}/f", "")
    with pytest.raises(OSError, match="no files"):
        fs.sync(tmp_path, f"gabion:{root}", delete=True)
    with pytest.raises(ValueError, match="gabion:"):
        fs.sync(tmp_path, root)
    with pytest.raises(FileNotFoundError):
        fs.upload(tmp_path / "none", root)
    assert fs.listdir(root) == ["f"]
