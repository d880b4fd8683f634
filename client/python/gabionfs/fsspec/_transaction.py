"""Adapts fsspec's transactions to Gabion's files."""

import fsspec.transaction

from .. import AsyncWritableFile
from .._exit import report_loss
from .._files.guard import hides_loss
from .._files.output import Output
from .._waiting import BLOCKING, run


class Transaction(fsspec.transaction.Transaction):  # type: ignore[misc]
    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        if self.files and hides_loss(error):
            report_loss(f"discarded the files of a transaction, because {type(error).__name__} interrupted it")
        super().__exit__(kind, error, traceback)


class Pending:
    """Lets a transaction, which blocks, end a file that was written in an event loop."""

    def __init__(self, file: AsyncWritableFile) -> None:
        self._file = file

    def _output(self) -> Output:
        self._file._output.wait = BLOCKING
        return self._file._output

    def commit(self) -> None:
        run(self._output().commit())

    def discard(self) -> None:
        run(self._output().discard())
