"""Real data libraries read and write through the fsspec file system."""

from concurrent.futures import ThreadPoolExecutor

import duckdb
import fsspec
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.fs
import pyarrow.parquet as pq
import pytest
import zarr

pytestmark = pytest.mark.filterwarnings("error:Gabion's .* has no option")

ROWS = 3000
FRAME = pd.DataFrame({"id": range(ROWS), "part": np.arange(ROWS) % 3, "text": [f"rów {n}" for n in range(ROWS)]})
TABLE = pa.Table.from_pandas(FRAME)


@pytest.fixture
def spec(fs):
    return fsspec.filesystem("gabion")


@pytest.fixture(params=["gabion:/", "gabion://"], ids=["two slashes", "three slashes"])
def url(request, root, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    yield request.param + root
    assert list(tmp_path.iterdir()) == [], "a library took the URL for a local path"


@pytest.mark.parametrize("name", ["csv", "csv.gz", "csv.zip", "json", "parquet", "feather", "pickle"])
def test_pandas(fs, root, url, name):
    kind = name.split(".")[0]
    getattr(FRAME, f"to_{kind}")(f"{url}/new/f.{name}", **({"index": False} if kind == "csv" else {}))
    assert fs.listdir(f"{root}/new") == [f"f.{name}"]
    pd.testing.assert_frame_equal(getattr(pd, f"read_{kind}")(f"{url}/new/f.{name}"), FRAME)


def test_pandas_partitions_with_storage_options(cluster, url, monkeypatch):
    monkeypatch.delenv("GABION_KEY_FILE")
    FRAME.to_parquet(f"{url}/t", partition_cols=["part"], storage_options=cluster.storage_options)
    found = pd.read_parquet(f"{url}/t", filters=[("part", "=", 1)], storage_options=cluster.storage_options)
    assert sorted(found.id) == list(range(1, ROWS, 3))


@pytest.mark.filterwarnings("ignore:discarded the writes")
def test_a_failed_export_keeps_the_previous_file(fs, spec, root):
    class Unprintable:
        def __str__(self):
            raise KeyError

    fs.write_bytes(f"{root}/f", b"previous")
    with pytest.raises(KeyError):
        pd.DataFrame({"a": ["x" * 10_000, Unprintable()]}).to_csv(f"gabion://{root}/f", chunksize=1)
    with pytest.raises(KeyError), pq.ParquetWriter(f"{root}/f", TABLE.schema, filesystem=spec) as writer:
        writer.write_table(TABLE)
        raise KeyError
    assert fs.read_bytes(f"{root}/f") == b"previous"
    # The writer's finaliser closes the file.
    pq.ParquetWriter(f"{root}/f", TABLE.schema, filesystem=spec).write_table(TABLE)
    assert pq.read_table(f"{root}/f", filesystem=spec).num_rows == ROWS


def test_duckdb_exports_a_database_whose_files_it_never_closes(spec, root):
    for statement in ["CREATE TABLE t AS SELECT 7; EXPORT", "IMPORT"]:
        with duckdb.connect(config={"autoinstall_known_extensions": False}) as db:
            db.register_filesystem(spec)
            db.execute(f"{statement} DATABASE 'gabion://{root}/db'")
            assert db.sql("FROM t").fetchall() == [(7,)]


def test_duckdb_replaces_an_export_from_a_pool(fs, spec, root):
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as db, ThreadPoolExecutor(1) as pool:
        db.register_filesystem(spec)
        for table in ["earlier", "later"]:
            pool.submit(db.execute, f"CREATE TABLE {table} AS SELECT 7; EXPORT DATABASE 'gabion://{root}'").result()
            assert table in fs.read_text(f"{root}/schema.sql") and table in fs.read_text(f"{root}/load.sql")


@pytest.mark.parametrize("kind", ["parquet", "csv"])
def test_a_failed_duckdb_export_keeps_the_previous_file(fs, spec, root, kind):
    fs.write_bytes(f"{root}/f", b"previous")
    rows = "SELECT CASE WHEN i < 150000 THEN i ELSE error('bad row') END FROM range(160000) t(i)"
    with duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1}) as db:
        db.register_filesystem(spec)
        with pytest.raises(duckdb.Error, match="bad row"):
            db.sql(f"COPY ({rows}) TO 'gabion://{root}/f' (FORMAT {kind})")
    assert fs.listdir(root) == ["f"] and fs.read_bytes(f"{root}/f") == b"previous"


def test_pyarrow_notices_a_full_quota_although_it_ignores_close(fs, spec, root):
    fs.set_quota(root, max_size=10)
    with pytest.raises(OSError, match="quota"):
        pyarrow.fs.copy_files(__file__, f"{root}/f", destination_filesystem=spec)


def test_pyarrow_reads_a_dataset_and_its_snapshot(fs, spec, root):
    options = {"filesystem": spec, "format": "parquet"}
    layout = {"partitioning": ["part"], "partitioning_flavor": "hive", "existing_data_behavior": "delete_matching"}
    ds.write_dataset(TABLE, root, **options, **layout)
    snapshot = fs.create_snapshot(root, "full").path
    ds.write_dataset(TABLE[:6], root, **options, **layout)
    for path, rows in [(root, 6), (snapshot, ROWS)]:
        found = ds.dataset(path, partitioning="hive", **options).to_table(filter=ds.field("part") == 2)
        assert sorted(found["id"].to_pylist()) == list(range(2, rows, 3))


@pytest.mark.parametrize("kind", ["parquet", "csv"])
def test_polars(spec, url, kind):
    frame = pl.from_arrow(TABLE)
    with spec.open(f"{url}/f", "wb") as file:
        getattr(frame, f"write_{kind}")(file)
    with spec.open(f"{url}/f") as file:
        assert getattr(pl, f"read_{kind}")(file).equals(frame)
    lazy = pl.scan_pyarrow_dataset(ds.dataset(f"{url}/f", filesystem=spec, format=kind))
    assert lazy.filter(pl.col("id") < 10).collect().equals(frame[:10])


@pytest.mark.parametrize("kind", ["parquet", "csv"])
def test_duckdb(spec, url, kind):
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as db:
        db.register_filesystem(spec)
        db.register("source", TABLE)
        db.sql(f"COPY source TO '{url}/t' (FORMAT {kind}, PARTITION_BY part)")
        total = db.sql(f"SELECT sum(id) FROM '{url}/t/*/*.{kind}' WHERE part = 1")
        assert total.fetchall() == [(sum(range(1, ROWS, 3)),)]
        for rows in [5, 7]:
            db.sql(f"COPY (FROM source LIMIT {rows}) TO '{url}/f.{kind}'")
            assert db.sql(f"SELECT count(*) FROM '{url}/f.{kind}'").fetchall() == [(rows,)]


@pytest.mark.parametrize(("version", "shards"), [(2, None), (3, None), (3, (20, 20))])
def test_zarr(url, version, shards):
    data = np.arange(1600).reshape(40, 40)
    group = zarr.open_group(f"{url}/z", mode="w", zarr_format=version)
    array = group.create_array("a/b", data=data, chunks=(10, 10), shards=shards)
    # zarr deletes a chunk that has only the fill value.
    array[:25, :25] = data[:25, :25] = 0
    group = zarr.open_group(f"{url}/z", mode="r")
    assert sorted(name for name, _ in group.members(max_depth=None)) == ["a", "a/b"]
    np.testing.assert_array_equal(group["a/b"][15:28, 3:], data[15:28, 3:])
    assert list(zarr.open_group(f"{url}/z", mode="w")) == []


@pytest.mark.parametrize("encoding", ["utf-16", "utf-32"])
def test_pandas_writes_a_byte_order_mark(fs, root, encoding):
    FRAME.to_csv(f"gabion://{root}/f.csv", encoding=encoding)
    assert fs.read_bytes(f"{root}/f.csv") == FRAME.to_csv().encode(encoding)


def test_zarr_with_brackets_in_its_name_leaves_its_neighbour_alone(fs, root):
    plain, odd = (zarr.create_array(f"gabion://{root}/{name}", shape=(1,), dtype="i1") for name in ["run1", "run[1]"])
    plain[:] = 7
    # zarr deletes a chunk of zeros without checking that it exists.
    odd[:] = 0
    assert plain[0] == 7
