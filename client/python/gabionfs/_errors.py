"""The exceptions. Each is an `Error`, and also the built-in exception that a local file system would raise."""

import builtins
import errno
from collections.abc import Sequence


class Error(OSError):
    """A failure of Gabion."""

    code: str = "INTERNAL"
    """Gabion's name for the condition, such as `NOT_FOUND`."""
    advice: str | None = None
    """What you can do about it."""
    report: str = ""
    """The text that the command line would print, including the servers that were tried."""

    def __str__(self) -> str:
        if self.strerror is None:
            return super().__str__()
        return f"[{self.code}] {self.strerror}" + (f"\nhelp: {self.advice}" if self.advice else "")


class PreconditionError(Error):
    """The file does not have the version that `if_version` requires. Nothing was changed."""


class OutcomeUnknownError(Error):
    """No master confirmed the change, but it may have been made. Check before you repeat it."""


class UnavailableError(Error, ConnectionError):
    """The cluster could not serve the call before the client's `wait` was over."""


class TransferError(Error):
    """Several entries of a transfer failed. The other attributes describe the first failure."""

    failures: Sequence[Error] = ()


class FileNotFoundError(Error, builtins.FileNotFoundError): ...


class FileExistsError(Error, builtins.FileExistsError): ...


class IsADirectoryError(Error, builtins.IsADirectoryError): ...


class NotADirectoryError(Error, builtins.NotADirectoryError): ...


class PermissionError(Error, builtins.PermissionError): ...


class TimeoutError(UnavailableError, builtins.TimeoutError): ...


_BY_ERRNO: dict[int, type[Error]] = {
    errno.ENOENT: FileNotFoundError,
    errno.EEXIST: FileExistsError,
    errno.EISDIR: IsADirectoryError,
    errno.ENOTDIR: NotADirectoryError,
    errno.EACCES: PermissionError,
    errno.EPERM: PermissionError,
}
_BY_CODE: dict[str, type[Error]] = {
    "PRECONDITION_FAILED": PreconditionError,
    "OUTCOME_UNKNOWN": OutcomeUnknownError,
    "TIMEOUT": TimeoutError,
    **dict.fromkeys(["UNREACHABLE", "NO_LEADER", "NO_QUORUM", "TOO_FEW_SERVERS", "BUSY"], UnavailableError),
}


def build(number: int, message: str, path: str | None, code: str, advice: str | None = None, report: str = "") -> Error:
    """Return the exception for a failure. The extension calls this too."""
    kind = _BY_CODE.get(code) or _BY_ERRNO.get(number, Error)
    error = kind(number, message, path)
    error.code, error.advice = code, advice
    error.report = report or str(error)
    return error


def combine(failures: Sequence[Error]) -> Error:
    """Return one exception for the failures of a transfer."""
    first = failures[0]
    if len(failures) == 1:
        return first
    error = TransferError(first.errno, f"{len(failures)} entries failed; the first: {first.strerror}", first.filename)
    error.code, error.advice, error.report, error.failures = first.code, first.advice, first.report, failures
    return error
