"""Keeps the promises about new files when a cache of fsspec uploads its local copies."""

import os
import sys
from collections.abc import Callable
from typing import Any

from .._exit import report_loss
from .._files.guard import cached_files, hides_loss, is_cache_closing_after_failure, is_fsspec_ending_failed_block


def put(fs: Any, upload: Callable[..., Any], lpath: Any, rpath: Any, /, *args: Any, **kwargs: Any) -> Any:
    """Call `upload`, unless a cache needs other treatment."""
    # `simplecache` uploads its local copy even if an exception has interrupted the writer.
    if is_fsspec_ending_failed_block() or is_cache_closing_after_failure():
        if hides_loss(error := sys.exception()):
            report_loss(f"{type(error).__name__} interrupted the writing of {rpath}; close the file first")
        return None
    # It also does not pass on the mode `x`.
    files = cached_files()
    if not any("x" in file.mode for file in files):
        return upload(lpath, rpath, *args, **kwargs)
    for file in files:
        try:
            # `open_files` uploads each file twice, before and after it is closed.
            if file.closed or not file.autocommit:
                fs.put_file(file.fn, file.path, mode="create" if "x" in file.mode else "overwrite", **kwargs)
        except FileExistsError:
            # The cache would serve the refused content to later readers.
            os.remove(file.fn)
            raise
    return None
