"""Status 0 means that a program's files are stored. Any other status publishes no unfinished file."""

import gzip
import subprocess
import sys

import pytest

PRELUDE = """
import atexit, contextlib, gzip, io, multiprocessing, os, sys, threading, weakref, zipfile
import gabionfs

fs, root = gabionfs.connect(), sys.argv[1]

def start(name, wrap=lambda file: file, data=b"new", mode="wb"):
    file = wrap(fs.open(f"{root}/{name}", mode))
    file.write(data)
    return file

def compress(file):
    return gzip.open(file, "wt")

def start_several(name):
    return [start(name), start(f"{name}.txt", io.TextIOWrapper, "new"), start(f"{name}.gz", compress, "new")]
"""


@pytest.fixture
def run_job(fs, root, tmp_path):
    """Runs a script and checks its exit status. Returns the stored files and the error output."""

    def run(script, status, command=("job.py",)):
        (tmp_path / "job.py").write_text(PRELUDE + script)
        ended = subprocess.run([sys.executable, *command, root], capture_output=True, text=True, cwd=tmp_path)
        print(ended.stderr)
        assert ended.returncode == status and "panicked" not in ended.stderr
        stored = {
            entry.name: (gzip.decompress if entry.name.endswith(".gz") else bytes)(fs.read_bytes(entry)).decode()
            for entry in fs.scandir(root)
            if entry.is_file()
        }
        return stored, ended.stderr

    return run


def several(*names):
    return [name + suffix for name in names for suffix in ["", ".txt", ".gz"]]


UNCLOSED = """
def die(name):
    file = start(name)
    raise KeyError

def outlive(file):
    threading.main_thread().join()
    file.close()

def main():
    files = start_several("local")
    ENDING

for worker in threading.Thread, multiprocessing.get_context("fork").Process:
    (running := worker(target=die, args=[worker.__name__])).start()
    running.join()
threading.Thread(target=outlive, args=[start("other thread")]).start()
(running := threading.Thread(target=lambda: setattr(os, "cut_off", start("daemon")), daemon=True)).start()
running.join()
atexit.register(start("atexit").close)
atexit.register(lambda: start("last words").close())
atexit.register((stack := contextlib.ExitStack()).close)
stack.enter_context(start("stack"))
files = [*start_several("global"), start("binary.gz", lambda file: gzip.open(file, "wb")), start("log", mode="ab"), start("edit", mode="r+b")]
os.survivors = start_several("kept")
main()
"""
ENDINGS = {"pass": 0, "sys.exit(0)": 0, "1 / 0": 1, "sys.exit(1)": 1, "sys.exit('no')": 1, "raise SystemExit(3)": 3}


@pytest.mark.parametrize("ending, status", ENDINGS.items())
def test_the_end_of_a_program_decides_about_its_unclosed_files(fs, root, run_job, ending, status):
    fs.write_text(f"{root}/edit", "old")
    stored, errors = run_job(UNCLOSED.replace("ENDING", ending), status)
    names = ["other thread", "last words", "log"]
    if status == 0:
        names += ["atexit", "stack", "edit", "binary.gz", *several("local", "global", "kept")]
    assert stored == {"edit": "old"} | dict.fromkeys(names, "new")
    assert f"{root}/daemon" in errors and "Exception ignored" not in errors
    assert (f"{root}/global" in errors) == (status != 0)


@pytest.mark.parametrize("status", [0, 2])
def test_a_module_exits_like_a_script(run_job, status):
    stored, _ = run_job(f"(lambda file: sys.exit({status}))(start('f'))", status, ["-m", "job"])
    assert stored == ({} if status else {"f": "new"})


WORKER = """
def work():
    files, os.survivors = start_several("local"), start_several("kept")
    {ending}

if __name__ == "__main__":
    inherited = start("parent")
    (worker := multiprocessing.get_context({method!r}).Process(target=work)).start()
    worker.join()
    inherited.discard()
    sys.exit(worker.exitcode)
"""


@pytest.mark.parametrize("method", ["fork", "spawn"])
@pytest.mark.parametrize("ending, status", [("pass", 0), ("sys.exit()", 0), ("sys.exit(2)", 2), ("1 / 0", 1)])
def test_a_worker_exits_like_a_script(run_job, method, ending, status):
    stored, _ = run_job(WORKER.format(method=method, ending=ending), status)
    assert stored == ({} if status else dict.fromkeys(several("local", "kept"), "new"))


def test_an_exit_handler_can_use_a_file_that_it_has_closed(run_job):
    script = "atexit.register(fs.rename, root + '/a', root + '/b'); atexit.register(start('a').close); sys.exit()"
    assert run_job(script, 0)[0] == {"b": "new"}


@pytest.mark.parametrize("status", [0, 143])
def test_an_exit_handler_has_stored_a_file_when_close_returns(run_job, status):
    script = f"file = start('f'); atexit.register(lambda: (file.close(), os._exit(9))); sys.exit({status})"
    assert run_job(script, 9)[0] == {"f": "new"}


def test_a_finaliser_can_write_its_own_file(run_job):
    script = """
class Saver(str):
    def __del__(self):
        file = start(self)
        fs.write_text(f"{root}/{self}", "older")
        file.close()

Saver("early")
saver = Saver("at exit")
"""
    assert run_job(script, 0)[0] == {"early": "new", "at exit": "new"}


CAUGHT = "file = start('f')\ntry: raise {0}\nexcept {0}: file.close()\n"
PASSED_ON = "file = start('f')\nwith contextlib.suppress({0}):\n try: raise {0}\n finally: file.close()\n"
GENERATOR = "def write():\n file = start('f')\n {}\nnext(writer := write()); writer.close()"
TAKEN = "file = start('f'); fs.mkdir(root + '/f'); "
FULL = "fs.set_quota(root, max_size=20); "
LOSSES = {
    "collection": TAKEN + "del file",
    "the end": TAKEN,
    "sys.exit": TAKEN + "sys.exit(0)",
    "atexit": TAKEN + "atexit.register(file.close)",
    "exit handler": TAKEN + "atexit.register(lambda: file.close())",
    "weakref.finalize": TAKEN + "weakref.finalize(os, lambda: file.close())",
    "finaliser": TAKEN + "type('Owner', (), {'__del__': lambda self: file.commit()})()",
    **{f"except {name}": CAUGHT.format(name) for name in ["StopIteration", "KeyboardInterrupt", "EOFError"]},
    "caught by the writer": "try: file = start('f'); 1 / 0\nexcept Exception: pass",
    "cancellation": "import asyncio\n" + PASSED_ON.format("asyncio.CancelledError"),
    "generator with a block": GENERATOR.format("with file: yield"),
    "generator with finally": GENERATOR.format("try: yield\n finally: file.close()"),
    "worker": WORKER.format(method="fork", ending=TAKEN),
    "text wrapper": FULL + "start('f', io.TextIOWrapper, 'x' * 100)",
    "gzip trailer": FULL + "start('f', lambda file: gzip.open(file, 'wb'), os.urandom(100))",
    "zip directory": FULL + "zipfile.ZipFile(fs.open(root + '/f', 'wb'), 'w')",
    "interrupted block": "with start('f'): sys.exit(0)",
    "interrupted foreign block": "with contextlib.closing(start('f')): sys.exit(0)",
    "interrupted transaction": "import fsspec\nwith fsspec.filesystem('gabion').transaction as t:"
    " t.fs.pipe(root + '/f', b'new'); sys.exit(0)",
}


@pytest.mark.parametrize("script", LOSSES.values(), ids=LOSSES)
def test_a_lost_file_fails_the_program(run_job, script):
    stored, errors = run_job(script, 1)
    assert "f" not in stored and "a file was not stored" in errors


def test_a_lost_file_does_not_hide_another_status(run_job):
    run_job(TAKEN + "del file; sys.exit(7)", 7)


def test_an_error_that_the_program_has_caught_does_not_fail_it(run_job):
    handled = "\nwith contextlib.suppress(OSError): "
    assert run_job(TAKEN + FULL + handled + "file.close()" + handled + "start('g', data=bytes(100))", 0)[0] == {}


@pytest.mark.parametrize("call", ["atexit.register(__del__)", "type('Owner', (), {'__del__': __del__})()"])
def test_an_error_that_a_handler_has_caught_does_not_fail_the_program(run_job, call):
    run_job(TAKEN + "\ndef __del__(*_):\n with contextlib.suppress(OSError): file.commit()\n" + call, 0)


FAILING = "from concurrent import futures\ndef save():\n files = start_several('f')\n raise KeyError\n"
SURVIVED = {
    "function": FAILING + "with contextlib.suppress(KeyError): save()",
    "threads": FAILING + "with futures.ThreadPoolExecutor(1) as pool: assert pool.submit(save).exception()",
    "processes": FAILING + "with multiprocessing.get_context('fork').Pool(1) as pool: pool.apply_async(save).wait()",
    "finally": PASSED_ON.format("KeyError"),
    "raise": PASSED_ON.format("KeyError").replace("finally: file.close()", "except KeyError: file.close(); raise"),
    "block": "with contextlib.suppress(KeyError), start('f', io.BufferedWriter): raise KeyError",
}


@pytest.mark.parametrize("script", SURVIVED.values(), ids=SURVIVED)
def test_a_program_can_survive_a_writer_that_has_failed(run_job, script):
    assert run_job(script, 0)[0] == {}


ELSEWHERE = """
import asyncio

async def save():
    file = {}
    try:
        {}
        raise KeyError
    {}

with contextlib.suppress(KeyError):
    asyncio.run(save())
"""
ASYNC_FILE = ("await fs.aio.open(root + '/f', 'wb')", "await file.write(b'new')")
CLOSERS = {
    "task": (*ASYNC_FILE, "await asyncio.shield(file.close())"),
    "thread": ("fs.open(root + '/f', 'wb')", "file.write(b'new')", "await asyncio.to_thread(file.close)"),
    "text": ("fs.open(root + '/f', 'w')", "file.write('new')", "await asyncio.to_thread(file.close)"),
}


@pytest.mark.parametrize("opening, writing, closing", CLOSERS.values(), ids=CLOSERS)
def test_a_close_in_another_task_or_thread_knows_of_the_exception(run_job, opening, writing, closing):
    def stored(clause, status):
        return run_job(ELSEWHERE.format(opening, writing, clause + closing), status)[0]

    assert stored("finally: ", 0) == {}
    assert stored("except KeyError: ", 1) == {}
    assert stored("except KeyError: pass\n    ", 0) == {"f": "new"}


def test_a_retry_makes_up_for_a_discarded_file(run_job):
    assert run_job(CAUGHT.format("OSError") + "file = start('f', data=b'retry')", 0)[0] == {"f": "retry"}


def test_a_child_does_not_inherit_a_loss(run_job):
    run_job(TAKEN + "del file; sys.exit(os.fork() and 10 + os.waitstatus_to_exitcode(os.wait()[1]))", 10)


@pytest.mark.parametrize("ending", ["pass", "sys.exit()"])
def test_the_newest_file_wins_at_exit(run_job, ending):
    script = """
os.files = [start("f", data=b"older"), start("f")]
atexit.register(fs.write_text, root + "/g", "new")

def main():
    file = start("g", data=b"older")
    {}

main()
"""
    assert run_job(script.format(ending), 0)[0] == {"f": "new", "g": "new"}


@pytest.mark.parametrize("ending", ["del file", "pass", "sys.exit()"])
def test_a_forgotten_file_that_yields_to_another_process_is_a_loss(run_job, ending):
    script = """
import subprocess
file = start("theirs", io.BufferedWriter, b"ours")
subprocess.run([sys.executable, "-c", f"import gabionfs; gabionfs.connect().write_text('{root}/theirs', 'new')"])
"""
    assert run_job(script + ending, 1)[0] == {"theirs": "new"}


@pytest.mark.parametrize("ending", ["pass", "sys.exit()"])
def test_a_file_that_has_outlived_its_thread_replaces_nothing_at_exit(run_job, ending):
    script = """
fs.write_text(root + "/taken", "good")
os.files = []
threading.Thread(target=os.files.extend, args=[map(start, ["taken", "free"])]).start()
"""
    stored, errors = run_job(script + ending, 1)
    assert stored["taken"] == "good" and "has left the task or thread" in errors
    assert stored["free"] == "new"
