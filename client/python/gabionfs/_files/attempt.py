"""Orders the writes of this process to each path, so that a forgotten file does not replace a newer one."""

import itertools
import posixpath
import weakref

from .._errors import Error
from .._exit import program
from .._settings import Connector
from .._waiting import wait


class _Target:
    newest_success = 0
    version: str | None = None


_numbers = itertools.count(1)
_targets: weakref.WeakValueDictionary[object, _Target] = weakref.WeakValueDictionary()


class Attempt:
    """An attempt to create or replace a file. As a context manager, it succeeds if its block does."""

    def __init__(self, connector: Connector, path: str) -> None:
        self.key = frozenset(connector.settings.masters or ()), posixpath.normpath(path.lstrip("/"))
        self._connector, self._path = connector, path
        self._target = _targets.setdefault(self.key, _Target())
        self._number = next(_numbers)
        self._version_before = self._target.version
        program().note_attempt(self.key)

    def is_superseded(self) -> bool:
        return self._target.newest_success > self._number

    def may_replace(self) -> bool:
        try:
            wait(self._connector.connection().names().stat(self._path, True), self._path)
        except Error as error:
            return not isinstance(error, FileNotFoundError)
        return True

    def predecessor(self) -> str | None:
        """Return the version that another file of this process has published since this attempt began.

        A loop that assigns each new file to the same variable publishes one file just after it has opened the next.
        """
        return None if self._target.version == self._version_before else self._target.version

    def succeed(self, version: str | None = None) -> None:
        self._target.newest_success = max(self._target.newest_success, self._number)
        self._target.version = version
        program().note_success(self.key)

    def postpone(self, rank: int) -> None:
        """Let a forgotten file supersede the older ones while it waits for the exit status."""
        self.succeed(self._target.version)
        program().note_forgotten(rank, self.key)

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        if kind is None:
            self.succeed()
