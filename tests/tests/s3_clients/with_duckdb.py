"""DuckDB on Parquet files, through its extension httpfs."""

import os
import sys
from pathlib import Path

import duckdb
import duckdb_extension_httpfs

TOP = f"s3://{os.environ['BUCKET']}"
# The extension comes from its package, and nothing is downloaded.
db = duckdb.connect(config={"autoinstall_known_extensions": False})
db.load_extension(str(next(Path(duckdb_extension_httpfs.__path__[0]).rglob("httpfs.duckdb_extension"))))
db.sql(f"""CREATE SECRET (
    TYPE s3, URL_STYLE 'path', USE_SSL false, REGION '{os.environ["AWS_REGION"]}',
    ENDPOINT '{os.environ["AWS_ENDPOINT_URL"].removeprefix("http://")}',
    KEY_ID '{os.environ["AWS_ACCESS_KEY_ID"]}', SECRET '{os.environ["AWS_SECRET_ACCESS_KEY"]}')""")


def upload():
    db.sql(f"COPY (FROM 'source/table.csv') TO '{TOP}/table.parquet'")


def download():
    os.makedirs("copy", exist_ok=True)
    db.sql(f"COPY (FROM '{TOP}/table.parquet' ORDER BY id) TO 'copy/table.csv'")


def tour():
    db.sql(f"COPY (FROM '{TOP}/table.parquet') TO '{TOP}/by shop' (FORMAT parquet, PARTITION_BY shop)")
    query = "SELECT shop, count(*), max(value) FROM '{}' WHERE shop > 1 GROUP BY shop ORDER BY shop"
    expected = db.sql(query.format("source/table.csv")).fetchall()
    assert db.sql(query.format(f"{TOP}/by shop/*/*.parquet")).fetchall() == expected


{"upload": upload, "download": download, "tour": tour}[sys.argv[1]]()
