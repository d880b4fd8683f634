"""Reads and searches ask the cluster only for what they need."""

import contextlib
import http.client
import random
import re
import tomllib

import fsspec
import pytest
from fsspec.implementations.local import LocalFileSystem

BLOCK = 64 << 10


@pytest.fixture(scope="module")
def own(new_cluster):
    """A cluster whose counters no other test changes."""
    with new_cluster() as cluster:
        yield cluster


def counter(address, name):
    host, port = address.split(":")
    with contextlib.closing(http.client.HTTPConnection(host, int(port) + 50)) as server:
        server.request("GET", "/metrics")
        metrics = server.getresponse().read().decode()
    return sum(int(value) for value in re.findall(rf"{name}\S* (\d+)", metrics))


@pytest.mark.parametrize("buffering", [-1, 0])
@pytest.mark.parametrize("size", [4096, 60_000])
def test_a_random_read_fetches_only_the_blocks_that_it_touches(own, buffering, size):
    address = tomllib.loads((own.directory / "c1/config.toml").read_text())["listen"]
    pick = random.Random(size)
    content = pick.randbytes(200 * BLOCK)
    # Each read lies well before the last one, so that none looks sequential.
    offsets = [block * BLOCK + pick.randrange(BLOCK) for block in range(190, 0, -10)]
    with own.connect() as fs:
        fs.write_bytes("/f", content)
        before = counter(address, "gabion_chunkserver_read_bytes_total")
        with fs.open("/f", "rb", buffering) as file:
            for number, offset in enumerate(offsets):
                file.seek(offset)
                if number % 2:
                    data = file.read(size)
                else:
                    assert file.readinto(data := bytearray(size)) == size
                assert data == content[offset : offset + size]
    touched = sum((offset + size - 1) // BLOCK - offset // BLOCK + 1 for offset in offsets)
    assert counter(address, "gabion_chunkserver_read_bytes_total") - before == touched * BLOCK


def queries(cluster):
    return counter(cluster.env["GABION_MASTERS"], r'request_duration_seconds_count\{operation="query"')


def test_many_files_are_opened_with_few_queries(own):
    files = {f"/sample{number}": b"%d" % number for number in range(1000)}
    with own.connect() as fs:
        fs.write_many(files.items())
        files["/sample7"] = b"changed"
        fs.write_bytes("/sample7", b"changed")
        before = queries(own)
        assert fs.read_many(files) == list(files.values())
        assert queries(own) - before <= 10
        found = fs.read_many(["/sample1", "/missing", "/sample2", "/"], return_exceptions=True)
    assert found[::2] == [b"1", b"2"]
    assert isinstance(found[1], FileNotFoundError)
    assert isinstance(found[3], IsADirectoryError)


def test_glob_visits_only_directories_that_can_match(own):
    spec = fsspec.filesystem("gabion", **own.storage_options)
    spec.pipe({f"/table/{top}/d={day}/p": b"" for top in range(20) for day in range(30)})
    before = queries(own)
    assert spec.glob("/table/*/d=3/p") == sorted(f"/table/{top}/d=3/p" for top in range(20))
    assert queries(own) - before == 42


def test_random_patterns_match_as_on_a_local_disk(fs, root, tmp_path):
    pick, names = random.Random(1), ["a", "b", "ab", ".c", "@d"]
    sides = [(fsspec.filesystem("gabion"), root), (LocalFileSystem(auto_mkdir=True), str(tmp_path))]
    files = {"/".join([*pick.choices(names, k=pick.randrange(4)), pick.choice("fg")]): b"" for _ in range(60)}
    for spec, top in sides:
        spec.pipe({f"{top}/{name}": data for name, data in files.items()})
    parts = [*names, "f", "*", "*", "**", "a*", "?", "[af]", "[!a]", "missing"]
    matched = 0
    for _ in range(400):
        pattern = "/".join(pick.choices(parts, k=pick.randint(1, 4))) + pick.choice(["", "", "/"])
        depth = pick.choice([None, None, 1, 2])
        ours, theirs = [
            [name.removeprefix(top) for name in spec.glob(f"{top}/{pattern}", depth)] for spec, top in sides
        ]
        assert ours == theirs, (pattern, depth)
        matched += bool(ours)
    assert matched > 100
