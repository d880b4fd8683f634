"""File objects behave as local files do."""

import gzip
import io
import os
import pickle
import random
import tarfile
import zipfile
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

FIRST_SEED = int(os.environ.get("GABION_TEST_SEED", 0))
SEEDS = range(FIRST_SEED, FIRST_SEED + (30 if os.environ.get("GABION_TEST_LONG") else 2))
MODES = ["r", "w", "x", "a", "r+", "w+", "x+", "a+"]


def outcome(file, method, *arguments):
    try:
        if method == "readinto":
            buffer = bytearray(*arguments)
            return file.readinto(buffer), buffer
        return getattr(file, method)(*arguments)
    except io.UnsupportedOperation:
        return "unsupported"
    except OSError as error:
        return "error", error.errno


def twins(fs, root, tmp_path, mode, content):
    if "x" not in mode:
        fs.write_bytes(f"{root}/f", content)
        (tmp_path / "f").write_bytes(content)
    return f"{root}/f", tmp_path / "f"


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("mode", MODES)
def test_random_calls_match_a_local_binary_file(fs, root, tmp_path, mode, seed):
    rng = random.Random(f"{mode} {seed}")

    def size():
        return rng.randrange(rng.choices([2, 100, 150_000, 2_500_000], [5, 15, 10, 1])[0])

    path, local = twins(fs, root, tmp_path, mode, rng.randbytes(3_000_000))
    with fs.open(path, mode + "b") as ours, open(local, mode + "b", buffering=0) as theirs:
        for step in range(120):
            calls = [
                ("write", rng.randbytes(size())),
                ("read", size()),
                ("readinto", size()),
                ("readline",),
                ("tell",),
            ] * 2
            calls += [("flush",), ("read",)]
            if mode not in "wx":
                calls += [("seek", size() - size() // 2, rng.randrange(3))] * 4 + [("truncate", size())]
            call = rng.choice(calls)
            is_equal = outcome(ours, *call) == outcome(theirs, *call)
            assert is_equal, f"step {step}: {str(call)[:60]}"
    assert fs.read_bytes(path) == local.read_bytes()
    with pytest.raises(ValueError):
        ours.read() if "r" in mode else ours.write(b"late")


@pytest.mark.parametrize("encoding, newline", [("utf-8", None), ("utf-16", "\r\n"), ("utf-8-sig", "")])
@pytest.mark.parametrize("mode", MODES)
def test_text_matches_a_local_file(fs, root, tmp_path, mode, encoding, newline):
    path, local = twins(fs, root, tmp_path, mode, "één\r\ntwo\n三\r".encode(encoding))
    calls = [("read",), ("write", "naïve\n"), ("writelines", ["a", "😀\r\n"]), ("tell",)]
    if mode not in "wx":
        calls += [("seek", 0), ("readline",), ("read", 2), ("readlines",)]
    settings = {"encoding": encoding, "newline": newline}
    with fs.open(path, mode, **settings) as ours, open(local, mode, **settings) as theirs:
        assert ours.mode == mode
        for call in calls:
            assert outcome(ours, *call) == outcome(theirs, *call), call
    assert fs.read_bytes(path) == local.read_bytes()


@pytest.mark.parametrize("size", [5000, 700_000, 9 << 20])
def test_sequential_reads_cross_the_pieces_of_the_read_ahead(fs, root, size):
    data = random.randbytes((10 << 20) + 7)
    fs.write_bytes(f"{root}/f", data, replicas=1)
    with fs.open(f"{root}/f", "rb") as file:
        assert b"".join(iter(lambda: file.read(size), b"")) == data


@pytest.mark.parametrize("mode", ["wb", "w+b"])
def test_libraries_accept_the_files(fs, root, mode):
    path, array = f"{root}/f", np.arange(300_000.0)
    for save, load in [
        (np.save, np.load),
        (np.savez, lambda file: np.load(file)["arr_0"]),
        (lambda file, value: pickle.dump(value, file, 5), pickle.load),
    ]:
        with fs.open(path, mode) as file:
            save(file, array)
        with fs.open(path, "rb") as file:
            assert (load(file) == array).all()
    with fs.open(path, mode) as file, zipfile.ZipFile(file, "w") as archive:
        archive.writestr("a", "zip")
    assert zipfile.ZipFile(fs.open(path, "rb")).read("a") == b"zip"
    with fs.open(path, mode) as file, tarfile.open(fileobj=file, mode="w:gz") as archive:
        archive.add(__file__, "a")
    assert tarfile.open(fileobj=gzip.open(fs.open(path, "rb"))).getnames() == ["a"]


def test_appenders_never_split_a_write(fs, cluster, root):
    def append(letter):
        with cluster.connect() as client, client.open(f"{root}/log", "a") as log:
            for _ in range(8):
                print(letter * 300_000, file=log)

    with ThreadPoolExecutor() as pool:
        list(pool.map(append, "abc"))
    assert sorted(fs.read_text(f"{root}/log").splitlines()) == [letter * 300_000 for letter in sorted("abc" * 8)]


@pytest.mark.parametrize("mode, buffering, line", [("a", 1, "line\n"), ("ab", 0, b"line\n")])
def test_buffering_can_be_turned_off(fs, root, mode, buffering, line):
    with fs.open(f"{root}/log", mode, buffering) as log:
        log.write(line)
        assert fs.read_text(f"{root}/log") == "line\n"


@pytest.mark.parametrize("arguments", [("rw",), ("wbt",), ("",), ("ab", -1, "utf-8"), ("a", -1, "no-such"), ("a", 0)])
def test_wrong_arguments_create_nothing(fs, root, arguments):
    with pytest.raises((ValueError, LookupError)):
        fs.open(f"{root}/f", *arguments)
    assert fs.listdir(root) == []
