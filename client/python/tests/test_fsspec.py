"""What the fsspec file system promises beyond the conformance suite."""

import asyncio
import contextlib
import gc
import io
import itertools
import multiprocessing
import os
import pickle
import random
import signal
import socket
import subprocess
import threading
import zipfile
import zlib
from copy import deepcopy
from pathlib import Path

import fsspec
import pytest
import zstandard

import gabionfs

pytestmark = pytest.mark.filterwarnings("ignore:discarded the writes", "error::pytest.PytestUnraisableExceptionWarning")

DEADLINE = 120
COMPRESSIONS = [None, "gzip", "xz", "zip"]


@pytest.fixture
def spec(fs):
    return fsspec.filesystem("gabion")


def test_every_spelling_names_the_same_file(spec, root):
    name = f"{root}/a b#ü%20"
    spec.pipe(name, b"x")
    for url in [name[1:], f"gabion:{name}", f"gabion:/{name}", f"gabion://{name}", name.replace("/", "/.//")]:
        assert spec.cat(url) == b"x"
        assert spec.ls(url, detail=False) == [name]


def test_ranges_work_like_slices(spec, root):
    data, path = b"0123456789", f"{root}/f"
    spec.pipe(path, data)
    bounds = list(itertools.product([None, 0, 3, 10, 20, -3, -20], repeat=2))
    expected = [data[start:end] for start, end in bounds]
    assert [spec.cat_file(path, *pair) for pair in bounds] == expected
    assert spec.cat_ranges([path] * len(bounds), *zip(*bounds, strict=True)) == expected
    missing, found = spec.cat_ranges([f"{root}/missing", path], 1, 2)
    assert isinstance(missing, FileNotFoundError) and found == b"1"
    with pytest.raises(FileNotFoundError):
        spec.cat_ranges([f"{root}/missing"], 1, 2, on_error="raise")


def test_changes_of_another_client_show_immediately(spec, fs, root):
    assert spec.ls(root) == []
    fs.write_bytes(f"{root}/f", b"1")
    version = spec.ls(root)[0]["version"]
    fs.write_bytes(f"{root}/f", b"2")
    assert spec.ukey(f"{root}/f") != version
    with pytest.raises(gabionfs.PreconditionError):
        spec.pipe_file(f"{root}/f", b"3", if_version=version)
    spec.touch(f"{root}/f", truncate=False)
    assert spec.cat(f"{root}/f") == b"2"


def test_trees_are_moved_and_removed_in_one_step(spec, fs, root):
    spec.pipe({f"{root}/a/x": b"1", f"{root}/a/b/y": b"22"})
    assert (spec.du(f"{root}/a"), spec.du(f"{root}/a", maxdepth=1)) == (3, 1)
    inode = fs.stat(f"{root}/a").st_ino
    spec.mv(f"{root}/a", f"{root}/new/c", recursive=True)
    assert fs.stat(f"{root}/new/c").st_ino == inode
    with pytest.raises(IsADirectoryError):
        spec.rm(f"{root}/new")
    spec.rm(f"{root}/new/**", recursive=True)
    fs.restore(f"{root}/new")
    spec.rm(f"{root}/new/c", recursive=True, maxdepth=1)
    assert spec.find(root) == [f"{root}/new/c/b/y"]
    fsspec.filesystem("gabion", trash=False).rm(f"{root}/new", recursive=True)
    assert [entry.path for entry in fs.trash() if entry.path.startswith(root)] == [f"{root}/new/c/x"]


@pytest.mark.parametrize("target", ["new", "new/", "b", "b/"])
@pytest.mark.parametrize("source", ["a", "a/", "a/*", "a/**", "a/**/*.csv", "a/*/x.csv", "a/1*", "a/top"])
def test_mv_puts_files_where_cp_does(spec, root, source, target):
    found = []
    for top, call in (f"{root}/cp", spec.cp), (f"{root}/mv", spec.mv):
        spec.pipe({f"{top}/{name}": name.encode() for name in ["a/top", "a/1/x.csv", "a/2/y.csv", "b/1/kept"]})
        call(f"{top}/{source}", f"{top}/{target}", recursive=True)
        if call == spec.cp:
            spec.rm(f"{top}/{source}", recursive=True)
        found.append({path.removeprefix(top): data for path, data in spec.cat(spec.find(top)).items()})
    assert found[0] == found[1]


@pytest.mark.parametrize("options", [{}, {"replicas": 2}])
def test_private_files_and_directories_stay_private(spec, fs, root, tmp_path, options):
    modes = {"": 0o700, "sub": 0o750, "sub/empty": 0o700, "sub/file": 0o600}
    (tmp_path / "tree/sub/empty").mkdir(parents=True)
    (tmp_path / "tree/sub/file").touch()
    for name, mode in modes.items():
        (tmp_path / "tree" / name).chmod(mode)
    spec.put(str(tmp_path / "tree"), f"{root}/put", recursive=True, **options)
    spec.cp(f"{root}/put", f"{root}/copy", recursive=True)
    spec.get(f"{root}/copy", str(tmp_path / "got"), recursive=True)
    assert {name: fs.stat(f"{root}/put/{name}").st_mode & 0o777 for name in modes} == modes
    assert {name: (tmp_path / "got" / name).stat().st_mode & 0o777 for name in modes} == modes


@pytest.mark.parametrize("call", ["cp", "mv", "get", "put"])
def test_a_pattern_opens_no_private_directory(spec, fs, root, tmp_path, call):
    modes = {"ann": 0o700, "lab": 0o750}
    for name, mode in modes.items():
        (tmp_path / "tree" / name).mkdir(mode, parents=True)
        (tmp_path / "tree" / name / "notes").touch()
    spec.put(str(tmp_path / "tree"), f"{root}/tree", recursive=True)
    source, target = (tmp_path if call == local else root for local in ("put", "get"))
    getattr(spec, call)(f"{source}/tree/*/notes", f"{target}/copy/")
    stat = os.stat if call == "get" else fs.stat
    assert {name: stat(f"{target}/copy/{name}").st_mode & 0o777 for name in modes} == modes


def test_the_copy_of_a_directory_with_a_windows_acl_is_private(spec, fs, root, cluster):
    spec.pipe(f"{root}/share/file", b"")
    subprocess.run(["gabion", "xattr", "set", f"{root}/share", "security.NTACL", "x"], env=cluster.env, check=True)
    spec.cp(f"{root}/share", f"{root}/copy", recursive=True)
    assert fs.stat(f"{root}/copy").st_mode & 0o777 == 0o700


def test_wildcards_never_cost_another_file(spec, root):
    spec.pipe({f"{root}/{name}": b"" for name in ["a/f1", "a/f[1]", "b/f1"]})
    spec.rm(f"{root}/a/f[1]")
    with pytest.raises(ValueError, match="destination of its own"):
        spec.mv([f"{root}/a/f1", f"{root}/b/f1"], f"{root}/c")
    with pytest.raises(ValueError, match="has not been moved"):
        spec.mv([f"{root}/a/f1", f"{root}/b/f1"], [f"{root}/b/f1", f"{root}/c/f1"])
    spec.mv(f"{root}/a/*", f"{root}/c")
    assert spec.find(root) == [f"{root}/b/f1", f"{root}/c/f1"]


def test_symlinks_and_snapshots(spec, fs, root, tmp_path):
    spec.pipe(f"{root}/kept/f", b"data")
    spec.mkdir(f"{root}/links")
    for name, target in {"dangling": "nowhere", "directory": "../kept", "file": "../kept/f", "loop": "loop"}.items():
        fs.symlink(target, f"{root}/links/{name}")
    assert [(info["type"], info["size"]) for info in spec.ls(f"{root}/links")] == [
        ("link", 0),
        ("link", 0),
        ("file", 4),
        ("link", 0),
    ]
    spec.get(f"{root}/links/file", str(tmp_path / "copy"))
    assert (tmp_path / "copy").read_bytes() == b"data"
    snapshot = fs.create_snapshot(root, "before").path
    spec.rm(f"{root}/links/*", recursive=True)
    assert spec.find(root) == [f"{root}/kept/f"]
    assert spec.cat(f"{snapshot}/links/f*") == {f"{snapshot}/links/file": b"data"}


@pytest.mark.parametrize("compression", COMPRESSIONS)
@pytest.mark.parametrize(("kind", "data"), [("b", b"data"), ("t", "data")])
@pytest.mark.parametrize("by_url", [False, True])
def test_only_a_complete_file_is_published(spec, root, compression, kind, data, by_url):
    def opened(action):
        return (fsspec if by_url else spec).open(f"gabion://{root}/f", action + kind, compression=compression)

    with opened("w") as file:
        file.write(data)
    with pytest.raises(KeyError), opened("w") as file:
        file.write(data[:2])
        raise KeyError
    with opened("r") as file:
        assert file.read() == data
    # fsspec's own wrapper for zip complains when it is collected.
    if not (by_url and compression == "zip"):
        opened("w").__enter__().write(data[:1])
        gc.collect()
        with opened("r") as file:
            assert file.read() == data[:1]


@pytest.mark.parametrize("compression", [None, "gzip"])
def test_a_transaction_publishes_at_its_end(spec, root, compression):
    paths = [f"{root}/{number:03}" for number in range(3 if compression else 70)]
    with spec.transaction:
        for path in paths:
            spec.write_text(path, "good", compression=compression)
        assert spec.ls(root) == []
    with pytest.raises(KeyError), spec.transaction:
        spec.write_text(paths[0], "bad", compression=compression)
        raise KeyError
    assert spec.find(root) == paths
    assert spec.read_text(paths[0], compression=compression) == "good"


def test_a_transaction_may_exceed_the_memory_limit(fs, root):
    spec = fsspec.filesystem("gabion", memory=16 << 20)
    with spec.transaction:
        for number in range(12):
            with spec.open(f"{root}/{number}", "wb") as file:
                file.write(bytes(2_500_000))
    assert spec.du(root) == 30_000_000


def test_an_outage_does_not_look_like_a_missing_file(fs):
    async def first(levels):
        return await anext(levels)

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        spec = fsspec.filesystem("gabion", masters=f"127.0.0.1:{closed.getsockname()[1]}", wait=0.1)
        mapper = spec.get_mapper("/m")
        for call in [
            *(spec.exists, spec.lexists, spec.isfile, spec.isdir, spec.find, spec.du, mapper.__delitem__),
            lambda path: spec.glob(path + "*"),
            lambda path: list(spec.walk(path)),
            lambda path: asyncio.run(first(spec._walk(path))),
            lambda path: spec.cat([path], on_error="omit"),
            lambda path: mapper.getitems([path], on_error="omit"),
            lambda path: mapper.clear(),
        ]:
            with pytest.raises(gabionfs.UnavailableError):
                call("a")


def test_a_cached_instance_follows_the_environment(spec, monkeypatch, cluster):
    assert fsspec.filesystem("gabion") is spec
    monkeypatch.setenv("GABION_KEY_FILE", str(cluster.directory / "keys/client.key"))
    assert fsspec.filesystem("gabion") is not spec


def test_it_works_after_fork_and_pickling(spec, root):
    spec.pipe(f"{root}/a", b"x")
    child = multiprocessing.get_context("fork").Process(target=lambda: spec.pipe(f"{root}/b", spec.cat(f"{root}/a")))
    child.start()
    child.join()
    assert pickle.loads(pickle.dumps(spec)).cat(f"{root}/b") == b"x"


def test_ctrl_c_cancels_the_transfers_of_a_call(spec, root, monkeypatch):
    cancelled = threading.Event()

    async def stalled(*args, **kwargs):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            cancelled.set()
            raise

    monkeypatch.setattr(spec.client.aio, "upload", stalled)
    # A job in the background starts with SIGINT ignored.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    with pytest.raises(KeyboardInterrupt):
        spec.put(__file__, f"{root}/f")
    signal.signal(signal.SIGINT, previous)
    assert cancelled.wait(DEADLINE)


def test_transfers_report_progress(spec, root, tmp_path):
    (tmp_path / "a").write_bytes(bytes(100_000))
    callbacks, buffer = [fsspec.Callback() for _ in range(3)], io.BytesIO()
    spec.put_file(tmp_path / "a", f"{root}/f", callback=callbacks[0])
    spec.get_file(f"{root}/f", tmp_path / "b", callback=callbacks[1])
    spec.get_file(f"{root}/f", buffer, callback=callbacks[2])
    assert {(callback.value, callback.size) for callback in callbacks} == {(100_000, 100_000)}
    assert buffer.getvalue() == (tmp_path / "b").read_bytes() == bytes(100_000)


def test_asyncio(fs, root):
    async def main():
        spec = fsspec.filesystem("gabion", asynchronous=True)
        async with await spec.open_async(f"{root}/d/f", "wb") as file:
            await file.write(b"x")
        return await spec._cat(f"{root}/*/*")

    assert asyncio.run(main()) == {f"{root}/d/f": b"x"}


def test_an_archive_that_fsspec_finishes_in_its_finaliser_is_kept(fs, root):
    with fsspec.open(f"zip://member::gabion://{root}/f", "wb", zip={"mode": "w"}) as file:
        file.write(b"data")
    assert zipfile.ZipFile(fs.open(f"{root}/f", "rb")).read("member") == b"data"


def test_simplecache_uploads_nothing_that_is_closed_after_a_failure(fs, root):
    fs.write_text(f"{root}/f", "old")
    url = f"simplecache::gabion://{root}/f"
    with pytest.raises(KeyError), contextlib.closing(fsspec.open(url, "wb").open()) as file:
        file.write(b"half")
        raise KeyError
    file = fsspec.open(url, "wb").open()
    with pytest.raises(KeyError):
        try:
            file.write(b"half")
            raise KeyError
        finally:
            file.close()
    assert fs.read_text(f"{root}/f") == "old"
    try:
        raise KeyError
    except KeyError:
        with fsspec.open(url, "w") as file:
            file.write("last")
        assert fs.read_text(f"{root}/f") == "last"
        file = fsspec.open(url, "wb").open()
        file.write(b"very last")
        file.close()
    assert fs.read_text(f"{root}/f") == "very last"


@pytest.mark.parametrize("layer, options", [("simplecache", {}), ("zip://member", {"zip": {"mode": "w"}})])
def test_a_chained_url_publishes_no_half_file(fs, root, layer, options):
    fs.write_text(f"{root}/f", "old")
    with pytest.raises(KeyError), fsspec.open(f"{layer}::gabion://{root}/f", "wb", **options) as file:
        file.write(b"half")
        raise KeyError
    del file
    gc.collect()
    assert fs.read_bytes(f"{root}/f") == b"old"


@pytest.mark.parametrize("way", ["open", "open_files", "transaction"])
def test_simplecache_obeys_the_mode_x(fs, root, way):
    cache, _ = fsspec.url_to_fs(url := f"simplecache::gabion://{root}", skip_instance_cache=True)

    def create(name):
        if way == "transaction":
            with cache.transaction, cache.open(f"{root}/{name}", "xb") as file:
                file.write(b"new")
        elif way == "open":
            with fsspec.open(f"{url}/{name}", "xb") as file:
                file.write(b"new")
        else:
            with fsspec.open_files([f"{url}/{name}"], "xb") as (file,):
                file.write(b"new")

    create("free")
    fs.write_text(f"{root}/taken", "old")
    with pytest.raises(FileExistsError):
        create("taken")
    assert [fs.read_text(f"{root}/{name}") for name in ["free", "taken"]] == ["new", "old"]
    with fsspec.open(f"{url}/taken") as file:
        assert file.read() == b"old"


def test_chained_urls(root):
    with fsspec.open(f"simplecache::gabion://{root}/f", "wb") as file, zipfile.ZipFile(file, "w") as archive:
        archive.writestr("member", b"data")
    for layers in ["zip://member", "zip://member::simplecache"]:
        with fsspec.open(f"{layers}::gabion://{root}/f") as file:
            assert file.read() == b"data"


@pytest.mark.parametrize("compression", COMPRESSIONS)
def test_text_starts_with_its_byte_order_mark(spec, root, compression):
    for opener in [spec.open, fsspec.open] if compression is None else [spec.open]:
        with opener(f"gabion://{root}/f", "w", encoding="utf-16", compression=compression) as file:
            file.write("é")
        with spec.open(f"{root}/f", compression=compression) as file:
            assert file.read() == "é".encode("utf-16")


def test_an_existing_name_is_not_a_pattern(spec, root, tmp_path):
    odd = f"{root}/run[1]"
    spec.pipe({f"{odd}/f": b"right", f"{root}/run1/f": b"wrong"})
    assert spec.cat(f"{odd}/f") == spec.get_mapper(odd)["f"] == b"right"
    for copy, base, target in [(spec.cp, f"{root}/out", spec), (spec.get, tmp_path, fsspec.filesystem("file"))]:
        copy(f"{odd}/f", f"{base}/file")
        copy(f"{odd}/f", f"{base}/into/")
        copy(odd, f"{base}/skipped")
        copy(odd, f"{base}/tree", recursive=True)
        copy(odd, f"{base}/tree", recursive=True)
        expected = {f"{base}/{name}": b"right" for name in ["file", "into/f", "tree/f", "tree/run[1]/f"]}
        assert {path: target.cat_file(path) for path in target.find(base)} == expected


def test_an_existing_local_name_is_not_a_pattern(spec, root, tmp_path):
    for name, content in [("run[1]", b"right"), ("run1", b"wrong")]:
        (tmp_path / name).mkdir()
        (tmp_path / name / "f").write_bytes(content)
    odd = f"{tmp_path}/run[1]"
    spec.put(f"{odd}/f", f"{root}/file")
    spec.put(f"{odd}/f", f"{root}/into/")
    spec.put([f"{odd}/f"], f"{root}/listed")
    spec.put(odd, f"{root}/skipped")
    spec.put(f"{odd}/", f"{root}/tree", recursive=True)
    spec.put(odd, f"{root}/tree", recursive=True)
    expected = {f"{root}/{name}": b"right" for name in ["file", "into/f", "listed/f", "tree/f", "tree/run[1]/f"]}
    assert {path: spec.cat_file(path) for path in spec.find(root)} == expected


def write_by_url(path, **options):
    with fsspec.open(f"gabion://{path}", "w", **options) as file:
        file.write("new")


WRITES = {
    "fsspec.open": lambda spec, path, **options: write_by_url(path, **options),
    "write_text": lambda spec, path, **options: spec.write_text(path, "new", **options),
    "write_bytes": lambda spec, path, **options: spec.write_bytes(path, b"new", **options),
    "pipe": lambda spec, path, **options: spec.pipe({path: b"new"}, **options),
    "put": lambda spec, path, **options: spec.put(__file__, path, **options),
    "touch": lambda spec, path, **options: spec.touch(path, **options),
}
CHANGES = WRITES | {"rm": lambda spec, path, **options: spec.rm(path, **options)}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_conditions_are_obeyed(spec, fs, root, change):
    path = f"{root}/f"
    stale, current = (fs.write_bytes(path, b"old").version for _ in range(2))
    instances = len(type(spec)._cache)
    with pytest.raises(gabionfs.PreconditionError):
        change(spec, path, if_version=stale)
    assert len(type(spec)._cache) == instances
    with pytest.raises(FileExistsError if change in WRITES.values() else ValueError):
        change(spec, path, overwrite=False)
    for name in ["if_verison", "ifVersion", "IfMatch"]:
        with pytest.raises(ValueError, match=name):
            change(spec, path, **{name: stale})
    with pytest.warns(RuntimeWarning, match="acl"):
        change(spec, path, if_version=current, acl="private")
    assert not fs.exists(path) or fs.read_bytes(path) != b"old"


def test_other_conditions_and_modes_are_refused(spec, fs, root):
    a, b = f"{root}/a", f"{root}/b"
    spec.pipe({a: b"a", b: b"b"})
    version = spec.ukey(a)
    for call in [
        lambda: spec.pipe_file(a, b"new", mode="append"),
        lambda: spec.put_file(__file__, a, mode="Create"),
        lambda: spec.cp(b, a, if_version=version),
        lambda: spec.cp(b, a, mode="create"),
        lambda: spec.mv(b, a, overwrite=False),
        lambda: spec.rm(root, recursive=True, if_version=version),
        lambda: spec.cat(b, if_version=version),
        lambda: spec.open(b, version_id=version),
        lambda: spec.open(b, "ab", if_version=version),
    ]:
        with pytest.raises(ValueError):
            call()
    assert spec.cat([a, b]) == {a: b"a", b: b"b"}


@pytest.mark.parametrize("name", ["master", "Masters", "keyfile", "key-file", "TLS"])
def test_a_misspelt_option_does_not_select_the_default_cluster(fs, name):
    with pytest.raises(ValueError, match="did you mean"):
        fsspec.filesystem("gabion", **{name: "x"})


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_every_write_joins_a_transaction(spec, root, write):
    with pytest.raises(KeyError), spec.transaction:
        write(spec, f"{root}/lost")
        raise KeyError
    with spec.transaction:
        write(spec, f"{root}/kept", replicas=2)
        assert spec.ls(root) == []
    assert [(entry.name, entry.replicas) for entry in spec.client.scandir(root)] == [("kept", 2)]


@pytest.mark.parametrize("by_url", [False, True])
@pytest.mark.parametrize("failure", [KeyError, OSError], ids=["exception", "quota"])
@pytest.mark.parametrize("compression", ["gzip", "zstd", "lz4"])
def test_a_failed_append_leaves_a_compressed_log_readable(spec, fs, root, compression, by_url, failure):
    def append(*lines, error=None):
        with (fsspec if by_url else spec).open(f"gabion://{root}/log", "ab", compression=compression) as log:
            for line in lines:
                log.write(line)
            if error:
                raise error

    fs.set_quota(root, max_size=4_700_000 if failure is OSError else 1 << 30)
    lines = [random.randbytes(100_000) for _ in range(50)]
    append(b"first")
    with pytest.raises(failure):
        append(*lines, error=KeyError)
    fs.remove_quota(root)
    append(b"third")
    stored = spec.open(f"{root}/log", compression=compression).read()
    kept = len(lines) if failure is KeyError else len(stored) // 100_000
    assert stored == b"".join([b"first", *lines[:kept], b"third"])


@pytest.mark.parametrize("compression", ["gzip", "zstd", "lz4"])
def test_another_appender_cannot_split_a_stream(spec, fs, root, monkeypatch, compression):
    spec.write_text(f"{root}/other", "other\n", compression=compression)
    flush = gabionfs.WritableFile.flush

    def flush_and_interfere(file):
        flush(file)
        fs.append(f"{root}/log", fs.read_bytes(f"{root}/other"))

    monkeypatch.setattr(gabionfs.WritableFile, "flush", flush_and_interfere)
    with fsspec.open(f"gabion://{root}/log", "at", compression=compression) as log:
        print("mine", file=log)
    assert set(spec.read_text(f"{root}/log", compression=compression).split()) == {"mine", "other"}


@pytest.mark.parametrize("compression", ["gzip", "zstd"])
def test_a_flush_by_the_program_is_durable(fs, root, compression):
    decompressor = zlib.decompressobj(31) if compression == "gzip" else zstandard.ZstdDecompressor().decompressobj()
    with fsspec.open(f"gabion://{root}/log", "at", compression=compression) as log:
        print("durable", file=log, flush=True)
        assert decompressor.decompress(fs.read_bytes(f"{root}/log")) == b"durable\n"


@pytest.mark.parametrize("options", [{}, {"auto_mkdir": True}, {"auto_mkdir": False}])
def test_auto_mkdir_does_not_escape_a_transaction(fs, root, options):
    with fsspec.filesystem("gabion", **options).transaction:
        write_by_url(f"{root}/new/f", **options)
        assert fs.listdir(root) == []
    assert fs.read_text(f"{root}/new/f") == "new"


def test_an_unrelated_handler_can_finish_a_generator(fs, root):
    def write(name, divisor):
        with fsspec.open(f"gabion://{root}/{name}", "w") as file:
            yield
            file.write(str(1 / divisor))

    good, bad, stack = write("good", 1), write("bad", 0), contextlib.ExitStack()
    next(good), next(bad), stack.enter_context(fsspec.open(f"gabion://{root}/half", "w"))
    try:
        raise KeyError
    except KeyError:
        list(good)
        with pytest.raises(ZeroDivisionError):
            list(bad)
        stack.close()
    assert fs.listdir(root) == ["good"]


@pytest.mark.parametrize("options", [{"trash": False}, {"batch_size": 3}, {"block_size": 9}, {"wait": None}])
def test_a_condition_does_not_escape_a_transaction(fs, root, options):
    old = fs.write_text(f"{root}/f", "old")
    with fsspec.filesystem("gabion", **options).transaction:
        write_by_url(old.path, if_version=old.version, **options)
        assert fs.read_text(old) == "old"
    assert fs.read_text(old) == "new"


def test_a_storage_option_is_refused_like_an_argument(fs, root, tmp_path):
    path = f"{root}/f"
    spec = fsspec.filesystem("gabion", if_version=fs.write_text(path, "old").version)
    for call in [
        lambda: spec.cat_file(path),
        lambda: spec.cat_ranges([path], 0, 1),
        lambda: spec.get_file(path, tmp_path / "f"),
        lambda: asyncio.run(spec._mv_file(path, f"{root}/g")),
    ]:
        with pytest.raises(ValueError, match="if_version"):
            call()


def test_a_serialised_file_system_never_contains_the_key(fs):
    spec = fsspec.filesystem("gabion", key=Path(os.environ["GABION_KEY_FILE"]).read_text())
    for serialise in spec.to_json, lambda: pickle.dumps(spec), lambda: pickle.dumps(spec.get_mapper("/a")):
        with pytest.raises(TypeError, match="key_env"):
            serialise()
    assert deepcopy(spec).isdir("/")
