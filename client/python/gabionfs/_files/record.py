"""The buffer of a log. It finds the ends of compressed streams, because nothing after half a stream can be read."""

import functools
import zlib
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from . import BUFFER_BYTES, frames

_GZIP = b"\x1f\x8b\x08"
_DECOMPRESSORS: dict[bytes, Callable[[], Any]] = {
    _GZIP: functools.partial(zlib.decompressobj, 31),
    frames.ZSTANDARD_MAGIC: functools.partial(frames.FrameScanner, frames.zstandard),
    frames.LZ4_MAGIC: functools.partial(frames.FrameScanner, frames.lz4),
}
_INVALID: list[type[Exception]] = [zlib.error, OSError, ValueError]
# Some builds of Python lack these modules.
with suppress(ImportError):
    import bz2

    _DECOMPRESSORS[b"BZh"] = bz2.BZ2Decompressor
with suppress(ImportError):
    import lzma

    _DECOMPRESSORS[b"\xfd7zXZ"] = lzma.LZMADecompressor
    _INVALID.append(lzma.LZMAError)

# This bounds the output of zlib, which is at most about a thousand times its input.
_PIECE_BYTES = 4096


class Record:
    def __init__(self) -> None:
        self.data = bytearray()
        self._decompressor: Any = None
        self._stream_start = 0
        self._scanned = 0

    def is_compressed(self) -> bool:
        return self.data.startswith(tuple(_DECOMPRESSORS))

    def take_all(self) -> bytes:
        data, self.data = bytes(self.data), bytearray()
        self._decompressor, self._stream_start, self._scanned = None, 0, 0
        return data

    def take_finished(self) -> bytes:
        """Remove and return everything but an unfinished stream."""
        try:
            if not self._ends_inside_stream():
                return self.take_all()
        except tuple(_INVALID):
            return self.take_all()
        data = bytes(self.data[: self._stream_start])
        del self.data[: len(data)]
        self._stream_start, self._scanned = 0, self._scanned - len(data)
        return data

    def _ends_inside_stream(self) -> bool:
        while piece := self.data[self._scanned : self._scanned + _PIECE_BYTES]:
            if self._decompressor is None:
                magic = next(filter(piece.startswith, _DECOMPRESSORS), None)
                if magic is None:
                    # The module `gzip` writes these two bytes separately.
                    return piece == _GZIP[:2]
                self._decompressor = _DECOMPRESSORS[magic]()
            _feed(self._decompressor, piece)
            self._scanned += len(piece) - len(self._decompressor.unused_data)
            if self._decompressor.eof:
                self._decompressor, self._stream_start = None, self._scanned
        return self._decompressor is not None


def _feed(decompressor: Any, piece: bytearray) -> None:
    if hasattr(decompressor, "needs_input"):
        output = decompressor.decompress(piece, BUFFER_BYTES)
        while output and not decompressor.eof:
            output = decompressor.decompress(b"", BUFFER_BYTES)
    else:
        decompressor.decompress(piece)
