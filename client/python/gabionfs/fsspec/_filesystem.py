"""Maps fsspec's operations to those of the client."""

import asyncio
import inspect
import os
import posixpath
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from glob import has_magic
from typing import Any, TypeAlias

from fsspec.asyn import AsyncFileSystem, get_loop
from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.compression import compr
from fsspec.core import get_compression
from fsspec.implementations.local import make_path_posix
from fsspec.utils import isfilelike, stringify_path

from .. import Client, Entry, Error, Progress
from .._arguments import Buffer, remote
from .._files.opening import TextFile
from ._blocking import blocking, end_with_call
from ._layered import LayeredFile

Info: TypeAlias = dict[str, Any]
Bound: TypeAlias = int | None

_CLIENT_OPTIONS = frozenset(inspect.signature(Client).parameters)
_WRITE_OPTIONS = ("if_version", "replicas")
_TEXT_OPTIONS = ("encoding", "errors", "newline")


class _Environment:
    """The variables that choose the cluster. fsspec must not return a cached instance after they have changed."""

    def __get__(self, instance: object, owner: type) -> list[str | None]:
        return [os.environ.get(name) for name in ("GABION_MASTERS", "GABION_KEY_FILE", "GABION_TLS")]


class GabionFileSystem(AsyncFileSystem):  # type: ignore[misc]
    """A Gabion cluster. `gabion://a/b` and `gabion:///a/b` both mean the path `/a/b`.

    It takes the keyword arguments of `gabionfs.connect`. With `trash=False`, `rm` deletes permanently. Writes create
    missing directories, and nothing is cached.
    """

    protocol = "gabion"
    root_marker = "/"
    mirror_sync_methods = False
    _environment = _Environment()
    _extra_tokenize_attributes = ("_environment",)

    def __init__(self, *, trash: bool = True, batch_size: int | None = 64, **options: Any) -> None:
        super().__init__(batch_size=batch_size, **options)
        self.client = Client(**_only(options, _CLIENT_OPTIONS))
        self._aio = self.client.aio
        self._trash = trash

    @property
    def loop(self) -> Any:
        return get_loop()

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        if isinstance(path, list):
            return [cls._strip_protocol(item) for item in path]
        return "/" + "/".join(name for name in remote(stringify_path(path)).split("/") if name not in ("", "."))

    async def _info(self, path: str, **kwargs: Any) -> Info:
        path = self._strip_protocol(path)
        return _describe(await self._aio.stat(path)) | {"name": path}

    # fsspec's versions of these methods would report an outage as a missing file.

    async def _exists(self, path: str, **kwargs: Any) -> bool:
        return await self._aio.exists(self._strip_protocol(path))

    async def _isfile(self, path: str) -> bool:
        return await self._aio.isfile(self._strip_protocol(path))

    async def _isdir(self, path: str) -> bool:
        return await self._aio.isdir(self._strip_protocol(path))

    async def _listed(self, entry: Entry) -> Info:
        """Describe an entry of a directory. A symlink to a file counts as that file, so that datasets include it."""
        if entry.is_symlink():
            with suppress(PermissionError):
                if await self._aio.isfile(entry):
                    return await self._info(entry.path) | {"islink": True, "destination": entry.target}
        return _describe(entry)

    async def _ls(self, path: str, detail: bool = True, **kwargs: Any) -> list[Any]:
        try:
            listing = self._aio.scandir(self._strip_protocol(path))
            return [await self._listed(entry) if detail else entry.path async for entry in listing]
        except NotADirectoryError:
            info = await self._info(path)
            return [info if detail else info["name"]]

    async def _find(
        self, path: str, maxdepth: int | None = None, withdirs: bool = False, detail: bool = False, **kwargs: Any
    ) -> Any:
        found = []
        with suppress(FileNotFoundError, NotADirectoryError):
            found.append(top := await self._info(path))
            if top["type"] == "directory":
                found += [await self._listed(entry) async for entry in self._aio.find(top["name"], maxdepth=maxdepth)]
        by_name = {info["name"]: info for info in found if withdirs or info["type"] != "directory"}
        return dict(sorted(by_name.items())) if detail else sorted(by_name)

    async def _du(
        self, path: str, total: bool = True, maxdepth: int | None = None, withdirs: bool = False, **kwargs: Any
    ) -> int | dict[str, int]:
        if total and maxdepth is None:
            return await self._aio.getsize(self._strip_protocol(path))
        sizes = {name: info["size"] for name, info in (await self._find(path, maxdepth, withdirs, True)).items()}
        return sum(sizes.values()) if total else sizes

    def modified(self, path: str) -> datetime:
        return datetime.fromtimestamp(self.info(path)["mtime"], UTC)

    def ukey(self, path: str) -> str:
        return self.client.stat(self._strip_protocol(path)).version

    def touch(self, path: str, truncate: bool = True, **kwargs: Any) -> None:
        try:
            self.open(path, "wb" if truncate else "xb", **kwargs).close()
        except FileExistsError:
            self.client.utime(self._strip_protocol(path))

    async def _mkdir(self, path: str, create_parents: bool = True, **kwargs: Any) -> None:
        await (self._makedirs(path) if create_parents else self._aio.mkdir(self._strip_protocol(path)))

    async def _makedirs(self, path: str, exist_ok: bool = False) -> None:
        await self._aio.makedirs(self._strip_protocol(path), exist_ok=exist_ok)

    async def _rmdir(self, path: str) -> None:
        await self._aio.rmdir(self._strip_protocol(path))

    async def _rm_file(self, path: str, **kwargs: Any) -> None:
        await self._aio.remove(self._strip_protocol(path), trash=self._trash)

    async def _is_literal(self, path: str) -> bool:
        """Tell whether `path` has no wildcards, other than in the names of existing files and directories."""
        for prefix in (path, *_ancestors(path)):
            if has_magic(posixpath.basename(prefix)):
                return await self._exists(prefix)
        return True

    async def _expand_path(
        self, path: Any, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any
    ) -> list[str]:
        found: set[str] = set()
        others = []
        for name in map(self._strip_protocol, [path] if isinstance(path, str | os.PathLike) else path):
            if has_magic(name) and await self._is_literal(name):
                found.update(await self._find(name, maxdepth, withdirs=True) if recursive else [name])
            else:
                others.append(name)
        with suppress(FileNotFoundError):
            found.update(await super()._expand_path(others, recursive, maxdepth, **kwargs))
        if not found:
            raise FileNotFoundError(path)
        return sorted(found)

    async def _pair_up(
        self, source: Any, target: Any, recursive: bool, maxdepth: int | None, *, is_download: bool
    ) -> tuple[Any, Any]:
        """List the sources and targets of a copy if `source` only looks like a pattern. fsspec would misplace them."""
        if not (isinstance(source, str | os.PathLike) and isinstance(target, str | os.PathLike)):
            return source, target
        top = self._strip_protocol(source)
        if not (has_magic(top) and await self._is_literal(top)):
            return source, target
        base = make_path_posix(target) if is_download else self._strip_protocol(target)
        is_directory = os.path.isdir(base) if is_download else await self._isdir(base)
        if (is_directory or os.fspath(target).endswith("/")) and not os.fspath(source).endswith("/"):
            base = posixpath.join(base, posixpath.basename(top))
        paths = await self._expand_path(top, recursive, maxdepth)
        if not recursive or maxdepth is not None:
            paths = [path for path in paths if not await self._isdir(path)]
        return paths, [base + path.removeprefix(top) for path in paths]

    async def _copy(
        self,
        path1: Any,
        path2: Any,
        recursive: bool = False,
        on_error: str | None = None,
        maxdepth: int | None = None,
        **kwargs: Any,
    ) -> None:
        pair = await self._pair_up(path1, path2, recursive, maxdepth, is_download=False)
        await super()._copy(*pair, recursive, on_error, maxdepth, **kwargs)

    async def _get(
        self,
        rpath: Any,
        lpath: Any,
        recursive: bool = False,
        callback: Callback = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **kwargs: Any,
    ) -> Any:
        pair = await self._pair_up(rpath, lpath, recursive, maxdepth, is_download=True)
        return await super()._get(*pair, recursive, callback, maxdepth, **kwargs)

    async def _matches(self, patterns: str | list[str]) -> list[str]:
        """Expand wildcards, and leave out whatever is below another match."""
        paths: set[str] = set()
        for pattern in patterns if isinstance(patterns, list | tuple) else [patterns]:
            path = self._strip_protocol(pattern)
            paths.update([path] if await self._is_literal(path) else await self._glob(stringify_path(pattern)))
        if patterns and not paths:
            raise FileNotFoundError(patterns)
        return sorted(path for path in paths if paths.isdisjoint(_ancestors(path)))

    async def _rm(
        self, path: str | list[str], recursive: bool = False, maxdepth: int | None = None, **kwargs: Any
    ) -> None:
        async def remove(path: str) -> None:
            if not (recursive and (await self._aio.lstat(path)).is_dir()):
                await self._rm_file(path)
            elif maxdepth is None:
                await self._aio.rmtree(path, trash=self._trash)
            else:
                async for entry in self._aio.find(path, maxdepth=maxdepth):
                    if not entry.is_dir():
                        await self._rm_file(entry.path)

        await self._for_each(await self._matches(path), remove)

    async def _mv_file(self, path1: str, path2: str) -> None:
        source, target = self._strip_protocol([path1, path2])
        try:
            await self._aio.replace(source, target)
        except FileNotFoundError:
            await self._aio.lstat(source)
            await self._makedirs(self._parent(target), exist_ok=True)
            await self._aio.replace(source, target)

    async def _mv(
        self, path1: Any, path2: Any, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any
    ) -> None:
        if maxdepth is not None:
            raise ValueError("mv renames whole trees, so it takes no maxdepth")
        source, target = self._strip_protocol([path1, path2])
        if source == target:
            return
        if isinstance(target, list):
            sources, targets = source, target
        else:
            sources, targets = await self._matches(path1), [target]
            if sources != [source] or stringify_path(path2).endswith("/") or await self._isdir(target):
                targets = [posixpath.join(target, posixpath.basename(path)) for path in sources]
        if len(set(targets)) != len(sources):
            raise ValueError(f"cannot move {path1} to {path2}: each source needs a destination of its own")
        for pair in zip(sources, targets, strict=True):
            await self._mv_file(*pair)

    async def _cp_file(self, path1: str, path2: str, **kwargs: Any) -> None:
        if await self._isdir(path1):
            await self._makedirs(path2, exist_ok=True)
        else:
            await self._aio.copyfile(*self._strip_protocol([path1, path2]), parents=True)

    async def _cat_file(self, path: str, start: Bound = None, end: Bound = None, **kwargs: Any) -> bytes:
        end_with_call()
        path, start = self._strip_protocol(path), start or 0
        if end is None or min(start, end) >= 0:
            return await self._aio.read_bytes(path, start, None if end is None else max(end - start, 0))
        return (await self._read_slices(path, [slice(start, end)]))[0]

    async def _read_slices(self, path: str, slices: list[slice]) -> list[bytes]:
        # The size must be that of the file that is read, even if the path is replaced meanwhile.
        reader, entry = await self._aio._open(path)
        ranges = [range(entry.st_size)[part] for part in slices]
        return await self._aio._wait(reader.read_ranges([(part.start, len(part)) for part in ranges]), path)

    async def _cat_ranges(
        self,
        paths: list[str],
        starts: Bound | Iterable[Bound],
        ends: Bound | Iterable[Bound],
        max_gap: int | None = None,
        on_error: str = "return",
        **kwargs: Any,
    ) -> list[bytes | Error]:
        if isinstance(paths, str):
            raise TypeError("cat_ranges takes a list of paths")
        bounds = [bound if isinstance(bound, Iterable) else [bound] * len(paths) for bound in (starts, ends)]
        by_path: dict[str, dict[int, slice]] = defaultdict(dict)
        for index, (path, start, end) in enumerate(zip(paths, *bounds, strict=True)):
            by_path[self._strip_protocol(path)][index] = slice(start, end)
        results: dict[int, bytes | Error] = {}

        async def read(path: str) -> None:
            slices = by_path[path]
            try:
                results.update(zip(slices, await self._read_slices(path, list(slices.values())), strict=True))
            except Error as error:
                if on_error != "return":
                    raise
                results.update(dict.fromkeys(slices, error))

        await self._for_each(list(by_path), read)
        return [results[index] for index in range(len(paths))]

    async def _for_each(self, paths: list[str], call: Callable[[str], Any]) -> None:
        """Await `call` for each path, a batch at a time. The first failure ends the work after its batch."""
        size = self.batch_size if (self.batch_size or 0) > 0 else len(paths) + 1
        for start in range(0, len(paths), size):
            for outcome in await asyncio.gather(*map(call, paths[start : start + size]), return_exceptions=True):
                if outcome is not None:
                    raise outcome

    async def _pipe_file(self, path: str, value: Buffer, mode: str = "overwrite", **kwargs: Any) -> None:
        end_with_call()
        path, options = self._strip_protocol(path), _only(kwargs, _WRITE_OPTIONS)
        await self._aio.write_bytes(path, value, overwrite=mode != "create", parents=True, **options)

    async def _put_file(
        self, lpath: str, rpath: str, callback: Callback = DEFAULT_CALLBACK, mode: str = "overwrite", **kwargs: Any
    ) -> None:
        end_with_call()
        if os.path.isdir(lpath):
            return await self._makedirs(rpath, exist_ok=True)
        path, progress = self._strip_protocol(rpath), _reporter(callback)
        await self._aio.upload(lpath, path, overwrite=mode != "create", parents=True, progress=progress)

    async def _get_file(
        self, rpath: str, lpath: Any = None, callback: Callback = DEFAULT_CALLBACK, outfile: Any = None, **kwargs: Any
    ) -> None:
        end_with_call()
        path, outfile = self._strip_protocol(rpath), lpath if isfilelike(lpath) else outfile
        if outfile is not None:
            callback.set_size(await self._size(path))
            async for block in self._aio.iter_blocks(path):
                await asyncio.to_thread(outfile.write, block)
                callback.relative_update(len(block))
        elif await self._isdir(path):
            os.makedirs(lpath, exist_ok=True)
        else:
            os.makedirs(os.path.dirname(os.path.abspath(lpath)), exist_ok=True)
            await self._aio.download(path, lpath, progress=_reporter(callback))

    def open(
        self,
        path: str,
        mode: str = "rb",
        block_size: int | None = None,
        cache_options: object = None,
        compression: str | None = None,
        **kwargs: Any,
    ) -> Any:
        """Open a file as `Client.open` does. The client adapts its read-ahead, and ignores the options for caching."""
        path, autocommit = self._strip_protocol(path), kwargs.pop("autocommit", not self._intrans)
        compression = get_compression(path, compression)
        if "r" in mode and "+" not in mode:
            return super().open(path, mode, compression=compression, **kwargs)
        if autocommit and compression is None:
            return self._open(path, mode, **kwargs)
        if "+" in mode or ("a" in mode and not autocommit):
            raise ValueError(
                f"the mode {mode!r} does not work {'with compression' if autocommit else 'in a transaction'}"
            )
        binary = self._open(path, mode.strip("bt") + "b", **_only(kwargs, _WRITE_OPTIONS))
        file = LayeredFile(binary, compr[compression] if compression else None, autocommit)
        if not autocommit and self._intrans:
            self.transaction.files.append(file)
        if "b" in mode:
            return file
        text = TextFile(file, write_through=True, **_only(kwargs, _TEXT_OPTIONS))
        text.mode, text._binary = mode, file
        return text

    def _open(self, path: str, mode: str = "rb", **kwargs: Any) -> Any:
        options = _only(kwargs, _WRITE_OPTIONS if "b" in mode else _WRITE_OPTIONS + _TEXT_OPTIONS)
        path = self._strip_protocol(path)
        file = self.client.open(path, mode, parents="r" not in mode, **options)
        file.fs, file.path = self, path
        file._expects_text_wrapper = True
        return file

    async def open_async(self, path: str, mode: Any = "rb", **kwargs: Any) -> Any:
        if kwargs.get("compression"):
            raise ValueError("open_async does not support compression")
        options = _only(kwargs, _WRITE_OPTIONS)
        return await self._aio.open(self._strip_protocol(path), mode, parents=mode != "rb", **options)

    cat = blocking("_cat")
    cat_file = blocking("_cat_file")
    cat_ranges = blocking("_cat_ranges")
    copy = blocking("_copy")
    cp_file = blocking("_cp_file")
    du = blocking("_du")
    exists = blocking("_exists")
    expand_path = blocking("_expand_path")
    find = blocking("_find")
    get = blocking("_get")
    get_file = blocking("_get_file")
    info = blocking("_info")
    isdir = blocking("_isdir")
    isfile = blocking("_isfile")
    ls = blocking("_ls")
    makedirs = blocking("_makedirs")
    mkdir = blocking("_mkdir")
    mv = blocking("_mv")
    pipe = blocking("_pipe")
    pipe_file = blocking("_pipe_file")
    put = blocking("_put")
    put_file = blocking("_put_file")
    rm = blocking("_rm")
    rm_file = blocking("_rm_file")
    rmdir = blocking("_rmdir")
    sizes = blocking("_sizes")


def _only(options: dict[str, Any], names: Iterable[str]) -> dict[str, Any]:
    """Libraries pass the options of other file systems too, so unknown ones are not an error."""
    return {name: options[name] for name in names if name in options}


def _describe(entry: Entry) -> Info:
    return {
        "name": entry.path,
        "type": "link" if entry.is_symlink() else entry.kind,
        "size": entry.st_size if entry.is_file() else 0,
        "mtime": entry.st_mtime,
        "mode": entry.st_mode,
        "version": entry.version,
        "islink": entry.is_symlink(),
        "destination": entry.target,
    }


def _ancestors(path: str) -> Iterable[str]:
    while path != "/":
        path = posixpath.dirname(path)
        yield path


def _reporter(callback: Callback) -> Callable[[Progress], None]:
    def report(progress: Progress) -> None:
        callback.set_size(progress.bytes_total)
        callback.absolute_update(progress.bytes_done)

    return report
