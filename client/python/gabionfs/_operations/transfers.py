"""Transfers between this machine and the cluster."""

import os
from collections.abc import Iterable

from .._arguments import SCHEME, LocalPath, Path, TransferOptions, remote, utf8
from .._errors import combine
from .._files.attempt import Attempt
from .._progress import ShowProgress
from .._values import TransferReport
from . import Operations


class Transfers(Operations):
    async def upload(
        self,
        src: LocalPath,
        dst: Path,
        *,
        overwrite: bool = True,
        parents: bool = False,
        preserve: bool = False,
        resume: bool = False,
        exclude: Iterable[str] = (),
        progress: ShowProgress = None,
    ) -> TransferReport:
        """Upload a local file or tree. As with `cp -r`, it goes into `dst` if that is a directory or ends in a slash."""
        arguments = os.fsdecode(src), remote(dst)
        options = TransferOptions(True, arguments, _patterns(exclude), preserve, overwrite, resume, parents)
        with Attempt(self._connector, remote(dst)):
            return await self._transfer(options, progress)

    async def download(
        self,
        src: Path,
        dst: LocalPath,
        *,
        overwrite: bool = True,
        preserve: bool = False,
        resume: bool = False,
        exclude: Iterable[str] = (),
        progress: ShowProgress = None,
    ) -> TransferReport:
        """Download a file or tree. As with `cp -r`, it goes into `dst` if that is a directory or ends in a slash."""
        arguments = remote(src), os.fsdecode(dst)
        options = TransferOptions(False, arguments, _patterns(exclude), preserve, overwrite, resume)
        return await self._transfer(options, progress)

    async def sync(
        self,
        src: LocalPath,
        dst: LocalPath,
        *,
        delete: bool = False,
        force: bool = False,
        dry_run: bool = False,
        preserve: bool = False,
        exclude: Iterable[str] = (),
        progress: ShowProgress = None,
    ) -> TransferReport:
        """Make the directory `dst` like `src`, and transfer only the differences. Write one of them as `gabion:/path`.

        `delete` removes the entries that only `dst` has. If `src` is empty, that also takes `force`.
        """
        src, dst = os.fsdecode(src), os.fsdecode(dst)
        is_upload = dst.startswith(SCHEME)
        if src.startswith(SCHEME) == is_upload:
            raise ValueError(f"exactly one of src and dst must start with {SCHEME!r}, which marks the cluster's side")
        options = TransferOptions(
            is_upload,
            (src, dst),
            _patterns(exclude),
            preserve,
            is_sync=True,
            delete=delete,
            force=force,
            dry_run=dry_run,
        )
        return await self._transfer(options, progress)

    async def _transfer(self, options: TransferOptions, progress: ShowProgress) -> TransferReport:
        src, dst = options.arguments
        local, path = (src, dst) if options.is_upload else (dst, src)
        # An unset variable must not turn into the root directory or the current one.
        if not local or path == SCHEME:
            raise ValueError("the path is empty")
        # The arguments are only quoted in messages, which must be valid UTF-8.
        options.arguments = src.encode(errors="replace").decode(), dst.encode(errors="replace").decode()
        if not os.path.isabs(local):
            # The program may change its directory during the transfer.
            local = os.path.join(os.getcwd(), local)
        call = self._connection().transfer(local, remote(path), options)
        fields, failures = await self._wait(call, options.arguments[0], progress)
        if failures:
            raise combine(failures)
        return TransferReport([name or os.path.basename(src) for name in fields[0]], *fields[1:])


def _patterns(exclude: Iterable[str]) -> list[str]:
    return list(map(utf8, [exclude] if isinstance(exclude, str) else exclude))
