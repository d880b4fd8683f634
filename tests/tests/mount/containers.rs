//! What container runtimes and file servers expect: file handles, ID mapping, numeric owners, whiteouts and overlayfs.

use gabion_tests::Cluster;
use gabion_tests::mount::{Mount, Program, has_kernel};

use super::write_back::{program_in_delegation, small_plan};

/// Teaches `program` to `call` a function of the C library, and to raise its errors.
fn with_libc(mut program: Program) -> Program {
    program.run("import ctypes, struct, subprocess; libc = ctypes.CDLL(None, use_errno=True)");
    program.run("def fail(): raise OSError(ctypes.get_errno(), '')");
    program.run("def call(name, *arguments): result = libc[name](*arguments); return fail() if result < 0 else result");
    program
}

#[test]
fn a_file_handle_follows_its_file_even_into_another_mount() {
    needs!();
    let cluster = Cluster::borrowed();
    cluster.gabion().args(["mkdir", "/top"]).run().ok();
    let [first, second] = [(); 2].map(|()| Mount::start(&cluster, &["/top"]));
    first.run("mkdir -p a/b/c out s; echo here > a/f; touch trashed deleted s/1 s/2; gabion snapshot create /top/s@s");
    let mut program = with_libc(first.program());
    program.run("names = ['.', 'a/f', 'a/b/c', 'out', 'trashed', 'deleted', 's/.snapshot/s/1']");
    program.run("handles = {name: ctypes.create_string_buffer(struct.pack('Ii', 128, 0), 136) for name in names}");
    program.run(
        "[call('name_to_handle_at', -100, name.encode(), handles[name], (ctypes.c_int * 1)(), 0) for name in names]",
    );
    first.run("mv a z; gabion mv /top/out /out; gabion rm /top/trashed; gabion rm --now /top/deleted");

    // The kernel knows none of these files in the second mount.
    program.run(&format!(
        "chdir({:?}); other = open('s/.snapshot/s/2', O_RDONLY)",
        second.path()
    ));
    program.run("def by_handle(name): return call('open_by_handle_at', -100, handles[name], O_RDONLY)");
    assert_eq!(
        program.run("read(by_handle('a/f'), 9), sorted(listdir(by_handle('.')))"),
        r"(b'here\n', ['s', 'z'])"
    );
    assert!(
        program
            .run("fchdir(by_handle('a/b/c')) or getcwd()")
            .ends_with("mounted/z/b/c")
    );
    for name in ["out", "trashed", "deleted", "s/.snapshot/s/1"] {
        program.fails(&format!("by_handle('{name}')"), "ESTALE");
    }
}

#[test]
fn an_id_mapped_mount_stores_the_ids_of_the_container() {
    needs!("unshare");
    if !has_kernel((6, 12)) {
        return;
    }
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--allow-idmap", "--numeric-ids"]);
    mount.run("mkdir -m 1777 d; echo secret > d/private; chmod 600 d/private; echo x > d/setuid; chmod 4777 d/setuid");
    let mut program = with_libc(mount.program());
    program.run("child = subprocess.Popen(['unshare', '-U', 'sh', '-c', 'echo; read x'], stdin=-1, stdout=-1); child.stdout.readline()");
    program.run("[Path(f'/proc/{child.pid}/{kind}_map').write_text('0 100000 65536') for kind in ['uid', 'gid']]");
    program.run("space = open(f'/proc/{child.pid}/ns/user', O_RDONLY); child.communicate()");
    program.run("OPEN_TREE, MOUNT_SETATTR, CLONE, EMPTY_PATH, IDMAP = 428, 442, 1, 0x1000, 0x100000");
    program.run("tree = call('syscall', OPEN_TREE, -100, b'd', CLONE)");
    program.run("call('syscall', MOUNT_SETATTR, tree, b'', EMPTY_PATH, struct.pack('4Q', IDMAP, 0, 0, space), ctypes.c_size_t(32))");
    program.run("fchdir(tree); setgid(100002); setuid(100001); Path('new').write_text('new'); rename('new', 'f')");
    assert_eq!(
        program.run("stat('f').st_uid, stat('private').st_uid"),
        "(100001, 100000)"
    );
    program.fails("open('private', O_RDONLY)", "EACCES");
    program.fails("unlink('private')", "EPERM");
    // The mount must not take an unknown caller for root.
    program.run("copy_file_range(open('f', O_RDONLY), open('setuid', O_WRONLY), 3)");
    assert_eq!(mount.run("stat -c %u:%g d/f; stat -c %a d/setuid"), "1:2\n777\n");
}

#[test]
fn numeric_ids_ignore_the_names_of_this_machine() {
    needs!();
    let cluster = Cluster::borrowed();
    let (named, numeric) = (Mount::start(&cluster, &[]), Mount::start(&cluster, &["--numeric-ids"]));
    named.run("touch root named; chown daemon named");
    numeric.run("touch numeric; chown daemon numeric; gabion stat /named | grep daemon; [[ $(gabion stat /numeric) != *daemon* ]]");
    // The name counts as unknown, and gets a number that belongs to no account.
    numeric.run("[ $(stat -c %u root) = 0 ]; [ $(stat -c %U named) = UNKNOWN ]");
    assert_eq!(named.run("stat -c %U numeric"), "daemon\n");
}

#[test]
fn a_rename_can_leave_a_whiteout() {
    needs!();
    let cluster = small_plan().start();
    let (plain, queued) = (Mount::start(&cluster, &[]), Mount::start(&cluster, &["--write-back"]));
    for program in [program_in_delegation(&cluster, &queued, "queued"), plain.program()] {
        let mut program = with_libc(program);
        program.run("NOREPLACE, WHITEOUT = 1, 4; mkdir('d'); Path('a').write_text('a'); replaced = open('d/b', O_CREAT | O_RDWR)");
        program.run("def move(source, target, flags): call('renameat2', -100, source, -100, target, WHITEOUT | flags)");
        program.fails("move(b'a', b'd/b', NOREPLACE)", "EEXIST");
        program.run("move(b'a', b'd/b', 0); write(replaced, b'still open'); fsync(replaced)");
        assert_eq!(
            program.run("oct(stat('a').st_mode), stat('a').st_rdev"),
            "('0o20000', 0)"
        );
        program.run("move(b'd', b'e', NOREPLACE); symlink('nowhere', 'l'); move(b'l', b'm', 0)");
        assert_eq!(
            program.run("Path('d').is_char_device(), Path('e/b').read_text(), readlink('m')"),
            "(True, 'a', 'nowhere')"
        );
    }
    // If the whiteout does not fit, the file does not move.
    plain.run("mkdir full; touch full/a");
    cluster
        .operator()
        .args(["quota", "set", "/full", "--entries", "1"])
        .run()
        .ok();
    with_libc(plain.program()).fails("call('renameat2', -100, b'full/a', -100, b'full/b', 4)", "EDQUOT");
    plain.run("[ -f full/a ] && [ ! -e full/b ]");
}

#[test]
fn overlayfs_can_use_the_mount_as_its_upper_layer() {
    needs!("mount");
    if !has_kernel((5, 11)) {
        return;
    }
    let cluster = Cluster::borrowed();
    Mount::start(&cluster, &[]).run(
        r#"mkdir -p lower/d upper work; echo a > lower/a; echo b > lower/b; touch lower/c lower/d/hidden
        overlay() (
            mount -t overlay -o userxattr,lowerdir=lower,upperdir=upper,workdir=work none $L
            trap 'umount -l $L' EXIT; cd $L; eval "$1"
        )
        overlay 'mv a moved; echo more >> b; rm -r c d; mkdir d'
        [ "$(overlay 'find . | sort; cat moved b' | xargs)" = '. ./b ./d ./moved a b more' ]; [ -c upper/a ]; [ -f lower/a ]"#,
    );
}

#[test]
fn preallocating_without_a_new_size_changes_nothing() {
    needs!("fallocate");
    let cluster = Cluster::borrowed();
    let script = "echo abc > f; fallocate --keep-size --length 1MiB f; echo d >> f; gabion cat /f";
    assert_eq!(Mount::start(&cluster, &[]).run(script), "abc\nd\n");
}
