"""File objects behave as local files do."""

import contextlib
import errno
import gzip
import http.client
import io
import os
import pickle
import random
import re
import tarfile
import tempfile
import wave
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


def test_a_large_file_patches_its_header(fs, root):
    local, frames = io.BytesIO(), random.randbytes(700_000)
    with fs.open(f"{root}/f", "wb") as ours:
        for file in ours, local:
            with wave.open(file, "wb") as sound:
                sound.setparams((1, 2, 8000, 0, "NONE", ""))
                for _ in range(4):
                    sound.writeframes(frames)
    assert fs.read_bytes(f"{root}/f") == local.getvalue()


def test_a_file_is_written_backwards_and_read_without_a_local_disk(fs, root, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", "/nonexistent")
    data, far = random.randbytes(18 << 20), 1 << 40
    with fs.open(f"{root}/f", "w+b", replicas=1) as file:
        file.seek(far)
        file.write(b"end")
        for offset in reversed(range(0, len(data), 3 << 20)):
            file.seek(offset)
            file.write(data[offset : offset + (3 << 20)])
        file.seek(0)
        assert file.read(4 << 20) == data[: 4 << 20]
        assert fs.listdir(root) == []
    assert fs.read_ranges(f"{root}/f", [(0, len(data)), (far - 1, 9)]) == [data, b"\0end"]
    fs.remove(f"{root}/f", trash=False)


@pytest.mark.parametrize("last_call", [("truncate", 0), ("write", b"z" * 3000)], ids=["truncate", "write"])
def test_a_change_may_replace_more_extents_than_one_command_can(fs, root, last_call):
    local = io.BytesIO()
    with fs.open(f"{root}/f", "wb", replicas=1) as ours:
        for file in ours, local:
            file.write(bytes(1 << 20))
            for offset in range(0, 2400, 4):
                file.seek(offset)
                file.write(b"x")
            file.truncate(5000)
            file.seek(0)
            outcome(file, *last_call)
    assert fs.read_bytes(f"{root}/f") == local.getvalue()


@pytest.mark.parametrize("mode", ["wb", "w+b", "ab", "r+b"])
def test_write_reports_the_first_byte_beyond_a_quota(fs, root, mode):
    fs.write_bytes(f"{root}/f", b"")
    fs.set_quota(root, max_size=1000)
    with fs.open(f"{root}/f", mode) as file:
        for _ in range(10):
            file.write(bytes(100))
        with pytest.raises(OSError) as raised:
            file.write(b"x")
        file.discard()
    assert raised.value.errno == errno.EDQUOT


@pytest.mark.parametrize("name", ["limited/missing/below/f", "to directory/f", "to file"])
def test_write_finds_a_quota_wherever_the_path_leads(fs, root, name):
    fs.mkdir(f"{root}/limited")
    fs.symlink("limited", f"{root}/to directory")
    fs.symlink("limited/f", f"{root}/to file")
    fs.set_quota(f"{root}/limited", max_size=1000)
    file = fs.open(f"{root}/{name}", "wb", parents=True)
    with pytest.raises(OSError, match="quota"):
        file.write(bytes(1001))


def test_only_a_quota_costs_a_third_command(new_cluster):
    def requests():
        host, port = cluster.env["GABION_MASTERS"].split(":")
        with contextlib.closing(http.client.HTTPConnection(host, int(port) + 50)) as master:
            master.request("GET", "/metrics")
            metrics = master.getresponse().read().decode()
        counts = dict(re.findall(r'request_duration_seconds_count\{operation="(\w+)"\} (\d+)', metrics))
        return int(counts["command"]), int(counts["query"])

    def cost(size):
        """Returns the commands and queries for one file. The median leaves out the renewals of leases."""
        costs = []
        for _ in range(5):
            before = requests()
            with fs.open("/d/f", "wb") as file:
                file.write(bytes(size))
            costs.append(tuple(new - old for new, old in zip(requests(), before, strict=True)))
        return sorted(costs)[2]

    with new_cluster() as cluster, cluster.connect() as fs:
        fs.mkdir("/d")
        assert cost(100) == cost(2 << 20) == (2, 2)
        fs.set_quota("/d", max_size=1 << 30)
        assert cost(100) == (3, 2)


def test_open_files_reserve_little_more_than_their_data(fs, root):
    fs.set_quota(root, max_size=40_000)
    with contextlib.ExitStack() as stack:
        for number in range(31):
            stack.enter_context(fs.open(f"{root}/{number}", "wb")).write(bytes(1000))
        with pytest.raises(OSError, match="quota"):
            fs.write_bytes(f"{root}/other", bytes(9001))
    assert fs.getsize(root) == 31_000


def test_a_closed_reader_can_be_pickled(fs, root):
    fs.write_bytes(f"{root}/f", b"data")
    with fs.open(f"{root}/f", "rb") as file:
        file.read()
    assert pickle.loads(pickle.dumps(file)).read() == b"data"


@pytest.mark.parametrize("source", ["/proc/version", "/proc/sys/kernel/ostype", "/sys/class/net/lo/mtu"])
def test_a_file_with_a_false_size_is_uploaded_whole(fs, root, source):
    with open(source, "rb") as file:
        content = file.read()
    assert len(content) != os.path.getsize(source)
    for options in {}, {"preserve": True}, {"resume": True}:
        fs.upload(source, f"{root}/f", **options)
        assert fs.read_bytes(f"{root}/f") == content


def test_sync_compares_the_content_of_a_file_with_a_false_size(fs, root):
    fs.write_bytes(f"{root}/poolsize", b"")
    copied = ["poolsize" in fs.sync("/proc/sys/kernel/random", f"gabion:{root}").copied for _ in range(2)]
    assert copied == [True, False]
