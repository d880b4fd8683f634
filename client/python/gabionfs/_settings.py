"""The settings of a client, and its connection in the current process."""

import functools
import os
from dataclasses import dataclass, field, replace
from typing import Any

from . import _native, _process


@dataclass(frozen=True)
class Settings:
    masters: tuple[str, ...] | None
    key_file: str | None
    key: str | None = field(repr=False)
    key_env: str | None
    wait: float | None
    tls: str | None
    memory: int | None
    bandwidth: int | None
    cluster: str | None = None

    def load(self) -> _native.Settings:
        if sum(source is not None for source in (self.key_file, self.key, self.key_env)) > 1:
            raise ValueError("pass only one of key_file, key and key_env")
        for name, size in ("memory", self.memory), ("bandwidth", self.bandwidth):
            if size is not None and not (isinstance(size, int) and size >= 0):
                raise ValueError(f"{name} must be a whole number of bytes, but it is {size!r}")
        if not isinstance(self.wait, int | float | None):
            raise ValueError(f"wait must be a number of seconds, but it is {self.wait!r}")
        key = self.key
        if self.key_env is not None and not (key := os.environ.get(self.key_env)):
            # The argument is not quoted, because it might be the key itself.
            raise ValueError("the environment variable that key_env names is not set")
        return _process.current().extension().Settings(self, key)

    def resolved(self) -> "Settings":
        """Fill in the defaults, so that a worker with another environment or directory uses the same cluster."""
        masters, path, wait, tls, memory, cluster = self.load().resolved()
        key_file = None if path is None else str(path.absolute())
        located = replace(self, masters=tuple(masters), key_file=key_file, cluster=cluster)
        return replace(located, wait=wait, tls=tls, memory=memory)


class Connector:
    """Connects once in each process. It pickles as its settings."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._connections: dict[_process.Process, _native.Connection] = {}

    def connection(self) -> _native.Connection:
        process = _process.current()
        if connection := self._connections.get(process):
            return connection
        return self._connections.setdefault(process, process.extension().Connection(self.settings.load()))

    def close(self) -> None:
        self._connections.clear()

    def __deepcopy__(self, memo: object) -> "Connector":
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        if self.settings.key is not None:
            raise TypeError("cannot pickle a client that was given the key itself; connect with key_file or key_env")
        return _shared, (self.settings,)


@functools.lru_cache(maxsize=8)
def _shared(settings: Settings) -> Connector:
    """A pool of workers unpickles the client for every task, and must not open a session each time."""
    return Connector(settings)
