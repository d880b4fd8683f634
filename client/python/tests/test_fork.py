"""Clients and files in other processes."""

import asyncio
import contextlib
import gc
import multiprocessing
import os
import pickle
import random
import signal
import socket
import subprocess
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import gabionfs

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
FORKS = 1000 if os.environ.get("GABION_TEST_LONG") else 100


def fork(work, *arguments):
    if pid := os.fork():
        return pid
    try:
        # This only ends a child that hangs.
        signal.alarm(600)
        work(*arguments)
        os._exit(0)
    except BaseException:
        os.write(2, traceback.format_exc().encode())
    finally:
        os._exit(1)


def join(pid):
    assert os.waitpid(pid, 0)[1] == 0


def in_new_interpreter(function, root):
    """Other tests leave large libraries and their threads in this process."""
    script = f"import runpy; runpy.run_path({__file__!r})[{function.__name__!r}]({root!r})"
    subprocess.run([sys.executable, "-c", script], check=True)


def fork_during_transfers(root):
    fs, block = gabionfs.connect(), random.randbytes(50_000)
    shared = fs.write_bytes(f"{root}/shared", block)
    log = fs.write_bytes(f"{root}/log", b"", replicas=1)
    # Each fork starts one step of both threads. The transfers overlap the forks, but do not grow on a slow machine.
    step = threading.Barrier(3, timeout=600)

    def upload():
        with fs.open(f"{root}/upload", "wb", replicas=1) as file:
            for _ in range(FORKS):
                step.wait()
                file.write(block)

    def download():
        for _ in range(FORKS):
            step.wait()
            assert fs.read_many([shared] * 4) == [block] * 4

    def child(number):
        assert fs.read_bytes(shared) == block
        if number % 10 == 0:
            fs.append(log, b"%d " % number)

    with ThreadPoolExecutor() as pool:
        threads, children = [pool.submit(upload), pool.submit(download)], []
        for number in range(FORKS):
            step.wait()
            children.append(fork(child, number))
            if len(children) == 4:
                join(children.pop(0))
        for pid in children:
            join(pid)
        for thread in threads:
            thread.result()
    assert fs.read_bytes(f"{root}/upload") == block * FORKS
    assert sorted(map(int, fs.read_bytes(log).split())) == list(range(0, FORKS, 10))


def test_forks_during_transfers_hang_no_child_and_disturb_no_upload(fs, root):
    in_new_interpreter(fork_during_transfers, root)


@pytest.mark.parametrize("mode", ["w", "w+", "a", "r+"])
def test_a_child_can_neither_use_nor_damage_a_writer(fs, root, mode):
    path = fs.write_text(f"{root}/f", "")
    files = [fs.open(path, mode)]
    files[0].writelines(["a" * 1_200_000, "b"])

    def child():
        for use in lambda: files[0].write("child"), lambda: files[0].close():
            with pytest.raises(OSError, match="parent process"):
                use()
        files.clear()
        fs.close()
        gc.collect()
        assert fs.getsize(path) == 0

    join(fork(child))
    files[0].close()
    assert fs.read_text(path) == "a" * 1_200_000 + "b"


@pytest.mark.parametrize("in_snapshot", [False, True])
def test_a_reader_keeps_its_file_and_position(fs, root, in_snapshot):
    data = random.randbytes(300_000)
    fs.write_bytes(f"{root}/f", data)
    file = fs.open(f"{fs.create_snapshot(root, 's').path if in_snapshot else root}/f", "rb")
    file.read(10)
    if in_snapshot:
        fs.truncate(f"{root}/f", 5)
    fs.rename(f"{root}/f", f"{root}/g")
    fs.write_many({f"{root}/f": b"other", f"{root}/g": b"other"})

    def check(file):
        assert file.read() == data[10:]

    join(fork(check, file))
    check(pickle.loads(pickle.dumps(file)))
    check(file)


@pytest.mark.parametrize("has_memfd", [True, False])
def test_descendants_fork_again(fs, root, monkeypatch, has_memfd):
    def descend(depth):
        asyncio.run(fs.aio.mkdir(f"{root}/{depth}"))
        if depth < 4:
            join(fork(descend, depth + 1))

    if not has_memfd:
        monkeypatch.delattr(os, "memfd_create", raising=False)
    descend(0)
    assert fs.listdir(root) == list("01234")


def close_inherited_sockets(root):
    def sockets():
        found = set()
        for path in Path("/proc/self/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                found.add(os.readlink(path))
        return {name for name in found if name.startswith("socket:")}

    fs = gabionfs.Client()
    with socket.create_server(("127.0.0.1", 0)) as server:
        unrelated = sockets()
        fs.stat(root)
        connections = sockets() - unrelated
        fs.stat(root)
        join(fork(lambda: fs.write_text(f"{root}/sockets", " ".join(sockets()))))
        in_child = set(fs.read_text(f"{root}/sockets").split())
        connections &= sockets()
        assert connections and connections.isdisjoint(in_child)
        assert os.readlink(f"/proc/self/fd/{server.fileno()}") in in_child


def test_a_child_closes_only_the_sockets_of_the_client(fs, root):
    in_new_interpreter(close_inherited_sockets, root)


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_a_pool_gets_the_settings_and_returns_errors(fs, root, monkeypatch, method):
    client = gabionfs.connect()
    monkeypatch.delenv("GABION_MASTERS")
    monkeypatch.delenv("GABION_KEY_FILE")
    with multiprocessing.get_context(method).Pool(1) as pool:
        assert pool.map(client.isdir, [root]) == [True]
        with pytest.raises(FileNotFoundError):
            pool.apply(client.stat, [f"{root}/none"])


def test_a_pickle_never_contains_the_key(fs, monkeypatch):
    key = Path(os.environ["GABION_KEY_FILE"]).read_text()
    secret = key.rsplit('"', 2)[1].encode()
    monkeypatch.setenv("SECRET", key)
    monkeypatch.setenv("GABION_KEY_FILE", "/does/not/exist")
    for client in fs, gabionfs.connect(key_env="SECRET"):
        assert secret not in pickle.dumps(client)
        assert pickle.loads(pickle.dumps(client)).isdir("/")
    with pytest.raises(TypeError, match="key_env"):
        pickle.dumps(gabionfs.connect(key=key))
