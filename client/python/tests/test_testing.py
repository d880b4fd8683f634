"""A temporary cluster lives exactly as long as the process that started it."""

import os
import select
import subprocess
import sys
import time

import pytest

import gabionfs.testing

DEADLINE = 120
OWNER = """
import os, sys, gabionfs.testing
cluster = gabionfs.testing.cluster(parent=sys.argv[1])
if os.fork() == 0:
    cluster.close()
    sys.exit()
os.wait()
cluster.connect().write_bytes("/f", b"the child has left the cluster running")
print((cluster.directory / "m1/pid").read_text().strip(), flush=True)
sys.stdin.read()
"""


@pytest.mark.parametrize("is_killed", [False, True])
def test_the_cluster_ends_with_its_owner(tmp_path, is_killed):
    parent = tmp_path / "it's here"
    parent.mkdir()
    # This setting belongs to another cluster, and must have no effect.
    env = os.environ | {"GABION_MASTER_DIR": str(parent / "other")}
    command = [sys.executable, "-c", OWNER, parent]
    with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        master = os.pidfd_open(int(owner.stdout.readline()))
        if is_killed:
            owner.kill()
    assert select.select([master], [], [], DEADLINE)[0]
    os.close(master)
    deadline = time.monotonic() + DEADLINE
    while is_killed and os.listdir(parent) and time.monotonic() < deadline:
        time.sleep(0.05)
    assert os.listdir(parent) == []


def test_a_failed_start_names_its_cause_and_leaves_nothing(tmp_path):
    with pytest.raises(RuntimeError, match="soon"):
        gabionfs.testing.cluster(parent=tmp_path, settings={"GABION_MASTER_TIMING__LOST": "soon"})
    assert os.listdir(tmp_path) == []
