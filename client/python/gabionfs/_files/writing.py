"""The file objects for writing, blocking and for asyncio.

They do their own buffering. `io.BufferedWriter` would split a record, and it cannot be closed without a flush.
"""

import io
import threading
from collections.abc import Callable, Coroutine
from contextlib import nullcontext
from typing import TYPE_CHECKING, Any, BinaryIO, Self

from .._arguments import Buffer, byte_view
from .._errors import Error
from .._values import Entry
from .._waiting import run
from . import CLOSED, file_offset, url
from .closing import remembers_exception
from .collection import watch
from .guard import is_fsspec_dropping_archive
from .output import Output
from .reading import BLOCK_BYTES

# `readline` copies all that `peek` returns, so a short result keeps short lines cheap.
_PEEK_BYTES = 1024
_NOTHING_CACHED = (0, b"")


if TYPE_CHECKING:
    # Libraries ask for `IO[bytes]`. The stubs of `io` declare its own classes in the same way.
    class _Base(io.BufferedIOBase, BinaryIO): ...
else:
    _Base = io.BufferedIOBase


class WritableFile(_Base):
    """A binary file that is open for writing.

    A new file appears atomically when it is closed or garbage collected. An exception discards it instead.
    """

    name: str
    mode: str

    def __init__(self, output: Output, mode: str) -> None:
        self.name = url(output.path)
        self.mode = mode
        self._output = output
        self._lock = threading.RLock()
        self._cached = _NOTHING_CACHED
        self._is_wrapper_collected = False
        self._expects_text_wrapper = False
        self._flushes_each_write = False
        self._finaliser = watch(self, output)

    def _own_lock(self) -> "threading.RLock":
        # A child must fail before it waits for a lock that it may have inherited in the locked state.
        self._output.guard.check_process()
        return self._lock

    @property
    def entry(self) -> Entry | None:
        """The new file, once it has been published."""
        return self._output.entry

    @property
    def closed(self) -> bool:
        return self._output.is_closed

    def writable(self) -> bool:
        return True

    def readable(self) -> bool:
        return "+" in self.mode

    def seekable(self) -> bool:
        # A text wrapper offers `tell` and writes a byte order mark only if the file is seekable when it is wrapped.
        return self._output.is_seekable or (self._expects_text_wrapper and self._output.position == 0)

    def write(self, data: Buffer, /) -> int:
        if isinstance(data, bytes):
            return self._write(data)
        with byte_view(data) as view:
            return self._write(view)

    def _write(self, data: bytes | memoryview) -> int:
        with self._own_lock():
            self._cached = _NOTHING_CACHED
            if not self._is_wrapper_collected:
                self._output.note_write()
            if not self._output.try_write(data):
                self._change(self._output.write(data))
            if self._flushes_each_write:
                self._change(self._output.flush())
        return len(data)

    def _change(self, step: Coroutine[Any, Any, None]) -> None:
        is_intact = not self._output.guard.has_failed
        try:
            run(step)
        except Error as error:
            # A wrapper writes its last bytes when it is collected, and drops the error.
            if is_intact:
                self._output.note_failure(error, self._is_wrapper_collected or self._output.guard.is_collected())
            raise

    def flush(self) -> None:
        """Make the writes to an existing file durable. This never publishes a new file."""
        guard = self._output.guard
        if (guard.has_failed or guard.is_inherited()) and guard.is_unwinding():
            # Wrappers flush when they are closed, and a second error would hide the first.
            return
        with self._own_lock():
            self._cached = _NOTHING_CACHED
            self._change(self._output.flush())

    def truncate(self, size: int | None = None, /) -> int:
        with self._own_lock():
            self._cached = _NOTHING_CACHED
            size = file_offset(self._output.position if size is None else size)
            run(self._output.truncate(size))
            return size

    def tell(self) -> int:
        if self.closed:
            raise ValueError(CLOSED)
        return self._output.position

    def seek(self, offset: int, whence: int = 0, /) -> int:
        with self._own_lock():
            return self._output.seek(offset, whence)

    def _look(self, size: int | None) -> bytes:
        """Return the bytes at the position without advancing it."""
        output = self._output
        output.check()
        if not self.readable():
            raise io.UnsupportedOperation("read")
        left = max(output.size - output.position, 0)
        size = left if size is None or size < 0 else min(size, left)
        if size >= BLOCK_BYTES:
            return run(output.read(size))
        start, block = self._cached
        if not start <= output.position <= start + len(block) - size:
            block = run(output.read(BLOCK_BYTES))
            start = output.position
            self._cached = start, block
        return block[output.position - start : output.position - start + size]

    def read(self, size: int | None = -1, /) -> bytes:
        with self._own_lock():
            data = self._look(size)
            self._output.position += len(data)
            return data

    def read1(self, size: int = -1, /) -> bytes:
        return self.read(BLOCK_BYTES if size < 0 else size)

    def peek(self, size: int = 0, /) -> bytes:
        with self._own_lock():
            return self._look(max(size, _PEEK_BYTES))

    def _end(self, step: Callable[..., Coroutine[Any, Any, None]], *arguments: object) -> None:
        with nullcontext() if self._output.guard.is_inherited() else self._lock:
            run(step(*arguments))

    def commit(self) -> None:
        """Store the data and close the file, even during an exception."""
        self._end(self._output.commit)

    def discard(self) -> None:
        """Close the file. A new file does not appear, and an existing one loses the writes that were not flushed."""
        self._end(self._output.discard)

    @remembers_exception(lambda file: file._output.guard)
    def close(self, *, _is_loss: bool | None = None) -> None:
        """Store the data and close the file. During an exception, discard the data with a warning."""
        if self._is_wrapper_collected or is_fsspec_dropping_archive():
            # The wrapper's finaliser hides exceptions in both directions. The file's owner or collection decides.
            self._is_wrapper_collected, self._output.is_closed = False, True
        else:
            self._end(self._output.close, _is_loss)

    def __enter__(self) -> Self:
        self._output.enter_block()
        return super().__enter__()

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self._end(self._output.end_block, kind if error is None else error)

    def _dealloc_warn(self, wrapper: object) -> None:
        """The wrappers of `io` call this before `close` if they are being garbage collected."""
        self._is_wrapper_collected = True

    def __del__(self) -> None:
        """Leave the file open for the finalisers of its wrappers. `_finaliser` ends it after them."""

    def __reduce_ex__(self, protocol: object) -> str:
        raise TypeError(f"cannot pickle {self.name}, because it is open for writing")

    def __repr__(self) -> str:
        return f"<gabionfs.WritableFile name={self.name!r} mode={self.mode!r}>"


class AsyncWritableFile:
    """A new binary file, which one task at a time can write. It is published under the same rules as a `WritableFile`."""

    def __init__(self, output: Output) -> None:
        self.name = url(output.path)
        self._output = output
        self._is_writing = False
        self._was_shared = False
        self._finaliser = watch(self, output)

    @property
    def closed(self) -> bool:
        return self._output.is_closed

    @property
    def entry(self) -> Entry | None:
        """The new file, once it has been published."""
        return self._output.entry

    def _check(self) -> None:
        self._output.guard.check_process()
        if self._is_writing:
            self._was_shared = True
            raise RuntimeError(f"another task is writing to {self.name}")

    async def write(self, data: Buffer, /) -> int:
        with byte_view(data) as view:
            self._check()
            self._output.note_write()
            self._is_writing = True
            try:
                await self._output.write(view)
            finally:
                self._is_writing = False
                # The file lacks the data of a write that was refused meanwhile.
                self._output.guard.has_failed |= self._was_shared
            return len(view)

    def tell(self) -> int:
        return self._output.position

    def seek(self, offset: int, whence: int = 0, /) -> int:
        self._check()
        return self._output.seek(offset, whence)

    async def commit(self) -> None:
        """Publish and close the file, even during an exception."""
        await self._output.commit()

    async def discard(self) -> None:
        """Close the file without publishing it."""
        await self._output.discard()

    @remembers_exception(lambda file: file._output.guard)
    async def close(self, *, _is_loss: bool | None = None) -> None:
        """Publish and close the file. During an exception, discard it with a warning."""
        await self._output.close(_is_loss)

    async def __aenter__(self) -> Self:
        self._output.enter_block()
        return self

    async def __aexit__(self, kind: object, error: object, traceback: object) -> None:
        await self._output.end_block(kind if error is None else error)
