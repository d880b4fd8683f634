"""The client for asyncio."""

from collections.abc import Coroutine, Generator
from typing import Any, Generic, Literal, TypeVar, overload

from ._arguments import Path, remote
from ._files.opening import Mode, start_reading, start_upload
from ._files.reading import AsyncReadableFile
from ._files.writing import AsyncWritableFile
from ._operations.data import Data
from ._operations.names import Names
from ._operations.transfers import Transfers

F = TypeVar("F", bound=AsyncReadableFile | AsyncWritableFile)


class Opening(Generic[F]):
    """A file that is being opened. Await it, or use it in `async with`."""

    def __init__(self, opening: Coroutine[Any, Any, F]) -> None:
        self._opening = opening

    def __await__(self) -> Generator[Any, None, F]:
        return self._opening.__await__()

    async def __aenter__(self) -> F:
        self._file = await self._opening
        await self._file.__aenter__()
        return self._file

    async def __aexit__(self, *exception: object) -> None:
        await self._file.__aexit__(*exception)


class AsyncClient(Names, Data, Transfers):
    """The methods of `Client` as coroutines. Get it from `Client.aio`. It works in any number of event loops."""

    @overload
    def open(self, path: Path, mode: Literal["rb"]) -> Opening[AsyncReadableFile]: ...
    @overload
    def open(
        self,
        path: Path,
        mode: Literal["wb", "xb"],
        *,
        if_version: str | None = None,
        parents: bool = False,
        replicas: int | None = None,
    ) -> Opening[AsyncWritableFile]: ...
    def open(
        self,
        path: Path,
        mode: str,
        *,
        if_version: str | None = None,
        parents: bool = False,
        replicas: int | None = None,
    ) -> Opening[Any]:
        """Open a binary file for reading, or create one."""
        if mode not in ("rb", "wb", "xb"):
            raise ValueError(
                "asyncio files have the modes 'rb', 'wb' and 'xb'; see also read_text, write_text and append"
            )
        parsed = Mode(mode, if_version, parents, replicas)
        if mode == "rb":
            return Opening(start_reading(self._connector, self._wait, remote(path)))
        return Opening(self._create(remote(path), parsed))

    async def _create(self, path: str, mode: Mode) -> AsyncWritableFile:
        return AsyncWritableFile(await start_upload(self._connector, self._wait, path, mode))
