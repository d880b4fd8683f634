"""Ends the writable files that a program never closes, when they are collected or the interpreter exits."""

import atexit
import functools
import gc
import gzip
import io
import os
import sys
import weakref
import zipfile
from types import ModuleType
from typing import Any, NoReturn

from .. import _process
from .._exit import program
from .._waiting import run
from .guard import remember_uncaught
from .output import Output

# The file object of each output.
_files: dict[Output, weakref.ref[object]] = {}
_compressors: list[gzip.GzipFile] = []
_last_module = ModuleType("gabionfs._last_module")


def watch(file: object, output: Output) -> object:
    """Return an object that only `file` may hold. It ends `output` when `file` is freed."""

    def collect(propagating: BaseException | None) -> None:
        files.pop(output, None)
        output.collect(propagating)

    if (processes := sys.modules.get("multiprocessing.process")) and processes.parent_process():
        _watch_worker_exit()
    if not (output.is_log or output.needs_commit):
        output.guard.witness.start()
    # The interpreter may clear this module before it frees the file.
    files = _files
    files[output] = weakref.ref(file)
    return _process.current().extension().Finaliser(collect)


@functools.cache
def _watch_worker_exit() -> None:
    """`multiprocessing` ends a forked worker with `os._exit`, which runs neither finalisers nor exit handlers."""
    exit_now = os._exit

    def exit_worker(status: int) -> NoReturn:
        if sys._getframe(1).f_globals.get("__package__") != "multiprocessing":
            exit_now(status)
        try:
            program().end()
            _end_survivors(None)
            exit_now(_process.current().extension().settle(status))
        finally:
            exit_now(status or 1)

    os._exit = exit_worker


@atexit.register
def _prepare_exit() -> None:
    """Arrange for `_end_survivors`. It is too early to close files, because other handlers and finalisers may write.

    The interpreter next collects what it can, and then clears the remaining modules, starting with the newest.
    """
    remember_uncaught()
    program().end()
    if any(not (output.has_ended or output.guard.is_inherited()) for output in _files.copy()):
        vars(_last_module)["finaliser"] = _process.current().extension().Finaliser(_end_survivors)
        sys.modules[_last_module.__name__] = _last_module
        # In newer versions of Python, a `GzipFile` loses its buffer if it is collected as part of a reference cycle.
        files = [
            file
            for output, reference in _files.copy().items()
            if not (output.has_ended or output.may_be_cut_off) and (file := reference())
        ]
        _compressors.extend(holder for holder in _holders(*files) if type(holder) is gzip.GzipFile)
    for output in _files.copy():
        if output.guard.is_inherited():
            run(output.discard())


def _end_survivors(propagating: BaseException | None) -> None:
    """End the files that are still referenced, at the last moment when Python code can run."""
    for output, file in _files.copy().items():
        try:
            if not output.guard.is_inherited():
                _end_survivor(output, file())
        except Exception as error:
            output.report_loss(error)


def _end_survivor(output: Output, file: object) -> None:
    output.is_forgotten = True
    if output.may_be_cut_off or output.guard.has_failed:
        run(output.abandon("the program exited while the file was being written"))
    elif not output.has_ended:
        try:
            # A wrapper would publish the file by closing it.
            if not (output.attempt and output.attempt.is_superseded()):
                _close_wrappers(file, set())
        except Exception as error:
            output.report_loss(f"cannot close a wrapper of {output.path} at exit: {error}")
            run(output.abandon(None))
        output.collect()


def _holders(*files: object) -> list[Any]:
    """Return the objects that refer to `files`, directly or through their `__dict__`."""
    holders = gc.get_referrers(*files)
    return holders + gc.get_referrers(*(holder for holder in holders if type(holder) is dict))


def _close_wrappers(file: object, seen: set[int]) -> None:
    """Close the streams that write to `file`, outermost first, because they may hold its last bytes."""
    if file is None:
        return
    seen.add(id(file))
    for holder in _holders(file):
        if issubclass(type(holder), io.IOBase | zipfile.ZipFile) and id(holder) not in seen:
            # Some compressors wrap themselves in a buffer, which they must close on their own.
            own = getattr(file, "__dict__", {}).values()
            if not any(holder is part for part in own):
                _close_wrappers(holder, seen)
                holder.close()
