"""The methods behave as their namesakes in `os` and `shutil`."""

import errno
import os
import pickle
import shutil
import subprocess
import sys
from pathlib import PurePosixPath

import pytest

import gabionfs


@pytest.fixture
def tree(fs, root, tmp_path):
    (tmp_path / "d/e").mkdir(parents=True)
    (tmp_path / "f").write_text("f")
    (tmp_path / "d/g").write_text("gg")
    for name, target in [("link", "f"), ("dangling", "none"), ("loop", "loop")]:
        (tmp_path / name).symlink_to(target)
    fs.sync(tmp_path, f"gabion:{root}")


CALLS = """
    mkdir d, mkdir none/x, mkdir f/x, mkdir new, makedirs a/b/c, makedirs a/b, makedirs f, listdir f, listdir none,
    remove new, remove none, rmdir f, rmdir d, rmdir new, rmtree f, rmtree none, rmtree a, readlink link, readlink f,
    exists dangling, exists loop, exists f/x, islink dangling, isfile link, isdir d, getsize link, getsize dangling,
    realpath link, copy f d, copyfile link h, copyfile f d, copyfile none x, copytree d x/y, copytree d x/y,
    rename f n/, replace f n/, rename f/ n, remove f/, remove link/, mkdir m/, rename m/ n/, rmdir n/,
    replace h f, replace f d/e, replace d f, replace d x, rename x z, move z d, move d/g f, unlink link
"""


def test_results_and_errors_match_the_local_ones(fs, root, tmp_path, tree):
    def outcome(function, top, names):
        try:
            return str(function(*(f"{top}/{name}" for name in names))).removeprefix(str(top))
        except OSError as error:
            return error.errno, next(kind for kind in type(error).__mro__ if kind.__module__ == "builtins")

    def listing(walk, top):
        return sorted((path.removeprefix(top), sorted(dirs), sorted(files)) for path, dirs, files in walk(top))

    for method, *names in map(str.split, CALLS.split(",")):
        local = next(getattr(module, method) for module in (os, os.path, shutil) if hasattr(module, method))
        assert outcome(getattr(fs, method), root, names) == outcome(local, tmp_path, names), (method, names)
    assert listing(fs.walk, root) == listing(os.walk, str(tmp_path))


def test_walks_can_be_pruned_and_reversed(fs, root, tree):
    assert [path for path, _, _ in fs.walk(root, topdown=False)] == [f"{root}/d/e", f"{root}/d", root]
    assert len([directories.clear() for _, directories, _ in fs.walk(root)]) == 1
    assert [entry.name for entry in fs.find(root)] == ["d", "e", "g", "dangling", "f", "link", "loop"]
    assert [entry.name for entry in fs.find(root, maxdepth=1)] == fs.listdir(root)
    for method in fs.walk, fs.find, fs.scandir:
        with pytest.raises(FileNotFoundError):
            list(method(f"{root}/none"))


def test_a_listing_has_several_pages(fs, root):
    names = [f"{number:04}" for number in range(1100)]
    fs.write_many((f"{root}/{name}", b"") for name in names)
    with fs.scandir(root) as entries:
        assert [entry.name for entry in entries] == names


def test_attributes_and_spellings_of_a_path(fs, root):
    path = f"{root}/ä ?#%20"
    entry = fs.write_text(path, "text")
    fs.truncate(path, 2)
    fs.chmod(path, 0o600)
    fs.utime(path, (0, 1234.5))
    for spelling in entry, PurePosixPath(path), f"gabion:{path}", f"gabion:/{path}", f"gabion://{path}":
        found = fs.stat(spelling)
        assert (found.path, found.st_mode, found.st_mtime, found.st_size) == (path, 0o100600, 1234.5, 2)
    for wrong, number in [("a", errno.EINVAL), ("/a/../b", errno.EINVAL), ("/" + "n" * 2000, errno.ENAMETOOLONG)]:
        with pytest.raises(OSError) as raised:
            fs.exists(wrong)
        assert raised.value.errno == number


def test_a_path_that_ends_in_a_slash_never_becomes_a_file(fs, root):
    source, path = fs.write_text(f"{root}/f", "kept"), f"{root}/new/"
    for method, *arguments in [
        (fs.write_text, path, ""),
        (fs.write_many, {path: b""}),
        (fs.append, path, b"x"),
        (fs.copyfile, source, path),
        (fs.symlink, "f", path),
        (fs.truncate, f"{root}/f/", 0),
        *((fs.open, path, mode) for mode in ["w", "xb", "w+", "a"]),
    ]:
        with pytest.raises(IsADirectoryError, match="ends in a slash"):
            method(*arguments)
    assert (fs.listdir(root), fs.read_text(source)) == (["f"], "kept")


def test_a_name_that_is_not_utf8_is_quoted_in_the_error(fs, root, tmp_path):
    name = b"caf\xe9".decode(errors="surrogateescape")
    for call in [
        lambda: fs.write_text(f"{root}/{name}", ""),
        lambda: fs.symlink(name, f"{root}/link"),
        lambda: fs.create_snapshot(root, name),
        lambda: fs.sync(tmp_path, f"gabion:{root}/{name}"),
        lambda: fs.upload(tmp_path, root, exclude=name),
    ]:
        with pytest.raises(gabionfs.Error, match=r"caf\\udce9': it is not valid UTF-8") as raised:
            call()
        assert raised.value.errno == errno.EILSEQ


def test_errors_survive_pickling(fs, root):
    with pytest.raises(IsADirectoryError, match="help: use rmdir") as raised:
        fs.remove(root)
    copy = pickle.loads(pickle.dumps(raised.value))
    assert isinstance(copy, gabionfs.Error) and isinstance(copy, IsADirectoryError)
    assert (copy.errno, copy.filename, copy.code, str(copy)) == (errno.EISDIR, root, "IS_DIRECTORY", str(raised.value))


def test_both_clients_and_the_reference_have_every_method():
    def methods(kind):
        return {name for name in dir(kind) if not name.startswith("_")}

    assert methods(gabionfs.Client) == methods(gabionfs.AsyncClient) | {"close"}
    with open(os.path.dirname(__file__) + "/../../../docs/reference/python.md", encoding="utf-8") as page:
        text = page.read()
    assert [name for name in methods(gabionfs.Client) if f"`{name}(" not in text] == []


def test_new_entries_obey_the_umask(fs, root):
    script = f"import gabionfs; gabionfs.connect().write_text('{root}/d/f', '', parents=True)"
    subprocess.run([sys.executable, "-c", script], check=True, umask=0o077)
    assert [fs.stat(f"{root}/{name}").st_mode & 0o777 for name in ("d", "d/f")] == [0o700, 0o600]


def test_a_umask_applies_as_soon_as_it_is_set(fs, root):
    fs.write_text(f"{root}/open", "")
    before = os.umask(0o077)
    try:
        fs.write_text(f"{root}/parent/written", "", parents=True)
        fs.open(f"{root}/opened", "wb").close()
        fs.append(f"{root}/appended", b"x")
        fs.copyfile(f"{root}/open", f"{root}/copied")
        fs.mkdir(f"{root}/made")
    finally:
        os.umask(before)
    fs.write_text(f"{root}/later", "")
    assert sorted(entry.name for entry in fs.find(root) if entry.st_mode & 0o077) == ["later", "open"]


@pytest.mark.parametrize("mode, umask", [(0o755, 0o002), (0o777, 0o077), (0o775, 0o002)])
def test_mkdir_gives_no_more_than_its_mode_and_the_umask_allow(fs, root, mode, umask):
    script = f"import gabionfs; gabionfs.connect().mkdir('{root}/d', {mode})"
    subprocess.run([sys.executable, "-c", script], check=True, umask=umask)
    assert fs.stat(f"{root}/d").st_mode & 0o777 == mode & ~umask
