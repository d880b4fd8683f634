"""The modes `w` and `x`, in which a new file streams to the cluster and appears atomically."""

from .._native import Writer
from .._values import Entry
from .._waiting import CLEANUP_SECONDS, Waiter
from . import BUFFER_BYTES
from .attempt import Attempt
from .output import Ending, Output


class Upload(Output):
    """Collects short writes in a window, so that a small file can patch its header without a request."""

    attempt: Attempt

    def __init__(self, path: str, waiter: Waiter, writer: Writer, attempt: Attempt) -> None:
        super().__init__(path, 0, waiter)
        self.attempt = attempt
        self._writer = writer
        self._window = bytearray()
        self._window_start = 0
        self._sent_size = 0
        self._reserved_size = 0

    def _try_write(self, data: bytes | memoryview) -> bool:
        start, length = self.position - self._window_start, len(data)
        if not length or not 0 <= start < BUFFER_BYTES - length or self.position + length > self._reserved_size:
            return False
        if start > len(self._window):
            if self._window_start + len(self._window) < self._sent_size:
                return False
            self._window += bytes(start - len(self._window))
        self._window[start : start + length] = data
        self._advance(length)
        return True

    async def _write(self, data: bytes | memoryview) -> None:
        await self._reserve(self.position + len(data))
        if not self._try_write(data):
            await self._send_window()
            if not self._try_write(data):
                await self._send(self.position, data)
                self._advance(len(data))
                self._window_start = self.position

    async def _reserve(self, size: int) -> None:
        if size > self._reserved_size:
            self._reserved_size = await self.wait(self._writer.reserve(size), self.path)

    async def _send(self, offset: int, data: bytes | bytearray | memoryview) -> None:
        await self.wait.lending(lambda: self._writer.write(offset, data), self.path)
        self._sent_size = max(self._sent_size, offset + len(data))

    async def _send_window(self) -> None:
        if self._window:
            await self._send(self._window_start, self._window)
        self._window, self._window_start = bytearray(), self.position

    async def read(self, length: int) -> bytes:
        length = max(min(length, self.size - self.position), 0)
        start = self.position - self._window_start
        buffered = self._window[max(start, 0) : max(start + length, 0)]
        if len(buffered) == length:
            return bytes(buffered)
        self._begin_change()
        data = bytearray(await self.wait(self._writer.read(self.position, length), self.path)).ljust(length, b"\0")
        self._end_change()
        data[max(-start, 0) : max(-start, 0) + len(buffered)] = buffered
        return bytes(data)

    async def _truncate(self, size: int) -> None:
        await self._reserve(size)
        del self._window[max(size - self._window_start, 0) :]
        if size < self._sent_size:
            await self.wait(self._writer.truncate(size), self.path)
            self._sent_size = size

    async def _finish(self, ending: Ending) -> None:
        await self._send_window()
        if self.size > self._sent_size:
            await self.wait(self._writer.truncate(self.size), self.path)
        terms = ending.is_forgotten, self.attempt.predecessor()
        if ending.exit_rank is not None:
            self._writer.finish_at_exit(ending.exit_rank, *terms)
        elif fields := await self.wait(self._writer.finish(*terms), self.path):
            self.entry = Entry(*fields)
            self.attempt.succeed(self.entry.version)

    async def _release(self) -> None:
        self._window = bytearray()
        if self.entry is None:
            # A failure does not matter, because the upload also ends when its lease does.
            await self.wait.ended(self._writer.abort(), CLEANUP_SECONDS)
