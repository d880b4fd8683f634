"""File objects: `opening` chooses the class for a mode, and `output` decides whether written data is kept."""

import errno
import operator
import os

CLOSED = "I/O operation on closed file"
# Short writes are collected up to this size.
BUFFER_BYTES = 1 << 20


def seek_target(offset: int, whence: int, position: int, size: int) -> int:
    bases = {os.SEEK_SET: 0, os.SEEK_CUR: position, os.SEEK_END: size}
    if whence not in bases:
        raise ValueError(f"whence value {whence} unsupported")
    return file_offset(bases[whence] + operator.index(offset))


def file_offset(offset: int) -> int:
    if not 0 <= offset < 1 << 63:
        raise OSError(errno.EINVAL, f"{offset} is not a valid position in a file")
    return operator.index(offset)


def url(path: str) -> str:
    """Return the `name` of a file object. Some libraries open that name themselves, and must not find a local file."""
    return f"gabion://{path}"
