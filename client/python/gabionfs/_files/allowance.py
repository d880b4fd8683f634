"""Predicts whether a write to an existing file fits its quotas.

A write that may not fit is not buffered, so the masters decide on it before it returns. A wrong prediction therefore
never refuses a write that fits.
"""

import math
import time
from contextlib import suppress

from .._errors import Error
from .._native import Editor
from .._waiting import wait

_LIFETIME_SECONDS = 1.0
# During an outage, writes are buffered according to the previous answer.
_TIMEOUT_SECONDS = 2.0

# The growth of all files of this process. Each file assumes that all of it counts against its own quotas.
_grown = 0
_buffered: dict[int, int] = {}


class Allowance:
    def __init__(self, editor: Editor) -> None:
        self._editor = editor
        self._limit = math.inf
        with suppress(Error):
            self._learn(wait(editor.quota_left()))
        self._asked = time.monotonic()

    def _learn(self, left: int) -> None:
        self._limit = _grown - sum(_buffered.copy().values()) + left

    def covers(self, growth: int) -> bool:
        """Count a buffered write, and return whether it probably fits."""
        global _grown
        if growth <= 0:
            return True
        _grown += growth
        _buffered[id(self)] = _buffered.get(id(self), 0) + growth
        if _grown > self._limit or time.monotonic() > self._asked + _LIFETIME_SECONDS:
            call = self._editor.quota_left()
            # The next flush reports the cause of a failure.
            with suppress(Error):
                if call.wait(_TIMEOUT_SECONDS):
                    self._learn(call.result(None))
            self._asked = time.monotonic()
        return _grown <= self._limit

    def forget_buffered(self) -> None:
        _buffered.pop(id(self), None)
