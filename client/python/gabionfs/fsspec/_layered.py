"""Adds fsspec's compression and transactions to a writable file."""

import io
from collections.abc import Callable
from typing import Any

from .._files.writing import WritableFile


class LayeredFile(WritableFile):
    """Writes to another file. Without `autocommit`, closing only completes the data, and `commit` publishes it.

    A bare compressor would not close the file below it, which would therefore never be published.
    """

    def __init__(self, file: WritableFile, compress: Callable[..., Any] | None, autocommit: bool) -> None:
        super().__init__(file._path, file.mode)
        self._file = file
        self._stream: Any = _Sink(file)
        self._autocommit = autocommit
        self._is_seekable = self._is_complete = self._is_deferred = False
        self._expects_text_wrapper = file.tell() == 0
        if compress is not None:
            self._stream = compress(self._stream, mode="w")

    def _write(self, data: bytes | memoryview) -> None:
        self._stream.write(data)

    def _finish(self) -> None:
        self._stream.close()
        self._is_complete = True

    def _release(self) -> None:
        if not self._is_complete:
            self._file.discard()
            self._stream.close()

    def close(self) -> None:
        self._close_with(super().close)

    def __exit__(self, *exception: Any) -> None:
        self._close_with(super().__exit__, *exception)

    def _close_with(self, close: Callable[..., None], *arguments: object) -> None:
        self._is_deferred = not self._autocommit
        try:
            close(*arguments)
        finally:
            self._is_deferred = False

    def commit(self) -> None:
        if not self.closed:
            super().commit()
        if not (self._is_deferred or self._file.closed):
            self._file.commit()
            self.entry = self._file.entry

    def discard(self) -> None:
        if self.closed:
            self._file.discard()
        super().discard()


class _Sink(io.RawIOBase):
    """Passes a compressor's output on to a file, or drops it once the file has been discarded."""

    def __init__(self, file: WritableFile) -> None:
        self._file = file

    def writable(self) -> bool:
        return True

    def write(self, data: Any, /) -> int:
        return len(data) if self._file.closed else self._file.write(data)

    def close(self) -> None:
        """Stay open, because the compressor's finaliser may still write a trailer."""
