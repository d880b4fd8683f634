"""Operations on the namespace."""

import errno
import math
import posixpath
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress

from .._arguments import LocalPath, Path, at_least, remote, remote_file, utf8
from .._errors import Error, build
from .._files.attempt import Attempt
from .._values import DiskUsage, Entry, Quota, Snapshot, TrashEntry
from . import Operations


class Names(Operations):
    async def stat(self, path: Path, *, follow_symlinks: bool = True) -> Entry:
        """Describe the file or directory at `path`."""
        path = remote(path)
        return Entry(*await self._wait(self._names().stat(path, follow_symlinks), path))

    async def lstat(self, path: Path) -> Entry:
        """Describe `path` without following a symlink at its end."""
        return await self.stat(path, follow_symlinks=False)

    async def _kind(self, path: Path, *, follow_symlinks: bool = True) -> str | None:
        try:
            return (await self.stat(path, follow_symlinks=follow_symlinks)).kind
        except Error as error:
            # The only limit of a lookup is the number of symlinks, which a loop exceeds.
            if error.code not in ("NOT_FOUND", "NOT_DIRECTORY", "LIMIT_EXCEEDED"):
                raise
            return None

    async def exists(self, path: Path) -> bool:
        """Return whether `path` leads to anything. An outage or a missing grant raises an error instead."""
        return await self._kind(path) is not None

    async def isfile(self, path: Path) -> bool:
        """Return whether `path` leads to a file."""
        return await self._kind(path) == "file"

    async def isdir(self, path: Path) -> bool:
        """Return whether `path` leads to a directory."""
        return await self._kind(path) == "directory"

    async def islink(self, path: Path) -> bool:
        """Return whether `path` is a symlink."""
        return await self._kind(path, follow_symlinks=False) == "symlink"

    async def getsize(self, path: Path) -> int:
        """Return the size of a file, or of everything below a directory, with one request."""
        return (await self.stat(path)).st_size

    async def realpath(self, path: Path) -> str:
        """Resolve all symlinks in `path`, which must exist."""
        path = remote(path)
        return await self._wait(self._names().resolve(path), path)

    async def scandir(self, path: Path = "/") -> AsyncGenerator[Entry, None]:
        """Yield the entries of a directory in name order. Symlinks among them are not followed."""
        path, after = remote(path), None
        while True:
            page, has_more = await self._wait(self._names().page(path, after), path)
            for fields in page:
                yield Entry(*fields)
            if not (has_more and page):
                return
            after = Entry(*page[-1]).name

    async def listdir(self, path: Path = "/") -> list[str]:
        """Return the sorted names in a directory."""
        return [entry.name async for entry in self.scandir(path)]

    async def find(self, path: Path, *, maxdepth: int | None = None) -> AsyncGenerator[Entry, None]:
        """Yield everything below a directory, down to `maxdepth` levels. Symlinks below it are not followed."""
        deepest = math.inf if maxdepth is None else at_least(1, "maxdepth", maxdepth)
        listings = [self.scandir(path)]
        while listings:
            try:
                entry = await anext(listings[-1])
            except StopAsyncIteration:
                listings.pop()
            except (FileNotFoundError, NotADirectoryError):
                # A subdirectory may be removed during the search.
                listings.pop()
                if not listings:
                    raise
            else:
                yield entry
                if entry.is_dir() and len(listings) < deepest:
                    listings.append(self.scandir(entry))

    async def walk(
        self, top: Path, topdown: bool = True, onerror: Callable[[Error], object] | None = None
    ) -> AsyncGenerator[tuple[str, list[str], list[str]], None]:
        """Walk a tree as `os.walk` does. Symlinks count as files, and errors are raised unless you pass `onerror`."""
        stack: list[str | tuple[str, list[str], list[str]]] = [remote(top)]
        while stack:
            item = stack.pop()
            if isinstance(item, tuple):
                yield item
                continue
            directories: list[str] = []
            files: list[str] = []
            try:
                async for entry in self.scandir(item):
                    (directories if entry.is_dir() else files).append(entry.name)
            except Error as error:
                if onerror is None:
                    raise
                onerror(error)
                continue
            if topdown:
                yield item, directories, files
            else:
                stack.append((item, directories, files))
            stack.extend(posixpath.join(item, name) for name in reversed(directories))

    async def mkdir(self, path: Path, mode: int | None = None) -> None:
        """Create a directory."""
        path = remote(path)
        await self._wait(self._names().mkdir(path, mode, False), path)

    async def makedirs(self, path: Path, mode: int | None = None, exist_ok: bool = False) -> None:
        """Create a directory and its missing parents."""
        path = remote(path)
        if not exist_ok:
            with suppress(FileNotFoundError):
                return await self.mkdir(path, mode)
            await self.makedirs(posixpath.dirname(path.rstrip("/")), exist_ok=True)
        await self._wait(self._names().mkdir(path, mode, exist_ok), path)

    async def _mkdir_like(self, src: Path, dst: Path) -> None:
        """Create the directory `dst` with the permissions of a copy of the directory `src`."""
        src, dst = remote(src), remote(dst)
        await self._wait(self._names().mkdir_like(src, dst), src)

    async def _check_slashes(self, action: str, path: str, *targets: str) -> None:
        """Require `path` to be a directory if it or its new name ends in a slash."""
        if any(name.endswith("/") for name in (path, *targets)) and not (await self.lstat(path)).is_dir():
            message = f"cannot {action} {' to '.join((path, *targets))}: only a directory's path can end in a slash"
            raise build(errno.ENOTDIR, message, path, "NOT_DIRECTORY")

    async def rename(self, src: Path, dst: Path) -> None:
        """Move a file or tree atomically. `dst` must not exist."""
        src, dst = remote(src), remote(dst)
        await self._check_slashes("move", src, dst)
        with Attempt(self._connector, dst):
            await self._wait(self._names().rename(src, dst, False), src)

    async def replace(self, src: Path, dst: Path) -> None:
        """Move a file or tree atomically, and replace the file or empty directory at `dst`."""
        src, dst = remote(src), remote(dst)
        await self._check_slashes("move", src, dst)
        with Attempt(self._connector, dst):
            await self._wait(self._names().rename(src, dst, True), src)

    async def remove(self, path: Path, *, trash: bool = True, if_version: str | None = None) -> None:
        """Move a file or symlink to the trash. With `trash=False`, delete it permanently."""
        path = remote(path)
        if await self._kind(path, follow_symlinks=False) == "directory":
            message = f"cannot remove {path}: it is a directory"
            raise build(errno.EISDIR, message, path, "IS_DIRECTORY", "use rmdir or rmtree")
        await self._check_slashes("remove", path)
        await self._wait(self._names().remove(path, trash, if_version), path)

    unlink = remove

    async def _directory_to_remove(self, path: Path) -> Entry:
        entry = await self.lstat(path)
        if not entry.is_dir():
            message = f"cannot remove {entry.path}: it is not a directory"
            raise build(errno.ENOTDIR, message, entry.path, "NOT_DIRECTORY", "use remove")
        return entry

    async def rmdir(self, path: Path) -> None:
        """Delete an empty directory."""
        entry = await self._directory_to_remove(path)
        await self._wait(self._names().rmdir(entry.path, entry.st_ino), entry.path)

    async def rmtree(self, path: Path, ignore_errors: bool = False, *, trash: bool = True) -> None:
        """Move a tree to the trash atomically. With `trash=False`, delete it permanently."""
        try:
            entry = await self._directory_to_remove(path)
            await self._wait(self._names().rmtree(entry.path, trash), entry.path)
        except Error:
            if not ignore_errors:
                raise

    async def copyfile(self, src: Path, dst: Path, *, parents: bool = False) -> str:
        """Copy a file without moving any data, and return `dst`. A file at `dst` is replaced."""
        src, dst = remote(src), remote_file(dst)
        with Attempt(self._connector, dst):
            await self._wait(self._names().copy(src, dst, parents), src)
        return dst

    async def _destination(self, src: Path, dst: Path) -> str:
        dst = remote(dst)
        if dst.endswith("/") or await self.isdir(dst):
            return posixpath.join(dst, posixpath.basename(remote(src).rstrip("/")))
        return dst

    async def copy(self, src: Path, dst: Path) -> str:
        """Copy as `copyfile` does, but into `dst` if that is a directory. Return the new path."""
        return await self.copyfile(src, await self._destination(src, dst))

    async def move(self, src: Path, dst: Path) -> str:
        """Move as `replace` does. If `dst` is a directory, move into it and replace nothing. Return the new path."""
        target = await self._destination(src, dst)
        await (self.replace if target == remote(dst) else self.rename)(src, target)
        return target

    async def copytree(self, src: Path, dst: Path) -> str:
        """Copy a tree atomically without moving any data, and return `dst`. Symlinks stay symlinks."""
        src, dst = remote(src), remote(dst)
        with Attempt(self._connector, dst):
            await self._wait(self._names().copytree(src, dst), src)
        return dst

    async def symlink(self, src: LocalPath, dst: Path) -> None:
        """Create the symlink `dst` with the target `src`."""
        dst = remote_file(dst)
        await self._wait(self._names().symlink(remote(src), dst), dst)

    async def readlink(self, path: Path) -> str:
        """Return the target of a symlink."""
        path = remote(path)
        return await self._wait(self._names().readlink(path), path)

    async def chmod(self, path: Path, mode: int) -> None:
        """Set the permission bits."""
        path = remote(path)
        await self._wait(self._names().set_attributes(path, mode & 0o7777, None), path)

    async def utime(self, path: Path, times: tuple[float, float] | None = None) -> None:
        """Set the modification time to the second of `times`, or to now. The access time is ignored."""
        path, modified = remote(path), time.time() if times is None else times[1]
        await self._wait(self._names().set_attributes(path, None, round(modified * 1000)), path)

    async def truncate(self, path: Path, length: int) -> None:
        """Set the size of a file."""
        path = remote_file(path)
        await self._wait(self._names().truncate(path, at_least(0, "length", length)), path)

    async def disk_usage(self) -> DiskUsage:
        """Return the space of the whole cluster."""
        total, free = await self._wait(self._names().capacity())
        return DiskUsage(total, total - free, free)

    async def create_snapshot(self, directory: Path, name: str) -> Snapshot:
        """Take a snapshot of a directory."""
        path = remote(directory)
        return Snapshot(*await self._wait(self._names().create_snapshot(path, utf8(name)), path))

    async def snapshots(self, directory: Path) -> list[Snapshot]:
        """Return the snapshots of a directory, oldest first."""
        path = remote(directory)
        return [Snapshot(*fields) for fields in await self._wait(self._names().snapshots(path), path)]

    async def remove_snapshot(self, directory: Path, name: str) -> None:
        """Delete a snapshot permanently."""
        path = remote(directory)
        await self._wait(self._names().remove_snapshot(path, utf8(name)), path)

    async def quota(self, directory: Path) -> Quota:
        """Return the usage and the limits of a directory."""
        path = remote(directory)
        return Quota(*await self._wait(self._names().quota(path), path))

    async def set_quota(self, directory: Path, *, max_size: int | None = None, max_entries: int | None = None) -> None:
        """Limit a directory. A limit that you leave out keeps its value."""
        path = remote(directory)
        await self._wait(self._names().set_quota(path, (max_size, max_entries)), path)

    async def remove_quota(self, directory: Path) -> None:
        """Remove both limits of a directory."""
        path = remote(directory)
        await self._wait(self._names().set_quota(path, None), path)

    async def trash(self) -> list[TrashEntry]:
        """List the trash, soonest to expire first."""
        return [TrashEntry(*fields) for fields in await self._wait(self._names().trash())]

    async def restore(
        self,
        item: Path | TrashEntry,
        to: Path | None = None,
        *,
        old_permissions: bool = False,
        keep_owner: bool = False,
    ) -> None:
        """Restore an entry of the trash, or the last removal from a path. `to` gives it another path.

        Nobody gains access, unless you ask for the exact `old_permissions`. To replace another owner's file, pass that
        or `keep_owner`, which gives the old content to the present owner.
        """
        if old_permissions and keep_owner:
            raise ValueError("choose either old_permissions or keep_owner")
        path, number = (item.path, item.id) if isinstance(item, TrashEntry) else (remote(item), None)
        target = None if to is None else remote(to)
        await self._wait(self._names().restore(path, number, target, old_permissions, keep_owner), path)
