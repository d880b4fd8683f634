"""The values that calls return. Times are seconds since 1970, and sizes are bytes."""

import posixpath
from dataclasses import dataclass
from stat import S_ISDIR, S_ISLNK, S_ISREG
from typing import Literal, NamedTuple


@dataclass(frozen=True, slots=True)
class Entry:
    """A file, directory or symlink. It combines the roles of `os.stat_result` and `os.DirEntry`."""

    path: str
    st_mode: int
    st_ino: int
    st_size: int
    """For a directory, this is the size of everything below it."""
    st_mtime: float
    st_ctime: float
    version: str
    """Identifies this content of this file. Pass it as `if_version`."""
    crc32: int | None
    """The `zlib.crc32` of a file's content, if the cluster knows it."""
    replicas: int
    target: str | None
    """The target of a symlink."""

    @property
    def name(self) -> str:
        return posixpath.basename(self.path)

    @property
    def kind(self) -> Literal["file", "directory", "symlink"]:
        return "file" if self.is_file() else "directory" if self.is_dir() else "symlink"

    def is_file(self) -> bool:
        return S_ISREG(self.st_mode)

    def is_dir(self) -> bool:
        return S_ISDIR(self.st_mode)

    def is_symlink(self) -> bool:
        return S_ISLNK(self.st_mode)

    def stat(self) -> "Entry":
        return self


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The content of a directory at one point in time."""

    directory: str
    name: str
    created: float
    files: int
    size: int

    @property
    def path(self) -> str:
        """The directory in which you can read the snapshot."""
        return posixpath.join(self.directory, ".snapshot", self.name)


@dataclass(frozen=True, slots=True)
class TrashEntry:
    """A file or tree that `restore` can bring back."""

    id: int
    path: str
    size: int
    removed: float


@dataclass(frozen=True, slots=True)
class Quota:
    """What a directory holds, and its own limits."""

    size: int
    entries: int
    max_size: int | None
    max_entries: int | None


class DiskUsage(NamedTuple):
    """The cluster's space for files with the default number of replicas."""

    total: int
    used: int
    free: int


@dataclass(frozen=True, slots=True)
class Progress:
    """How far a transfer has come. A sync counts twice: while it compares, and while it transfers."""

    bytes_done: int
    bytes_total: int
    files_done: int
    files_total: int


@dataclass(frozen=True, slots=True)
class TransferReport:
    """The result of an upload, download or sync. Names are relative to the tree."""

    copied: list[str]
    removed: list[str]
    unchanged: int
    size: int
    """The total size of the copied files, or 0 after a dry run."""
    notes: list[str]
    """Remarks on entries that were skipped, and on metadata that could not be preserved."""
