"""The operations of a client, as coroutines that both the blocking and the asyncio client use."""

from .. import _native
from .._settings import Connector
from .._waiting import Waiter


class Operations:
    def __init__(self, connector: Connector, waiter: Waiter) -> None:
        self._connector = connector
        self._wait = waiter

    def _connection(self) -> _native.Connection:
        return self._connector.connection()

    def _names(self) -> _native.Names:
        return self._connector.connection().names()
