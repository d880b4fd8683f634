"""The modes `r+` and `a`, which change an existing file."""

from .._native import Editor
from . import BUFFER_BYTES
from .allowance import Allowance
from .output import Ending, Output
from .record import Record

_MAX_STREAM_BYTES = 64 * BUFFER_BYTES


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

    async def _finish(self, ending: Ending) -> None:
        if ending.exit_rank is not None:
            self._editor.flush_at_exit(ending.exit_rank, self.path)
        else:
            await self._flush()
            await self.wait(self._editor.close(), self.path)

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
        self._record = Record()

    async def _write(self, data: bytes | memoryview) -> None:
        if self._is_record_due():
            await self._flush_finished()
            if len(self._record.data) >= _MAX_STREAM_BYTES:
                await self._flush()
        fits = self._allowance.covers(len(data))
        if not fits:
            # The accepted writes must not be refused together with this one.
            await self._flush_finished()
        self._is_dirty = True
        self._record.data += data
        self.position = self.size
        self._advance(len(data))
        if not fits:
            await self._flush()

    def _is_record_due(self) -> bool:
        length = len(self._record.data)
        if length < BUFFER_BYTES:
            return False
        if self._record.is_compressed():
            return length >= _MAX_STREAM_BYTES
        # `print` writes a line in several calls, so a record ends after a newline if there is one soon enough.
        return self._record.data.endswith(b"\n") or length >= 4 * BUFFER_BYTES

    async def read(self, length: int) -> bytes:
        self._begin_change()
        await self._flush()
        self._end_change()
        return await super().read(length)

    async def _flush(self) -> None:
        await self._store(self._record.take_all())

    async def _flush_finished(self) -> None:
        await self._store(self._record.take_finished())

    def _drop_unfinished(self) -> bool:
        finished = self._record.take_finished()
        unfinished = self._record.take_all()
        self._record.data += finished
        return bool(unfinished)

    async def _store(self, record: bytes) -> None:
        if record:
            await self._append(record)
            self._allowance.forget_buffered()

    async def _append(self, record: bytes) -> None:
        was_at_end = self.position == self.size
        self.size = await self.wait(self._editor.append(record), self.path) + len(self._record.data)
        if was_at_end:
            self.position = self.size
