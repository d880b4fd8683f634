"""Programs that were written for a release keep working. Compatible additions pass.

Each file in `released` lists the API of one release, and is never edited. To record a release, install its wheel and
save the output of this script. A line has one of these forms:

    name NAME                   an attribute, a property or a fixture
    class NAME BASE…            a class with its public bases
    def NAME(PARAMETERS)        a function or a constructor; `async` and `async-iterator` can replace `def`
"""

import asyncio
import dataclasses
import importlib.metadata
import inspect
import pkgutil
from inspect import Parameter
from pathlib import Path

import fsspec
import pytest

import gabionfs

RELEASES = sorted(Path(__file__).with_name("released").glob("*.txt"))
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD, Parameter.VAR_POSITIONAL)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
PROTOCOLS = ["__enter__", "__exit__", "__aenter__", "__aexit__", "__iter__", "__aiter__"]


def kind_of(function):
    if inspect.isasyncgenfunction(function):
        return "async-iterator"
    return "async" if inspect.iscoroutinefunction(function) else "def"


def parse(parameters):
    return inspect.signature(eval(f"lambda {parameters}: None"))


def incompatibilities(old, new):
    """Yields the reasons why a call that fits the signature `old` could fail with `new`, or change its meaning."""
    current, unmatched = list(new.parameters.values()), dict(new.parameters)
    for position, was in enumerate(old.parameters.values()):
        candidates = current[position : position + 1] if was.kind in POSITIONAL else current
        kinds = [was.kind] if was.kind in VARIADIC else [was.kind, Parameter.POSITIONAL_OR_KEYWORD]
        is_named = was.kind in (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
        now = next((now for now in candidates if now.kind in kinds and (now.name == was.name or not is_named)), None)
        if now is None:
            yield f"{was.name} cannot be passed as before"
            continue
        unmatched.pop(now.name, None)
        if was.default is not Parameter.empty and repr(now.default) != repr(was.default):
            yield f"{was.name} has lost its default"
    for now in unmatched.values():
        if now.default is Parameter.empty and now.kind not in VARIADIC:
            yield f"{now.name} is new and has no default"


def problems(line):
    """Yields the ways in which the installed package breaks a recorded line."""
    head, _, parameters = line.removesuffix(")").partition("(")
    kind, name, *bases = head.split()
    try:
        found = pkgutil.resolve_name(name)
    except AttributeError:
        yield "it is missing"
        return
    module, _, inner = name.partition(":")
    if "." not in inner and inner[0] != "_" and inner not in getattr(pkgutil.resolve_name(module), "__all__", [inner]):
        yield "it is missing from __all__"
    if kind == "class":
        yield from (f"it is no {base}" for base in bases if not issubclass(found, pkgutil.resolve_name(base)))
    elif kind != "name":
        if kind_of(found) != kind:
            yield f"it is now {kind_of(found)}"
        yield from incompatibilities(parse(parameters), inspect.signature(found))


def test_names_signatures_and_bases():
    lines = [line for release in RELEASES for line in release.read_text().splitlines()]
    assert lines
    assert [f"{line}: {problem}" for line in lines for problem in problems(line)] == []


def test_attributes_of_instances(cluster, fs, root):
    def check(instance, names):
        assert [name for name in names.split() if not hasattr(instance, name)] == [], instance

    async def check_async_files():
        for mode, names in [("wb", "closed entry name"), ("rb", "closed entry name size")]:
            async with fs.aio.open(f"{root}/file", mode) as file:
                check(file, names)

    asyncio.run(check_async_files())
    for mode, names in [("wb", "entry mode name"), ("rb", "entry mode name size"), ("r", "mode name")]:
        with fs.open(f"{root}/file", mode) as file:
            check(file, names)
    check(cluster, "directory env")
    check(fsspec.filesystem("gabion"), "client")
    # Programs unpack this tuple, so it cannot grow.
    assert gabionfs.DiskUsage._fields == ("total", "used", "free")


def test_extras():
    assert {"fsspec", "server"} <= set(importlib.metadata.metadata("gabion-fs").get_all("Provides-Extra"))


@pytest.mark.parametrize(
    ("new", "is_compatible"),
    [
        ("a, /, b, c=1, *, d=2, **more", True),
        ("renamed, b=0, c=1, added=3, d=2, *, also=4, **rest", True),
        ("a, /, renamed, c=1, *, d=2, **more", False),
        ("a, b, /, c=1, *, d=2, **more", False),
        ("a, /, b, added=0, c=1, *, d=2, **more", False),
        ("a, /, b, *, c=1, d=2, **more", False),
        ("a, /, b, c, *, d=2, **more", False),
        ("a, /, b, c=1, *, d=3, **more", False),
        ("a, /, b, c=1, *, d=2, added, **more", False),
        ("a, /, b, c=1, **more", False),
        ("a, /, b, c=1, *, d=2", False),
    ],
)
def test_only_compatible_signatures_pass(new, is_compatible):
    assert any(incompatibilities(parse("a, /, b, c=1, *, d=2, **more"), parse(new))) != is_compatible


def describe_function(name, function):
    parameters = inspect.signature(function).parameters.values()
    bare = inspect.Signature([parameter.replace(annotation=Parameter.empty) for parameter in parameters])
    return f"{kind_of(function)} {name}{bare}"


def describe_class(name, found):
    own = [base for base in found.__mro__ if base.__module__.startswith("gabionfs")]
    bases = [f"gabionfs:{base.__name__}" for base in own[1:] if base.__name__ in gabionfs.__all__]
    foreign = dict.fromkeys(base for one in own for base in one.__bases__ if base not in [*own, object])
    yield " ".join(["class", name, *bases, *(f"{base.__module__.lstrip('_')}:{base.__name__}" for base in foreign)])
    # Programs get all other objects from the package.
    if dataclasses.is_dataclass(found) or found.__name__ in ["Client", "GabionFileSystem"]:
        yield describe_function(f"{name}.__init__", found.__init__)
    for member in sorted({member for base in own for member in vars(base) if member[0] != "_" or member in PROTOCOLS}):
        value = getattr(found, member)
        # The signatures of fsspec's methods depend on its version.
        is_ours = inspect.isfunction(value) and value.__module__.startswith("gabionfs") and member not in PROTOCOLS
        yield describe_function(f"{name}.{member}", value) if is_ours else f"name {name}.{member}"


def describe_package():
    yield "name gabionfs:__version__"
    for module in ["gabionfs", "gabionfs.fsspec", "gabionfs.testing"]:
        for name in (f"{module}:{name}" for name in pkgutil.resolve_name(module).__all__):
            found = pkgutil.resolve_name(name)
            yield from describe_class(name, found) if inspect.isclass(found) else [describe_function(name, found)]
    # Programs catch these exceptions by their bases, and pickles contain their names.
    for name, found in vars(gabionfs._errors).items():
        if name.endswith("Error") and name not in gabionfs.__all__:
            yield next(describe_class(f"gabionfs._errors:{name}", found))
    plugin = "gabionfs.pytest_plugin"
    yield from (f"name {plugin}:{name}" for name in vars(pkgutil.resolve_name(plugin)) if name.startswith("gabion_"))


if __name__ == "__main__":
    print(*describe_package(), sep="\n")
