"""Finds the entries that can match a pattern, without visiting the directories that cannot."""

import posixpath
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from glob import has_magic
from typing import TypeAlias

from fsspec.utils import glob_translate

from .. import AsyncClient, Entry

ForEach: TypeAlias = Callable[[list[str], Callable[[str], Awaitable[None]]], Awaitable[None]]

_NAME_BYTES_MAX = 255


async def candidates(client: AsyncClient, top: str, pattern: str, depth: int | None, for_each: ForEach) -> list[Entry]:
    """Return the matches of `pattern` below the directory `top`, among other entries. Symlinks are not followed.

    The search ends at `depth` levels. `for_each` runs a function for several directories at once.
    """
    if depth is not None and depth < 1:
        raise ValueError("maxdepth must be at least 1")
    found: list[Entry] = []
    directories = [top]
    for level, part in enumerate(pattern.split("/")[:depth]):
        start = len(found)
        levels_left = None if depth is None else depth - level
        await for_each(directories, partial(_search, client, part, levels_left, found))
        if part == "**":
            break
        directories = [entry.path for entry in found[start:] if entry.is_dir()]
    return found


async def _search(client: AsyncClient, part: str, depth: int | None, found: list[Entry], directory: str) -> None:
    """Add the entries of `directory` that match one `part` of a pattern."""
    # A directory may be removed during the search.
    with suppress(FileNotFoundError, NotADirectoryError):
        if part == "**":
            found += [entry async for entry in client.find(directory, maxdepth=depth)]
        elif _is_plain_name(part):
            # A listing would not show an entry that the key must not see.
            with suppress(PermissionError):
                found.append(await client.lstat(posixpath.join(directory, part)))
        else:
            matches = re.compile(glob_translate(part)).match
            found += [entry async for entry in client.scandir(directory) if matches(entry.name)]


def _is_plain_name(part: str) -> bool:
    """Tell whether a lookup of `part` finds what a listing would. Names with dots or @ can lead to other directories."""
    is_special = has_magic(part) or part.startswith((".", "@"))
    return not is_special and part.isprintable() and len(part.encode()) <= _NAME_BYTES_MAX
