"""The blocking client."""

import functools
import os
import sys
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable, Iterator, Sequence
from typing import Any, Concatenate, Literal, ParamSpec, Self, TypeVar, overload

from ._aio import AsyncClient
from ._arguments import LocalPath, Path, remote
from ._errors import Error
from ._files.opening import Mode, TextFile, TextMode, WriteMode, open_binary, open_text
from ._files.reading import ReadableFile
from ._files.writing import WritableFile
from ._settings import Connector, Settings
from ._waiting import BLOCKING, IN_LOOP, run

P = ParamSpec("P")
T = TypeVar("T")


class Results(Iterator[T]):
    """An iterator that also works in `with`, as the one of `os.scandir` does."""

    def __init__(self, generator: AsyncGenerator[T, None]) -> None:
        self._generator = generator

    def __next__(self) -> T:
        # A running event loop would adopt the generator, and end it early when the loop closes.
        hooks = sys.get_asyncgen_hooks()
        try:
            sys.set_asyncgen_hooks(None, None)
            return run(self._generator.asend(None))
        except StopAsyncIteration:
            raise StopIteration from None
        finally:
            sys.set_asyncgen_hooks(*hooks)

    def close(self) -> None:
        run(self._generator.aclose())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def _blocking(
    operation: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Client", P], T]:
    @functools.wraps(operation)
    def method(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run(operation(self._operations, *args, **kwargs))

    return method


def _iterating(
    operation: Callable[Concatenate[AsyncClient, P], AsyncGenerator[T, None]],
) -> Callable[Concatenate["Client", P], Results[T]]:
    @functools.wraps(operation)
    def method(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> Results[T]:
        return Results(operation(self._operations, *args, **kwargs))

    return method


class Client:
    """A client of one cluster. You can share it between threads, use it after `fork`, and pickle it.

    It takes the same arguments as `connect`, but connects only when it is first used.
    """

    aio: AsyncClient
    """The same client for asyncio."""

    def __init__(
        self,
        masters: str | Sequence[str] | None = None,
        *,
        key_file: LocalPath | None = None,
        key: str | None = None,
        key_env: str | None = None,
        wait: float | None = None,
        tls: Literal["auto", "require"] | None = None,
        memory: int | None = None,
        bandwidth: int | None = None,
    ) -> None:
        if isinstance(masters, str):
            masters = masters.split(",")
        addresses = None if masters is None else tuple(filter(None, map(str.strip, masters)))
        path = None if key_file is None else os.path.expanduser(key_file)
        self._connector = Connector(Settings(addresses, path, key, key_env, wait, tls, memory, bandwidth).resolved())
        self._operations = AsyncClient(self._connector, BLOCKING)
        self.aio = AsyncClient(self._connector, IN_LOOP)

    def close(self) -> None:
        """Close the connections once the open files are done with them. A later call connects again."""
        self._connector.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<gabionfs.Client masters={self._connector.settings.masters}>"

    @overload
    def open(
        self,
        path: Path,
        mode: TextMode = "r",
        buffering: int = -1,
        encoding: str | None = None,
        errors: str | None = None,
        newline: str | None = None,
        *,
        if_version: str | None = None,
        parents: bool = False,
        replicas: int | None = None,
    ) -> TextFile: ...
    @overload
    def open(self, path: Path, mode: Literal["rb"], buffering: int = -1) -> ReadableFile: ...
    @overload
    def open(
        self,
        path: Path,
        mode: WriteMode,
        buffering: int = -1,
        *,
        if_version: str | None = None,
        parents: bool = False,
        replicas: int | None = None,
    ) -> WritableFile: ...
    @overload
    def open(
        self,
        path: Path,
        mode: str,
        buffering: int = -1,
        encoding: str | None = None,
        errors: str | None = None,
        newline: str | None = None,
        *,
        if_version: str | None = None,
        parents: bool = False,
        replicas: int | None = None,
    ) -> Any: ...
    def open(
        self,
        path: Path,
        mode: str = "r",
        buffering: int = -1,
        encoding: str | None = None,
        errors: str | None = None,
        newline: str | None = None,
        *,
        if_version: str | None = None,
        parents: bool = False,
        replicas: int | None = None,
    ) -> Any:
        """Open a file as the built-in `open` does. The default encoding is UTF-8.

        With `w` and `x`, the file appears atomically when it is closed, and an exception discards it. The last three
        arguments work as in `write_bytes`.
        """
        parsed = Mode(mode, if_version, parents, replicas)
        if not parsed.is_binary:
            return open_text(self._connector, remote(path), parsed, buffering, encoding, errors, newline)
        if (encoding, errors, newline) != (None, None, None):
            raise ValueError("binary mode doesn't take an encoding, errors or newline argument")
        return open_binary(self._connector, remote(path), parsed, buffering)

    @overload
    def read_many(
        self, paths: Iterable[Path], *, concurrency: int = 64, return_exceptions: Literal[False] = False
    ) -> list[bytes]: ...
    @overload
    def read_many(
        self, paths: Iterable[Path], *, concurrency: int = 64, return_exceptions: bool
    ) -> Sequence[bytes | Error]: ...
    def read_many(
        self, paths: Iterable[Path], *, concurrency: int = 64, return_exceptions: bool = False
    ) -> Sequence[bytes | Error]:
        """Read files concurrently, and return them in order. `return_exceptions` puts failures into the list."""
        return run(self._operations.read_many(paths, concurrency=concurrency, return_exceptions=return_exceptions))

    stat = _blocking(AsyncClient.stat)
    lstat = _blocking(AsyncClient.lstat)
    exists = _blocking(AsyncClient.exists)
    isfile = _blocking(AsyncClient.isfile)
    isdir = _blocking(AsyncClient.isdir)
    islink = _blocking(AsyncClient.islink)
    getsize = _blocking(AsyncClient.getsize)
    realpath = _blocking(AsyncClient.realpath)
    listdir = _blocking(AsyncClient.listdir)
    scandir = _iterating(AsyncClient.scandir)
    find = _iterating(AsyncClient.find)
    walk = _iterating(AsyncClient.walk)
    mkdir = _blocking(AsyncClient.mkdir)
    makedirs = _blocking(AsyncClient.makedirs)
    rename = _blocking(AsyncClient.rename)
    replace = _blocking(AsyncClient.replace)
    move = _blocking(AsyncClient.move)
    remove = _blocking(AsyncClient.remove)
    unlink = _blocking(AsyncClient.unlink)
    rmdir = _blocking(AsyncClient.rmdir)
    rmtree = _blocking(AsyncClient.rmtree)
    copyfile = _blocking(AsyncClient.copyfile)
    copy = _blocking(AsyncClient.copy)
    copytree = _blocking(AsyncClient.copytree)
    symlink = _blocking(AsyncClient.symlink)
    readlink = _blocking(AsyncClient.readlink)
    chmod = _blocking(AsyncClient.chmod)
    utime = _blocking(AsyncClient.utime)
    truncate = _blocking(AsyncClient.truncate)
    disk_usage = _blocking(AsyncClient.disk_usage)
    create_snapshot = _blocking(AsyncClient.create_snapshot)
    snapshots = _blocking(AsyncClient.snapshots)
    remove_snapshot = _blocking(AsyncClient.remove_snapshot)
    quota = _blocking(AsyncClient.quota)
    set_quota = _blocking(AsyncClient.set_quota)
    remove_quota = _blocking(AsyncClient.remove_quota)
    trash = _blocking(AsyncClient.trash)
    restore = _blocking(AsyncClient.restore)
    read_bytes = _blocking(AsyncClient.read_bytes)
    read_text = _blocking(AsyncClient.read_text)
    read_versioned = _blocking(AsyncClient.read_versioned)
    read_into = _blocking(AsyncClient.read_into)
    read_ranges = _blocking(AsyncClient.read_ranges)
    iter_blocks = _iterating(AsyncClient.iter_blocks)
    write_bytes = _blocking(AsyncClient.write_bytes)
    write_text = _blocking(AsyncClient.write_text)
    write_many = _blocking(AsyncClient.write_many)
    append = _blocking(AsyncClient.append)
    upload = _blocking(AsyncClient.upload)
    download = _blocking(AsyncClient.download)
    sync = _blocking(AsyncClient.sync)


def connect(
    masters: str | Sequence[str] | None = None,
    *,
    key_file: LocalPath | None = None,
    key: str | None = None,
    key_env: str | None = None,
    wait: float | None = None,
    tls: Literal["auto", "require"] | None = None,
    memory: int | None = None,
    bandwidth: int | None = None,
) -> Client:
    """Connect to a cluster. Settings that you leave out come from the same places as for the `gabion` command.

    Args:
        masters: Addresses of the form `host:port`.
        key_file: The path of your key file.
        key: The content of a key file. Such a client cannot be pickled.
        key_env: The name of an environment variable that has the content of a key file.
        wait: For how many seconds a call retries while the cluster is unavailable.
        tls: With "require", the client refuses a cluster without TLS.
        memory: The limit for the buffers of all transfers, in bytes.
        bandwidth: The limit for all transfers of one process, in bytes per second.
    """
    client = Client(
        masters, key_file=key_file, key=key, key_env=key_env, wait=wait, tls=tls, memory=memory, bandwidth=bandwidth
    )
    run(BLOCKING(client._connector.connection().open_session()))
    return client
