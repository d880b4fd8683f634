"""Random calls of every fsspec method have the same results as on `LocalFileSystem`."""

import inspect
import os
import random
from datetime import datetime

import fsspec
import pytest
from fsspec.implementations.local import LocalFileSystem

pytestmark = pytest.mark.filterwarnings("error:Gabion's .* has no option")

FIRST_SEED = int(os.environ.get("GABION_TEST_SEED", 0))
SEEDS = range(FIRST_SEED, FIRST_SEED + (30 if os.environ.get("GABION_TEST_LONG") else 2))
DIRECTORIES = ["a", "b", "a/c"]
FILES = [f"{directory}/{name}" for directory in DIRECTORIES for name in ["f", "g é"]]
LOCAL = LocalFileSystem(auto_mkdir=True, skip_instance_cache=True)
# These describe the instance instead of its files. Gabion's Python client cannot create hard links.
NOT_COMPARED = {"clear_instance_cache", "current", "from_dict", "from_json", "to_dict", "to_json", "link"}


class Side:
    """Makes calls on one file system. Both sides draw the same arguments."""

    def __init__(self, fs, root, scratch, seed):
        self.fs, self.root, self.scratch, self.rng = fs, str(root), str(scratch), random.Random(seed)
        fs.pipe({f"{root}/{name}": self.data() for name in FILES[1:]})
        LOCAL.pipe({f"{scratch}/{name}": self.data() for name in FILES})

    def pick(self, *choices):
        return self.rng.choice(choices)

    def path(self, names=(*FILES, *DIRECTORIES, "missing")):
        return f"{self.root}/{self.pick(*names)}"

    def data(self):
        return "".join(self.rng.choices("xy\n", k=self.rng.randrange(12))).encode()

    def calls(self):
        """Maps the names of methods to functions that call them."""
        pick, path, data = self.pick, self.path, self.data
        flag, depth, number = pick(False, True), pick(None, 1, 2), self.rng.randrange(6)
        file, other = (f"{self.root}/{name}" for name in self.rng.sample(FILES, 2))
        directory, pattern = path(DIRECTORIES), path(["*", "a/*", "*/f", "**", "a/**/g*", "[ab]/?", "b", "no*"])
        new, local = f"{self.root}/b/new{self.rng.getrandbits(32)}", f"{self.scratch}/{pick(*FILES)}"
        start, end = pick((None, None), (2, None), (-3, None), (1, 4), (None, 5))
        return {
            "exists lexists isfile isdir islink info stat created modified sign": lambda call: call(path()),
            "checksum ukey": lambda call: call(file) == call(pick(file, other)),
            "size read_text rm_file invalidate_cache": lambda call: call(file),
            "unstrip_protocol": lambda call: call(file).partition("://")[2],
            "sizes": lambda call: call([file, other]),
            "ls listdir": lambda call: sorted(self.plain(call(path(), detail=flag))),
            "walk": lambda call: sorted((top, sorted(a), sorted(b)) for top, a, b in call(path(), depth, flag)),
            "find": lambda call: call(path(), depth, flag),
            "tree": lambda call: call(directory, display_size=flag),
            "du disk_usage": lambda call: call(self.root, flag, depth),
            "glob": lambda call: call(pattern, depth, detail=flag),
            "expand_path": lambda call: call(pattern, flag, depth),
            "cat": lambda call: call([path(), path()], on_error=pick("raise", "omit", "return")),
            "cat_file read_bytes": lambda call: call(path(), start, end),
            "cat_ranges": lambda call: call([file, other], start, end),
            "head tail": lambda call: call(path(), number),
            "read_block": lambda call: call(file, 0, number, pick(None, b"\n")),
            "pipe pipe_file write_bytes": lambda call: call(file, data(), mode=pick("overwrite", "create")) and None,
            "write_text": lambda call: call(file, data().decode()),
            "open": lambda call: self.write(call(file, pick("wb", "xb", "ab", "r+b", "w+b")), number),
            "touch": lambda call: call(file, flag),
            "chmod": lambda call: (call(file, 0o700 + number), self.fs.info(file)["mode"]),
            "symlink": lambda call: (call(file, new), self.fs.exists(new), self.fs.lexists(new), self.fs.rm(new)),
            "mkdir makedir makedirs mkdirs": lambda call: call(pick(directory, new, f"{new}/d"), flag),
            "rmdir": lambda call: call(path()),
            "rm delete": lambda call: call(path(), recursive=True),
            "cp_file": lambda call: call(file, other),
            "cp copy": lambda call: call(path(["a", "a/", "a/*", "a/f"]), pick(new, path(["b/"])), recursive=flag),
            "mv move rename": lambda call: call(*pick((file, other), (f"{self.root}/a/c", new)), recursive=True),
            "put_file": lambda call: call(local, file),
            "put upload": lambda call: call(pick(local, f"{self.scratch}/a"), new, recursive=flag) and None,
            "get_file": lambda call: call(file, local),
            "get download": lambda call: call(path(), f"{self.scratch}/got/", recursive=flag) and None,
            "get_mapper": lambda call: self.use_mapper(call(directory)),
            "start_transaction end_transaction": lambda call: self.transact(file),
        }

    def write(self, file, offset):
        with file:
            return file.write(self.data()), file.seek(offset), file.write(self.data())

    def use_mapper(self, mapper):
        mapper["f"] = self.data()
        return mapper.pop("g é", b"none"), dict(mapper), mapper.getitems(["f", "missing"], "omit")

    def transact(self, file):
        self.fs.start_transaction()
        self.fs.write_bytes(file, self.data())
        before = self.fs.cat([file], on_error="omit")
        self.fs.end_transaction()
        return before

    def plain(self, value):
        """Removes what must differ between the sides."""
        match value:
            case str():
                return value.replace(self.root, "").replace(self.scratch, "")
            case {"name": name, "type": kind, "size": size}:
                return self.plain(name), kind, size if kind == "file" else 0
            case dict():
                return self.plain(sorted(value.items()))
            case list() | tuple():
                return [self.plain(item) for item in value]
            case Exception() | datetime():
                return next(kind.__name__ for kind in type(value).__mro__ if "gabionfs" not in kind.__module__)
        return value

    def outcome(self, name):
        use = next(use for names, use in self.calls().items() if name in names.split())
        try:
            return self.plain(use(getattr(self.fs, name)))
        except (OSError, NotImplementedError) as error:
            return self.plain(error)

    def contents(self):
        found = [(self.fs, self.root), (LOCAL, self.scratch)]
        trees = self.plain([fs.cat(fs.find(top, withdirs=True), on_error="return") for fs, top in found])
        return {(side, name): data for side, tree in enumerate(trees) for name, data in tree}


@pytest.mark.parametrize("seed", SEEDS)
def test_random_calls_match_the_local_file_system(fs, root, tmp_path, seed):
    ours = Side(fsspec.filesystem("gabion"), root, tmp_path / "ours", seed)
    theirs = Side(LOCAL, tmp_path / "root", tmp_path / "theirs", seed)
    methods = {name for name, _ in inspect.getmembers(LocalFileSystem, callable) if not name.startswith("_")}
    names = sorted(methods - NOT_COMPARED - {"transaction_type"}) * 3
    random.Random(seed).shuffle(names)
    for step, name in enumerate(names, 1):
        outcome = ours.outcome(name)
        assert outcome == theirs.outcome(name), f"step {step}: {name}"
        if outcome == "FileNotFoundError":
            # `LocalFileSystem` creates the directory of a target before it looks for the source.
            for side in ours, theirs:
                for directory in DIRECTORIES:
                    side.fs.makedirs(f"{side.root}/{directory}", exist_ok=True)
        if step % 30 == 0 or step == len(names):
            assert ours.contents() == theirs.contents(), f"after step {step}"
