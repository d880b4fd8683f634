"""The modes `r+` and `a`, which change an existing file."""

from .._native import Editor
from . import BUFFER_BYTES
from .allowance import Allowance
from .output import Output

# The first bytes of a stream from gzip, bzip2, xz, Zstandard and LZ4.
_COMPRESSED = (b"\x1f\x8b\x08", b"BZh", b"\xfd7zXZ", b"\x28\xb5\x2f\xfd", b"\x04\x22\x4d\x18")


class Edit(Output):
    def __init__(self, path: str, editor: Editor, size: int) -> None:
        super().__init__(path, size)
        self._editor = editor
        self._allowance = Allowance(editor)
        self._is_dirty = False

    async def _write(self, data: bytes | memoryview) -> None:
        self._is_dirty = True
        await self._buffer(data)
        growth = self.position + len(data) - self.size
        self._advance(len(data))
        if not self._allowance.covers(growth):
            await self._flush()

    async def _buffer(self, data: bytes | memoryview) -> None:
        for done in range(0, len(data), BUFFER_BYTES):
            piece = bytes(data[done : done + BUFFER_BYTES])
            await self.wait(self._editor.write(self.position + done, piece), self.path)

    async def read(self, length: int) -> bytes:
        return await self.wait(self._editor.read(self.position, length), self.path)

    async def _truncate(self, size: int) -> None:
        await self._flush()
        await self.wait(self._editor.truncate(size), self.path)

    async def _flush(self) -> None:
        self.size = await self.wait(self._editor.flush(), self.path)
        self._is_dirty = False
        self._allowance.forget_buffered()

    def _has_unsaved_data(self) -> bool:
        return self._is_dirty

    async def _release(self) -> None:
        self._allowance.forget_buffered()
        del self._editor, self._allowance


class Log(Edit):
    """Each flush appends one record, which consists of whole writes."""

    is_log = True

    def __init__(self, path: str, editor: Editor, size: int) -> None:
        super().__init__(path, editor, size)
        self.position = size
        self._record = bytearray()

    async def _buffer(self, data: bytes | memoryview) -> None:
        if len(self._record) >= BUFFER_BYTES and self._is_record_due():
            await self._flush()
        self._record += data
        self.position = self.size

    def _is_record_due(self) -> bool:
        # If only a part of a compressed stream is stored, nothing after it can be read.
        if self._record.startswith(_COMPRESSED):
            return len(self._record) >= 64 * BUFFER_BYTES
        # `print` writes a line in several calls, so a record ends after a newline if there is one soon enough.
        return self._record.endswith(b"\n") or len(self._record) >= 4 * BUFFER_BYTES

    async def read(self, length: int) -> bytes:
        await self.flush()
        return await super().read(length)

    async def _flush(self) -> None:
        record, self._record = bytes(self._record), bytearray()
        if record:
            await self._append(record)
            self._allowance.forget_buffered()

    async def _append(self, record: bytes) -> None:
        was_at_end = self.position == self.size
        self.size = await self.wait(self._editor.append(record), self.path)
        if was_at_end:
            self.position = self.size
