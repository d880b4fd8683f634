"""Checks arguments, and brings them into the form that the extension takes."""

import operator
import os
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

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
    """Return a path in the cluster as text, without the scheme of a URL."""
    if not isinstance(path, str):
        path = path.path if isinstance(path, Entry) else os.fsdecode(path)
    return "/" + path.removeprefix(SCHEME).lstrip("/") if path.startswith(SCHEME) else path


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
