"""Checks arguments, and brings them into the form that the extension takes."""

import errno
import operator
import os
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

from ._errors import build
from ._exit import program
from ._values import Entry

LocalPath: TypeAlias = str | os.PathLike[str]
Path: TypeAlias = LocalPath | Entry
SCHEME = "gabion:"


class _Buffer(Protocol):
    def __buffer__(self, flags: int, /) -> memoryview: ...


class _Array(Protocol):
    """NumPy's stubs declare no buffer before Python 3.12."""

    @property
    def __array_interface__(self) -> dict[str, Any]: ...


Buffer: TypeAlias = _Buffer | _Array


@dataclass(slots=True)
class WriteOptions:
    overwrite: bool
    if_version: str | None
    parents: bool
    replicas: int | None
    source_mode: int | None = None
    """The mode of the file that this one is a copy of."""

    def __post_init__(self) -> None:
        self.overwrite, self.parents = bool(self.overwrite), bool(self.parents)
        if self.replicas is not None and self.replicas not in range(256):
            raise ValueError(f"{self.replicas!r} is not a valid number of replicas")
        if not isinstance(self.if_version, str | None):
            raise TypeError("if_version must be the text that Entry.version or read_versioned gave you")
        if self.if_version is not None and not self.overwrite:
            raise ValueError("if_version applies only when a file is replaced")


@dataclass(slots=True)
class TransferOptions:
    is_upload: bool
    arguments: tuple[str, str]
    exclude: list[str]
    preserve: bool
    overwrite: bool = True
    resume: bool = False
    parents: bool = False
    is_sync: bool = False
    delete: bool = False
    force: bool = False
    dry_run: bool = False


def remote(path: Path) -> str:
    """Return a path in the cluster as text, without the scheme of a URL.

    Every operation passes its paths through here, so this also stores the closed files that it must be able to see.
    """
    if not isinstance(path, str):
        path = path.path if isinstance(path, Entry) else os.fsdecode(path)
    path = utf8("/" + path.removeprefix(SCHEME).lstrip("/") if path.startswith(SCHEME) else path)
    program().store_closed(path)
    return path


def remote_file(path: Path) -> str:
    """Return the path of a file that is about to be written. The library would ignore a slash at its end."""
    path = remote(path)
    if path.endswith("/"):
        message = f"cannot write {path}: a path that ends in a slash names a directory"
        raise build(errno.EISDIR, message, path, "IS_DIRECTORY", "add a file name, or remove the slash")
    return path


def utf8(name: str) -> str:
    """Return `name`, unless it has the surrogates by which Python represents bytes that it could not decode."""
    try:
        str.encode(name)
    except UnicodeEncodeError:
        message = f"cannot use the name {name!r}: it is not valid UTF-8"
        advice = "choose another name, or decode this one with the encoding that it was written in"
        raise build(errno.EILSEQ, message, name, "INVALID_ARGUMENT", advice) from None
    return name


def at_least(minimum: int, name: str, value: int) -> int:
    value = operator.index(value)
    if value < minimum:
        raise ValueError(f"{name} must be at least {minimum}, but it is {value}")
    return value


def byte_view(buffer: Buffer) -> memoryview:
    """Return the memory of `buffer` as a flat view. Use it in `with`, so that a traceback does not pin the buffer."""
    with memoryview(buffer) as view:  # type: ignore[arg-type]
        if not view.c_contiguous:
            raise BufferError("the buffer is not C-contiguous")
        # The names of a structure's fields stand between colons.
        if "O" in view.format and "O" in "".join(view.format.split(":")[::2]):
            raise TypeError("the buffer holds Python objects instead of data")
        return view.cast("B") if view.nbytes else memoryview(bytearray())
