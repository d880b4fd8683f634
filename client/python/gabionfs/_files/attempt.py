"""Orders the writes of this process to each path, so that a forgotten file does not replace a newer one."""

import itertools
import posixpath
import weakref

from .._settings import Connector


class _Target:
    newest_success = 0


_numbers = itertools.count(1)
_targets: weakref.WeakValueDictionary[object, _Target] = weakref.WeakValueDictionary()


class Attempt:
    """An attempt to create or replace a file. As a context manager, it succeeds if its block does."""

    def __init__(self, connector: Connector, path: str) -> None:
        key = frozenset(connector.settings.masters or ()), posixpath.normpath(path.lstrip("/"))
        self._target = _targets.setdefault(key, _Target())
        self._number = next(_numbers)

    def is_superseded(self) -> bool:
        return self._target.newest_success > self._number

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        if kind is None:
            self._target.newest_success = max(self._target.newest_success, self._number)
