"""polars on Parquet files."""

import os
import sys

import polars as pl

TOP = f"s3://{os.environ['BUCKET']}"
NAMES = ["AWS_ENDPOINT_URL", "AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]
STORAGE = {name.lower(): os.environ[name] for name in NAMES}


def upload():
    pl.scan_csv("source/table.csv").sink_parquet(f"{TOP}/table.parquet", storage_options=STORAGE)


def download():
    os.makedirs("copy", exist_ok=True)
    pl.read_parquet(f"{TOP}/table.parquet", storage_options=STORAGE).sort("id").write_csv("copy/table.csv")


def tour():
    table = pl.read_csv("source/table.csv")
    table.write_parquet(f"{TOP}/shops/", partition_by="shop", storage_options=STORAGE)
    stored = pl.scan_parquet(f"{TOP}/shops/**/*.parquet", hive_partitioning=True, storage_options=STORAGE)
    assert stored.filter(shop=2).sort("id").collect().equals(table.filter(shop=2))


{"upload": upload, "download": download, "tour": tour}[sys.argv[1]]()
