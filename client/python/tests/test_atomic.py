"""A job that fails never publishes half a file."""

import asyncio
import contextlib
import errno
import gc
import io
import subprocess
import sys

import pytest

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
def test_garbage_collection_discards_with_a_warning(fs, path, opener, in_cycle):
    file = opener(fs, path)
    file.cycle = file if in_cycle else None
    write_half(file)
    with pytest.warns(gabionfs.DiscardedFileWarning, match="never closed"):
        del file
        gc.collect()
    assert fs.read_text(path) == "good"


@pytest.mark.parametrize("ending, code", [("pass", 0), ("1 / 0", 1), ("os.kill(os.getpid(), 9)", -9)])
def test_the_end_of_the_process_discards(fs, path, ending, code):
    script = (
        f"import gabionfs, os; f = gabionfs.connect().open({path!r}, 'w'); f.write('h' * 2**21); print(1); {ending}"
    )
    ended = subprocess.run([sys.executable, "-uc", script], capture_output=True, text=True)
    assert (ended.returncode, ended.stdout) == (code, "1\n"), ended.stderr
    assert "Exception ignored" not in ended.stderr
    assert fs.read_text(path) == "good"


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


def test_a_finaliser_publishes_only_the_files_that_it_opens(fs, path):
    class Wrapper:
        def __del__(self):
            with contextlib.closing(fs.open(path, "w")) as own:
                own.write("last")
            file.close()

    file = fs.open(path, "w")
    file.write("half")
    with pytest.warns(gabionfs.DiscardedFileWarning, match="never closed"):
        Wrapper()
    assert fs.read_text(path) == "last"


@pytest.mark.parametrize("kind", [SystemExit, GeneratorExit])
def test_an_exception_that_nobody_sees_discards_with_a_warning(fs, path, kind):
    async def write():
        with pytest.raises(kind):
            async with fs.aio.open(path, "wb"):
                raise kind

    with pytest.warns(gabionfs.DiscardedFileWarning, match="commit"), pytest.raises(kind), fs.open(path, "w"):
        raise kind
    with pytest.warns(gabionfs.DiscardedFileWarning, match="commit"):
        asyncio.run(write())
    assert fs.read_text(path) == "good"
