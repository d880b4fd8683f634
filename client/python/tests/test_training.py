"""PyTorch and Hugging Face Datasets keep working while servers are killed. Run this with `ops/python training`."""

import random

import pytest
import torch
from torch.utils.data import DataLoader

SAMPLES = 2000


@pytest.fixture
def gabion_cluster(new_cluster):
    with new_cluster(masters=3, chunkservers=4) as cluster:
        yield cluster


def kill_servers(cluster):
    cluster.kill(cluster.leader())
    cluster.kill("c1")


def content(index):
    return random.Random(index).randbytes(4096)


class Samples(torch.utils.data.Dataset):
    def __init__(self, fs):
        self.fs = fs

    def __len__(self):
        return SAMPLES

    def __getitems__(self, indices):
        return list(zip(indices, self.fs.read_many(f"/{index}" for index in indices), strict=True))


@pytest.mark.parametrize("start_method", ["fork", "spawn"])
def test_each_epoch_has_every_sample_once(gabion_cluster, fs, start_method):
    fs.write_many((f"/{index}", content(index)) for index in range(SAMPLES))
    loader = DataLoader(Samples(fs), batch_size=20, shuffle=True, num_workers=2, multiprocessing_context=start_method)
    for epoch in range(2):
        seen = []
        for step, (indices, contents) in enumerate(loader):
            if (epoch, step) == (0, 10):
                kill_servers(gabion_cluster)
            assert list(contents) == [content(index) for index in indices.tolist()]
            seen += indices.tolist()
        assert sorted(seen) == list(range(SAMPLES))


def test_a_checkpoint_is_whole_or_absent(gabion_cluster, fs):
    def save(state, midway):
        class Interrupted:
            def write(self, data):
                if file.tell() < 32 << 20 <= file.tell() + len(data):
                    midway()
                return file.write(data)

            def flush(self):
                file.flush()

        with fs.open("/model.pt", "wb") as file:
            torch.save(state, Interrupted())

    def crash():
        raise RuntimeError("the job fails")

    state, leader = [torch.rand(1 << 20) for _ in range(24)], gabion_cluster.leader()
    save(state, lambda: kill_servers(gabion_cluster))
    assert gabion_cluster.leader() != leader
    with pytest.raises(RuntimeError):
        save(state[::-1], crash)
    with fs.open("/model.pt", "rb") as file:
        torch.testing.assert_close(torch.load(file), state, rtol=0, atol=0)
    with fs.open("/small.pt", "wb") as file:
        torch.save(state[0], file)
    with fs.open("/small.pt", "rb") as file:
        assert torch.load(file).equal(state[0])


def test_datasets(gabion_cluster, fs, tmp_path, monkeypatch):
    # The library reads these variables when it is imported.
    monkeypatch.setenv("HF_HOME", str(tmp_path))
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    monkeypatch.setenv("HF_UPDATE_DOWNLOAD_COUNTS", "0")
    import datasets

    def allow_only_gabion(message):
        assert "gabion://" in message

    # The offline mode keeps the test away from the Hub, but it would also refuse downloads from the cluster.
    monkeypatch.setattr(datasets.utils.file_utils, "_raise_if_offline_mode_is_enabled", allow_only_gabion)
    rows = {"id": list(range(SAMPLES)), "data": [content(index) for index in range(SAMPLES)]}
    dataset = datasets.Dataset.from_dict(rows)
    for index in range(20):
        dataset.shard(20, index).to_parquet(f"gabion://shards/{index:02}.parquet")
    files = {"data_files": "gabion://shards/*.parquet", "split": "train"}
    seen = []
    stream = datasets.load_dataset("parquet", streaming=True, **files)
    for step, batch in enumerate(DataLoader(stream, batch_size=20, num_workers=2, multiprocessing_context="fork")):
        if step == 10:
            kill_servers(gabion_cluster)
        seen += zip(batch["id"].tolist(), batch["data"], strict=True)
    assert sorted(seen) == list(enumerate(rows["data"]))
    datasets.load_dataset("parquet", **files).save_to_disk("gabion://saved", num_proc=2)
    assert datasets.load_from_disk("gabion://saved").to_dict() == rows
