"""Ctrl-C and cancellation end calls that would otherwise take weeks."""

import asyncio
import itertools
import signal
import socket
import subprocess
import sys
import threading
from functools import partial

import pytest

import gabionfs
from gabionfs._waiting import Waiter

DATA = b"x" * (4 << 20)


@pytest.fixture
def slow(cluster):
    with cluster.connect(bandwidth=1) as client:
        yield client


@pytest.fixture
def path(fs, root):
    return fs.write_bytes(f"{root}/f", DATA, replicas=1).path


@pytest.fixture
def ctrl_c():
    # A shell starts background jobs with the signal ignored.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield lambda *_: signal.raise_signal(signal.SIGINT)
    signal.signal(signal.SIGINT, previous)


def test_ctrl_c_ends_the_wait_for_a_silent_master(cluster, ctrl_c):
    with socket.create_server(("127.0.0.1", 0)) as master, pytest.raises(KeyboardInterrupt):
        threading.Thread(target=lambda: ctrl_c(master.accept()[0].close())).start()
        cluster.connect(masters=f"127.0.0.1:{master.getsockname()[1]}", wait=float("inf"))


def test_an_outage_is_not_taken_for_a_missing_file(fs):
    with socket.socket() as closed, pytest.raises(gabionfs.UnavailableError) as raised:
        closed.bind(("127.0.0.1", 0))
        gabionfs.Client(f"127.0.0.1:{closed.getsockname()[1]}", wait=0.2).exists("/")
    assert raised.value.advice


def test_ctrl_c_ends_transfers(fs, slow, root, path, tmp_path, ctrl_c):
    (tmp_path / "source").write_bytes(DATA)
    buffer = bytearray(DATA)
    for method, *arguments in [
        (slow.write_bytes, f"{root}/new", buffer),
        (slow.read_into, path, buffer),
        (slow.read_bytes, path),
        (slow.upload, tmp_path / "source", root),
        (slow.download, path, tmp_path),
    ]:
        with pytest.raises(KeyboardInterrupt):
            method(*arguments, progress=lambda progress: progress.bytes_total and ctrl_c())
        # Resizing fails while anything still has access to the memory.
        buffer.append(0)
    assert fs.listdir(root) == ["f"]
    assert not (tmp_path / "f").exists()


def test_ctrl_c_just_before_the_wait_returns_the_buffer(slow, path, monkeypatch):
    buffer, wait, waits = bytearray(DATA), Waiter.__call__, itertools.count()

    async def interrupted(self, call, *arguments):
        # `read_into` first opens its file.
        if next(waits) == 0:
            return await wait(self, call, *arguments)
        raise KeyboardInterrupt

    reader, writer = slow.open(path, "rb"), slow.open(path, "wb")
    monkeypatch.setattr(Waiter, "__call__", interrupted)
    for use in partial(slow.read_into, path), partial(slow.write_bytes, path), reader.readinto, writer.write:
        with pytest.raises(KeyboardInterrupt):
            use(buffer)
        buffer.append(0)


def test_a_cancelled_task_returns_its_buffer(slow, path):
    async def work():
        buffer, started = bytearray(len(DATA)), asyncio.Event()
        task = asyncio.create_task(slow.aio.read_into(path, buffer, progress=lambda _: started.set()))
        await started.wait()
        with pytest.raises(BufferError):
            buffer.clear()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        buffer.clear()
        assert await slow.aio.exists(path)

    asyncio.run(work())


EXIT = """
import asyncio, gabionfs, sys, threading
fs, busy = gabionfs.connect(), threading.Barrier(3)
def repeat(read):
    read()
    busy.wait()
    while True:
        read()
for read in lambda: fs.read_bytes(sys.argv[1]), lambda: asyncio.run(fs.aio.read_bytes(sys.argv[1])):
    threading.Thread(target=repeat, args=[read], daemon=True).start()
busy.wait()
"""


def test_the_interpreter_exits_during_transfers(fs, path):
    ended = subprocess.run([sys.executable, "-c", EXIT, path], capture_output=True, text=True)
    assert (ended.returncode, ended.stderr) == (0, "")
