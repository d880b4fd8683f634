"""Delta Lake, whose writers agree on each version of a table by conditional writes alone."""

import multiprocessing
import os
import sys

import polars as pl
from deltalake import CommitProperties, DeltaTable, QueryBuilder, write_deltalake

TOP = f"s3://{os.environ['BUCKET']}"
NAMES = ["AWS_ENDPOINT_URL", "AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]
STORAGE = {name: os.environ[name] for name in NAMES} | {"AWS_ALLOW_HTTP": "true"}
WRITERS, COMMITS = 4, 8


def table(name, version=None):
    return DeltaTable(f"{TOP}/{name}", version=version, storage_options=STORAGE)


def rows(of):
    return pl.DataFrame(QueryBuilder().register("t", of).execute("SELECT * FROM t").read_all()).sort("id")


def upload():
    write_deltalake(f"{TOP}/table", pl.read_csv("source/table.csv"), mode="overwrite", storage_options=STORAGE)


def download():
    os.makedirs("copy", exist_ok=True)
    rows(table("table")).write_csv("copy/table.csv")


def append(writer, barrier):
    for commit in range(COMMITS):
        shared = table("shared")
        # All have read the table, and now want the same next version.
        barrier.wait(timeout=120)
        row = pl.DataFrame({"id": [1 + writer * COMMITS + commit]})
        write_deltalake(shared, row, mode="append", commit_properties=CommitProperties(max_commit_retries=100))


def tour():
    write_deltalake(f"{TOP}/shared", pl.DataFrame({"id": [0]}), storage_options=STORAGE)
    processes = multiprocessing.get_context("spawn")
    barrier = processes.Barrier(WRITERS)
    writers = [processes.Process(target=append, args=(writer, barrier)) for writer in range(WRITERS)]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
        assert writer.exitcode == 0
    shared = table("shared")
    assert shared.version() == WRITERS * COMMITS
    assert rows(table("shared", version=5)).height == 6
    shared.optimize.compact()
    shared.create_checkpoint()
    assert shared.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)
    assert rows(table("shared"))["id"].to_list() == list(range(WRITERS * COMMITS + 1))


if __name__ == "__main__":
    {"upload": upload, "download": download, "tour": tour}[sys.argv[1]]()
