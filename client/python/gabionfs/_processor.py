"""Refuses the import on a processor that lacks an instruction of the extension, where Python would die of SIGILL."""

from importlib.util import find_spec


def _check() -> None:
    try:
        import ctypes
    except ImportError:
        # A Python that was built without libffi can still use the package.
        return
    if extension := find_spec("gabionfs._native"):
        mismatch = ctypes.CDLL(extension.origin).gabion_processor_mismatch
        mismatch.restype = ctypes.c_char_p
        if message := mismatch():
            raise ImportError(message.decode())


_check()
