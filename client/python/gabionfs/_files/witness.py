"""Notices the exceptions that interrupt the writer of a file, even if the program catches them.

A caught exception leaves no trace by the time an unclosed file is collected. Each frame on the writer's stack therefore
gets an observer in its `f_trace`. A reference to the frame itself would keep the file from being collected.

Python 3.12 reports exceptions to the observers through `sys.monitoring`, which costs nothing in between. Python 3.11
needs a trace function, which slows the thread down and is removed as soon as no file needs it.

Debuggers and coverage tools use the same hooks. Their functions are wrapped, and still get all their events.
"""

import asyncio
import contextlib
import dis
import functools
import os
import sys
import threading
import weakref
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

_monitoring: Any = getattr(sys, "monitoring", None)
# The other numbers are reserved for debuggers, profilers and the like.
_TOOL_IDS = (3, 4)
_SCHEDULERS = frozenset({"asyncio", "concurrent", "multiprocessing"})
_NORMAL_EXITS = ("RETURN_", "YIELD_")


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _is_script(frame: FrameType) -> bool:
    code = frame.f_code
    return code.co_name == "<module>" and code.co_filename == vars(sys.modules["__main__"]).get("__file__")


def _job() -> object:
    """Identify the running task, job of a pool, or thread. The result is `None` in a main program or a native thread."""
    with contextlib.suppress(RuntimeError):
        if task := asyncio.current_task():
            return weakref.ref(task)
    for frame in _stack(sys._getframe()):
        if frame.f_globals.get("__name__") == "multiprocessing.process":
            break
        if package(frame) in _SCHEDULERS or package(frame) == "threading":
            # The scheduler leaves this instruction when the job has ended and freed its variables.
            return _Observer.of(frame), frame.f_lasti
    return None


class Witness:
    """Knows whether an exception has reached the writer of one file since its last write."""

    def __init__(self, is_failure: Callable[[BaseException], bool]) -> None:
        self._is_failure = is_failure
        self.is_alarmed = False
        self._is_error = False
        self._has_function_failed = False
        self._is_resumed = False
        self.is_active = False
        self._opener: object = None
        self._native_opener: int | None = None
        self._is_shared = False
        self._threads: dict[int, _Tracing | None] = {}

    def start(self) -> None:
        """Observe the callers, unless a `with` statement of fsspec is opening the file."""
        entry = None
        for frame in _stack(sys._getframe()):
            if package(frame) not in ("fsspec", "gabionfs"):
                break
            entry = frame.f_code.co_name
        self.is_active = entry not in ("__enter__", "__aenter__")
        self._opener = _job()
        if self._opener is None and threading.get_ident() != threading.main_thread().ident:
            self._native_opener = threading.get_ident()
        self.follow()

    def follow(self) -> None:
        """Observe the callers too if the file has been handed to another thread or task."""
        if not self.is_active or (threading.get_ident() in self._threads and not self._is_in_new_task()):
            return
        self._is_shared |= _job() != self._opener
        self._threads.setdefault(threading.get_ident())
        frames = [frame for frame in _stack(sys._getframe(1)) if package(frame) not in ("fsspec", "gabionfs")]
        # The outer frames of a pool or an event loop catch exceptions that concern no task.
        frames[1:] = [frame for frame in frames[1:] if package(frame) not in sys.stdlib_module_names]
        # The frames beyond the script belong to a tool that runs it.
        script = next((at for at, frame in enumerate(frames) if _is_script(frame)), len(frames))
        del frames[script + 1 :]
        if not frames:
            return
        if not _start_monitoring():
            self._threads[threading.get_ident()] = _Tracing.start(self)
        for frame in frames:
            _Observer.of(frame).witnesses.add(self)

    def _is_in_new_task(self) -> bool:
        """Return whether a pool or an event loop would catch an exception before it reaches an observer."""
        for frame in _stack(sys._getframe(2)):
            if isinstance(observer := frame.f_trace, _Observer) and self in observer.witnesses:
                break
            if package(frame) in _SCHEDULERS:
                return True
        return False

    def stop(self) -> None:
        self.is_active = False
        threads, self._threads = self._threads, {}
        for tracing in filter(None, threads.values()):
            tracing.stop(self)

    def has_seen_exception(self) -> bool:
        return self.is_alarmed or any(tracing and tracing.was_cut_off() for tracing in self._threads.copy().values())

    def has_lost_track(self) -> bool:
        """Return whether the file has left the job that opened it. Its owner may then have failed unobserved."""
        if self._native_opener not in (None, threading.get_ident()):
            return True
        return self._is_shared or (self._opener is not None and self._opener != _job())

    def is_in_doubt(self) -> bool:
        """Return whether the program may consider the file complete, because it has outlasted the exception."""
        return self.has_seen_exception() and (self._is_resumed or not self._has_function_failed)

    def note_progress(self) -> None:
        """Note that the program writes again. That makes up for an exception, unless it has ended a function."""
        if not self._has_function_failed:
            self.is_alarmed = False
        self._is_resumed = self.is_alarmed

    def note_exception(self, error: BaseException) -> None:
        if self.is_active and self._is_failure(error):
            self.is_alarmed, self._is_error = True, isinstance(error, Exception)

    def note_unwinding(self) -> None:
        self._has_function_failed |= self.is_alarmed and self._is_error


def _forward(function: Callable[..., Any], frame: FrameType, event: str, argument: object) -> Any:
    """Call another tool's trace function, which may install or remove that of the thread."""
    local = function(frame, event, argument)
    _Tracing.resume()
    return None if local is None else functools.partial(_forward, local)


class _Observer:
    """The trace function of one frame."""

    def __init__(self, frame: FrameType) -> None:
        self.witnesses: weakref.WeakSet[Witness] = weakref.WeakSet()
        self._frame_id = id(frame)
        self._other = frame.f_trace

    @classmethod
    def of(cls, frame: FrameType) -> "_Observer":
        if not isinstance(observer := frame.f_trace, cls):
            frame.f_trace_lines &= observer is not None
            frame.f_trace = observer = cls(frame)
        return observer

    def __call__(self, frame: FrameType, event: str, argument: Any) -> None:
        self.note(frame, event, argument)
        if self._other is not None and (local := _forward(self._other, frame, event, argument)):
            self._other = local.args[0]

    def note(self, frame: FrameType, event: str, argument: Any) -> None:
        if event == "exception":
            for witness in list(self.witnesses):
                witness.note_exception(argument[1])
        elif event == "unwind" or (
            event == "return" and not dis.opname[frame.f_code.co_code[frame.f_lasti]].startswith(_NORMAL_EXITS)
        ):
            for witness in list(self.witnesses):
                witness.note_unwinding()

    def __del__(self, current_frame: Callable[[], FrameType] = sys._getframe) -> None:
        """If a tool has replaced this function, give it its line events back, and keep observing the frame."""
        frame: FrameType | None = current_frame()
        while frame is not None and id(frame) != self._frame_id:
            frame = frame.f_back
        if frame is not None:
            frame.f_trace_lines |= self._other is None
            if active := [witness for witness in self.witnesses if witness.is_active]:
                self.of(frame).witnesses.update(active)


def _start_monitoring() -> bool:
    """Have `sys.monitoring` call the observers, and return whether it does."""
    if _monitoring is None:
        return False
    tools = {_monitoring.get_tool(number): number for number in _TOOL_IDS}
    if __name__ not in tools and None in tools:

        def forward(event: str) -> Callable[..., None]:
            current_frame, observer_type = sys._getframe, _Observer

            def callback(code: object, offset: int, error: BaseException) -> None:
                frame = current_frame(1)
                if type(observer := frame.f_trace) is observer_type:
                    observer.note(frame, event, (None, error))

            return callback

        tool, events = tools[None], _monitoring.events
        _monitoring.use_tool_id(tool, __name__)
        _monitoring.register_callback(tool, events.RAISE, forward("exception"))
        _monitoring.register_callback(tool, events.PY_UNWIND, forward("unwind"))
        _monitoring.set_events(tool, events.RAISE | events.PY_UNWIND)
    return __name__ in tools or None in tools


class _Tracing:
    """The trace function of one thread. Without it, Python 3.11 would not call those of the frames."""

    _local = threading.local()

    def __init__(self, first: Witness) -> None:
        self._witnesses = {first}
        self._thread = weakref.ref(vars(self._local).setdefault("alive", threading.Event()))
        self._local.tracing = self
        self._install()

    def _install(self) -> None:
        witnesses, set_trace, other = self._witnesses, sys.settrace, sys.gettrace()

        def trace(frame: FrameType, event: str, argument: object) -> Any:
            if not witnesses:
                set_trace(other)
            return None if other is None else _forward(other, frame, event, argument)

        self._function = weakref.ref(trace)
        set_trace(trace)

    @classmethod
    def resume(cls) -> None:
        """Install the function again if another tool has replaced it."""
        tracing: _Tracing | None = getattr(cls._local, "tracing", None)
        if tracing and tracing._witnesses and (sys.gettrace() or False) is not tracing._function():
            tracing._install()

    @classmethod
    def function(cls) -> object:
        tracing: _Tracing | None = getattr(cls._local, "tracing", None)
        return tracing and tracing._function()

    @classmethod
    def start(cls, witness: Witness) -> "_Tracing":
        tracing: _Tracing | None = getattr(cls._local, "tracing", None)
        if tracing is not None:
            # This comes first, because the function removes itself at any call while it has no witness.
            tracing._witnesses.add(witness)
        return tracing if tracing and tracing._function() else cls(witness)

    def stop(self, witness: Witness) -> None:
        self._witnesses.discard(witness)

    def was_cut_off(self) -> bool:
        """Return whether the function was removed too early. Python does that if it raises, as at the recursion limit."""
        return self._function() is None and self._thread() is not None

    @classmethod
    def forget_inherited(cls) -> None:
        if cls.function():
            cls._local.tracing._witnesses.clear()


os.register_at_fork(after_in_child=_Tracing.forget_inherited)
