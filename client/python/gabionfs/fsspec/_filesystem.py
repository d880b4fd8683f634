"""Maps fsspec's operations to those of the client."""

import asyncio
import inspect
import os
import posixpath
import sys
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import suppress
from dataclasses import asdict
from datetime import UTC, datetime
from glob import has_magic
from typing import Any, TypeAlias

from fsspec.asyn import AsyncFileSystem, get_loop
from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.compression import compr
from fsspec.core import get_compression, open_files
from fsspec.utils import isfilelike, stringify_path

from .. import AsyncWritableFile, Client, Entry, Error, Progress
from .._arguments import Buffer, remote
from .._files import BUFFER_BYTES
from .._files.guard import note_cached_path
from .._files.opening import Mode, open_binary, open_text, start_upload
from .._waiting import IN_LOOP
from . import _caching
from ._blocking import blocking, end_with_call
from ._copying import Copy, local_mode
from ._moving import move, rename
from ._omission import OMITTED, Mapper, walk_options
from ._options import IGNORED, require_one_of, take
from ._patterns import candidates
from ._pickling import KeyHidingFileSystem
from ._transaction import Pending, Transaction

Info: TypeAlias = dict[str, Any]
Bound: TypeAlias = int | None

_STEPS_MAX = 4096
_CLIENT_OPTIONS = frozenset(inspect.signature(Client).parameters)
_CONDITIONS = ("if_version", "overwrite")
_WRITE_OPTIONS = (*_CONDITIONS, "replicas")
_UPLOAD_MODES = {"overwrite": "wb", "create": "xb", "w": "wb", "wb": "wb", "x": "xb", "xb": "xb"}
_TEXT_OPTIONS = ("encoding", "errors", "newline")


class _Environment:
    """The variables that choose the cluster. fsspec must not return a cached instance after they have changed."""

    def __get__(self, instance: object, owner: type) -> list[str | None]:
        return [os.environ.get(name) for name in ("GABION_MASTERS", "GABION_KEY_FILE", "GABION_TLS", "GABION_CLUSTER")]


class _Instances(type(AsyncFileSystem)):  # type: ignore[misc]
    def __call__(cls, *args: Any, **options: Any) -> Any:
        # An option without an effect must not select another instance, which would have its own transaction.
        options = {name: value for name, value in options.items() if name not in IGNORED}
        # fsspec would keep an instance for every version that a program ever passes to `fsspec.open`.
        if options.get("if_version") is not None:
            options["skip_instance_cache"] = True
        instance = super().__call__(*args, **options)
        # An instance with options for writing shares the connections and the transaction of the one without them.
        if instance._base is None and not options.keys().isdisjoint(_WRITE_OPTIONS):
            own = (*_WRITE_OPTIONS, "skip_instance_cache")
            base = super().__call__(*args, **{name: value for name, value in options.items() if name not in own})
            instance.client, instance._aio, instance._base = base.client, base._aio, base
        return instance


class GabionFileSystem(KeyHidingFileSystem, metaclass=_Instances):
    """A Gabion cluster. `gabion://a/b` and `gabion:///a/b` both mean the path `/a/b`.

    It takes the keyword arguments of `gabionfs.connect`. With `trash=False`, `rm` deletes permanently. `if_version`,
    `overwrite` and `replicas` apply to every write. Writes create missing directories, and nothing is cached.
    """

    protocol = "gabion"
    root_marker = "/"
    mirror_sync_methods = False
    transaction_type = Transaction
    _environment = _Environment()
    _extra_tokenize_attributes = ("_environment",)

    def __init__(self, *, trash: bool = True, batch_size: int | None = 64, **options: Any) -> None:
        super().__init__(batch_size=batch_size, **options)
        settings = take("file system", options, "trash", *_CLIENT_OPTIONS, *_WRITE_OPTIONS)
        # `fsspec.open` passes its options to the file system instead of to `open`.
        self._write_options = {name: settings.pop(name) for name in _WRITE_OPTIONS if name in settings}
        self._base: GabionFileSystem | None = None
        self.client: Client = Client(**settings)
        self._aio = self.client.aio
        self._trash = trash

    @property
    def loop(self) -> Any:
        return get_loop()

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        if isinstance(path, list):
            return [cls._strip_protocol(item) for item in path]
        path = "/" + "/".join(name for name in remote(stringify_path(path)).split("/") if name not in ("", "."))
        # This is the only call that `simplecache` makes when it creates a file.
        note_cached_path(path)
        return path

    def _open_transaction(self) -> Any:
        return next((fs.transaction for fs in (self, self._base) if fs and fs._intrans), None)

    def _with_defaults(self, options: dict[str, Any], names: Iterable[str] = _WRITE_OPTIONS) -> dict[str, Any]:
        return {name: value for name, value in self._write_options.items() if name in names} | options

    async def _info(self, path: str, **kwargs: Any) -> Info:
        take("info", kwargs)
        path = self._strip_protocol(path)
        return _describe(await self._aio.stat(path)) | {"name": path}

    # fsspec's versions of these methods would report an outage as a missing file.

    async def _exists(self, path: str, **kwargs: Any) -> bool:
        take("exists", kwargs)
        return await self._aio.exists(self._strip_protocol(path))

    async def _isfile(self, path: str) -> bool:
        return await self._aio.isfile(self._strip_protocol(path))

    async def _isdir(self, path: str) -> bool:
        return await self._aio.isdir(self._strip_protocol(path))

    def walk(
        self, path: str, maxdepth: int | None = None, topdown: bool = True, on_error: Any = None, **kwargs: Any
    ) -> Any:
        return super().walk(path, maxdepth, topdown, **walk_options(on_error, kwargs))

    async def _walk(self, path: str, *args: Any, on_error: Any = None, **kwargs: Any) -> AsyncIterator[Any]:
        async for level in super()._walk(path, *args, **walk_options(on_error, kwargs)):
            yield level

    async def _cat(self, path: Any, recursive: bool = False, on_error: str = "raise", *args: Any, **kwargs: Any) -> Any:
        require_one_of("on_error", on_error, ("raise", "omit", "return"))
        found = await super()._cat(path, recursive, "return" if on_error == "omit" else on_error, *args, **kwargs)
        if on_error != "omit":
            return found
        if isinstance(found, dict):
            found = {name: data for name, data in found.items() if not isinstance(data, OMITTED)}
        for data in found.values() if isinstance(found, dict) else [found]:
            if isinstance(data, Exception):
                raise data
        return found

    def get_mapper(self, root: str = "", *args: Any, **kwargs: Any) -> Mapper:
        return Mapper(root, self, *args, **kwargs)

    def lexists(self, path: str, **kwargs: Any) -> bool:
        return self.exists(path, **kwargs) or self.islink(path)

    def islink(self, path: str) -> bool:
        return self.client.islink(self._strip_protocol(path))

    def symlink(self, src: str, dst: str) -> None:
        self.client.symlink(*self._strip_protocol([src, dst]))

    def chmod(self, path: str, mode: int) -> None:
        self.client.chmod(self._strip_protocol(path), mode)

    async def _listed(self, entry: Entry) -> Info:
        """Describe an entry of a directory. A symlink to a file counts as that file, so that datasets include it."""
        if entry.is_symlink():
            try:
                if await self._aio.isfile(entry):
                    return await self._info(entry.path) | {"islink": True, "destination": entry.target}
            except PermissionError:
                await self._require_no_lost_grant(entry.path)
        return _describe(entry)

    async def _require_no_lost_grant(self, path: str) -> None:
        """Fail if a lost grant hides `path`. A symlink to it would stop counting as a file, and so look removed."""
        directory, names = "/", path.split("/")
        # The masters have just followed these symlinks, so the limit matters only if they change.
        for _ in range(_STEPS_MAX):
            if not names:
                return
            try:
                entry = await self._aio.lstat(step := posixpath.normpath(posixpath.join(directory, names.pop(0))))
            except PermissionError:
                await self._aio.listdir(directory)
                return
            if entry.target is None:
                directory = step
            else:
                directory, names = "/" if entry.target.startswith("/") else directory, entry.target.split("/") + names

    async def _ls(self, path: str, detail: bool = True, **kwargs: Any) -> list[Any]:
        take("ls", kwargs, "walk_errors")
        try:
            listing = self._aio.scandir(self._strip_protocol(path))
            return [await self._listed(entry) if detail else entry.path async for entry in listing]
        except NotADirectoryError:
            info = await self._info(path)
            return [info if detail else info["name"]]

    async def _glob(self, path: Any, maxdepth: int | None = None, **kwargs: Any) -> Any:
        # fsspec passes unknown options on to `_find`, and filters its result.
        hint = {"pattern": pattern} if has_magic(pattern := self._strip_protocol(path)) else {}
        return await super()._glob(stringify_path(path), maxdepth, **kwargs, **hint)

    async def _find(
        self, path: str, maxdepth: int | None = None, withdirs: bool = False, detail: bool = False, **kwargs: Any
    ) -> Any:
        options = take("find", kwargs, "pattern", "prefix", "on_error")
        found = []
        with suppress(FileNotFoundError, NotADirectoryError):
            found.append(top := await self._info(path))
            if top["type"] == "directory":
                rest = options.get("pattern", "").removeprefix(top["name"]).lstrip("/") or "**"
                entries = await candidates(self._aio, top["name"], rest, maxdepth, self._for_each)
                found += [await self._listed(entry) for entry in entries]
        if not found and options.get("on_error") == "raise":
            await self._info(path)
        by_name = {info["name"]: info for info in found if withdirs or info["type"] != "directory"}
        return dict(sorted(by_name.items())) if detail else sorted(by_name)

    async def _du(
        self, path: str, total: bool = True, maxdepth: int | None = None, withdirs: bool = False, **kwargs: Any
    ) -> int | dict[str, int]:
        take("du", kwargs)
        if total and maxdepth is None:
            return await self._aio.getsize(self._strip_protocol(path))
        sizes = {name: info["size"] for name, info in (await self._find(path, maxdepth, withdirs, True)).items()}
        return sum(sizes.values()) if total else sizes

    def modified(self, path: str) -> datetime:
        return datetime.fromtimestamp(self.info(path)["mtime"], UTC)

    def created(self, path: str) -> datetime:
        """Return the time of the last change to the inode, as `LocalFileSystem` does on Linux."""
        return datetime.fromtimestamp(self.client.stat(self._strip_protocol(path)).st_ctime, UTC)

    def ukey(self, path: str) -> str:
        return self.client.stat(self._strip_protocol(path)).version

    def touch(self, path: str, truncate: bool = True, **kwargs: Any) -> None:
        try:
            self.open(path, "wb" if truncate else "xb", **kwargs).close()
        except (FileExistsError, IsADirectoryError):
            if truncate:
                raise
            self.client.utime(self._strip_protocol(path))

    async def _mkdir(self, path: str, create_parents: bool = True, **kwargs: Any) -> None:
        if create_parents:
            await self._aio.makedirs(self._strip_protocol(path), **take("mkdir", kwargs, "mode", "exist_ok"))
        else:
            await self._aio.mkdir(self._strip_protocol(path), **take("mkdir", kwargs, "mode"))

    async def _makedirs(self, path: str, exist_ok: bool = False) -> None:
        await self._aio.makedirs(self._strip_protocol(path), exist_ok=exist_ok)

    _blocking_makedirs = blocking("_makedirs")

    def makedirs(self, path: str, exist_ok: bool = False, **kwargs: Any) -> None:
        # `fsspec.open` creates a file's directory in advance. In a transaction, it must appear only with the file.
        if not (self._open_transaction() and sys._getframe(1).f_code is open_files.__code__):
            self._blocking_makedirs(path, exist_ok, **kwargs)

    async def _rmdir(self, path: str) -> None:
        await self._aio.rmdir(self._strip_protocol(path))

    async def _rm_file(self, path: str, **kwargs: Any) -> None:
        await self._aio.remove(self._strip_protocol(path), **self._removal_options(kwargs))

    def _removal_options(self, options: dict[str, Any]) -> dict[str, Any]:
        return {"trash": self._trash} | take("rm", self._with_defaults(options, ["if_version"]), "trash", "if_version")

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

    async def _copy(
        self,
        path1: Any,
        path2: Any,
        recursive: bool = False,
        on_error: str | None = None,
        maxdepth: int | None = None,
        **kwargs: Any,
    ) -> None:
        pair = await Copy(self).prepare(path1, path2, recursive, maxdepth)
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
        pair = await Copy(self, is_download=True).prepare(rpath, lpath, recursive, maxdepth)
        return await super()._get(*pair, recursive, callback, maxdepth, **kwargs)

    async def _put(self, lpath: Any, rpath: Any, recursive: bool = False, *args: Any, **kwargs: Any) -> Any:
        pair = await Copy(self, is_upload=True).prepare(lpath, rpath, recursive, kwargs.get("maxdepth"))
        return await super()._put(*pair, recursive, *args, **kwargs)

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
        options = self._removal_options(kwargs)

        async def remove(path: str) -> None:
            if not (recursive and (await self._aio.lstat(path)).is_dir()):
                await self._rm_file(path, **options)
            elif "if_version" in options:
                raise ValueError(f"cannot remove {path} with if_version, because it is a directory")
            elif maxdepth is None:
                await self._aio.rmtree(path, **options)
            else:
                async for entry in self._aio.find(path, maxdepth=maxdepth):
                    if not entry.is_dir():
                        await self._rm_file(entry.path, **options)

        await self._for_each(await self._matches(path), remove)

    async def _mv_file(self, path1: str, path2: str) -> None:
        take("mv", self._with_defaults({}, _CONDITIONS))
        await rename(self._aio, *self._strip_protocol([path1, path2]))

    async def _mv(
        self, path1: Any, path2: Any, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any
    ) -> None:
        take("mv", self._with_defaults(kwargs, _CONDITIONS))
        if maxdepth is not None:
            raise ValueError("mv renames whole trees, so it takes no maxdepth")
        await move(self, path1, path2, recursive)

    async def _cp_file(self, path1: str, path2: str, **kwargs: Any) -> None:
        take("cp", self._with_defaults(kwargs, _CONDITIONS))
        if await self._isdir(path1):
            await Copy(self).create_directory(path1, self._strip_protocol(path2))
        else:
            await self._aio.copyfile(*self._strip_protocol([path1, path2]), parents=True)

    async def _cat_file(self, path: str, start: Bound = None, end: Bound = None, **kwargs: Any) -> bytes:
        end_with_call()
        take("cat", self._with_defaults(kwargs, ["if_version"]))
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
        take("cat_ranges", self._with_defaults(kwargs, ["if_version"]))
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

    def _write_mode(self, call: str, mode: str, options: dict[str, Any]) -> Mode:
        """Combine a mode of `open` with the options for writing."""
        defaults = _CONDITIONS if "r" in mode else _WRITE_OPTIONS
        given = take(call, self._with_defaults(options, defaults), "autocommit", *_WRITE_OPTIONS)
        if not given.get("overwrite", True):
            if "r" in mode:
                raise ValueError(f"the mode {mode!r} does not work with overwrite=False")
            mode = mode.replace("w", "x")
        parsed = Mode(mode, given.get("if_version"), "r" not in mode, given.get("replicas"))
        parsed.needs_commit = not given.get("autocommit", not self._open_transaction())
        if parsed.needs_commit and parsed.action in ("a", "r"):
            raise ValueError(f"the mode {mode!r} does not work in a transaction")
        return parsed

    def _upload_mode(self, call: str, mode: str, options: dict[str, Any]) -> Mode:
        require_one_of("mode", mode, _UPLOAD_MODES)
        parsed = self._write_mode(call, _UPLOAD_MODES[mode], options)
        if parsed.needs_commit and not self._open_transaction():
            raise ValueError(f"{call} needs a transaction for autocommit=False, because it returns no file to commit")
        return parsed

    async def _create(self, path: str, mode: Mode) -> AsyncWritableFile:
        transaction = self._open_transaction() if mode.needs_commit else None
        upload = await start_upload(self.client._connector, IN_LOOP, self._strip_protocol(path), mode)
        upload.needs_commit = mode.needs_commit
        file = AsyncWritableFile(upload)
        if transaction is not None:
            transaction.files.append(Pending(file))
        return file

    async def _pipe_file(self, path: str, value: Buffer, mode: str = "overwrite", **kwargs: Any) -> None:
        end_with_call()
        parsed = self._upload_mode("pipe", mode, kwargs)
        if parsed.needs_commit:
            async with await self._create(path, parsed) as file:
                await file.write(value)
        else:
            options = asdict(parsed.options)
            del options["source_mode"]
            await self._aio.write_bytes(self._strip_protocol(path), value, **options)

    _blocking_put = blocking("_put")

    def put(self, lpath: Any, rpath: Any, *args: Any, **kwargs: Any) -> Any:
        return _caching.put(self, self._blocking_put, lpath, rpath, *args, **kwargs)

    async def _put_file(
        self, lpath: str, rpath: str, callback: Callback = DEFAULT_CALLBACK, mode: str = "overwrite", **kwargs: Any
    ) -> None:
        end_with_call()
        parsed = self._upload_mode("put", mode, kwargs)
        path, options = self._strip_protocol(rpath), parsed.options
        if os.path.isdir(lpath):
            await Copy(self, is_upload=True).create_directory(lpath, path)
        elif parsed.needs_commit or (options.if_version, options.replicas) != (None, None):
            options.source_mode = local_mode(lpath)
            with open(lpath, "rb") as source:
                callback.set_size(os.path.getsize(lpath))
                async with await self._create(path, parsed) as file:
                    while block := await asyncio.to_thread(source.read, BUFFER_BYTES):
                        callback.relative_update(await file.write(block))
        else:
            await self._aio.upload(lpath, path, overwrite=options.overwrite, parents=True, progress=_reporter(callback))

    async def _get_file(
        self, rpath: str, lpath: Any = None, callback: Callback = DEFAULT_CALLBACK, outfile: Any = None, **kwargs: Any
    ) -> None:
        end_with_call()
        options = take("get", self._with_defaults(kwargs, ["if_version"]), "overwrite")
        path, outfile = self._strip_protocol(rpath), lpath if isfilelike(lpath) else outfile
        if outfile is not None:
            callback.set_size(await self._size(path))
            async for block in self._aio.iter_blocks(path):
                await asyncio.to_thread(outfile.write, block)
                callback.relative_update(len(block))
        elif await self._isdir(path):
            await Copy(self, is_download=True).create_directory(path, lpath)
        else:
            os.makedirs(os.path.dirname(os.path.abspath(lpath)), exist_ok=True)
            await self._aio.download(path, lpath, progress=_reporter(callback), **options)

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
        path = self._strip_protocol(path)
        opener = super().open if _is_reading(mode) else self._open
        return opener(path, mode, compression=get_compression(path, compression), **kwargs)

    def _open(self, path: str, mode: str = "rb", compression: str | None = None, **kwargs: Any) -> Any:
        path, buffering = self._strip_protocol(path), kwargs.pop("buffering", -1)
        text = {name: kwargs.pop(name, None) for name in _TEXT_OPTIONS}
        if _is_reading(mode):
            take("open for reading", self._with_defaults(kwargs, ["if_version"]), "autocommit")
            parsed = Mode(mode, None, False, None)
        else:
            if compression and "+" in mode:
                raise ValueError(f"the mode {mode!r} does not work with compression")
            if compression == "zip" and "a" in mode:
                # A second archive would hide the first.
                mode = mode.replace("a", "x")
            parsed = self._write_mode("open", mode, kwargs)
            parsed.compressor = compr[compression] if compression else None
        arguments = self.client._connector, path, parsed, buffering
        file: Any = open_binary(*arguments) if parsed.is_binary else open_text(*arguments, **text)
        file.fs, file.path = self, path
        file._expects_text_wrapper = True
        if parsed.needs_commit and (transaction := self._open_transaction()):
            transaction.files.append(file)
        return file

    async def open_async(self, path: str, mode: Any = "rb", **kwargs: Any) -> Any:
        if kwargs.get("compression"):
            raise ValueError("open_async does not support compression")
        require_one_of("mode", mode, ("rb", "wb", "xb"))
        if mode != "rb":
            return await self._create(path, self._write_mode("open_async", mode, kwargs))
        take("open_async for reading", self._with_defaults(kwargs, ["if_version"]))
        return await self._aio.open(self._strip_protocol(path), "rb")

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
    glob = blocking("_glob")
    info = blocking("_info")
    isdir = blocking("_isdir")
    isfile = blocking("_isfile")
    ls = blocking("_ls")
    mkdir = blocking("_mkdir")
    mv = blocking("_mv")
    pipe = blocking("_pipe")
    pipe_file = blocking("_pipe_file")
    put_file = blocking("_put_file")
    rm = blocking("_rm")
    rm_file = blocking("_rm_file")
    rmdir = blocking("_rmdir")
    sizes = blocking("_sizes")


def _is_reading(mode: str) -> bool:
    return "r" in mode and "+" not in mode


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
