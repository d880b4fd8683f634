"""Files that are open only for reading."""

import io
from typing import Any, Self

from .. import _process
from .._arguments import Buffer, byte_view
from .._native import Reader
from .._settings import Connector
from .._values import Entry
from .._waiting import BLOCKING, Waiter, run
from . import CLOSED, seek_target, url

# Chunkservers send whole blocks of this size.
BLOCK_BYTES = 64 << 10


class AsyncReadableFile:
    """A binary file that one task at a time can read. It stays with its file if that is renamed or replaced."""

    def __init__(self, connector: Connector, waiter: Waiter, entry: Entry, source: Reader | str) -> None:
        self.entry = entry
        self.name = url(entry.path)
        self.size = entry.st_size
        self.closed = False
        self._connector = connector
        self._wait = waiter
        self._position = 0
        # A forked child must not touch its parent's reader, so the bookmark is taken now.
        self._bookmark = source if isinstance(source, str) else source.bookmark()
        self._readers = {} if isinstance(source, str) else {_process.current(): source}

    def _reader(self) -> Reader:
        process = _process.current()
        if process not in self._readers:
            self._readers[process] = self._connector.connection().open_bookmark(self._bookmark)
        return self._readers[process]

    async def read(self, size: int | None = -1, /) -> bytes:
        start, size = self.tell(), self.size if size is None or size < 0 else size
        data = await self._wait(self._reader().read(start, size, True), self.entry.path)
        self._position = start + len(data)
        return data

    async def readinto(self, buffer: Buffer, /) -> int:
        start = self.tell()
        with byte_view(buffer) as view:
            count = await self._wait.lending(lambda: self._reader().read_into(view, start, True), self.entry.path)
        self._position = start + count
        return count

    def seek(self, offset: int, whence: int = 0, /) -> int:
        self._position = seek_target(offset, whence, self.tell(), self.size)
        return self._position

    def tell(self) -> int:
        if self.closed:
            raise ValueError(CLOSED)
        return self._position

    async def close(self) -> None:
        self.closed = True
        self._readers.clear()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()


class _Raw(io.RawIOBase):
    mode = "rb"

    def __init__(self, file: AsyncReadableFile) -> None:
        self._file = file
        self.name = file.name
        # How many bytes the program has last asked the buffer for.
        self.wanted = 1

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer, /) -> int:
        with byte_view(buffer) as view:
            size = len(view)
            if size <= BLOCK_BYTES:
                # Filling the whole buffer after a seek would fetch a block that the program has not asked for.
                size = self.wanted + -(self._file.tell() + self.wanted) % BLOCK_BYTES
            with view[:size] as part:
                return run(self._file.readinto(part))

    def readall(self) -> bytes:
        return run(self._file.read())

    def seek(self, offset: int, whence: int = 0, /) -> int:
        return self._file.seek(offset, whence)

    def close(self) -> None:
        run(self._file.close())
        super().close()


class ReadableFile(io.BufferedReader):
    """A seekable binary file. A forked or unpickled copy reads the same file, and has its own position."""

    def __init__(self, file: AsyncReadableFile, buffer_size: int = BLOCK_BYTES) -> None:
        self._raw = _Raw(file)
        super().__init__(self._raw, buffer_size)
        self._file = file
        self.entry = file.entry
        self.size = file.size

    def read(self, size: int | None = -1, /) -> bytes:
        self._raw.wanted = size if size is not None and size > 0 else 1
        return super().read(size)

    def readinto(self, buffer: Any, /) -> int:
        self._raw.wanted = memoryview(buffer).nbytes or 1
        return super().readinto(buffer)

    def __reduce_ex__(self, protocol: object) -> tuple[Any, ...]:
        # Libraries such as xarray keep a closed file in their results. As in fsspec, its copy is open.
        return _reopen, (self._file._connector, self.entry, self._file._bookmark, 0 if self.closed else self.tell())


def _reopen(connector: Connector, entry: Entry, bookmark: str, position: int) -> ReadableFile:
    file = AsyncReadableFile(connector, BLOCKING, entry, bookmark)
    file.seek(position)
    return ReadableFile(file)
