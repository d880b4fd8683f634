"""Keeps fsspec's helpers from presenting a failure as a missing file."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from fsspec.mapping import FSMap

from ._options import require_one_of

MISSING = (FileNotFoundError, IsADirectoryError, NotADirectoryError)
# What `on_error="omit"` leaves out. Other errors, such as an outage, say nothing about the path.
OMITTED = (*MISSING, PermissionError)


def walk_options(on_error: str | Callable[[OSError], object] | None, options: dict[str, Any]) -> dict[str, Any]:
    """Return the options for fsspec's `walk`. It drops `on_error` for subdirectories, but passes on `walk_errors`."""
    on_error = options.get("walk_errors", on_error)
    if not callable(on_error):
        require_one_of("on_error", on_error, (None, "omit", "raise"))

    def handle(error: OSError) -> None:
        if callable(on_error):
            on_error(error)
        elif on_error == "raise" or not isinstance(error, OMITTED if on_error else MISSING):
            raise error

    return options | {"on_error": handle, "walk_errors": on_error}


class Mapper(FSMap):  # type: ignore[misc]
    """Raises `KeyError` only for a key that is missing."""

    def getitems(self, keys: list[str], on_error: str = "raise") -> Any:
        if on_error != "omit":
            return super().getitems(keys, on_error)
        found = super().getitems(keys, "return")
        for value in found.values():
            if isinstance(value, Exception) and not isinstance(value, KeyError):
                raise value
        return {key: value for key, value in found.items() if not isinstance(value, KeyError)}

    def clear(self) -> None:
        with suppress(FileNotFoundError):
            self.fs.rm(self.root, recursive=True)
            self.fs.makedirs(self.root, exist_ok=True)

    def __delitem__(self, key: str) -> None:
        try:
            self.fs.rm(self._key_to_str(key))
        except self.missing_exceptions as error:
            raise KeyError(key) from error

    def __reduce__(self) -> tuple[Any, ...]:
        return Mapper, (self.root, self.fs, False, False, self.missing_exceptions)
