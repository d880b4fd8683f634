"""Turns the arguments of `open` into a file object."""

import io
from typing import Any, Literal, Self, TypeAlias

from .._arguments import WriteOptions, remote_file
from .._settings import Connector
from .._values import Entry
from .._waiting import BLOCKING, Waiter, run, wait
from .attempt import Attempt
from .closing import remembers_exception
from .compressed import CompressedLog, CompressedUpload, Compressor
from .in_place import Edit, Log
from .output import Output
from .reading import BLOCK_BYTES, AsyncReadableFile, ReadableFile
from .upload import Upload
from .writing import WritableFile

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
        self.compressor: Compressor | None = None
        self.needs_commit = False


async def start_reading(connector: Connector, waiter: Waiter, path: str) -> AsyncReadableFile:
    reader, fields = await waiter(connector.connection().open(path), path)
    return AsyncReadableFile(connector, waiter, Entry(*fields), reader)


async def start_upload(connector: Connector, waiter: Waiter, path: str, mode: Mode) -> Upload:
    attempt = Attempt(connector, path)
    writer = await waiter(connector.connection().create(remote_file(path), mode.options), path)
    return Upload(path, waiter, writer, attempt)


def _start_output(connector: Connector, path: str, mode: Mode) -> Output:
    if mode.action == "r":
        return Edit(path, *wait(connector.connection().edit(remote_file(path), None), path))
    if mode.action == "a":
        editor, size = wait(connector.connection().edit(remote_file(path), mode.options), path)
        return CompressedLog(path, editor, size, mode.compressor) if mode.compressor else Log(path, editor, size)
    upload = run(start_upload(connector, BLOCKING, path, mode))
    return CompressedUpload(upload, mode.compressor) if mode.compressor else upload


def open_binary(connector: Connector, path: str, mode: Mode, buffering: int) -> ReadableFile | WritableFile:
    if mode.binary == "rb":
        return ReadableFile(run(start_reading(connector, BLOCKING, path)), buffering if buffering > 1 else BLOCK_BYTES)
    output = _start_output(connector, path, mode)
    output.needs_commit = mode.needs_commit
    file = WritableFile(output, mode.binary)
    file._flushes_each_write = buffering == 0
    return file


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

    @remembers_exception(lambda file: file.buffer._output.guard if isinstance(file.buffer, WritableFile) else None)
    def close(self, *, _is_loss: bool | None = None) -> None:
        if _is_loss is None:
            self.buffer.close()
        else:
            self._writable().close(_is_loss=_is_loss)

    def _writable(self) -> WritableFile:
        if not isinstance(self._binary, WritableFile):
            raise io.UnsupportedOperation("not writable")
        return self._binary

    def reconfigure(self, **settings: Any) -> None:
        settings["write_through"] = True
        super().reconfigure(**settings)

    def __enter__(self) -> Self:
        self._binary.__enter__()
        return self

    def __exit__(self, *exception: Any) -> None:
        self._binary.__exit__(*exception)

    def __del__(self) -> None:
        """Leave the decision to the binary file's own finaliser."""


def open_text(
    connector: Connector,
    path: str,
    mode: Mode,
    buffering: int,
    encoding: str | None = None,
    errors: str | None = None,
    newline: str | None = None,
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
