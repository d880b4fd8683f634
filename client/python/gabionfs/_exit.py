"""Knows how the main program has ended, and keeps the exit status consistent with the stored files."""

import dis
import enum
import logging
import sys
import threading
from pathlib import PurePosixPath
from types import FrameType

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

    def note_closed(self, rank: int, path: str) -> None:
        """Note that an exit handler has closed a file, which now waits for the exit status."""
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
