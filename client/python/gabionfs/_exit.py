"""Knows how the main program has ended, and keeps the exit status consistent with the stored files."""

import dis
import enum
import functools
import logging
import sys
import threading
from pathlib import PurePosixPath
from types import FrameType, TracebackType

from . import _process
from ._errors import Error
from ._waiting import wait

_log = logging.getLogger("gabionfs")
# The outermost function of a script, and that of `python -m`.
_ENTRY_POINTS = (("__main__", "<module>"), ("runpy", "_run_module_as_main"))


class Stage(enum.Enum):
    RUNNING = enum.auto()
    RETURNED = enum.auto()
    RAISED = enum.auto()
    """An exception such as `SystemExit` has ended the program. Only the extension will learn the exit status."""


def is_main_thread() -> bool:
    return threading.get_ident() == threading.main_thread().ident


def is_successful_exit(error: object) -> bool:
    return isinstance(error, SystemExit) and error.code in (None, 0)


def report_loss(message: object) -> None:
    """Report an error that no caller can catch. The process can then no longer exit with status 0."""
    _process.current().extension().record_loss(str(message))
    _log.error("%s", message)


def report_loss_unless_caught(error: BaseException) -> None:
    """Count `error` as a loss if it escapes from a finaliser or an exit handler, where Python would only print it."""
    vars(error)["_gabionfs_is_loss"] = True
    _watch_ignored_errors()


@functools.cache
def _watch_ignored_errors() -> None:
    print_unraisable, print_uncaught = sys.unraisablehook, sys.excepthook

    def check(error: BaseException | None) -> None:
        while error is not None:
            if "_gabionfs_is_loss" in vars(error):
                report_loss(error)
            error = error.__context__

    def on_unraisable(event: "sys.UnraisableHookArgs") -> None:
        check(event.exc_value)
        print_unraisable(event)

    # `weakref.finalize` uses this hook at exit.
    def on_uncaught(kind: type[BaseException], error: BaseException, traceback: TracebackType | None) -> None:
        if program().stage() is not Stage.RUNNING and error is not getattr(sys, "last_value", None):
            check(error)
        print_uncaught(kind, error, traceback)

    sys.unraisablehook, sys.excepthook = on_unraisable, on_uncaught


def _entry_frame() -> FrameType | None:
    frame = sys._getframe() if is_main_thread() else sys._current_frames().get(threading.main_thread().ident or 0)
    while frame and frame.f_back:
        frame = frame.f_back
    return frame if frame and (frame.f_globals.get("__name__"), frame.f_code.co_name) in _ENTRY_POINTS else None


class Program:
    """The main program of one process. Its frames are freed before `atexit` runs, so a handler would be too late."""

    def __init__(self) -> None:
        self._frame = _entry_frame()
        self._stage = Stage.RUNNING
        self._closed_files: dict[int, str] = {}
        self._forgotten_files: dict[object, int] = {}
        self._losses: dict[object, str] = {}

    def stage(self) -> Stage:
        if (frame := self._frame) and not hasattr(sys, "ps1"):
            try:
                # This fails for a frame that is still running, even in another thread or greenlet.
                frame.clear()
            except RuntimeError:
                return Stage.RUNNING
            has_returned = dis.opname[frame.f_code.co_code[frame.f_lasti]].startswith("RETURN_")
            self._stage, self._frame = Stage.RETURNED if has_returned else Stage.RAISED, None
        return self._stage

    def end(self) -> None:
        """Call this at exit. The frame must not keep the program's global variables alive."""
        if self.stage() is Stage.RUNNING:
            # An embedded interpreter has no command line, and its host may continue for a long time.
            self._stage, self._frame = Stage.RAISED if sys.orig_argv else Stage.RETURNED, None
        while self._losses:
            report_loss(self._losses.popitem()[1])

    def note_loss(self, target: object, message: str) -> None:
        """Make the program fail at its end, unless it tries to write `target` again."""
        if self.stage() is Stage.RUNNING:
            self._losses[target] = message
        else:
            report_loss(message)

    def note_attempt(self, target: object) -> None:
        self._losses.pop(target, None)

    def note_success(self, target: object) -> None:
        if (rank := self._forgotten_files.pop(target, None)) is not None:
            _process.current().extension().supersede_postponed(rank)

    def note_forgotten(self, rank: int, target: object) -> None:
        """Note that a forgotten file waits for the exit status. The next success for `target` supersedes it."""
        self._forgotten_files[target] = rank

    def note_closed(self, rank: int, path: str) -> None:
        """Note that `atexit` itself has closed a file, which now waits for the exit status."""
        self._closed_files[rank] = path

    def store_closed(self, used: str) -> None:
        """Store those files at or below a path that the program uses again. It relies on their being there."""
        for rank, path in self._closed_files.copy().items():
            if PurePosixPath(path).is_relative_to(used) and self._closed_files.pop(rank, None) is not None:
                try:
                    wait(_process.current().extension().store_postponed(rank), path)
                except Error as error:
                    report_loss(error)
                    raise


# A child must not touch its parent's frame, which may belong to a thread that the child does not have.
_programs = {_process.current(): Program()}


def program() -> Program:
    process = _process.current()
    return _programs.get(process) or _programs.setdefault(process, Program())
