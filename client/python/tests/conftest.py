"""The cluster that the tests share, and short names for the fixtures of the package."""

import os

import pytest

import gabionfs.testing

# A busy machine must not look like a failure. The harness of the system tests has the same timeouts.
LONG_TIMEOUTS = {
    "GABION_MASTER_TIMING__SUSPECT": "5m",
    "GABION_MASTER_TIMING__LOST": "10m",
    "GABION_MASTER_RAFT__HEARTBEAT": "500ms",
}
os.environ["GABION_STALL_TIMEOUT"] = "20s"


def pytest_terminal_summary(terminalreporter):
    """Prints skips, slow tests and counts as Cargo does, so that ops/test adds them to its own."""
    passed, failed, errors, skipped = (
        len(terminalreporter.stats.get(outcome, [])) for outcome in ["passed", "failed", "error", "skipped"]
    )
    for report in terminalreporter.stats.get("skipped", []):
        terminalreporter.write_line(f"test {report.nodeid} ... ignored, {report.longrepr[2]}")
    for report in terminalreporter.stats.get("passed", []):
        if report.duration >= 1:
            terminalreporter.write_line(f"test {report.nodeid} ... ok <{report.duration:.3f}s>")
    terminalreporter.write_line(f"test result: pytest. {passed} passed; {failed + errors} failed; {skipped} ignored;")


@pytest.fixture(scope="session")
def new_cluster():
    """Starts a cluster for a test that breaks it."""
    return lambda **options: gabionfs.testing.cluster(settings=LONG_TIMEOUTS, tls=True, **options)


@pytest.fixture(scope="session")
def gabion_cluster(new_cluster):
    with new_cluster(chunkservers=3) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def cluster(gabion_cluster):
    return gabion_cluster


@pytest.fixture
def fs(gabion_fs):
    return gabion_fs


@pytest.fixture
def root(gabion_path):
    return gabion_path
