//! A listing can continue on another descriptor, as it does in an NFS server.

use gabion_tests::mount::{Mount, Program};

use super::{queries, small_cluster};

/// `page(position)` opens the directory `d`, and returns some names that follow, each with the position after it. `rest` repeats
/// that to the end, and calls `each` for every name.
const PAGES: &str = r#"
import ctypes, struct
libc = ctypes.CDLL(None, use_errno=True)
def page(position):
    directory, buffer = os.open("d", os.O_RDONLY), ctypes.create_string_buffer(4096)
    os.lseek(directory, position, 0)
    size, at, found = libc.getdents64(directory, buffer, len(buffer)), 0, []
    os.close(directory)
    if size < 0: raise OSError(ctypes.get_errno(), "getdents64")
    while at < size:
        position, length = struct.unpack_from("qH", buffer, at + 8)
        found.append((buffer[at + 19:at + length].split(b"\0")[0].decode(), position))
        at += length
    return found
def rest(position, each=lambda name: None):
    seen = []
    while found := page(position):
        position = found[-1][1]
        for name in (name for name, _ in found if name[0] != "."):
            seen.append(name)
            each(name)
    return seen
names = [f"{number:04}" for number in range(2500)]
"#;

fn lister(mount: &Mount) -> Program {
    let mut program = mount.program();
    program.run(&format!("exec({PAGES:?})"));
    program
}

#[test]
fn every_unchanged_entry_appears_once_or_the_listing_fails() {
    needs!();
    let cluster = small_cluster();
    let mut first = Mount::start(&cluster, &["--write-back"]);
    let position = {
        let mut program = lister(&first);
        program.run("os.mkdir('d'); [os.mknod('d/' + name) for name in names]");
        assert_eq!(program.run("page(0)[11][0]"), "0009");
        program.run("page(0)[11][1]")
    };
    first.end(rustix::process::Signal::TERM).ok();

    // Another mount has never handed that position out.
    let mount = Mount::start(&cluster, &[]);
    let (mut program, before) = (lister(&mount), queries(&cluster));
    assert_eq!(program.run(&format!("rest({position}) == names[10:]")), "True");
    let asked = queries(&cluster) - before;
    assert!(asked <= 15.0, "{asked} queries");
    program.fails("page(2**61 + 1)", "ESTALE");

    program.run("remove = lambda name: name < '0600' and os.unlink('d/' + name)");
    assert_eq!(
        program.run("rest(0, remove) == names and rest(0) == names[600:]"),
        "True"
    );
}
