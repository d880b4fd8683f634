"""Compares gabionfs with the Rust library, and with s3fs and obstore through Gabion's S3 gateway.

Run it with `ops/python bench`. It starts a temporary cluster of three masters and three chunkservers. Every connection
uses TLS. All clients run in every round, in changing order, and a ratio is the median of the rounds' ratios.
"""

import argparse
import asyncio
import contextlib
import json
import os
import socket
import statistics
import subprocess
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import obstore.store
import s3fs

import gabionfs
import gabionfs.testing

MIB = 1 << 20
SMALL = os.urandom(4096)
CONCURRENCY = 64
BUCKET = "bench"
# The directory that the gateway serves as that bucket.
ROOT = f"/s3/{BUCKET}"

STREAM, LOAD, READ, WRITE = "stream a large file", "read it into memory", "read 4 KiB files", "write 4 KiB files"

# The time that a client took for each workload.
Seconds = dict[str, float]


@dataclass
class Contender:
    """The workloads, as a Python client does them. Keys are relative to the bucket."""

    stream: Callable[[str], Awaitable[int]]
    read: Callable[[str], Awaitable[bytes]]
    write: Callable[[str], Awaitable[object]]


def with_gabionfs(fs: gabionfs.Client) -> Contender:
    async def stream(key: str) -> int:
        return sum(map(len, fs.iter_blocks(f"{ROOT}/{key}")))

    return Contender(
        stream, lambda key: fs.aio.read_bytes(f"{ROOT}/{key}"), lambda key: fs.aio.write_bytes(f"{ROOT}/{key}", SMALL)
    )


def with_s3fs(fs: s3fs.S3FileSystem) -> Contender:
    async def stream(key: str) -> int:
        total = 0
        async with await fs.open_async(f"{BUCKET}/{key}", "rb") as file:
            while block := await file.read(8 * MIB):
                total += len(block)
        return total

    async def read(key: str) -> bytes:
        # By default, s3fs asks for the size first, which doubles the requests for a small file.
        data: bytes = await fs._cat_file(f"{BUCKET}/{key}", max_concurrency=None if key == "large" else 1)
        return data

    return Contender(stream, read, lambda key: fs._pipe_file(f"{BUCKET}/{key}", SMALL))


def with_obstore(store: obstore.store.S3Store) -> Contender:
    async def stream(key: str) -> int:
        return sum(map(len, store.get(key).stream(min_chunk_size=MIB)))

    async def read(key: str) -> bytes:
        data: bytes = await (await store.get_async(key)).bytes_async()
        return data

    return Contender(stream, read, lambda key: store.put_async(key, SMALL))


@contextlib.contextmanager
def timed(seconds: Seconds, workload: str) -> Iterator[None]:
    began = time.perf_counter()
    yield
    seconds[workload] = time.perf_counter() - began


async def for_each(keys: list[str], call: Callable[[str], Awaitable[object]]) -> list[object]:
    remaining = iter(keys)

    async def work() -> list[object]:
        return [await call(key) for key in remaining]

    return [result for results in await asyncio.gather(*(work() for _ in range(CONCURRENCY))) for result in results]


async def measure_python(client: Contender, keys: list[str], size: int) -> Seconds:
    seconds: Seconds = {}
    with timed(seconds, STREAM):
        assert await client.stream("large") == size
    with timed(seconds, LOAD):
        assert len(await client.read("large")) == size
    with timed(seconds, WRITE):
        await for_each(keys, client.write)
    with timed(seconds, READ):
        assert await for_each(keys, client.read) == [SMALL] * len(keys)
    return seconds


def measure_batches(fs: gabionfs.Client, keys: list[str]) -> Seconds:
    seconds: Seconds = {}
    paths = [f"{ROOT}/{key}" for key in keys]
    with timed(seconds, WRITE):
        fs.write_many(dict.fromkeys(paths, SMALL), concurrency=CONCURRENCY)
    with timed(seconds, READ):
        assert fs.read_many(paths, concurrency=CONCURRENCY) == [SMALL] * len(keys)
    return seconds


def measure_rust(env: dict[str, str], count: int) -> Seconds:
    seconds: Seconds = {}
    with timed(seconds, STREAM):
        subprocess.run(["gabion", "cat", f"{ROOT}/large"], env=env, stdout=subprocess.DEVNULL, check=True)
    command = f"gabion-bench small --count {count} --clients {CONCURRENCY} --sessions 1 -o json"
    put, get = json.loads(subprocess.check_output(command.split(), env=env))["results"]
    return seconds | {WRITE: put["seconds"], READ: get["seconds"]}


@contextlib.contextmanager
def https_gateway(cluster: gabionfs.testing.Cluster) -> Iterator[tuple[str, Path]]:
    """Run a second gateway, because the cluster's own serves only HTTP. Yield its URL and its certificate."""
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout s3.key -out s3.crt -subj /CN=s3 "
        "-days 365 -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    )
    subprocess.run(command.split(), cwd=cluster.directory, capture_output=True, check=True)
    with socket.create_server(("127.0.0.1", 0)) as unused:
        address = f"127.0.0.1:{unused.getsockname()[1]}"
    command = f"gabion-s3 --quiet --listen {address} --tls-certificate s3.crt --tls-key s3.key"
    with subprocess.Popen(command.split(), cwd=cluster.directory, env=cluster.env, stdout=subprocess.PIPE) as gateway:
        try:
            assert gateway.stdout and gateway.stdout.readline(), "the gateway prints its endpoint"
            yield f"https://{address}", cluster.directory / "s3.crt"
        finally:
            gateway.kill()


async def measure(cluster: gabionfs.testing.Cluster, mib: int, count: int, rounds: int) -> dict[str, list[Seconds]]:
    with cluster.connect() as fs, https_gateway(cluster) as (url, certificate):
        key, secret, region = (cluster.env[f"AWS_{name}"] for name in ["ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "REGION"])
        s3 = s3fs.S3FileSystem(
            key=key,
            secret=secret,
            endpoint_url=url,
            asynchronous=True,
            client_kwargs={"region_name": region, "verify": str(certificate)},
            config_kwargs={"max_pool_connections": CONCURRENCY},
        )
        store = obstore.store.S3Store(
            BUCKET,
            access_key_id=key,
            secret_access_key=secret,
            endpoint=url,
            region=region,
            client_options={"root_certificate": certificate.read_bytes(), "timeout": "10m"},
        )
        session = await s3.set_session()
        await s3._mkdir(BUCKET)
        with fs.open(f"{ROOT}/large", "wb") as file:
            file.writelines([os.urandom(MIB)] * mib)
        clients = {"gabionfs": with_gabionfs(fs), "s3fs": with_s3fs(s3), "obstore": with_obstore(store)}
        names = ["Rust", "batches", *clients]
        results: dict[str, list[Seconds]] = {name: [] for name in names}
        for number in range(rounds + 1):
            for name in names:
                fs.mkdir(f"{ROOT}/{name}-{number}")
                keys = [f"{name}-{number}/{index}" for index in range(count)]
                if name == "Rust":
                    results[name].append(measure_rust(cluster.env, count))
                elif name == "batches":
                    results[name].append(measure_batches(fs, keys))
                else:
                    results[name].append(await measure_python(clients[name], keys, mib * MIB))
            names.append(names.pop(0))
        await session.close()
    # The first round only opens connections and fills caches.
    return {name: seconds[1:] for name, seconds in results.items()}


def report(results: dict[str, list[Seconds]], mib: int, count: int) -> None:
    print("| workload | gabionfs | to the Rust library | to s3fs | to obstore |\n|---|---|---|---|---|")
    rows = [(workload, "gabionfs") for workload in [STREAM, LOAD, READ, WRITE]]
    for workload, name in [*rows, (READ, "batches"), (WRITE, "batches")]:
        ours = [seconds[workload] for seconds in results[name]]
        amount, unit = (mib, "MiB/s") if workload in (STREAM, LOAD) else (count, "per second")
        label = f"{workload} in one call" if name == "batches" else workload
        cells = [label, f"{amount / statistics.median(ours):,.0f} {unit}"]
        for peer in ["Rust", "s3fs", "obstore"]:
            pairs = zip(results[peer], ours, strict=True)
            ratios = sorted(theirs[workload] / own for theirs, own in pairs if workload in theirs)
            cells.append(f"{statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})" if ratios else "")
        print("|", " | ".join(cells), "|")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--mib", type=int, default=1024, help="size of the large file")
    parser.add_argument("--count", type=int, default=2000, help="number of small files")
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds")
    sizes = parser.parse_args()
    with gabionfs.testing.cluster(masters=3, chunkservers=3, tls=True, s3=True) as cluster:
        report(asyncio.run(measure(cluster, sizes.mib, sizes.count, sizes.rounds)), sizes.mib, sizes.count)


if __name__ == "__main__":
    main()
