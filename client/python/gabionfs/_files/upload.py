"""A new file on its way to the cluster, and the rules that keep an incomplete one from being published."""

import errno
import inspect
import os
import sys
import warnings
from typing import Self

from .._arguments import Buffer, byte_view
from .._errors import build
from .._native import Writer
from .._values import Entry
from .._waiting import CLEANUP_SECONDS, Waiter
from . import CLOSED, url

# Short writes are collected up to this size.
BUFFER_BYTES = 1 << 20


class DiscardedFileWarning(RuntimeWarning):
    """Data was discarded, because its file was never closed or was closed because of an exception."""


def _is_in_finaliser() -> bool:
    frame = inspect.currentframe()
    # fsspec's zip:// has no other way to finish a file than to call `__exit__` from its finaliser.
    while frame is not None and frame.f_code.co_name not in ("__del__", "__exit__"):
        frame = frame.f_back
    return frame is not None and frame.f_code.co_name == "__del__"


class Guard:
    """Knows whether the data of a writable file can be trusted to be complete."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.has_failed = False
        self._pid = os.getpid()
        # A file may be written inside an exception handler, for example to save a last checkpoint.
        self._handled = sys.exception()
        self._began_in_finaliser = _is_in_finaliser()

    def is_inherited(self) -> bool:
        return os.getpid() != self._pid

    def is_unwinding(self) -> bool:
        """Return whether an exception is active that was raised after the file was opened."""
        active = sys.exception()
        return active is not None and active is not self._handled

    def is_collected(self) -> bool:
        """Return whether the caller is the finaliser of a wrapper, such as that of pyarrow's `ParquetWriter`."""
        return not self._began_in_finaliser and _is_in_finaliser()

    def check_process(self) -> None:
        if self.is_inherited():
            message = f"cannot write {self.path}: the file belongs to the parent process"
            raise build(errno.EBADF, message, self.path, "INVALID_ARGUMENT", "open the file after the fork")

    def check_writes(self) -> None:
        if self.has_failed:
            message = f"cannot write {self.path}: an earlier write failed or was interrupted"
            raise build(errno.EIO, message, self.path, "INTERRUPTED", "open the file again")

    def warn_unclosed(self) -> None:
        self._warn("the file was never closed; use `with`, or call close()")

    def warn_unwinding(self) -> None:
        self._warn("the file was closed during an exception; call commit() to keep the data anyway")

    def warn_if_silent(self, error: object) -> None:
        """Warn if `error` has ended a `with` block, but will not look like a failure to anyone."""
        if isinstance(error, GeneratorExit) or (isinstance(error, SystemExit) and not error.code):
            self._warn(f"{type(error).__name__} ended the `with` block; call commit() first to keep the data")

    def _warn(self, reason: str) -> None:
        if not (self.has_failed or self.is_inherited()):
            warnings.warn(f"discarded the writes to {self.path}: {reason}", DiscardedFileWarning, stacklevel=4)


class Upload:
    """Sends the bytes of a new file. Dropping it discards the file."""

    def __init__(self, waiter: Waiter, writer: Writer, path: str) -> None:
        self._wait = waiter
        self._writer = writer
        self._path = path
        self._pending = bytearray()

    def try_buffer(self, data: bytes | memoryview) -> bool:
        fits = len(self._pending) + len(data) < BUFFER_BYTES
        if fits:
            self._pending += data
        return fits

    async def write(self, data: bytes | memoryview) -> None:
        if not self.try_buffer(data):
            await self._send_pending()
            if not self.try_buffer(data):
                await self._wait.lending(lambda: self._writer.write(data), self._path)

    async def _send_pending(self) -> None:
        pending, self._pending = self._pending, bytearray()
        if pending:
            await self._wait(self._writer.write(pending), self._path)

    async def finish(self) -> Entry:
        await self._send_pending()
        return Entry(*await self._wait(self._writer.finish(), self._path))

    async def abort(self) -> None:
        # A failure does not matter, because the upload also ends when its lease does.
        await self._wait.ended(self._writer.abort(), CLEANUP_SECONDS)


class AsyncWritableFile:
    """A new binary file, which one task at a time can write. It is published under the same rules as a `WritableFile`."""

    def __init__(self, upload: Upload, path: str) -> None:
        self.name = url(path)
        self.closed = False
        self.entry: Entry | None = None
        self._upload = upload
        self._guard = Guard(path)
        self._position = 0
        self._is_writing = False

    def _check(self) -> None:
        if self.closed:
            raise ValueError(CLOSED)
        self._guard.check_process()
        self._guard.check_writes()
        if self._is_writing:
            raise RuntimeError(f"another task is writing to {self.name}")

    async def write(self, data: Buffer, /) -> int:
        with byte_view(data) as view:
            try:
                self._check()
                self._is_writing = True
                await self._upload.write(view)
            except BaseException:
                self._guard.has_failed = True
                raise
            self._is_writing = False
            self._position += len(view)
            return len(view)

    def tell(self) -> int:
        return self._position

    async def commit(self) -> None:
        """Publish and close the file, even during an exception."""
        try:
            self._check()
            self._is_writing = True
            self.entry = await self._upload.finish()
            self.closed = True
        finally:
            await self.discard()

    async def discard(self) -> None:
        """Close the file without publishing it."""
        was_closed, self.closed = self.closed, True
        if not (was_closed or self._guard.is_inherited()):
            await self._upload.abort()

    async def close(self) -> None:
        """Publish and close the file. During an exception, discard it with a warning."""
        if self.closed:
            return
        if self._guard.is_unwinding():
            await self.discard()
            self._guard.warn_unwinding()
        else:
            await self.commit()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: object, traceback: object) -> None:
        if not self.closed:
            await (self.commit() if kind is None else self.discard())
            self._guard.warn_if_silent(error)

    def __del__(self) -> None:
        if not self.closed:
            self._guard.warn_unclosed()
