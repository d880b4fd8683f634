"""The fsspec file system for `gabion://` URLs. fsspec finds it through an entry point, so you need not import it."""

from ._filesystem import GabionFileSystem

__all__ = ["GabionFileSystem"]
