"""Gives each process its own copy of the extension, which makes `fork` safe.

A child inherits the extension's global state without the threads that were using it. That state includes locks and wait
queues inside other libraries, which nothing can reset. The child therefore loads the extension again.
"""

import importlib.util
import itertools
import mmap
import os
import re
import tempfile
import threading
from contextlib import suppress
from importlib.machinery import ExtensionFileLoader, ModuleSpec
from typing import IO, Protocol, cast

from . import _native


class Extension(Protocol):
    Connection: type[_native.Connection]
    Finaliser: type[_native.Finaliser]
    Notifier: type[_native.Notifier]
    Settings: type[_native.Settings]

    def start(self) -> int: ...
    def abandon(self) -> None: ...
    def watch_exit(self) -> None: ...
    def record_loss(self, message: str) -> None: ...
    def store_postponed(self, rank: int) -> _native.Call[object]: ...
    def supersede_postponed(self, rank: int) -> None: ...
    def settle(self, status: int) -> int: ...


# The mapping keeps the right version available even if the package is upgraded while the program runs.
with open(_native.__file__, "rb") as _file:
    _image = mmap.mmap(_file.fileno(), 0, prot=mmap.PROT_READ)

# Counts the copies that this process and its ancestors have started.
_copies = itertools.count()


class Process:
    """The current process, or an ancestor. State that belongs to another `Process` must not be used."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._extension: Extension | None = None
        self._epoll: str | None = None

    def extension(self) -> Extension:
        with self._lock:
            if self._extension is None:
                number = next(_copies)
                extension = _load_copy(number) if number else cast(Extension, _native)
                self._epoll = _epoll_watching(extension.start())
                extension.watch_exit()
                self._extension = extension
            return self._extension

    def abandon(self) -> None:
        """Close the sockets that a child has inherited from this process, so that they end when this process does."""
        if self._extension is not None:
            self._extension.abandon()
        for descriptor, inode in _watched(self._epoll) if self._epoll else []:
            if _description(descriptor) == f"socket:[{inode}]":
                os.close(descriptor)


_processes: dict[int, Process] = {}


def current() -> Process:
    # The process id also reveals forks from C code that skips Python's hooks.
    pid = os.getpid()
    return _processes.get(pid) or _processes.setdefault(pid, Process())


def _after_fork() -> None:
    # An earlier hook may already have used a client in the child.
    for pid in _processes.keys() - {os.getpid()}:
        _processes.pop(pid).abandon()


os.register_at_fork(after_in_child=_after_fork)


def _load_copy(number: int) -> Extension:
    # Some systems forbid executing anonymous files, and some builds of Python cannot create them.
    with suppress(OSError, ImportError, AttributeError), open(os.memfd_create("gabionfs"), "wb") as anonymous:
        # The dynamic loader returns an ancestor's copy if it has the same path, so each path is spelled differently.
        return _load(anonymous, f"/proc/self/fd/{'./' * number}{anonymous.fileno()}")
    try:
        with tempfile.NamedTemporaryFile(prefix="gabionfs-") as named:
            return _load(named, named.name)
    except (OSError, ImportError) as error:
        raise OSError(
            f"cannot load gabionfs in a forked process: {error}; "
            "set TMPDIR to a directory that allows executable files, or use the start method 'spawn'"
        ) from error


def _load(file: IO[bytes], path: str) -> Extension:
    file.write(_image)
    file.flush()
    loader = ExtensionFileLoader(_native.__name__, path)
    module = importlib.util.module_from_spec(ModuleSpec(loader.name, loader, origin=path))
    loader.exec_module(module)
    return cast(Extension, module)


def _epoll_watching(socket: int) -> str | None:
    with suppress(OSError):
        marker = (socket, os.fstat(socket).st_ino)
        for descriptor in os.listdir("/proc/self/fd"):
            if _description(descriptor) == "anon_inode:[eventpoll]" and marker in _watched(descriptor):
                return descriptor
    return None


def _watched(epoll: str) -> list[tuple[int, int]]:
    """Return the descriptors that an epoll instance watches, with their inodes."""
    with suppress(OSError), open(f"/proc/self/fdinfo/{epoll}", "rb") as info:
        return [(int(fd), int(inode, 16)) for fd, inode in re.findall(rb"tfd: *(\d+).* ino:(\w+)", info.read())]
    return []


def _description(descriptor: int | str) -> str:
    with suppress(OSError):
        return os.readlink(f"/proc/self/fd/{descriptor}")
    return ""
