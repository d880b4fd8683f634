"""Waits for calls of the extension, in a thread or in an event loop.

Each operation is written once, as a coroutine that awaits a `Waiter`. With `BLOCKING`, such a coroutine never suspends,
so `run` completes it without an event loop.
"""

import asyncio
import itertools
import weakref
from collections.abc import Callable, Coroutine, MutableMapping
from typing import Any, TypeVar

from . import _process
from ._native import Call
from ._progress import ShowProgress, observer
from ._values import Progress

T = TypeVar("T")

# How often a waiting thread handles signals, and how often progress is reported.
_TICK_SECONDS = 0.1
# How long a cancelled operation may delay its caller while it cleans up. The rest happens in the background.
CLEANUP_SECONDS = 2.0


class Waiter:
    """Waits by blocking the thread."""

    async def ended(self, call: Call[Any], seconds: float | None = None) -> bool:
        """Wait for a while, and return whether the call has ended."""
        return call.wait(seconds or _TICK_SECONDS)

    async def __call__(self, call: Call[T], path: str | None = None, progress: ShowProgress = None) -> T:
        """Return the result of `call`. Any exception in the meantime, such as `KeyboardInterrupt`, cancels it."""
        try:
            if progress:
                await self._watch(call, path, progress)
            while not await self.ended(call):
                pass
        except BaseException as error:
            if call.cancel() and not isinstance(error, GeneratorExit):
                await self.ended(call, CLEANUP_SECONDS)
            raise
        return call.result(path)

    async def lending(self, start: Callable[[], Call[T]], path: str, progress: ShowProgress = None) -> T:
        """Start a call that borrows the caller's memory, and return its result.

        A signal can raise an exception on entry to any function, and the traceback then keeps the arguments alive. Such a
        call must end even then, because the wrappers of `io` free their memory whether or not it is still borrowed.
        """
        call = start()
        try:
            return await self(call, path, progress)
        except BaseException:
            call.cancel()
            raise

    async def _watch(self, call: Call[Any], path: str | None, progress: ShowProgress) -> None:
        with observer(progress, path) as report:
            has_ended = False
            while not has_ended:
                has_ended = await self.ended(call, _TICK_SECONDS)
                if counts := call.progress():
                    report(Progress(**counts))


class _LoopWaiter(Waiter):
    """Waits by suspending the task."""

    async def ended(self, call: Call[Any], seconds: float | None = None) -> bool:
        loop = asyncio.get_running_loop()
        key = (_process.current(), id(loop))
        dispatcher = _dispatchers.get(key)
        if dispatcher is None:
            dispatcher = _dispatchers.setdefault(key, _Dispatcher(loop))
        return await dispatcher.ended(call, seconds)


class _Dispatcher:
    """Wakes the tasks of one event loop. The loop keeps it alive until the loop is closed."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._notifier = _process.current().extension().Notifier()
        self._tokens = itertools.count()
        self._waiting: dict[int, asyncio.Future[bool]] = {}
        loop.add_reader(self._notifier.fileno(), self._drain)

    async def ended(self, call: Call[Any], seconds: float | None) -> bool:
        token = next(self._tokens)
        future: asyncio.Future[bool] = self._loop.create_future()
        self._waiting[token] = future
        timer = None if seconds is None else self._loop.call_later(seconds, self._wake, token, False)
        try:
            call.notify(self._notifier, token)
            return await future
        finally:
            del self._waiting[token]
            if timer is not None:
                timer.cancel()

    def _drain(self) -> None:
        for token in self._notifier.drain():
            self._wake(token, True)

    def _wake(self, token: int, has_ended: bool) -> None:
        future = self._waiting.get(token)
        if future is not None and not future.done():
            future.set_result(has_ended)


_dispatchers: MutableMapping[tuple[_process.Process, int], _Dispatcher] = weakref.WeakValueDictionary()

BLOCKING = Waiter()
IN_LOOP = _LoopWaiter()


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Complete a coroutine that waits only with `BLOCKING`."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    raise AssertionError("a blocking operation was suspended")


def wait(call: Call[T], path: str | None = None) -> T:
    return run(BLOCKING(call, path))
