"""Checks the keyword arguments of fsspec's calls, which any method accepts whether or not it knows them."""

import difflib
import re
import warnings
from collections.abc import Collection
from typing import Any

# These only tune other file systems. Ignoring them changes no result.
IGNORED = frozenset(
    {"auto_mkdir", "block_size", "blocksize", "cache_options", "cache_type", "refresh", "size"}
    | {"listings_expiry_time", "max_paths", "use_listings_cache"}
)
# fsspec handles the others, and passes them on by itself.
_HINTS = IGNORED | {"asynchronous", "batch_size", "callback", "loop"}
# Ignoring one of these, or a misspelling of it, would use the wrong cluster or destroy data.
_VITAL = ("masters", "key_file", "key_env", "tls", "if_version", "overwrite")
_CONDITION = re.compile(r"if_.*|If[A-Z].*|mode|append|exclusive|version_id")


def take(call: str, options: dict[str, Any], *known: str) -> dict[str, Any]:
    """Return the `known` options. Refuse other conditions and modes, and warn about the rest.

    Libraries pass the options of other file systems too, so not every unknown one can be an error.
    """
    for name, value in options.items():
        if name in known or name in _HINTS or value is None or (name == "overwrite" and value):
            continue
        similar = difflib.get_close_matches(name.lower(), known, 1, 0.75)
        problem = f"Gabion's {call} has no option {name!r}" + (f"; did you mean {similar[0]!r}?" if similar else "")
        if (_CONDITION.fullmatch(name) and value is not False) or difflib.get_close_matches(
            name.lower(), _VITAL, 1, 0.8
        ):
            raise ValueError(problem)
        warnings.warn(problem, RuntimeWarning, stacklevel=3)
    return {name: options[name] for name in known if options.get(name) is not None}


def require_one_of(name: str, value: object, choices: Collection[object]) -> None:
    if value not in choices:
        raise ValueError(f"{name} must be one of {', '.join(map(repr, choices))}, but it is {value!r}")
