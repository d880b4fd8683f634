"""The client for asyncio."""

import asyncio
import gc
from concurrent.futures import ThreadPoolExecutor

import pytest

from gabionfs._waiting import _dispatchers


def test_loops_share_a_client_and_leave_nothing_behind(fs, root):
    async def work(directory):
        await fs.aio.mkdir(directory)
        paths = [f"{directory}/{number:02}" for number in range(50)]
        await asyncio.gather(*(fs.aio.write_text(path, path) for path in paths))
        assert await asyncio.gather(*map(fs.aio.read_text, paths)) == paths
        assert [entry.path async for entry in fs.aio.scandir(directory)] == paths
        with pytest.raises(FileNotFoundError):
            await fs.aio.stat(f"{directory}/none")

    before = set(_dispatchers)
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(asyncio.run, [work(f"{root}/{number}") for number in range(4)]))
    gc.collect()
    assert set(_dispatchers) <= before


def test_the_blocking_client_is_independent_of_a_running_loop(fs, root):
    async def begin():
        fs.write_many({f"{root}/d/a": b"", f"{root}/d/b": b""}, parents=True)
        entries = fs.find(root)
        assert [next(entries).name, next(entries).name] == ["d", "a"]
        return entries

    assert [entry.name for entry in asyncio.run(begin())] == ["b"]


def test_files_appear_whole_or_not_at_all(fs, root):
    async def work(path):
        async with fs.aio.open(path, "wb") as file:
            for part in b"?", b"b" * (2 << 20), b"c":
                await file.write(part)
            file.seek(0)
            await file.write(b"a")
            assert not await fs.aio.exists(path)
        with pytest.raises(KeyError):
            async with fs.aio.open(path, "wb") as file:
                raise KeyError
        with pytest.raises(OSError, match="earlier write"):
            async with fs.aio.open(path, "wb") as file:
                await asyncio.gather(file.write(bytes(2 << 20)), file.write(b"overtakes"), return_exceptions=True)
        async with fs.aio.open(path, "rb") as file:
            assert (await file.read(2), file.seek(-2, 2), await file.read()) == (b"ab", 2 << 20, b"bc")

    asyncio.run(work(f"{root}/f"))
