"""Lets `close` know of an exception that only its caller's task or thread can see.

In `finally: await asyncio.to_thread(file.close)`, the method is looked up during the exception, but runs elsewhere.
"""

import functools
import sys
from collections.abc import Callable
from typing import Any, TypeVar, cast

from .guard import Guard, hides_loss

F = TypeVar("F", bound=Callable[..., Any])


class _Method:
    def __init__(self, function: Callable[..., Any], guard: Callable[[Any], Guard | None]) -> None:
        self._function, self._guard = function, guard

    def __get__(self, file: object, owner: type | None = None) -> Any:
        method = self._function.__get__(file, owner)
        if file is None or (guard := self._guard(file)) is None or not guard.is_unwinding():
            return method
        return functools.partial(method, _is_loss=hides_loss(sys.exception()))


def remembers_exception(guard: Callable[[Any], Guard | None]) -> Callable[[F], F]:
    """Decorate `close`. If it is looked up during an exception, it gets the verdict of `hides_loss` as `_is_loss`."""

    def decorate(function: F) -> F:
        return cast(F, _Method(function, guard))

    return decorate
