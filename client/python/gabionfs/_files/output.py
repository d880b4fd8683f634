"""The state behind a writable file object, and the rules by which its data is stored or discarded."""

import copy
import errno
import io
import itertools
import logging
import sys
from typing import NamedTuple

from .._errors import Error, PreconditionError, build
from .._exit import Stage, is_main_thread, is_successful_exit, program, report_loss, report_loss_unless_caught
from .._values import Entry
from .._waiting import BLOCKING, Waiter, run
from . import CLOSED, seek_target
from .attempt import Attempt
from .guard import (
    Guard,
    hides_loss,
    is_daemon,
    is_ending_block,
    is_finalising_stream,
    is_fsspec_closing,
    is_program_calling,
    is_stream_writing,
)

_log = logging.getLogger("gabionfs")
_numbers = itertools.count()
_UNKNOWN_OWNER = "the file was never closed, and has left the task or thread that opened it"


class Ending(NamedTuple):
    """How a file is stored."""

    is_forgotten: bool = False
    """Whether the program never closed the file. It must not replace a newer one then."""
    exit_rank: int | None = None
    """If this is set, the file waits for the exit status. The extension stores such files in the order of their ranks."""


class Output:
    """Outlives its file object, so that it can still store the data when that object has been collected."""

    is_seekable = True
    is_log = False
    """Whether the data is stored even after an exception. The last lines of a log matter most then."""

    def __init__(self, path: str, size: int = 0, waiter: Waiter = BLOCKING) -> None:
        self.path = path
        self.size = size
        self.position = 0
        self.wait = waiter
        self.guard = Guard(path)
        self.entry: Entry | None = None
        self.attempt: Attempt | None = None
        self.is_closed = False
        self.has_ended = False
        """Whether the data was stored or discarded. A closed file may still be waiting for that."""
        self.needs_commit = False
        """Whether closing leaves the decision to `commit` or `discard`, as in a transaction."""
        self.may_be_cut_off = is_daemon()
        """Whether the writer has probably not finished if the file is still in use when the program exits."""
        self.is_forgotten = False
        self._number = next(_numbers)
        self._is_loss_reported = False
        self._is_complete = False
        self._was_abandoned = False
        self._failure: Error | None = None

    # Each mode implements the following steps.

    def _try_write(self, data: bytes | memoryview) -> bool:
        """Write at the position if that needs no waiting."""
        return False

    async def _write(self, data: bytes | memoryview) -> None:
        """Write at the position, and call `_advance`."""
        raise NotImplementedError

    async def read(self, length: int) -> bytes:
        """Return the bytes at the position without advancing it."""
        raise io.UnsupportedOperation("read")

    async def _truncate(self, size: int) -> None:
        raise io.UnsupportedOperation("truncate")

    async def _flush(self) -> None:
        """Store the buffered writes, unless that would publish a new file."""

    async def _flush_finished(self) -> None:
        """Flush, but keep back the data that would damage the file if nothing followed it."""
        await self._flush()

    def _drop_unfinished(self) -> bool:
        """Drop the data that `_flush_finished` keeps back, and return whether there was any."""
        return False

    async def _complete(self) -> None:
        """Write the last bytes of a file that is closed but must wait for `commit`."""

    async def _finish(self, ending: Ending) -> None:
        raise NotImplementedError

    async def _release(self) -> None:
        """Free the resources, whether or not the file was finished."""

    def _has_unsaved_data(self) -> bool:
        return True

    def _advance(self, length: int) -> None:
        self.position += length
        self.size = max(self.size, self.position)

    def check(self) -> None:
        if self.is_closed:
            raise ValueError(CLOSED)
        self.guard.check_writes()

    def _begin_change(self) -> None:
        """Count a change as failed until `_end_change`. An exception in between leaves the file unusable."""
        self.check()
        self.guard.has_failed = True

    def _end_change(self) -> None:
        self.guard.has_failed = False

    def note_write(self) -> None:
        """Note that the program writes. A wrapper that flushes after an exception is no sign that it has recovered."""
        guard = self.guard
        if guard.witness.is_active:
            guard.witness.follow()
            if guard.witness.is_alarmed and not (
                self.is_forgotten or is_stream_writing() or guard.is_collected() or guard.is_unwinding()
            ):
                guard.witness.note_progress()

    def enter_block(self) -> None:
        """Note that a `with` block will report the writer's exceptions."""
        self.may_be_cut_off = True
        self.guard.witness.stop()

    def try_write(self, data: bytes | memoryview) -> bool:
        """Write without the cost of a coroutine, if possible."""
        self._begin_change()
        is_done = self._try_write(data)
        self._end_change()
        return is_done

    async def write(self, data: bytes | memoryview) -> None:
        self._begin_change()
        if data:
            await self._write(data)
        self._end_change()

    async def flush(self) -> None:
        self._begin_change()
        await (self._flush_finished() if is_fsspec_closing() else self._flush())
        self._end_change()

    async def truncate(self, size: int) -> None:
        if self.is_seekable or size != self.size:
            self._require_seekable()
            self._begin_change()
            await self._truncate(size)
            self.size = size
            self._end_change()

    def seek(self, offset: int, whence: int) -> int:
        if self.is_closed:
            raise ValueError(CLOSED)
        self._require_seekable()
        self.position = seek_target(offset, whence, self.position, self.size)
        return self.position

    def _require_seekable(self) -> None:
        if not self.is_seekable:
            raise io.UnsupportedOperation(f"cannot seek in {self.path}: it is compressed")

    async def commit(self) -> None:
        await self._end(Ending())

    async def _end_normally(self) -> None:
        """Store a file that shows no sign of a failure. After `sys.exit`, one that no code relies on awaits the status."""
        is_exiting = self.guard.stage() is Stage.RAISED and (
            self.is_forgotten or (is_main_thread() and not is_program_calling())
        )
        if not is_exiting or self.is_log or not self._has_unsaved_data():
            await self._end(Ending(self.is_forgotten))
        elif self.is_forgotten:
            # Forgotten files go first, so that a closed file with the same path replaces them.
            await self._end(Ending(is_forgotten=True, exit_rank=-self._number))
            if self.attempt:
                self.attempt.postpone(-self._number)
        else:
            rank = next(_numbers)
            await self._end(Ending(exit_rank=rank))
            program().note_closed(rank, self.path)

    async def _end(self, ending: Ending) -> None:
        self.guard.check_process()
        if self.has_ended:
            if not self.needs_commit:
                raise ValueError(CLOSED)
            return self._raise_failure()
        is_intact = not self.guard.has_failed
        try:
            self.guard.check_writes()
            self.is_closed = self.guard.has_failed = True
            await self._finish(ending)
        except BaseException as error:
            # A copy has no traceback, which would keep the file object alive.
            self._failure = copy.copy(error) if isinstance(error, Error) else self._interrupted()
            if is_intact:
                self.note_failure(error, self.is_forgotten)
            raise
        finally:
            await self.discard()
        if self.attempt and self.entry is None and ending.exit_rank is None:
            self._was_abandoned = True
            reason = "the file was never closed, and another writer has changed it"
            self._note_loss(reason)
            self.guard.warn(reason)

    async def discard(self) -> None:
        had_ended, self.has_ended, self.is_closed = self.has_ended, True, True
        self.guard.witness.stop()
        if not (had_ended or self.guard.is_inherited()):
            await self._release()

    async def close(self, is_loss: bool | None = None) -> None:
        """Wrappers and `finally` blocks call this after a failure too, without passing on the exception.

        `is_loss` is `None` unless the caller has asked for the call during an exception, perhaps in another task.
        """
        if not self.has_ended and self.guard.is_collected():
            self.is_forgotten = True
        if is_loss is not None or self.guard.is_unwinding():
            warning = "the file was closed during an exception; call commit() to keep the data, or discard()"
            await self.abandon(warning, sys.exception(), bool(is_loss))
        elif not self.has_ended and self.is_forgotten and (reason := self.why_not_collectable()):
            await self.abandon(reason)
        elif not self.has_ended:
            is_reported = self.guard.has_failed
            try:
                await self.end_block(None)
            except Error as error:
                # Many libraries drop the errors of `close`. A failed condition is an outcome that the caller expects.
                if not (
                    is_reported or self._is_loss_reported or isinstance(error, PreconditionError | FileExistsError)
                ):
                    _log.error("%s", error)
                raise
        elif is_ending_block():
            await self.end_block(None)

    async def end_block(self, error: object) -> None:
        """End a `with` block, which has raised `error` unless that is `None`."""
        if error is not None:
            is_silent = isinstance(error, GeneratorExit) or is_successful_exit(error)
            reason = f"{type(error).__name__} ended the `with` block; call commit() first to keep the data"
            await self.abandon(reason if is_silent else None, error)
        elif self.guard.has_died():
            # `atexit` may close an `ExitStack`, whose block has not ended normally.
            await self.close()
        elif self._was_abandoned:
            raise self._interrupted()
        elif self.has_ended:
            self._raise_failure()
        elif self.needs_commit and not self.guard.has_failed:
            self.is_closed = self.guard.has_failed = True
            await self._complete()
            self._is_complete = True
            self._end_change()
        else:
            await self._end_normally()

    async def abandon(self, warning: str | None, cause: object = None, is_loss: bool = False) -> None:
        """End the file after its program has failed."""
        if self.has_ended or self._is_complete:
            return
        is_intact = not (self.guard.has_failed or self.guard.is_inherited())
        is_in_doubt = cause is None and self.is_forgotten and self.guard.witness.is_in_doubt()
        if self.is_log and is_intact:
            self._was_abandoned = self._drop_unfinished()
            await self.commit()
        else:
            self._was_abandoned = self._has_unsaved_data()
            await self.discard()
        if warning and is_intact and self._was_abandoned:
            if is_loss or is_in_doubt or warning == _UNKNOWN_OWNER or hides_loss(cause):
                self._note_loss(warning)
            self.guard.warn(warning)

    def _note_loss(self, reason: str) -> None:
        if not (self.attempt and self.attempt.is_superseded()):
            target = self.attempt.key if self.attempt else self.path
            program().note_loss(target, f"discarded the writes to {self.path}: {reason}")

    def note_failure(self, error: BaseException, is_collected: bool) -> None:
        """Make the program fail if `error`, which is about to be raised, never reaches it."""
        if is_collected or is_finalising_stream() or (self.guard.is_unheard() and not is_program_calling()):
            self.report_loss(self._failure or error)
        else:
            report_loss_unless_caught(error)

    def report_loss(self, message: object) -> None:
        if not self._is_loss_reported:
            self._is_loss_reported = True
            report_loss(message)

    def why_not_collectable(self, propagating: BaseException | None = None) -> str | None:
        """Return the reason, if any, to abandon a file that the program has not closed."""
        if self.guard.distrusts_collection(propagating):
            return "the file was never closed, and an exception has occurred"
        if self.attempt and self.attempt.is_superseded():
            return "the file was never closed, and a newer one has been written"
        if self.guard.witness.has_lost_track() and (self.attempt is None or self.attempt.may_replace()):
            return _UNKNOWN_OWNER
        return None

    def collect(self, propagating: BaseException | None = None) -> None:
        """End a file that the program has dropped."""
        if self.has_ended:
            return
        self.wait, self.is_forgotten = BLOCKING, True
        try:
            if self.needs_commit or self.guard.has_failed or self.guard.is_inherited():
                run(self.discard())
            elif reason := self.why_not_collectable(propagating):
                run(self.abandon(reason, propagating or sys.exception()))
            else:
                run(self._end_normally())
        except Error as error:
            self.report_loss(error)

    def _raise_failure(self) -> None:
        if self._failure is not None:
            raise copy.copy(self._failure)

    def _interrupted(self) -> Error:
        message = f"cannot write {self.path}: the file was closed during an exception"
        return build(errno.EIO, message, self.path, "INTERRUPTED", "call commit() or discard() instead of close()")
