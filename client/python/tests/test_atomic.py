"""A job that succeeds has stored its files, and one that fails never publishes half a file."""

import _thread
import asyncio
import bz2
import contextlib
import errno
import gc
import gzip
import io
import lzma
import pickle
import random
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import fsspec
import lz4.frame
import pytest
import zstandard

import gabionfs

OPENERS = {
    "binary": lambda fs, path: fs.open(path, "wb"),
    "text": lambda fs, path: fs.open(path, "w"),
    "seekable": lambda fs, path: fs.open(path, "w+b"),
    "seekable text": lambda fs, path: fs.open(path, "w+"),
    "foreign text": lambda fs, path: io.TextIOWrapper(fs.open(path, "wb"), "utf-8"),
    "foreign buffer": lambda fs, path: io.BufferedWriter(fs.open(path, "wb")),
}
each_opener = pytest.mark.parametrize("opener", OPENERS.values(), ids=OPENERS)


@pytest.fixture
def path(fs, root):
    fs.write_text(f"{root}/f", "good")
    yield f"{root}/f"
    assert fs.listdir(root) == ["f"]


@pytest.fixture
def losses(monkeypatch):
    """Expects the test to lose a file, and keeps that from changing the exit status of pytest."""
    monkeypatch.setattr(gabionfs._exit.program(), "_losses", noted := {})
    yield
    assert noted


def write_half(file):
    file.write(("h" if isinstance(file, io.TextIOBase) else b"h") * 1_200_000)
    file.flush()


@each_opener
def test_only_close_publishes(fs, path, opener):
    file = opener(fs, path)
    write_half(file)
    assert fs.read_text(path) == "good"
    file.close()
    assert fs.getsize(path) == 1_200_000


@each_opener
@pytest.mark.filterwarnings("ignore::gabionfs.DiscardedFileWarning")
@pytest.mark.parametrize("manage", [lambda file: file, contextlib.closing], ids=["with", "finally"])
def test_an_exception_discards(fs, path, opener, manage):
    with pytest.raises(KeyboardInterrupt), manage(opener(fs, path)) as file:
        write_half(file)
        raise KeyboardInterrupt
    assert file.closed
    assert fs.read_text(path) == "good"


@each_opener
@pytest.mark.parametrize("in_cycle", [False, True])
def test_garbage_collection_publishes(fs, path, opener, in_cycle):
    file = opener(fs, path)
    file.cycle = file if in_cycle else None
    file.write("new" if isinstance(file, io.TextIOBase) else b"new")
    del file
    if in_cycle:
        gc.collect()
    assert fs.read_text(path) == "new"


@each_opener
def test_garbage_collection_during_an_exception_discards(fs, path, losses, opener):
    with pytest.warns(gabionfs.DiscardedFileWarning), pytest.raises(ZeroDivisionError):
        opener(fs, path).write(1 / 0)
    with pytest.warns(gabionfs.DiscardedFileWarning), pytest.raises(TypeError):
        pickle.dump(sys, opener(fs, path))
    file = opener(fs, path)
    with pytest.warns(gabionfs.DiscardedFileWarning):
        try:
            raise KeyError
        except KeyError:
            del file
    assert fs.read_text(path) == "good"


def catch(job, *arguments):
    with contextlib.suppress(MemoryError):
        job(*arguments)


def in_pool(job, *arguments):
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(job, *arguments).exception()


def in_task(job, *arguments):
    async def task():
        job(*arguments)

    async def main():
        await asyncio.gather(task(), return_exceptions=True)

    asyncio.run(main())


def fail_halfway(file):
    write_half(file)
    raise MemoryError


@each_opener
@pytest.mark.parametrize("run", [catch, in_pool, in_task])
def test_a_caught_exception_discards_an_unclosed_file(fs, path, opener, run):
    with pytest.warns(gabionfs.DiscardedFileWarning):
        run(lambda: fail_halfway(opener(fs, path)))
        gc.collect()
    assert fs.read_text(path) == "good"
    assert not gabionfs._exit.program()._losses


@pytest.mark.parametrize("run", [catch, in_pool])
def test_a_file_that_was_handed_to_a_failed_job_is_discarded(fs, path, run, monkeypatch):
    monkeypatch.setattr(gabionfs._exit.program(), "_losses", {})

    def hand_over():
        file = fs.open(path, "wb")
        if run is in_pool:
            return in_pool(fail_halfway, file)
        with contextlib.suppress(MemoryError):
            fail_halfway(file)

    with pytest.warns(gabionfs.DiscardedFileWarning):
        hand_over()
        gc.collect()
    assert fs.read_text(path) == "good"


def after_another_in_pool(file):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(write_half, file).result()
        assert pool.submit(fail_halfway, file).exception()


@each_opener
@pytest.mark.parametrize("run", [after_another_in_pool, lambda file: in_task(fail_halfway, file)], ids=["pool", "loop"])
def test_every_task_that_writes_can_fail_the_file(fs, path, opener, run, monkeypatch):
    monkeypatch.setattr(gabionfs._exit.program(), "_losses", {})
    with pytest.warns(gabionfs.DiscardedFileWarning):
        run(opener(fs, path))
        gc.collect()
    assert fs.read_text(path) == "good"


async def open_in_thread(opener):
    file = await asyncio.to_thread(opener)
    await asyncio.to_thread(file.write, b"half")
    raise MemoryError


async def start_in_task(opener):
    async def start():
        (file := opener()).write(b"half")
        return file

    _file = await asyncio.create_task(start())
    raise MemoryError


async def start_in_pool(opener):
    with ThreadPoolExecutor(1) as pool:
        _file = pool.submit(opener).result()
    raise MemoryError


async def start_in_native_thread(opener):
    files, is_done = [], threading.Event()
    _thread.start_new_thread(lambda: (files.append(opener()), files[0].write(b"half"), is_done.set()), ())
    is_done.wait()
    _file = files.pop()
    raise MemoryError


async def lend_to_task(opener):
    async def write(file):
        try:
            await asyncio.to_thread(lambda: file.write(b"half"))
            raise MemoryError
        except MemoryError:
            return

    await asyncio.create_task(write(opener()))


@pytest.mark.parametrize("job", [open_in_thread, start_in_task, start_in_pool, start_in_native_thread, lend_to_task])
@pytest.mark.parametrize("wrap", [lambda file: file, io.BufferedWriter], ids=["plain", "wrapped"])
def test_an_unclosed_file_with_an_unknown_owner_replaces_nothing(fs, path, losses, job, wrap):
    async def main():
        await asyncio.gather(job(lambda: wrap(fs.open(path, "wb"))), return_exceptions=True)

    with pytest.warns(gabionfs.DiscardedFileWarning, match="never closed"):
        asyncio.run(main())
        gc.collect()
    assert fs.read_text(path) == "good"


def test_a_file_that_changes_hands_is_stored_if_it_is_closed_or_replaces_nothing(fs, path):
    with ThreadPoolExecutor(1) as pool:
        file = pool.submit(fs.open, path, "w").result()
        pool.submit(file.write, "closed").result()
        pool.submit(file.close).result()
        assert fs.read_text(path) == "closed"
        fs.remove(path)
        file = pool.submit(fs.open, path, "w").result()
        pool.submit(file.write, "dropped").result()
    del file
    assert fs.read_text(path) == "dropped"


def test_a_job_of_a_pool_can_drop_its_own_file(fs, path):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(lambda: fs.open(path, "w").write("new")).result()
    assert fs.read_text(path) == "new"


def test_endless_recursion_discards_an_unclosed_file(fs, path, monkeypatch):
    monkeypatch.setattr(gabionfs._exit.program(), "_losses", {})

    def descend(file):
        descend(file)

    with pytest.warns(gabionfs.DiscardedFileWarning), contextlib.suppress(RecursionError):
        descend(fs.open(path, "wb"))
    assert fs.read_text(path) == "good"


def test_a_writer_that_continues_after_an_exception_publishes(fs, path):
    file = fs.open(path, "w")
    for divisor in [1, 0, 1]:
        with contextlib.suppress(ZeroDivisionError):
            file.write(str(1 // divisor))
    catch(fail_halfway, io.BytesIO())
    del file
    assert fs.read_text(path) == "11"


@pytest.mark.parametrize("begins", ["before", "after"])
def test_a_debugger_hides_no_exception_and_misses_no_line(fs, path, begins):
    lines, before = [], sys.gettrace()

    def debugger(frame, event, argument):
        if event == "line" and frame.f_code is job.__code__:
            lines.append(frame.f_lineno - frame.f_code.co_firstlineno)
        return debugger

    def job(data):
        file = fs.open(path, "w")
        if begins == "after":
            sys._getframe().f_trace = debugger
            sys.settrace(debugger)
        file.write("new")
        file.write(data.lower())

    for data, expected in [(None, "good"), ("er", "newer")]:
        lines.clear()
        sys.settrace(debugger if begins == "before" else None)
        try:
            with pytest.warns(gabionfs.DiscardedFileWarning) if data is None else contextlib.nullcontext():
                with contextlib.suppress(AttributeError):
                    job(data)
                gc.collect()
            assert (fs.read_text(path), lines[-2:], sys.gettrace()) == (expected, [5, 6], debugger)
        finally:
            sys.settrace(before)


def test_only_a_file_outside_a_block_needs_a_trace_function(fs, path):
    def trace_function():
        return sys.gettrace()

    before = trace_function()
    with fs.open(path, "w"):
        assert trace_function() is before
    with fsspec.open(f"gabion://{path}", "w"):
        assert trace_function() is before
    file = fs.open(path, "w")
    with ThreadPoolExecutor(1) as pool:
        pool.submit(file.close).result()
    assert trace_function() is before


def test_an_asyncio_file_is_collected_by_the_same_rules(fs, path):
    async def write(divisor):
        await (await fs.aio.open(path, "wb")).write(b"%d" % (1 / divisor))

    asyncio.run(write(1))
    with pytest.warns(gabionfs.DiscardedFileWarning), pytest.raises(ZeroDivisionError):
        asyncio.run(write(0))
    assert fs.read_text(path) == "1"


def test_a_killed_process_publishes_nothing(fs, path):
    script = f"import gabionfs, os; f = gabionfs.connect().open({path!r}, 'w'); f.write('h' * 2**21); os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", script]).returncode == -9
    assert fs.read_text(path) == "good"


def test_an_error_at_a_prompt_does_not_prevent_closing(fs, path):
    typed = f"import gabionfs\nf = gabionfs.connect().open({path!r}, 'w')\nf.write('new')\ntypo\nf.close()\n"
    assert "NameError" in subprocess.run([sys.executable, "-i"], input=typed, capture_output=True, text=True).stderr
    assert fs.read_text(path) == "new"


@pytest.mark.filterwarnings("ignore::gabionfs.DiscardedFileWarning")
@pytest.mark.parametrize("manage", [lambda file: file, contextlib.closing], ids=["with", "foreign with"])
def test_a_block_that_ends_normally_publishes_or_raises(fs, path, manage):
    with manage(fs.open(path, "wb")) as file:
        io.TextIOWrapper(file, "utf-8").write("new")
        assert fs.read_text(path) == "good"
    with pytest.raises(OSError, match="during an exception"), manage(fs.open(path, "wb")) as file:
        with contextlib.suppress(KeyError), io.BufferedWriter(file):
            raise KeyError
    version = fs.stat(path).version
    fs.append(path, b"!")
    with pytest.raises(gabionfs.PreconditionError), manage(fs.open(path, "wb", if_version=version)) as file:
        with contextlib.suppress(OSError):
            file.close()
    file.close()
    with manage(fs.open(path, "wb")) as file:
        file.discard()
    assert fs.read_text(path) == "new!"


def test_a_failed_close_is_logged(fs, root, caplog):
    file = fs.open(f"{root}/f", "w")
    fs.mkdir(f"{root}/f")
    with pytest.raises(IsADirectoryError):
        file.close()
    assert f"{root}/f" in caplog.text


def test_a_handler_can_still_save(fs, path):
    earlier, forgotten = fs.open(path, "w"), fs.open(path, "w")
    try:
        raise KeyboardInterrupt
    except KeyboardInterrupt:
        with contextlib.closing(fs.open(path, "w")) as file:
            file.write("last")
        assert fs.read_text(path) == "last"
        earlier.write("wanted")
        earlier.commit()
        with pytest.warns(gabionfs.DiscardedFileWarning, match="commit"):
            forgotten.close()
    assert fs.read_versioned(path) == (b"wanted", earlier.entry.version)


def test_a_swallowed_write_error_still_prevents_publishing(fs, root, path):
    fs.set_quota(root, max_size=1 << 20)
    with pytest.raises(OSError, match="earlier write failed"), fs.open(path, "wb", replicas=1) as file:
        with pytest.raises(OSError) as raised:
            for _ in range(200):
                file.write(bytes(1 << 20))
        assert raised.value.errno == errno.EDQUOT
    assert fs.read_text(path) == "good"


@pytest.mark.parametrize("mode, content", [("r+", "1ood"), ("a", "good12")])
def test_an_exception_drops_unflushed_edits_but_keeps_log_lines(fs, path, mode, content):
    with pytest.raises(KeyError), fs.open(path, mode) as file:
        file.write("1")
        file.flush()
        file.write("2")
        raise KeyError
    assert fs.read_text(path) == content


@pytest.mark.parametrize("plus", ["", "+"])
def test_conditions_are_checked_when_the_file_is_published(fs, path, plus):
    with pytest.raises(gabionfs.PreconditionError), fs.open(path, "w" + plus, if_version=fs.stat(path).version):
        fs.append(path, b"!")
    assert fs.read_text(path) == "good!"
    fs.remove(path)
    with pytest.raises(FileExistsError), fs.open(path, "x" + plus):
        fs.write_text(path, "faster")
    assert fs.read_text(path) == "faster"


def test_an_exception_that_nobody_sees_discards_with_a_warning(fs, path, losses):
    async def write():
        with pytest.raises(GeneratorExit):
            async with fs.aio.open(path, "wb"):
                raise GeneratorExit

    with pytest.warns(gabionfs.DiscardedFileWarning, match="commit"), pytest.raises(GeneratorExit), fs.open(path, "w"):
        raise GeneratorExit
    with pytest.warns(gabionfs.DiscardedFileWarning, match="commit"):
        asyncio.run(write())
    assert fs.read_text(path) == "good"


RETRIES = {
    "open": lambda fs, path: fs.open(f"gabion:{path}", "w").write("newer"),
    "write_text": lambda fs, path: fs.write_text(path, "newer"),
    "write_many": lambda fs, path: fs.write_many({path: b"newer"}),
    "replace": lambda fs, path: fs.replace(fs.write_text(path + "~", "newer"), path),
    "copyfile": lambda fs, path: (fs.copyfile(fs.write_text(path + "~", "newer"), path), fs.remove(path + "~")),
    "upload": lambda fs, path: fs.upload(__file__, path),
}


@pytest.mark.parametrize("retry", RETRIES.values(), ids=RETRIES)
def test_a_forgotten_file_does_not_replace_a_newer_one(fs, path, retry):
    file = fs.open(path, "w")
    file.write("half")
    retry(fs, path)
    with pytest.warns(gabionfs.DiscardedFileWarning, match="newer"):
        del file
    assert "newer" in fs.read_text(path)


@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize("name", ["f", "link"])
def test_a_forgotten_file_does_not_replace_that_of_another_process(fs, root, losses, exists, name):
    fs.symlink("f", f"{root}/link")
    fs.open(f"{root}/{name}", "w").write("first")
    fs.open(f"{root}/{name}", "w").write("second")
    assert fs.read_text(f"{root}/f") == "second"
    if not exists:
        fs.remove(f"{root}/f")
    forgotten, closed = (fs.open(f"{root}/{name}", "w") for _ in range(2))
    script = f"import gabionfs; gabionfs.connect().write_text('{root}/f', 'newer')"
    subprocess.run([sys.executable, "-c", script], check=True)
    with pytest.warns(gabionfs.DiscardedFileWarning, match="another writer"):
        del forgotten
    assert fs.read_text(f"{root}/f") == "newer"
    closed.close()
    assert fs.read_text(f"{root}/f") == ""


def test_a_forgotten_file_replaces_one_that_was_opened_before_it(fs, path):
    for number in range(4):
        file = fs.open(path, "w")
        file.write(str(number))
    del file
    assert fs.read_text(path) == "3"


def test_the_finaliser_of_a_wrapper_counts_as_collection(fs, path, monkeypatch):
    class Wrapper:
        def __del__(self):
            file.close()

    file = fs.open(path, "wb")
    monkeypatch.setattr(sys, "last_value", KeyError(), raising=False)
    with pytest.warns(gabionfs.DiscardedFileWarning):
        Wrapper()
    assert fs.read_text(path) == "good"


SURVIVORS = """
import _thread, io, os, queue, sys
import gabionfs

fs, root = gabionfs.connect(), sys.argv[1]
os.log = fs.open(f"{root}/log", "ab").__enter__()
os.log.write(bytes(1000))
fs.set_quota(root, max_size=100)
os.stale = io.TextIOWrapper(fs.open(f"{root}/retried", "wb"))
fs.write_text(f"{root}/retried", "new")
opened = queue.Queue()
_thread.start_new_thread(lambda: opened.put(fs.open(f"{root}/native", "wb")), ())
os.files = [opened.get(), io.BufferedWriter(fs.open(f"{root}/last", "wb"))]
for file in os.files:
    file.write(b"new")
"""


def test_each_survivor_is_ended_separately(fs, root):
    ended = subprocess.run([sys.executable, "-c", SURVIVORS, root], capture_output=True, text=True)
    stored = {entry.name: fs.read_text(entry) for entry in fs.scandir(root)}
    assert stored == {"log": "", "retried": "new", "native": "new", "last": "new"}, ended.stderr
    assert ended.returncode == 1
    assert "quota" in ended.stderr and "Exception ignored" not in ended.stderr


COMPRESSORS = {
    **{codec.__name__: codec.compress for codec in [gzip, bz2, lzma, zstandard, lz4.frame]},
    "zstandard with checksum": zstandard.ZstdCompressor(write_checksum=True, write_content_size=False).compress,
    "lz4 with checksums": lambda data: lz4.frame.compress(
        data, block_checksum=True, content_checksum=True, store_size=False
    ),
}


@pytest.mark.parametrize("compress", COMPRESSORS.values(), ids=COMPRESSORS)
def test_a_failed_log_keeps_only_finished_streams(fs, root, compress):
    finished = b"".join(map(compress, [b"", b"short", bytes(1000), random.randbytes(140_000)]))
    stream = compress(bytes(2_500_000))
    with pytest.raises(KeyError), fs.open(f"{root}/log", "ab") as log:
        log.write(finished + stream + stream[:-1])
        raise KeyError
    assert fs.read_bytes(f"{root}/log") == finished + stream


def test_a_flush_stores_an_unfinished_stream(fs, root):
    with fs.open(f"{root}/log", "ab") as log, gzip.open(log, "wb") as stream:
        stream.write(b"durable")
        stream.flush()
        with gzip.open(fs.open(f"{root}/log", "rb")) as stored:
            assert stored.read1() == b"durable"


def test_a_failed_log_keeps_text_that_only_starts_like_a_stream(fs, path):
    with pytest.raises(KeyError), fs.open(path, "a") as log:
        print("BZh is text", file=log)
        raise KeyError
    assert fs.read_text(path) == "goodBZh is text\n"


def test_a_full_quota_keeps_the_accepted_lines(fs, root, path):
    fs.set_quota(root, max_size=100)
    with pytest.raises(OSError, match="quota"), fs.open(path, "a") as log:
        log.write("fits\n")
        log.write("x" * 100)
    assert fs.read_text(path) == "goodfits\n"
