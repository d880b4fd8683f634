"""Finds the end of a Zstandard or LZ4 frame from its block headers. Python 3.11 can decompress neither format."""

from collections.abc import Callable, Generator
from typing import TypeAlias

# A layout yields the length of each field of a frame, and receives the bytes of that field.
Layout: TypeAlias = Generator[int, bytearray, None]

ZSTANDARD_MAGIC = b"\x28\xb5\x2f\xfd"
LZ4_MAGIC = b"\x04\x22\x4d\x18"

_ZSTANDARD_REPEATED_BYTE, _ZSTANDARD_RESERVED = 1, 3
_ZSTANDARD_MAX_BLOCK_BYTES = 128 << 10
_LZ4_MAX_BLOCK_BYTES = 4 << 20


def zstandard() -> Layout:
    yield len(ZSTANDARD_MAGIC)
    (flags,) = yield 1
    has_window, has_checksum = not flags & 0x20, flags & 0x04
    dictionary_bytes = (0, 1, 2, 4)[flags & 3]
    size_bytes = (0 if has_window else 1, 2, 4, 8)[flags >> 6]
    yield has_window + dictionary_bytes + size_bytes
    is_last = False
    while not is_last:
        header = int.from_bytes((yield 3), "little")
        is_last, kind, length = bool(header & 1), header >> 1 & 3, header >> 3
        if kind == _ZSTANDARD_RESERVED or length > _ZSTANDARD_MAX_BLOCK_BYTES:
            raise ValueError("invalid Zstandard block")
        yield 1 if kind == _ZSTANDARD_REPEATED_BYTE else length
    if has_checksum:
        yield 4


def lz4() -> Layout:
    yield len(LZ4_MAGIC)
    (flags,) = yield 1
    has_block_checksums, has_size, has_checksum, has_dictionary = (bool(flags & bit) for bit in (0x10, 8, 4, 1))
    # The block size and the header's checksum take one byte each.
    yield 2 + 8 * has_size + 4 * has_dictionary
    while header := int.from_bytes((yield 4), "little"):
        length = header & 0x7FFF_FFFF
        if length > _LZ4_MAX_BLOCK_BYTES:
            raise ValueError("invalid LZ4 block")
        yield length + 4 * has_block_checksums
    if has_checksum:
        yield 4


class FrameScanner:
    """Has the interface of zlib's decompressor, but produces no output."""

    def __init__(self, layout: Callable[[], Layout]) -> None:
        self.eof = False
        self.unused_data = b""
        self._fields = layout()
        self._needed = next(self._fields)
        self._buffer = bytearray()

    def decompress(self, data: bytearray) -> None:
        self._buffer += data
        try:
            while len(self._buffer) >= self._needed:
                field = self._buffer[: self._needed]
                del self._buffer[: self._needed]
                self._needed = self._fields.send(field)
        except StopIteration:
            self.eof, self.unused_data = True, bytes(self._buffer)
