"""Temporary clusters on this machine, for tests and experiments.

They need Gabion's programs, which the package `gabion-server` installs. `gabion-local` does the work.
"""

from __future__ import annotations

import contextlib
import fcntl
import importlib.metadata
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from multiprocessing.util import Finalize
from pathlib import Path
from typing import Any, Self

import gabionfs

__all__ = ["Cluster", "cluster"]

# By default, the servers of a cluster together set aside more than 1 GiB of disk space.
_SMALL_RESERVES = {"GABION_MASTER_RESERVE": "32MiB", "GABION_CHUNKSERVER_RESERVE": "32MiB"}

# This script deletes the cluster when its input has a line or ends. It therefore works even if Python is killed.
_JANITOR = 'read -r _; [ ! -e "$2/m1" ] || "$1" --dir "$2" remove --apply; rm -rf "$2"'


class Cluster:
    """A running cluster, as returned by `cluster`. Its nodes are named `m1`, `m2`, … and `c1`, `c2`, …

    Attributes:
        directory: The directory with the keys, settings, logs and data of all nodes.
        env: The environment variables that point other programs at the cluster, with an operator key.
    """

    def __init__(self, options: list[str], settings: Mapping[str, str], parent: str | os.PathLike[str] | None) -> None:
        self._program = _find_program()
        self._tls = "require" if "--tls" in options else "auto"
        # The caller's variables may describe a real cluster, including the directories of its servers.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("GABION_")}
        self._server_env = {**inherited, **_SMALL_RESERVES, **settings}
        self.directory = Path(tempfile.mkdtemp(prefix="gabion-", dir=parent)).absolute()
        janitor = subprocess.Popen(
            ["/bin/sh", "-c", _JANITOR, "sh", self._program, self.directory],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        # It runs once, at the latest when the process exits, and never in a forked child.
        self._remove = Finalize(None, janitor.communicate, args=(b"\n",), exitpriority=-1)
        try:
            self._up(options)
            exports = self._run("env", *({"--s3"} & set(options)))
        except BaseException:
            self.close()
            raise
        self.env = dict(word.split("=", 1) for word in shlex.split(exports, comments=True) if "=" in word)
        self.env["PATH"] = os.pathsep.join([os.path.dirname(self._program), *os.get_exec_path()])
        self.env["GABION_TLS"] = self._tls

    @property
    def storage_options(self) -> dict[str, Any]:
        """The arguments that point `gabionfs.connect`, fsspec or pandas at the cluster."""
        return {"masters": self.env["GABION_MASTERS"], "key_file": self.env["GABION_KEY_FILE"], "tls": self._tls}

    def connect(self, **options: Any) -> gabionfs.Client:
        """Return a new client. It has an operator key, unless the options of `gabionfs.connect` name another."""
        defaults = self.storage_options
        if options.keys() & {"key", "key_env"}:
            del defaults["key_file"]
        return gabionfs.connect(**(defaults | options))

    def leader(self) -> str:
        """Return the name of the master that leads."""
        return self._run("leader").strip()

    def kill(self, node: str) -> None:
        """Kill a node with SIGKILL. It stays down until you start it."""
        self._run("kill", node)

    def start(self, node: str) -> None:
        """Start a node that is down."""
        self._run("start", node)

    def close(self) -> None:
        """Stop the cluster, and delete it with all its files."""
        self._remove()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<gabionfs.testing.Cluster in {self.directory}>"

    def _up(self, options: list[str]) -> None:
        # Clusters that start at the same time would find the same ports free, so they take turns.
        with open(self._program, "rb") as lock:
            # NFS refuses an exclusive lock on a file that is open for reading.
            with contextlib.suppress(OSError):
                fcntl.flock(lock, fcntl.LOCK_EX)
            self._run("up", *options)

    def _run(self, *arguments: str) -> str:
        command = [self._program, "--dir", str(self.directory), *arguments]
        result = subprocess.run(command, env=self._server_env, capture_output=True, encoding="utf-8", check=False)
        if result.returncode != 0:
            raise RuntimeError(f"gabion-local {shlex.join(arguments)} failed:\n{result.stderr.rstrip()}")
        return result.stdout


def cluster(
    *,
    masters: int = 1,
    chunkservers: int = 1,
    tls: bool = False,
    s3: bool = False,
    settings: Mapping[str, str] | None = None,
    parent: str | os.PathLike[str] | None = None,
) -> Cluster:
    """Start a cluster on 127.0.0.1, and return when it is ready.

    The cluster is deleted when you close it, when its `with` block ends, or when this process ends.

    Args:
        masters: The number of masters. Three survive the loss of one.
        chunkservers: The number of chunkservers. Files get a replica on each, up to three.
        tls: Whether to encrypt connections.
        s3: Whether to add an S3 gateway. `Cluster.env` then has its address and credentials.
        settings: Environment variables for the servers, such as `GABION_MASTER_TIMING__LOST`.
        parent: Where to create the cluster's directory. The default is the directory for temporary files.
    """
    options = ["--masters", str(masters), "--chunkservers", str(chunkservers)]
    options += ["--tls" if tls else "--no-tls", *(["--s3"] if s3 else [])]
    return Cluster(options, settings or {}, parent)


def _find_program() -> str:
    """Return the path of `gabion-local`: in `GABION_BIN`, in the package `gabion-server`, or on `PATH`."""
    directories = [os.environ.get("GABION_BIN", "")]
    # A virtual environment is on PATH only if it was activated.
    with contextlib.suppress(importlib.metadata.PackageNotFoundError):
        files = importlib.metadata.files("gabion-server") or []
        directories += [os.path.dirname(file.locate()) for file in files if file.name == "gabion-local"]
    found = shutil.which("gabion-local", path=os.pathsep.join(filter(None, directories + os.get_exec_path())))
    if found is None:
        raise FileNotFoundError(
            "cannot find gabion-local; install the wheel gabion-server, "
            "or set GABION_BIN to the directory that contains Gabion's programs"
        )
    return os.path.realpath(found)
