"""Fixtures for pytest, which loads this module automatically. A cluster starts only if a test asks for one."""

import uuid
from collections.abc import Iterator

import pytest

import gabionfs
import gabionfs.testing


@pytest.fixture(scope="session")
def gabion_cluster() -> Iterator[gabionfs.testing.Cluster]:
    """A temporary Gabion cluster that all tests share. Override this fixture to choose its size."""
    with gabionfs.testing.cluster() as cluster:
        yield cluster


@pytest.fixture
def gabion_fs(gabion_cluster: gabionfs.testing.Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[gabionfs.Client]:
    """A client of the shared cluster. During the test, the environment points every other client at it too."""
    for name, value in gabion_cluster.env.items():
        monkeypatch.setenv(name, value)
    with gabion_cluster.connect() as client:
        yield client


@pytest.fixture
def gabion_path(gabion_fs: gabionfs.Client) -> str:
    """The path of a new, empty directory in the shared cluster."""
    path = f"/test-{uuid.uuid4().hex}"
    gabion_fs.mkdir(path)
    return path
