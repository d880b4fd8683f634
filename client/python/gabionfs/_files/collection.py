"""Ends the writable files that a program never closes, when they are collected or the interpreter exits."""

import atexit
import gc
import io
import logging
import sys
import weakref
import zipfile
from types import ModuleType

from .. import _process
from .._waiting import run
from .guard import remember_uncaught
from .output import Output

_log = logging.getLogger("gabionfs")
# The file object of each output.
_files: dict[Output, weakref.ref[object]] = {}
_last_module = ModuleType("gabionfs._exit")


def watch(file: object, output: Output) -> object:
    """Return an object that only `file` may hold. It ends `output` when `file` is freed."""

    def collect(propagating: BaseException | None) -> None:
        files.pop(output, None)
        output.collect(propagating)

    # The interpreter may clear this module before it frees the file.
    files = _files
    files[output] = weakref.ref(file)
    return _process.current().extension().Finaliser(collect)


@atexit.register
def _prepare_exit() -> None:
    """Arrange for `_end_survivors`. It is too early to close files, because other handlers and finalisers may write.

    The interpreter next collects what it can, and then clears the remaining modules, starting with the newest.
    """
    remember_uncaught()
    if any(not (output.has_ended or output.guard.is_inherited()) for output in _files.copy()):
        vars(_last_module)["finaliser"] = _process.current().extension().Finaliser(_end_survivors)
        sys.modules[_last_module.__name__] = _last_module
    for output in _files.copy():
        if output.guard.is_inherited():
            run(output.discard())


def _end_survivors(propagating: BaseException | None) -> None:
    """End the files that are still referenced, at the last moment when Python code can run."""
    for output, file in _files.copy().items():
        try:
            _end_survivor(output, file())
        except Exception as error:
            _log.error("%s", error)


def _end_survivor(output: Output, file: object) -> None:
    if output.may_be_cut_off or output.guard.has_failed:
        run(output.abandon("the program exited while the file was being written"))
    elif not output.has_ended:
        try:
            # A wrapper would publish the file by closing it.
            if not (output.attempt and output.attempt.is_superseded()):
                _close_wrappers(file, set())
        except Exception as error:
            run(output.abandon(f"a wrapper could not be closed at exit: {error}"))
        output.collect()


def _close_wrappers(file: object, seen: set[int]) -> None:
    """Close the streams that write to `file`, outermost first, because they may hold its last bytes."""
    if file is None:
        return
    seen.add(id(file))
    holders = gc.get_referrers(file)
    for holder in holders + gc.get_referrers(*(holder for holder in holders if type(holder) is dict)):
        if issubclass(type(holder), io.IOBase | zipfile.ZipFile) and id(holder) not in seen:
            # Some compressors wrap themselves in a buffer, which they must close on their own.
            own = getattr(file, "__dict__", {}).values()
            if not any(holder is part for part in own):
                _close_wrappers(holder, seen)
                holder.close()
