"""`mv`, which puts files where `cp` would, but renames whole trees where it can."""

import errno
import posixpath
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any, TypeAlias

from fsspec.utils import other_paths, stringify_path

from .._aio import AsyncClient
from ._copying import Copy

if TYPE_CHECKING:
    from ._filesystem import GabionFileSystem

Pairs: TypeAlias = list[tuple[str, str]]


async def rename(client: AsyncClient, source: str, target: str) -> None:
    try:
        await client.replace(source, target)
    except FileNotFoundError:
        await client.lstat(source)
        await client.makedirs(posixpath.dirname(target), exist_ok=True)
        await client.replace(source, target)


async def move(fs: "GabionFileSystem", path1: Any, path2: Any, recursive: bool) -> None:
    if fs._strip_protocol(path1) == fs._strip_protocol(path2):
        return
    renames: Pairs = []
    emptied: list[str] = []
    for pair in await _pair_up(fs, path1, path2, recursive):
        await _merge(fs._aio, *pair, renames, emptied)
    if len({target for _, target in renames}) != len(renames):
        raise ValueError(f"cannot move {path1} to {path2}: each source needs a destination of its own")
    waiting = {source for source, _ in renames}
    for source, target in renames:
        waiting.discard(source)
        if target in waiting:
            raise ValueError(f"cannot move {source} to {target}, which is a source that has not been moved yet")
    if not isinstance(path2, list):
        await Copy(fs).create_directories({target: source for source, target in renames}, fs._strip_protocol(path2))
    for pair in renames:
        await rename(fs._aio, *pair)
    for directory in emptied:
        try:
            await fs._aio.rmdir(directory)
        except OSError as error:
            # The directory may be a destination too.
            if error.errno != errno.ENOTEMPTY:
                raise


async def _pair_up(fs: "GabionFileSystem", path1: Any, path2: Any, recursive: bool) -> Pairs:
    """Return the topmost sources, each with its destination."""
    source, target = fs._strip_protocol([path1, path2])
    if isinstance(target, list):
        return list(zip(source, target, strict=True))
    if isinstance(source, list):
        sources, goes_inside = await fs._matches(path1), True
    elif await fs._is_literal(source):
        is_directory = stringify_path(path2).endswith("/") or await fs._isdir(target)
        sources = [source]
        goes_inside = is_directory and not (stringify_path(path1).endswith("/") and await fs._isdir(source))
    else:
        if recursive:
            sources = await fs._matches(path1)
        else:
            sources = [path for path in await fs._expand_path(path1) if not await fs._isdir(path)]
        # fsspec keeps the part of each path that follows the common prefix, or else the name of the only file.
        goes_inside = len(sources) == 1 and len(await fs._find(sources[0], 1, withdirs=True)) == 1
        if len(sources) > 1:
            return list(zip(sources, other_paths(sources, target), strict=True))
    return [(path, posixpath.join(target, posixpath.basename(path)) if goes_inside else target) for path in sources]


async def _merge(client: AsyncClient, source: str, target: str, renames: Pairs, emptied: list[str]) -> None:
    """Add the `renames` that move `source`. A directory whose `target` exists moves entry by entry, and is `emptied`."""
    if source == target:
        return
    # The masters refuse to move a directory into itself.
    is_inside = PurePosixPath(target).is_relative_to(source)
    if not is_inside and await client.isdir(target) and (await client.lstat(source)).is_dir():
        for name in await client.listdir(source):
            await _merge(client, posixpath.join(source, name), posixpath.join(target, name), renames, emptied)
        emptied.append(source)
    else:
        renames.append((source, target))
