"""The Python client of Gabion, a distributed file system.

Call `connect` to get a `Client`. Its methods are named as in `os` and `shutil`, and `Client.aio` has them for asyncio.
"""

from . import _processor  # noqa: F401 (it must run before the extension is imported)
from ._aio import AsyncClient
from ._client import Client, connect
from ._errors import Error, OutcomeUnknownError, PreconditionError, TransferError, UnavailableError
from ._files.guard import DiscardedFileWarning
from ._files.opening import TextFile
from ._files.reading import AsyncReadableFile, ReadableFile
from ._files.writing import AsyncWritableFile, WritableFile
from ._native import VERSION as _VERSION
from ._values import DiskUsage, Entry, Progress, Quota, Snapshot, TransferReport, TrashEntry

__version__ = _VERSION
__all__ = [
    "AsyncClient",
    "AsyncReadableFile",
    "AsyncWritableFile",
    "Client",
    "DiscardedFileWarning",
    "DiskUsage",
    "Entry",
    "Error",
    "OutcomeUnknownError",
    "PreconditionError",
    "Progress",
    "Quota",
    "ReadableFile",
    "Snapshot",
    "TextFile",
    "TransferError",
    "TransferReport",
    "TrashEntry",
    "UnavailableError",
    "WritableFile",
    "connect",
]
