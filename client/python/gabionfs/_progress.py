"""Reports the progress of a call to a function, or as a line on standard error."""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TypeAlias

from ._values import Progress

Observer: TypeAlias = Callable[[Progress], object]
ShowProgress: TypeAlias = bool | Observer | None

_LOG_SECONDS = 10


@contextmanager
def observer(progress: ShowProgress, name: str | None) -> Iterator[Observer]:
    if callable(progress):
        yield progress
        return
    line = _Line(name)
    try:
        yield line.update
    finally:
        line.finish()


class _Line:
    """Terminals and notebooks get one line that is redrawn. A log gets a new line now and then."""

    def __init__(self, name: str | None) -> None:
        self._name = name
        self._text = ""
        self._began = self._logged = time.monotonic()
        self._redraws = "ipykernel" in sys.modules or sys.stderr.isatty()

    def update(self, progress: Progress) -> None:
        now = time.monotonic()
        text = f"{self._name}: {_size(progress.bytes_done)} of {_size(progress.bytes_total)}"
        if progress.files_total > 1:
            text += f", {progress.files_done} of {progress.files_total} files"
        text += f" in {now - self._began:.1f} s"
        if self._redraws:
            print("\r" + text.ljust(len(self._text)), end="", file=sys.stderr, flush=True)
        elif now - self._logged >= _LOG_SECONDS:
            self._logged = now
            print(text, file=sys.stderr, flush=True)
        self._text = text

    def finish(self) -> None:
        if self._text:
            print("" if self._redraws else self._text, file=sys.stderr, flush=True)


def _size(count: int) -> str:
    power = (count.bit_length() - 1) // 10
    return f"{count / 1024**power:.1f} {' KMGTPE'[power]}iB" if power > 0 else f"{count} B"
