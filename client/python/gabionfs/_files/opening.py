"""Turns the arguments of `open` into a file object."""

import io
import os
import tempfile
from typing import Any, Literal, TypeAlias

from .._arguments import WriteOptions, remote_file
from .._settings import Connector
from .._values import Entry
from .._waiting import BLOCKING, Waiter, run, wait
from .reading import BLOCK_BYTES, AsyncReadableFile, ReadableFile
from .upload import Upload
from .writing import AppendedFile, EditedFile, NewFile, SpooledFile, WritableFile

TextMode: TypeAlias = Literal["r", "w", "x", "a", "rt", "wt", "xt", "at", "r+", "w+", "x+", "a+"]
WriteMode: TypeAlias = Literal["wb", "xb", "ab", "r+b", "w+b", "x+b", "a+b", "rb+", "wb+", "xb+", "ab+"]


class Mode:
    def __init__(self, text: str, if_version: str | None, parents: bool, replicas: int | None) -> None:
        self.text = text
        self.is_binary = "b" in text
        self.action = text.replace("b" if self.is_binary else "t", "", 1).replace("+", "", 1)
        if self.action not in ("r", "w", "x", "a"):
            raise ValueError(f"invalid mode: {text!r}")
        if self.action == "r" and (parents or replicas is not None):
            raise ValueError("parents and replicas apply only when a file is created")
        self.binary = self.action + ("b+" if "+" in text else "b")
        self.options = WriteOptions(self.action == "w", if_version, parents, replicas)


async def start_reading(connector: Connector, waiter: Waiter, path: str) -> AsyncReadableFile:
    reader, fields = await waiter(connector.connection().open(path), path)
    return AsyncReadableFile(connector, waiter, Entry(*fields), reader)


async def start_upload(connector: Connector, waiter: Waiter, path: str, mode: Mode) -> Upload:
    return Upload(waiter, await waiter(connector.connection().create(remote_file(path), mode.options), path), path)


def open_binary(connector: Connector, path: str, mode: Mode, buffering: int) -> ReadableFile | WritableFile:
    if mode.binary == "rb":
        return ReadableFile(run(start_reading(connector, BLOCKING, path)), buffering if buffering > 1 else BLOCK_BYTES)
    if mode.action in ("r", "a"):
        kind, create = (AppendedFile, mode.options) if mode.action == "a" else (EditedFile, None)
        file = kind(path, mode.binary, *wait(connector.connection().edit(remote_file(path), create), path))
        file._flushes_each_write = buffering == 0
        return file
    upload = run(start_upload(connector, BLOCKING, path, mode))
    if "+" not in mode.binary:
        return NewFile(path, mode.binary, upload)
    with tempfile.TemporaryFile() as spool:
        return SpooledFile(path, mode.binary, upload, os.dup(spool.fileno()))


class TextFile(io.TextIOWrapper):
    """A text file. It buffers no writes itself, and its binary file decides whether they are kept."""

    mode: str
    _binary: ReadableFile | WritableFile

    @property
    def entry(self) -> Entry | None:
        """The file that is being read, or the new file once it has been published."""
        return self._binary.entry

    def commit(self) -> None:
        """Store the data and close the file, even during an exception."""
        self._writable().commit()

    def discard(self) -> None:
        """Close the file. A new file does not appear, and an existing one loses the writes that were not flushed."""
        self._writable().discard()

    def close(self) -> None:
        self.buffer.close()

    def _writable(self) -> WritableFile:
        if not isinstance(self._binary, WritableFile):
            raise io.UnsupportedOperation("not writable")
        return self._binary

    def reconfigure(self, **settings: Any) -> None:
        settings["write_through"] = True
        super().reconfigure(**settings)

    def __exit__(self, *exception: Any) -> None:
        self._binary.__exit__(*exception)

    def __del__(self) -> None:
        """Leave the decision to the binary file's own finaliser."""


def open_text(
    connector: Connector,
    path: str,
    mode: Mode,
    buffering: int,
    encoding: str | None,
    errors: str | None,
    newline: str | None,
) -> TextFile:
    if buffering == 0:
        raise ValueError("can't have unbuffered text I/O")
    settings = (encoding or "utf-8", errors, newline, buffering == 1)
    # Wrong arguments must fail before a file is created.
    io.TextIOWrapper(io.BytesIO(), *settings).close()
    binary = open_binary(connector, path, mode, buffering)
    if isinstance(binary, WritableFile):
        binary._expects_text_wrapper = True
    file = TextFile(binary, *settings, write_through=True)
    file.mode, file._binary = mode.text, binary
    return file
