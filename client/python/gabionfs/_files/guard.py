"""Tells from the state of the closing thread whether the program that wrote a file has failed."""

import dis
import errno
import functools
import inspect
import itertools
import os
import sys
import threading
import warnings
from collections.abc import Iterator
from types import FrameType
from typing import Any

from .._errors import build
from .._exit import Stage, is_main_thread, is_successful_exit, program
from .witness import Witness, package

_POP_EXCEPT = dis.opmap["POP_EXCEPT"]
_RESUMABLE = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR
_NOT_THE_PROGRAM = sys.stdlib_module_names | {"fsspec", "gabionfs"}

_uncaught_at_exit: tuple[object, bool] | None = None


class DiscardedFileWarning(RuntimeWarning):
    """Data was discarded, because an exception or the end of the program has interrupted its writer."""


def _mark(error: BaseException | None) -> object:
    """Identify an exception. A reference to it would keep its frames alive, and with them the file."""
    return None if error is None else vars(error).setdefault("_gabionfs_mark", object())


def _uncaught() -> tuple[object, bool]:
    """Return the mark of the last uncaught exception, and whether it has ended the program. A prompt survives one."""
    if _uncaught_at_exit is not None:
        return _uncaught_at_exit
    traceback = getattr(sys, "last_traceback", None)
    is_fatal = traceback is not None and traceback.tb_frame.f_back is None and not hasattr(sys, "ps1")
    return _mark(getattr(sys, "last_value", None)), is_fatal


def remember_uncaught() -> None:
    """Call this at exit, because the interpreter forgets the exception before it frees the remaining objects."""
    global _uncaught_at_exit
    _uncaught_at_exit = _uncaught()


def _callers() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe(2)
    while frame is not None:
        if not _is_cleanup_of_fsspec(frame):
            yield frame
        frame = frame.f_back


def _is_cleanup_of_fsspec(frame: FrameType) -> bool:
    """fsspec closes files through its own `ExitStack`, which ends normally even if the program's block has failed."""
    caller: FrameType | None = frame
    while caller is not None and package(caller) == "contextlib":
        caller = caller.f_back
    return caller is not None and caller is not frame and package(caller) == "fsspec"


def is_program_calling() -> bool:
    """Return whether any code of the program awaits the result. None does after `atexit.register(file.close)`."""
    return any(package(frame) not in _NOT_THE_PROGRAM for frame in _callers())


def _is_dying() -> bool:
    """Return whether this thread is freeing the exception of which it or its worker process has died."""
    for frame in _callers():
        if frame.f_code.co_qualname == "BaseProcess._bootstrap":
            return bool(frame.f_locals.get("exitcode"))
        if frame.f_code.co_qualname == "Thread._bootstrap_inner":
            return frame.f_code.co_code[frame.f_lasti] == _POP_EXCEPT
    return False


def is_ending_block() -> bool:
    """Return whether the caller works for a context manager whose block has ended, such as that of `fsspec.open`."""
    return any(frame.f_code.co_name in ("__exit__", "__aexit__") for frame in _callers())


def is_fsspec_closing() -> bool:
    """Return whether fsspec is closing a file. It flushes a compressor just before that writes its trailer."""
    return any(frame.f_code.co_qualname == "OpenFile.close" for frame in _callers())


def is_fsspec_dropping_archive() -> bool:
    """Return whether `zip://` is closing its file. It does that only in its finaliser, which hides any exception."""
    return any(frame.f_code.co_qualname == "ZipFileSystem.__del__" for frame in _callers())


def is_fsspec_ending_failed_block() -> bool:
    """Return whether fsspec itself has made the current call, at the end of a `with` block that has failed."""
    for frame in _callers():
        if package(frame) not in ("fsspec", "gabionfs"):
            break
        if frame.f_code.co_name == "__exit__":
            return any(isinstance(argument, BaseException) for argument in _exit_arguments(frame))
    return False


def note_cached_path(path: str) -> None:
    """If `simplecache` is opening `path` during an exception, note that this exception does not concern the file."""
    error = sys.exception()
    if error is not None and any(frame.f_code.co_qualname == "SimpleCacheFileSystem._open" for frame in _callers()):
        vars(error).setdefault("_gabionfs_later_paths", set()).add(path)


def is_cache_closing_after_failure() -> bool:
    """Return whether a cache of fsspec is closing a file during a newer exception, unless its block ends normally."""
    error = sys.exception()
    if error is None or error.__traceback__ is None:
        return False
    handler = error.__traceback__.tb_frame
    frames = list(itertools.takewhile(lambda frame: frame is not handler, _callers()))
    exits = (frame for frame in frames if frame.f_code.co_name == "__exit__")
    block = next((frame for frame in exits if not (frame.f_back and _is_cleanup_of_fsspec(frame.f_back))), None)
    is_normal = block is not None and not any(isinstance(value, BaseException) for value in _exit_arguments(block))
    paths = (frame.f_locals["self"].path for frame in frames if frame.f_code.co_qualname == "LocalTempFile.close")
    return not is_normal and any(path not in vars(error).get("_gabionfs_later_paths", ()) for path in paths)


def cached_files() -> list[Any]:
    """Return the file objects whose local copies a cache of fsspec is uploading, if it has made the current call."""
    for frame in _callers():
        match frame.f_code.co_qualname:
            case "LocalTempFile.commit":
                return [frame.f_locals["self"]]
            case "WriteCachedTransaction.complete":
                return list(frame.f_locals["self"].files)
            case "WholeFileCacheFileSystem.commit_many":
                return list(frame.f_locals["open_files"])
    return []


def _exit_arguments(frame: FrameType) -> list[object]:
    names, rest, _, values = inspect.getargvalues(frame)
    return [*(values[name] for name in names[1:] if name in values), *values.get(rest or "", ())]


def _is_finalising() -> bool:
    """Return whether the caller works for an object that is being collected."""
    return any(frame.f_code.co_name == "__del__" for frame in _callers()) or is_finalising_stream()


def is_finalising_stream() -> bool:
    """Return whether the native finaliser of `io.IOBase` has called `close`. It drops errors without any report."""
    return any(
        frame.f_code.co_name == "close"
        and inspect.getattr_static(frame.f_locals.get("self"), "_finalizing", None) is True
        for frame in _callers()
    )


def is_stream_writing() -> bool:
    """Return whether another stream has made the current call. A native finaliser may be flushing that stream."""
    return any(
        frame.f_code.co_name in ("write", "flush", "close") and package(frame) != "gabionfs" for frame in _callers()
    )


def is_daemon() -> bool:
    """Return whether this is a daemon thread. Python also uses that name for the threads of native libraries."""
    thread = threading.current_thread()
    return thread.daemon and not isinstance(thread, threading._DummyThread)


def _is_unrelated(error: BaseException | None) -> bool:
    """Return whether the handler of `error` has resumed a generator, in which a `with` block is ending normally."""
    if error is None or error.__traceback__ is None or _is_finalising():
        return False
    handler = error.__traceback__.tb_frame
    frames = itertools.takewhile(lambda frame: frame is not handler, _callers())
    for frame in frames:
        if frame.f_code.co_name == "__exit__":
            is_normal = _exit_arguments(frame) == [None] * 3
            return is_normal and any(outer.f_code.co_flags & _RESUMABLE for outer in frames)
    return False


def hides_loss(error: object) -> bool:
    """Return whether the program may believe that a file is stored, although `error` has discarded it."""
    if isinstance(error, GeneratorExit) or is_successful_exit(error):
        return True
    handled = sys.exception()
    if handled is None or handled is not error or handled.__traceback__ is None or is_ending_block():
        return False
    handler = handled.__traceback__.tb_frame
    if dis.opname[handler.f_code.co_code[handler.f_lasti]] == "WITH_EXCEPT_START":
        return False
    is_failure = isinstance(error, Exception) and not isinstance(error, StopIteration | StopAsyncIteration)
    return not is_failure or _may_swallow(handler)


def _may_swallow(handler: FrameType) -> bool:
    """Return whether the running `except` or `finally` clause can end without raising an exception."""
    code = list(dis.get_instructions(handler.f_code))
    starts, seen = [handler.f_lasti], set()
    while starts:
        start = starts.pop()
        for step in (step for step in code if step.offset >= start):
            if step.opcode == _POP_EXCEPT:
                return True
            if step.offset in seen or step.opname in ("RERAISE", "RAISE_VARARGS"):
                break
            seen.add(step.offset)
            if step.opcode in dis.hasjrel:
                starts.append(step.argval)
            if step.opname.startswith(("JUMP_FORWARD", "JUMP_BACKWARD")):
                break
    return False


def _is_new_failure(earlier: tuple[object, ...], error: BaseException) -> bool:
    is_normal = isinstance(error, StopIteration | StopAsyncIteration) or is_successful_exit(error)
    return not is_normal and _mark(error) not in earlier


class Guard:
    """Knows whether the data of a writable file can be trusted to be complete."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.has_failed = False
        self._pid = os.getpid()
        # Earlier exceptions do not count, so that a handler can save a last checkpoint.
        self._earlier = (None, _mark(sys.exception()), _uncaught()[0])
        self.witness = Witness(functools.partial(_is_new_failure, self._earlier))
        self._program = program()
        self._was_running = self._program.stage() is Stage.RUNNING
        self._began_in_finaliser = sys.is_finalizing() or _is_finalising()

    def stage(self) -> Stage:
        """Return how the main program has ended since the file was opened."""
        return self._program.stage() if self._was_running and not self.is_inherited() else Stage.RUNNING

    def is_collected(self) -> bool:
        """Return whether the caller is the finaliser of a wrapper, rather than one that writes its own file."""
        return not self._began_in_finaliser and (sys.is_finalizing() or _is_finalising())

    def is_unheard(self) -> bool:
        """Return whether Python will ignore an uncaught error, as it does in finalisers and exit handlers."""
        return _is_finalising() or (program().stage() is not Stage.RUNNING and is_main_thread())

    def is_inherited(self) -> bool:
        return os.getpid() != self._pid

    def has_died(self) -> bool:
        """Return whether this is the main thread, and an exception that is newer than the file has ended it."""
        uncaught, is_fatal = _uncaught()
        return is_fatal and uncaught not in self._earlier and is_main_thread()

    def is_unwinding(self) -> bool:
        """Return whether this thread is handling, or has died of, an exception that is newer than the file."""
        is_handling = _mark(sys.exception()) not in self._earlier and not _is_unrelated(sys.exception())
        return is_handling or self.has_died() or _is_dying()

    def distrusts_collection(self, propagating: BaseException | None) -> bool:
        """Return whether an exception may be the reason why the file was never closed."""
        if isinstance(propagating, StopIteration | StopAsyncIteration):
            propagating = None
        is_new = any(mark not in self._earlier for mark in (_mark(propagating), _uncaught()[0]))
        return is_new or self.is_unwinding() or self.witness.has_seen_exception()

    def check_process(self) -> None:
        if self.is_inherited():
            message = f"cannot write {self.path}: the file belongs to the parent process"
            raise build(errno.EBADF, message, self.path, "INVALID_ARGUMENT", "open the file after the fork")

    def check_writes(self) -> None:
        if self.has_failed:
            message = f"cannot write {self.path}: an earlier write failed or was interrupted"
            raise build(errno.EIO, message, self.path, "INTERRUPTED", "open the file again")

    def warn(self, reason: str) -> None:
        """Report discarded data at the nearest caller outside this package."""
        inside = (frame.f_globals.get("__package__") == __package__ for frame in _callers())
        level = next((level for level, is_inside in enumerate(inside) if not is_inside), 1)
        warnings.warn(f"discarded the writes to {self.path}: {reason}", DiscardedFileWarning, stacklevel=level)
