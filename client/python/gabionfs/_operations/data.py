"""Operations that read or write without a file object."""

from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from typing import Any, Literal, overload

from .._arguments import Buffer, Path, WriteOptions, at_least, byte_view, remote, remote_file
from .._errors import Error
from .._files.attempt import Attempt
from .._native import Reader
from .._progress import ShowProgress, observer
from .._values import Entry, Progress
from . import Operations

# `write_many` takes this much from its iterator at a time.
_BATCH_FILES = 4096
_BATCH_BYTES = 64 << 20


class Data(Operations):
    async def _open(self, path: Path) -> tuple[Reader, Entry]:
        path = remote(path)
        reader, fields = await self._wait(self._connection().open(path), path)
        return reader, Entry(*fields)

    async def read_bytes(
        self, path: Path, offset: int = 0, length: int | None = None, *, progress: ShowProgress = None
    ) -> bytes:
        """Return the content of a file, or up to `length` bytes of it. A negative `offset` counts from the end."""
        path, length = remote(path), None if length is None else at_least(0, "length", length)
        content = await self._wait(self._connection().read(path, offset, length), path)
        if isinstance(content, tuple):
            reader, offset, length = content
            return await self._wait(reader.read(offset, length, False), path, progress)
        if progress:
            with observer(progress, path) as report:
                report(Progress(len(content), len(content), 1, 1))
        return content

    async def read_text(self, path: Path, encoding: str = "utf-8", errors: str = "strict") -> str:
        """Return the content of a file as text. Line endings are not translated."""
        return (await self.read_bytes(path)).decode(encoding, errors)

    async def read_versioned(self, path: Path) -> tuple[bytes, str]:
        """Return the content of a file and its version, for a later write with `if_version`."""
        reader, entry = await self._open(path)
        return await self._wait(reader.read(0, entry.st_size, False), entry.path), entry.version

    async def read_into(self, path: Path, buffer: Buffer, offset: int = 0, *, progress: ShowProgress = None) -> int:
        """Fill a buffer, such as a NumPy array. Return the number of bytes, which is smaller only if the file ends."""
        with byte_view(buffer) as view:
            reader, entry = await self._open(path)
            start = _start(entry, offset)
            return await self._wait.lending(lambda: reader.read_into(view, start, False), entry.path, progress)

    async def read_ranges(self, path: Path, ranges: Iterable[tuple[int, int]]) -> list[bytes]:
        """Read ranges of one file concurrently. Each is an offset and a length, and neighbours share a request."""
        reader, entry = await self._open(path)
        checked = [(_start(entry, offset), at_least(0, "length", length)) for offset, length in ranges]
        return await self._wait(reader.read_ranges(checked), entry.path)

    @overload
    async def read_many(
        self, paths: Iterable[Path], *, concurrency: int = 64, return_exceptions: Literal[False] = False
    ) -> list[bytes]: ...
    @overload
    async def read_many(
        self, paths: Iterable[Path], *, concurrency: int = 64, return_exceptions: bool
    ) -> Sequence[bytes | Error]: ...
    async def read_many(
        self, paths: Iterable[Path], *, concurrency: int = 64, return_exceptions: bool = False
    ) -> Sequence[bytes | Error]:
        """Read files concurrently, and return them in order. `return_exceptions` puts failures into the list."""
        if isinstance(paths, str):
            raise TypeError("read_many takes a list of paths; use read_bytes for one file")
        names, concurrency = [remote(path) for path in paths], at_least(1, "concurrency", concurrency)
        results = await self._wait(self._connection().read_many(names, concurrency, not return_exceptions))
        if results and not return_exceptions and isinstance(results[-1], Error):
            raise results[-1]
        return results

    async def iter_blocks(self, path: Path, offset: int = 0, length: int | None = None) -> AsyncGenerator[bytes, None]:
        """Yield the content of a file in pieces of up to 1 MiB, and fetch the next ones meanwhile."""
        reader, entry = await self._open(path)
        length = entry.st_size if length is None else at_least(0, "length", length)
        blocks = reader.blocks(_start(entry, offset), length)
        while (block := await self._wait(blocks.next(), entry.path)) is not None:
            yield block

    async def write_bytes(
        self,
        path: Path,
        data: Buffer,
        *,
        overwrite: bool = True,
        if_version: str | None = None,
        parents: bool = False,
        replicas: int | None = None,
        progress: ShowProgress = None,
    ) -> Entry:
        """Create or replace a file atomically.

        With `overwrite=False`, the path must be free. With `if_version`, the file must still have that version.
        `parents` creates missing directories.
        """
        path, options = remote_file(path), WriteOptions(overwrite, if_version, parents, replicas)
        with byte_view(data) as view, Attempt(self._connector, path):
            fields = await self._wait.lending(lambda: self._connection().write(path, view, options), path, progress)
        return Entry(*fields)

    async def write_text(
        self,
        path: Path,
        text: str,
        encoding: str = "utf-8",
        errors: str = "strict",
        *,
        overwrite: bool = True,
        if_version: str | None = None,
        parents: bool = False,
        replicas: int | None = None,
    ) -> Entry:
        """Encode `text`, and write it as `write_bytes` does."""
        data = str.encode(text, encoding, errors)
        return await self.write_bytes(
            path, data, overwrite=overwrite, if_version=if_version, parents=parents, replicas=replicas
        )

    async def write_many(
        self,
        files: Mapping[Any, Buffer] | Iterable[tuple[Path, Buffer]],
        *,
        concurrency: int = 64,
        overwrite: bool = True,
        parents: bool = False,
        replicas: int | None = None,
    ) -> None:
        """Write files concurrently, each atomically. The first failure stops the batch, and the finished files stay."""
        options, concurrency = WriteOptions(overwrite, None, parents, replicas), at_least(1, "concurrency", concurrency)
        for batch in _batches(files.items() if isinstance(files, Mapping) else files):
            with ExitStack() as attempts:
                for path, _ in batch:
                    attempts.enter_context(Attempt(self._connector, path))
                if failure := await self._wait(self._connection().write_many(batch, options, concurrency)):
                    raise failure

    async def append(self, path: Path, data: Buffer) -> int:
        """Append one durable record, and return its offset. A missing file is created. Many clients can append at once."""
        path = remote_file(path)
        return await self._wait(self._connection().append(path, _frozen(data)), path)


def _start(entry: Entry, offset: int) -> int:
    return offset if offset >= 0 else max(entry.st_size + offset, 0)


def _frozen(data: Buffer) -> bytes:
    if isinstance(data, bytes):
        return data
    with byte_view(data) as view:
        return view.tobytes()


def _batches(files: Iterable[tuple[Path, Buffer]]) -> Iterator[list[tuple[str, bytes]]]:
    batch: dict[str, bytes] = {}
    size = 0
    for path, data in files:
        name = remote_file(path)
        # Two writes to one path must keep their order.
        if name in batch or len(batch) == _BATCH_FILES or size >= _BATCH_BYTES:
            yield list(batch.items())
            batch, size = {}, 0
        # A generator may reuse its buffer for the next file.
        batch[name] = _frozen(data)
        size += len(batch[name])
    yield list(batch.items())
