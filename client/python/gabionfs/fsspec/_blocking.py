"""Derives the blocking methods of the file system from its coroutines.

fsspec's own wrappers refuse to run after a fork. They also let a transfer continue after Ctrl-C.
"""

import asyncio
import contextvars
import functools
import queue
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from fsspec.asyn import AsyncFileSystem, get_loop

# The tasks that work for the current blocking call.
_tasks: contextvars.ContextVar[set[asyncio.Task[Any]]] = contextvars.ContextVar("tasks")


def blocking(name: str) -> Callable[..., Any]:
    """Return a method that runs the coroutine `name` in the event loop that fsspec keeps for this process."""

    @functools.wraps(getattr(AsyncFileSystem, name.removeprefix("_")))
    def method(self: Any, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        loop = get_loop()
        if asyncio._get_running_loop() is loop:
            raise RuntimeError(f"this call would block fsspec's event loop; await {name} instead")
        tasks: set[asyncio.Task[Any]] = set()
        outcome: queue.SimpleQueue[asyncio.Task[Any]] = queue.SimpleQueue()
        call = getattr(self, name)(*args, **kwargs)

        def start() -> None:
            _tasks.set(tasks)
            tasks.add(task := loop.create_task(asyncio.wait_for(call, timeout)))
            task.add_done_callback(outcome.put)

        try:
            loop.call_soon_threadsafe(start)
            while True:
                # A signal that another thread receives does not end the wait.
                with suppress(queue.Empty):
                    return outcome.get(timeout=0.1).result()
        except BaseException:
            loop.call_soon_threadsafe(lambda: [task.cancel() for task in tasks])
            raise

    return method


def end_with_call() -> None:
    """Cancel the current task when its blocking call fails. fsspec starts a task for each file, and would abandon it."""
    tasks, task = _tasks.get(None), asyncio.current_task()
    if tasks is not None and task is not None:
        tasks.add(task)
        task.add_done_callback(tasks.discard)
