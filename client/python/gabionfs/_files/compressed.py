"""Compresses the data of a writable file, for fsspec's option `compression`."""

import io
from collections.abc import Callable
from typing import Any, TypeAlias

from .._native import Editor
from .in_place import Log
from .output import Ending, Output

Compressor: TypeAlias = Callable[..., Any]


class _Sink(io.RawIOBase):
    """Collects the output of a compressor."""

    def __init__(self) -> None:
        self._pieces: list[bytes] = []

    def writable(self) -> bool:
        return True

    def write(self, data: Any, /) -> int:
        self._pieces.append(bytes(data))
        return len(data)

    def take(self) -> bytes:
        pieces, self._pieces = self._pieces, []
        return b"".join(pieces)

    def close(self) -> None:
        """Stay open, because the compressor's finaliser may still write a trailer."""


class CompressedUpload(Output):
    is_seekable = False

    def __init__(self, upload: Output, compressor: Compressor) -> None:
        super().__init__(upload.path)
        self.attempt = upload.attempt
        self._upload = upload
        self._sink = _Sink()
        self._stream = compressor(self._sink, mode="w")

    async def _write(self, data: bytes | memoryview) -> None:
        self._stream.write(data)
        await self._upload.write(self._sink.take())
        self._advance(len(data))

    async def _complete(self) -> None:
        self._stream.close()
        await self._upload.write(self._sink.take())

    async def _finish(self, ending: Ending) -> None:
        await self._complete()
        await self._upload._finish(ending)
        self.entry = self._upload.entry

    async def _release(self) -> None:
        await self._upload.discard()
        self._stream.close()


class CompressedLog(Log):
    """Each record is a complete stream, so the log stays readable whenever a writer fails or others append."""

    is_seekable = False

    def __init__(self, path: str, editor: Editor, size: int, compressor: Compressor) -> None:
        super().__init__(path, editor, size)
        self._compressor = compressor

    async def _flush_finished(self) -> None:
        await self._flush()

    def _drop_unfinished(self) -> bool:
        return False

    async def _append(self, record: bytes) -> None:
        sink = _Sink()
        stream = self._compressor(sink, mode="w")
        stream.write(record)
        stream.close()
        await self.wait(self._editor.append(sink.take()), self.path)

    async def _finish(self, ending: Ending) -> None:
        # Most formats do not allow an empty file.
        await (self._flush() if self.size else self._append(b""))
