//! System calls on one machine.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, scaled};

#[test]
fn open_files_outlive_their_names() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("mkdir('d'); data = random.Random(1).randbytes(300_000)");
    for (change, links) in [
        ("unlink('d/f')", "0"),
        ("Path('new').touch(); rename('new', 'd/f')", "0"),
        ("rename('d/f', 'd/g'); rename('d', 'e')", "1"),
    ] {
        program.run("f = open('d/f', O_CREAT | O_RDWR); write(f, data)");
        program.run(change);
        program.run("write(f, data); fsync(f); write(f, b'end'); fchmod(f, 0o600); ftruncate(f, 600_001); fsync(f)");
        program.run("posix_fadvise(f, 0, 0, POSIX_FADV_DONTNEED); assert pread(f, 1 << 20, 0) == 2 * data + b'e'");
        assert_eq!(program.run("fstat(f).st_nlink"), links, "{change}");
        program.run("close(f)");
    }
    assert_eq!(cluster.stat("/e/g").unwrap().length, 600_001);

    program
        .run("f = open('log', O_CREAT | O_RDWR | O_APPEND); unlink('log'); write(f, b'a'); fsync(f); write(f, data)");
    program.run("assert pread(f, 1 << 20, 0) == b'a' + data; close(f)");
    mount.run("echo old | gabion upload - /old; exec 3< old; rm old; [ $(cat <&3) = old ]; gabion trash restore /old");
}

#[test]
fn a_read_sees_an_append_behind_a_rewrite_that_is_not_stored_yet() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("Path('f').write_bytes(bytes(50_000)); log = open('f', O_WRONLY | O_APPEND)");
    program.run("f = open('f', O_RDWR | O_TRUNC); write(f, b'a'); write(log, b'b'); assert pread(f, 9, 0) == b'ab'");
}

#[test]
fn a_truncation_removes_nothing_that_another_client_writes_after_it() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    for truncation in [
        "f = open('f', O_RDWR); ftruncate(f, 0)",
        "f = open('f', O_WRONLY | O_TRUNC)",
    ] {
        program.run(&format!("Path('f').write_bytes(b'old content'); {truncation}"));
        cluster.gabion().args(["append", "-", "/f"]).run_with(b"other").ok();
        assert_eq!(cluster.stat("/f").unwrap().length, 5, "{truncation}");
        program.run("write(f, b'O'); close(f); assert Path('f').read_bytes() == b'Other'");
    }
}

#[test]
fn attributes_that_are_set_before_the_flush_hold() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--allow-other"]);
    let mut program = mount.program();
    program.run("mkdir('d'); chmod('d', 0o777); chdir('d'); seteuid(1234)");
    for (name, flags) in [("written", "0"), ("appended", "O_APPEND")] {
        program.run(&format!(
            "f = open('{name}', O_CREAT | O_WRONLY | {flags}, 0o444); write(f, b'abc')"
        ));
        program.run("assert fstat(f).st_size == 3; utime(f, (5, 5)); close(f)");
        let entry = cluster.stat(&format!("/d/{name}")).unwrap();
        assert_eq!((entry.length, entry.mode, entry.modified_ms), (3, 0o444, 5000));
    }
    program.fails("open('written', O_WRONLY)", "EACCES");
    for change in ["write(f, b'x')", "ftruncate(f, 1)", "posix_fallocate(f, 0, 9)"] {
        program.run(&format!(
            "chmod('written', 0o4755); f = open('written', O_WRONLY); {change}; close(f)"
        ));
        assert_eq!(program.run("oct(stat('written').st_mode)"), "0o100755", "{change}");
    }
}

#[test]
fn a_change_of_content_clears_a_setuid_bit_that_the_mount_has_not_seen() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--allow-other", "--cache", "1h"]);
    let mut program = mount.program();
    program.run("Path('source').write_bytes(b'abc'); source = open('source', O_RDONLY)");
    program.run("f = open('f', O_CREAT | O_WRONLY); log = open('f', O_WRONLY | O_APPEND); seteuid(1234)");
    for change in [
        "write(f, b'x')",
        "write(log, b'x')",
        "ftruncate(f, 2)",
        "posix_fallocate(f, 0, 9)",
        "copy_file_range(source, f, 3, 0, 0)",
    ] {
        cluster.gabion().args(["chmod", "4751", "/f"]).run().ok();
        program.run(&format!("{change}; fsync(f)"));
        assert_eq!(cluster.stat("/f").unwrap().mode, 0o751, "{change}");
    }
}

#[test]
fn only_a_member_of_its_group_keeps_the_setgid_bit_of_a_file_that_the_group_cannot_execute() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--allow-other"]);
    let mut program = mount.program();
    program.run("Path('source').write_bytes(b'abc'); source = open('source', O_RDONLY); Path('f').touch()");
    program.run("f = open('f', O_WRONLY); log = open('f', O_WRONLY | O_APPEND)");
    for change in [
        "write(f, b'x')",
        "write(log, b'x')",
        "ftruncate(f, 2)",
        "close(open('f', O_WRONLY | O_TRUNC))",
        "posix_fallocate(f, 0, 9)",
        "copy_file_range(source, f, 3, 0, 0)",
        "fchown(f, 1234, -1)",
    ] {
        for (group, mode) in [(5000, 0o2666), (5001, 0o666)] {
            program.run(&format!(
                "fchown(f, 1234, 5000); fchmod(f, 0o2666); setegid({group}); seteuid(1234)"
            ));
            program.run(&format!("{change}; fsync(f); seteuid(0)"));
            assert_eq!(cluster.stat("/f").unwrap().mode, mode, "{change} in the group {group}");
        }
    }
}

#[test]
fn extended_attributes_and_what_is_refused() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("makedirs('d/e'); Path('f').touch(); setxattr('f', 'user.a', b'1')");
    assert_eq!(
        program.run("listxattr('f'), getxattr('f', 'user.a')"),
        "(['user.a'], b'1')"
    );
    for (call, errno) in [
        ("setxattr('f', 'user.a', b'2', XATTR_CREATE)", "EEXIST"),
        ("setxattr('f', 'user.b', b'2', XATTR_REPLACE)", "ENODATA"),
        ("setxattr('f', 'user.b', bytes(65536))", "ENOSPC"),
        ("setxattr('f', 'trusted.a', b'')", "ENOTSUP"),
        ("setxattr('f', 'security.ima', b'1')", "ENOTSUP"),
        ("removexattr('f', 'user.a'); getxattr('f', 'user.a')", "ENODATA"),
        ("removexattr('f', 'user.a')", "ENODATA"),
        ("link('d', 'g')", "EPERM"),
        ("mkdir('\\ufdd0\\xff'.encode())", "EILSEQ"),
        ("mkdir(127 * b'\\xff')", "ENAMETOOLONG"),
        ("mkdir(256 * 'a')", "ENAMETOOLONG"),
        ("mkdir('.snapshot')", "EEXIST"),
        ("rmdir('d')", "ENOTEMPTY"),
        ("makedirs(129 * 'a/')", "ENAMETOOLONG"),
    ] {
        program.fails(call, errno);
    }
}

#[test]
fn a_file_server_sees_the_attributes_by_which_it_restricts_access() {
    needs!();
    let cluster = Cluster::plan()
        .masters(1)
        .master_tables(super::leases::ALWAYS_LEASED)
        .start();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let [mut writer, mut reader] = mounts.each_ref().map(Mount::program);
    // Only small attributes come with a listing.
    for length in [8, 2000] {
        writer.run(&format!(
            "Path('f').touch(); setxattr('f', 'security.NTACL', bytes({length}))"
        ));
        let seen = reader.run("listdir(), listxattr('f'), len(getxattr('f', 'security.NTACL'))");
        assert_eq!(seen, format!("(['f'], ['security.NTACL'], {length})"));
    }
    writer.run("removexattr('f', 'security.NTACL')");
    reader.fails("getxattr('f', 'security.NTACL')", "ENODATA");
}

#[test]
fn snapshots_can_be_read_and_are_no_loop() {
    needs!();
    let cluster = Cluster::borrowed();
    Mount::start(&cluster, &[]).run(
        r#"mkdir -p d/e; echo old > d/e/f; ln -s e/f d/link; gabion snapshot create /d@s; echo newer > d/e/f
        [ "$(ls -A d | xargs)" = "e link" ]; [ $(ls d/.snapshot) = s ]; S=d/.snapshot/s
        [ $(cat $S/link) = old ]; [ $(find d d/.snapshot -printf '%i\n' | sort -u | wc -l) = 9 ]
        for change in "tee $S/e/f" "rm $S/e/f" "chmod 0 $S/e/f" "mkdir $S/x" "mv d/link $S/x"; do fails Read-only $change; done
        gabion snapshot rm /d@s; gabion snapshot create /d@s; [ $(cat $S/e/f) = newer ]; echo newest > d/e/f"#,
    );
    Mount::start(&cluster, &["/d/.snapshot/s"]).run("[ $(cat e/f) = newer ]; fails Read-only touch x");
}

#[test]
fn inode_numbers_in_snapshots_fit_a_double_and_tell_links_from_other_files() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    mount.run("mkdir d; touch d/{a,b,c}; ln d/a d/link; gabion snapshot create /d@s; gabion snapshot create /d@t");
    let mut program = mount.program();
    program.run("tops = ['d', 'd/.snapshot/s', 'd/.snapshot/t']");
    program.run("numbers = [stat(f'{top}/{name}').st_ino for top in tops for name in ['.', 'a', 'b', 'c']]");
    assert_eq!(program.run("len(set(numbers)), max(numbers) < 2 ** 53"), "(12, True)");
    program.run("assert [stat(f'{top}/link').st_ino for top in tops] == numbers[1::4]");
}

#[test]
fn fallocate_goes_by_the_length_that_the_masters_have() {
    needs!("fallocate");
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &["--cache", "1h"]);
    let mut program = mount.program();
    program.run("f = open('f', O_CREAT | O_RDWR); g = open('f', O_RDONLY); fstat(f)");
    mount.run("printf abc | gabion append - /f");
    program.run("posix_fallocate(f, 4, 1); posix_fallocate(f, 0, 2)");
    assert_eq!(program.run("pread(g, 9, 0)"), r"b'abc\x00\x00'");
    // The hole replaces more extents than one command may.
    program.run("[pwrite(f, b'x', 2 * n) for n in range(2500)]; fsync(f)");
    mount.run("fallocate --punch-hole --offset 1 --length 1T f");
    program.run("assert Path('f').read_bytes() == b'x' + bytes(4998)");
}

#[test]
fn fallocate_fails_if_the_range_does_not_fit() {
    needs!("fallocate");
    let cluster = Cluster::borrowed();
    cluster.gabion().args(["mkdir", "/q"]).run().ok();
    cluster
        .operator()
        .args(["quota", "set", "/q", "--bytes", "1MiB"])
        .run()
        .ok();
    Mount::start(&cluster, &[]).run(
        "touch f q/f; beyond=$(( $(df -B1 --output=size . | tail -1) * 2 ))
        for mode in '' --keep-size --zero-range; do
            fails 'No space' fallocate $mode --length $beyond f; fails quota fallocate $mode --length 2MiB q/f
        done
        [ ! -s f ]; [ ! -s q/f ]
        truncate -s $beyond f; fails 'No space' fallocate --length $beyond f
        fallocate --offset $beyond --length 1MiB f; fallocate --punch-hole --length $beyond f
        fallocate --length 1MiB q/f; fallocate --keep-size --length 1MiB q/f",
    );
}

#[test]
fn holes_take_no_blocks_and_hide_no_bytes() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let [mut writer, mut reader] = mounts.each_ref().map(Mount::program);
    // The file is small, because older kernels make tar and cp read its holes too.
    writer
        .run("f = open('f', O_CREAT | O_RDWR); ftruncate(f, 24 << 20); mapped = mmap.mmap(f, 0); mapped[22 << 20] = 7");
    // The mount learns of the mapped write only now, so tar may warn that the file has changed.
    mounts[0].run(
        "tar -cSf $L/archive f || [ $? = 1 ]; cp f $L/copy; cd $L; tar -xf archive
        for file in f copy; do [ $(od -An -tu1 -j 22M -N 1 $file) = 7 ]; done",
    );
    reader.run("f = open('f', O_RDONLY); lseek(f, 0, SEEK_DATA)");
    writer.run("[pwrite(f, 4096 * b'x', n << 20) for n in range(1, 21)]; mapped.close(); fsync(f); close(f)");
    assert_eq!(reader.run("lseek(f, 0, SEEK_DATA), read(f, 1)"), "(1048576, b'x')");
    let page = writer.run("mmap.PAGESIZE").parse::<u64>().unwrap();
    for program in [&mut writer, &mut reader] {
        let allocated = program.run("fstat(open('f', O_RDONLY)).st_blocks * 512");
        assert_eq!(allocated, (20 * 4096 + page).to_string());
    }
}

#[test]
fn times_do_not_move_when_buffered_writes_are_flushed() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "0s"]);
    let mut program = mount.program();
    for (name, flags) in [("written", "0"), ("appended", "O_APPEND")] {
        let times = format!("stat('{name}').st_mtime_ns, stat('{name}').st_ctime_ns");
        program.run(&format!(
            "f = open('{name}', O_CREAT | O_WRONLY | {flags}); write(f, b'line')"
        ));
        let seen = program.run(&times);
        // Starting a program takes more than the millisecond to which the time of an append is rounded.
        mount.run("gabion ls /");
        program.run("fsync(f)");
        assert_eq!(program.run(&times), seen, "{name}");
        program.run("close(f)");
        assert_eq!(program.run(&times), seen, "{name}");
        mount.run(&format!("echo more | gabion append - /{name}"));
        assert_ne!(program.run(&times), seen, "{name}");
    }
}

#[test]
fn files_that_were_just_closed_go_to_the_trash() {
    needs!();
    // A borrowed cluster remembers the directories that earlier tests have removed, and would restore them too.
    let cluster = Cluster::plan().masters(1).start();
    let files = scaled(50, 150);
    Mount::start(&cluster, &[]).run(&format!(
        r#"mkdir -p $L/d/{{1..4}}; touch $L/d/{{1..4}}/{{1..{files}}}; gabion upload -qr $L/d /d
        remove='import os, sys
for path in sys.argv[1:]: os.close(os.open(path, os.O_RDWR)); os.unlink(path)'
        for n in 1 2 3 4; do python3 -c "$remove" d/$n/* & done; wait
        [ -z "$(find d -type f)" ]; gabion trash restore -qr --all /d; diff -r d $L/d"#
    ));
}
