"""Packs a finished build into the wheels gabion-fs and gabion-server.

Usage: wheels.py BUILD_DIRECTORY OUTPUT_DIRECTORY [--local]

With --local, the wheels are only for tests on this machine. They are not compressed, and get no manylinux tag.

`maturin build` would compile the client and its dependencies a second time, because a single package enables other
features than the workspace does. Here maturin only writes the metadata, and auditwheel chooses the platform tags.
"""

import argparse
import base64
import hashlib
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from importlib.metadata import Distribution
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
CLIENT = TOP / "client/python"
PLATFORM = sysconfig.get_platform().replace("-", "_")

SERVER_METADATA = """\
Metadata-Version: 2.4
Name: gabion-server
Version: {version}
Summary: The servers and tools of Gabion, a distributed file system
License-Expression: Apache-2.0
License-File: LICENSE
"""


def run(*command: str | Path) -> None:
    """Run a command, and show its output only if it fails."""
    result = subprocess.run(command, cwd=CLIENT, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        sys.exit(f"error: {command[0]} failed:\n{result.stdout}{result.stderr}")


def lay_out_client(build: Path, root: Path) -> Path:
    """Put the files of gabion-fs into `root`, and return their metadata directory."""
    shutil.copytree(CLIENT / "gabionfs", root / "gabionfs", ignore=shutil.ignore_patterns("__pycache__", "*.so"))
    run("strip", "-o", root / "gabionfs/_native.abi3.so", build / "libgabion_python.so")
    run("maturin", "pep517", "write-dist-info", "--metadata-directory", root)
    return next(root.glob("*.dist-info"))


def lay_out_server(build: Path, root: Path, version: str) -> Path:
    """Put the files of gabion-server into `root`, and return their metadata directory."""
    scripts = root / f"gabion_server-{version}.data/scripts"
    scripts.mkdir(parents=True)
    for source in (TOP / "ops/programs/src/bin").glob("*.rs"):
        # The names of functions stay, for backtraces and profiles.
        run("strip", "--strip-debug", "-o", scripts / source.stem, build / source.stem)
    metadata = root / f"gabion_server-{version}.dist-info"
    (metadata / "licenses").mkdir(parents=True)
    shutil.copy(TOP / "LICENSE", metadata / "licenses")
    (metadata / "METADATA").write_text(SERVER_METADATA.format(version=version))
    (metadata / "WHEEL").write_text(
        f"Wheel-Version: 1.0\nGenerator: gabion\nRoot-Is-Purelib: false\nTag: py3-none-{PLATFORM}\n"
    )
    return metadata


def pack(metadata: Path) -> Path:
    """Turn the parent of the metadata directory into an uncompressed wheel for this machine, and return its path."""
    root = metadata.parent
    tag = (metadata / "WHEEL").read_text().split("Tag: ")[1].split()[0]
    untagged = root.with_name(f"{metadata.stem}-{tag}.whl")
    record = f"{metadata.name}/RECORD,,\n"
    with zipfile.ZipFile(untagged, "w", strict_timestamps=False) as wheel:
        for path in sorted(filter(Path.is_file, root.rglob("*"))):
            name = path.relative_to(root)
            digest = base64.urlsafe_b64encode(hashlib.sha256(path.read_bytes()).digest()).decode().rstrip("=")
            record += f"{name},sha256={digest},{path.stat().st_size}\n"
            wheel.write(path, name)
        wheel.writestr(f"{metadata.name}/RECORD", record)
    return untagged


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build", type=Path)
    parser.add_argument("output", type=Path)
    parser.add_argument("--local", action="store_true")
    arguments = parser.parse_args()
    build, output = arguments.build.resolve(), arguments.output.resolve()
    output.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as work:
        client = lay_out_client(build, Path(work, "client"))
        server = lay_out_server(build, Path(work, "server"), Distribution.at(client).version)
        if not arguments.local:
            licenses = subprocess.check_output(TOP / "ops/packaging/licenses")
            for metadata in (client, server):
                (metadata / "licenses/THIRD-PARTY-LICENSES").write_bytes(licenses)
        for wheel in (pack(client), pack(server)):
            if arguments.local:
                shutil.move(wheel, output / wheel.name)
            else:
                run("auditwheel", "repair", "--wheel-dir", output, wheel)


if __name__ == "__main__":
    main()
