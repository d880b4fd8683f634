"""Packs a finished build into the wheels gabion-fs and gabion-server.

Usage: wheels.py BUILD_DIRECTORY OUTPUT_DIRECTORY

`maturin build` would compile the client and its dependencies a second time, because a single package enables other
features than the workspace does. Here maturin only writes the metadata, and auditwheel chooses the platform tags.
"""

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

from elftools.elf.elffile import ELFFile
from elftools.elf.gnuversions import GNUVerNeedSection, GNUVerSymSection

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

# std::condition_variable::wait
CONDITION_WAIT = "_ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE"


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
        accept_older_libstdcxx(scripts / source.stem)
    metadata = root / f"gabion_server-{version}.dist-info"
    (metadata / "licenses").mkdir(parents=True)
    shutil.copy(TOP / "LICENSE", metadata / "licenses")
    (metadata / "METADATA").write_text(SERVER_METADATA.format(version=version))
    (metadata / "WHEEL").write_text(
        f"Wheel-Version: 1.0\nGenerator: gabion\nRoot-Is-Purelib: false\nTag: py3-none-{PLATFORM}\n"
    )
    return metadata


def accept_older_libstdcxx(program: Path) -> None:
    """Bind `CONDITION_WAIT` to its original version, if nothing else needs the C++ library of GCC 12.

    The newer version differs only in allowing `pthread_cancel`, which the programs never call. It would keep them from
    running on RHEL 9. Linking libstdc++ statically is no alternative, because it needs the build machine's glibc.
    """
    with program.open("r+b") as file:
        elf = ELFFile(file)
        needs, symbols = elf.get_section_by_name(".gnu.version_r"), elf.get_section_by_name(".gnu.version")
        assert isinstance(needs, GNUVerNeedSection) and isinstance(symbols, GNUVerSymSection)
        entries = {version.name: version.entry for _, versions in needs.iter_versions() for version in versions}
        entry, original = entries.get("GLIBCXX_3.4.30"), entries.get("GLIBCXX_3.4.11")
        if entry is None or original is None:
            return
        if [symbol.name for symbol in symbols.iter_symbols() if symbol["ndx"] == entry["vna_other"]] != [
            CONDITION_WAIT
        ]:
            return
        offset = needs["sh_offset"] + needs.data().index(elf.structs.Elf_Vernaux.build(entry))
        entry["vna_name"], entry["vna_hash"] = original["vna_name"], original["vna_hash"]
        file.seek(offset)
        file.write(elf.structs.Elf_Vernaux.build(entry))


def pack(metadata: Path, output: Path) -> None:
    """Turn the parent of the metadata directory into a wheel. auditwheel tags and compresses it."""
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
    run("auditwheel", "repair", "--wheel-dir", output, untagged)


def main() -> None:
    build, output = (Path(argument).resolve() for argument in sys.argv[1:])
    with tempfile.TemporaryDirectory() as work:
        client = lay_out_client(build, Path(work, "client"))
        server = lay_out_server(build, Path(work, "server"), Distribution.at(client).version)
        pack(client, output)
        pack(server, output)


if __name__ == "__main__":
    main()
