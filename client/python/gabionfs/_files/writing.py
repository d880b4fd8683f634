"""Blocking files that are open for writing.

They do their own buffering. `io.BufferedWriter` would split a record, and it cannot be closed without a flush.
"""

import io
import os
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING, BinaryIO

from .._arguments import Buffer, byte_view
from .._native import Editor
from .._values import Entry
from .._waiting import run, wait
from . import CLOSED, file_offset, seek_target, url
from .reading import BLOCK_BYTES
from .upload import BUFFER_BYTES, Guard, Upload

# `readline` copies all that `peek` returns, so a short result keeps short lines cheap.
_PEEK_BYTES = 1024


if TYPE_CHECKING:
    # Libraries ask for `IO[bytes]`. The stubs of `io` declare its own classes in the same way.
    class _Base(io.BufferedIOBase, BinaryIO): ...
else:
    _Base = io.BufferedIOBase


class WritableFile(_Base):
    """A binary file that is open for writing.

    A new file appears atomically when it is closed. An exception or garbage collection discards it instead.
    """

    name: str
    mode: str
    entry: Entry | None = None
    """The new file, once it has been published."""

    def __init__(self, path: str, mode: str, size: int = 0) -> None:
        self.name = url(path)
        self.mode = mode
        self._path = path
        self._guard = Guard(path)
        self._lock = threading.RLock()
        self._position = 0
        self._size = size
        self._cached = (0, b"")
        self._is_closed = False
        self._is_orphan = False
        self._is_seekable = True
        self._expects_text_wrapper = False
        self._flushes_each_write = False

    # Each mode implements the following steps.

    def _write(self, data: bytes | memoryview) -> None:
        """Write at the position, and leave advancing it to the caller."""
        raise NotImplementedError

    def _read(self, length: int) -> bytes:
        raise io.UnsupportedOperation("read")

    def _truncate(self, size: int) -> None:
        raise io.UnsupportedOperation("truncate")

    def _flush(self) -> None:
        """Store the buffered writes, unless that would publish a new file."""

    def _finish(self) -> None:
        self._flush()

    def _release(self) -> None:
        """Free the resources, whether or not the file was finished."""

    def _has_unsaved_data(self) -> bool:
        return True

    def _abandon(self) -> bool:
        """Close the file after its program has failed. Return whether data was discarded."""
        self.discard()
        return self._has_unsaved_data()

    def _check(self) -> None:
        if self._is_closed:
            raise ValueError(CLOSED)
        self._guard.check_writes()

    def _own_lock(self) -> "threading.RLock":
        # A child must fail before it waits for a lock that it may have inherited in the locked state.
        self._guard.check_process()
        return self._lock

    def _begin_change(self) -> None:
        """Count a change as failed until `_end_change`. An exception in between leaves the file unusable."""
        self._check()
        self._guard.has_failed, self._cached = True, (0, b"")

    def _end_change(self) -> None:
        self._guard.has_failed = False

    @property
    def closed(self) -> bool:
        return self._is_closed

    def writable(self) -> bool:
        return True

    def readable(self) -> bool:
        return "+" in self.mode

    def seekable(self) -> bool:
        # A text wrapper offers `tell` and writes a byte order mark only if the file is seekable when it is wrapped.
        return self._is_seekable or (self._expects_text_wrapper and self._position == 0)

    def write(self, data: Buffer, /) -> int:
        if isinstance(data, bytes):
            return self._write_and_advance(data)
        with byte_view(data) as view:
            return self._write_and_advance(view)

    def _write_and_advance(self, data: bytes | memoryview) -> int:
        with self._own_lock():
            self._begin_change()
            if data:
                self._write(data)
                self._position += len(data)
                self._size = max(self._size, self._position)
            if self._flushes_each_write:
                self._flush()
            self._end_change()
        return len(data)

    def flush(self) -> None:
        """Make the writes to an existing file durable. This never publishes a new file."""
        if self._guard.is_unwinding() and (self._guard.has_failed or self._guard.is_inherited()):
            # Wrappers flush when they are closed, and a second error would hide the first.
            return
        with self._own_lock():
            self._begin_change()
            self._flush()
            self._end_change()

    def truncate(self, size: int | None = None, /) -> int:
        with self._own_lock():
            size = file_offset(self._position if size is None else size)
            if self._is_seekable or size != self._size:
                self._require_seekable()
                self._begin_change()
                self._truncate(size)
                self._size = size
                self._end_change()
            return size

    def tell(self) -> int:
        if self._is_closed:
            raise ValueError(CLOSED)
        return self._position

    def seek(self, offset: int, whence: int = 0, /) -> int:
        with self._own_lock():
            self._require_seekable()
            self._position = seek_target(offset, whence, self.tell(), self._size)
            return self._position

    def _require_seekable(self) -> None:
        if not self._is_seekable:
            raise io.UnsupportedOperation(f"cannot seek in {self._path}, which is being streamed; use the mode 'w+b'")

    def _look(self, size: int | None) -> bytes:
        """Return the bytes at the position without advancing it."""
        self._check()
        if not self.readable():
            raise io.UnsupportedOperation("read")
        left = max(self._size - self._position, 0)
        size = left if size is None or size < 0 else min(size, left)
        if size >= BLOCK_BYTES:
            return self._read(size)
        start, block = self._cached
        if not start <= self._position <= start + len(block) - size:
            block = self._read(BLOCK_BYTES)
            start = self._position
            self._cached = start, block
        return block[self._position - start : self._position - start + size]

    def read(self, size: int | None = -1, /) -> bytes:
        with self._own_lock():
            data = self._look(size)
            self._position += len(data)
            return data

    def read1(self, size: int = -1, /) -> bytes:
        return self.read(BLOCK_BYTES if size < 0 else size)

    def peek(self, size: int = 0, /) -> bytes:
        with self._own_lock():
            return self._look(max(size, _PEEK_BYTES))

    def commit(self) -> None:
        """Store the data and close the file, even during an exception."""
        with self._own_lock():
            try:
                self._check()
                self._finish()
            finally:
                self.discard()

    def discard(self) -> None:
        """Close the file. A new file does not appear, and an existing one loses the writes that were not flushed."""
        if self._guard.is_inherited():
            self._is_closed = True
            return
        with self._lock:
            if not self._is_closed:
                self._is_closed = True
                self._release()

    def close(self) -> None:
        """Store the data and close the file. During an exception, discard the data with a warning.

        Wrappers and `finally` blocks call this after a failure too, without passing on the exception.
        """
        if self._is_closed:
            return
        self._is_orphan = self._is_orphan or self._guard.is_collected()
        if self._is_orphan:
            if self._abandon():
                self._guard.warn_unclosed()
        elif self._guard.is_unwinding():
            if self._abandon():
                self._guard.warn_unwinding()
        else:
            self.commit()

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        if self._is_closed:
            return
        if kind is None:
            self.commit()
        elif self._abandon():
            self._guard.warn_if_silent(error)

    def _dealloc_warn(self, wrapper: object) -> None:
        """The wrappers of `io` call this before `close` if they are being garbage collected."""
        self._is_orphan = True

    def __del__(self) -> None:
        self._is_orphan = True
        self.close()

    def __reduce_ex__(self, protocol: object) -> str:
        raise TypeError(f"cannot pickle {self.name}, because it is open for writing")

    def __repr__(self) -> str:
        return f"<gabionfs.WritableFile name={self.name!r} mode={self.mode!r}>"


class NewFile(WritableFile):
    """The modes `w` and `x`, which stream to the cluster."""

    def __init__(self, path: str, mode: str, upload: Upload) -> None:
        super().__init__(path, mode)
        self._upload = upload
        self._is_seekable = False

    def _write(self, data: bytes | memoryview) -> None:
        if not self._upload.try_buffer(data):
            run(self._upload.write(data))

    def _finish(self) -> None:
        self.entry = run(self._upload.finish())

    def _release(self) -> None:
        # The garbage collector must not wait for the masters. Dropping the upload aborts it in the background.
        if self.entry is None and not self._is_orphan:
            run(self._upload.abort())
        del self._upload


class SpooledFile(NewFile):
    """The modes `w+` and `x+`. The content stays in an unnamed local file until it is published."""

    def __init__(self, path: str, mode: str, upload: Upload, spool: int) -> None:
        super().__init__(path, mode, upload)
        # A file object would flush or seek when a forked child closes it, and so disturb the parent.
        self._spool = spool
        self._is_seekable = True

    def _write(self, data: bytes | memoryview) -> None:
        done = 0
        while done < len(data):
            done += os.pwrite(self._spool, data[done:], self._position + done)

    def _read(self, length: int) -> bytes:
        return b"".join(self._pieces(self._position, self._position + length))

    def _pieces(self, start: int, end: int) -> Iterator[bytes]:
        while piece := os.pread(self._spool, min(end - start, BUFFER_BYTES), start):
            start += len(piece)
            yield piece

    def _truncate(self, size: int) -> None:
        os.ftruncate(self._spool, size)

    def _finish(self) -> None:
        for piece in self._pieces(0, self._size):
            super()._write(piece)
        super()._finish()

    def _release(self) -> None:
        os.close(self._spool)
        super()._release()


class EditedFile(WritableFile):
    """The mode `r+`, which changes a file in place."""

    def __init__(self, path: str, mode: str, editor: Editor, size: int) -> None:
        super().__init__(path, mode, size)
        self._editor = editor
        self._is_dirty = False

    def _write(self, data: bytes | memoryview) -> None:
        self._is_dirty = True
        for done in range(0, len(data), BUFFER_BYTES):
            wait(self._editor.write(self._position + done, bytes(data[done : done + BUFFER_BYTES])), self._path)

    def _read(self, length: int) -> bytes:
        return wait(self._editor.read(self._position, length), self._path)

    def _truncate(self, size: int) -> None:
        self._flush()
        wait(self._editor.truncate(size), self._path)

    def _flush(self) -> None:
        self._size = wait(self._editor.flush(), self._path)
        self._is_dirty = False

    def _has_unsaved_data(self) -> bool:
        return self._is_dirty

    def _release(self) -> None:
        del self._editor


class AppendedFile(EditedFile):
    """The modes `a` and `a+`. Each flush appends one record, which consists of whole writes."""

    def __init__(self, path: str, mode: str, editor: Editor, size: int) -> None:
        super().__init__(path, mode, editor, size)
        self._position = size
        self._record = bytearray()

    def _write(self, data: bytes | memoryview) -> None:
        # `print` writes a line in several calls, so a record ends after a newline if there is one soon enough.
        if len(self._record) >= (1 if self._record.endswith(b"\n") else 4) * BUFFER_BYTES:
            self._flush()
        self._record += data
        self._position = self._size

    def _read(self, length: int) -> bytes:
        self.flush()
        return super()._read(length)

    def _flush(self) -> None:
        record, self._record = bytes(self._record), bytearray()
        if record:
            was_at_end = self._position == self._size
            self._size = wait(self._editor.append(record), self._path)
            if was_at_end:
                self._position = self._size

    def _abandon(self) -> bool:
        # The last lines of a log matter most after a failure.
        if self._guard.has_failed or self._guard.is_inherited():
            self.discard()
        else:
            self.commit()
        return False
