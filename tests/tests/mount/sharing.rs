//! Several clients and one file.

use gabion_tests::mount::{Mount, kernel_is_at_least};
use gabion_tests::{Cluster, DEADLINE, scaled, until};

#[test]
fn open_sees_what_was_closed_whatever_is_cached() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let [mut writer, mut reader] = mounts.each_ref().map(Mount::program);
    let overwrite = "Path('f').write_bytes(data); utime('f', (1, 1))";
    let replace = "Path('g').write_bytes(data); rename('g', 'f')";
    for (change, then) in [
        (overwrite, "close(f)"),
        (overwrite, "'stays open'"),
        (replace, "close(f)"),
    ] {
        for (seed, length) in [5, 5, 5000, 3_000_000, 70_000, 0].into_iter().enumerate() {
            let data = format!("data = random.Random({seed}).randbytes({length})");
            writer.run(&format!("{data}; {change}"));
            reader.run(&format!(
                "{data}; f = open('f', O_RDONLY); assert read(f, 2_000_000) == data[:2_000_000]; {then}"
            ));
        }
    }
}

#[test]
fn a_reader_follows_the_length_of_its_open_file() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "0s"]);
    let mut reader = mount.program();
    reader.run("Path('f').write_bytes(3_000_000 * b'x'); f = open('f', O_RDONLY); pread(f, 1, 0)");
    mount.run("gabion truncate 5000 /f");
    assert_eq!(reader.run("len(pread(f, 2_000_000, 0))"), "5000");
    mount.run("echo more | gabion append - /f");
    assert_eq!(reader.run("pread(f, 5, 4999)"), "b'xmore'");
}

#[test]
fn readers_that_race_with_rewrites_get_only_what_was_written() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let mut writer = mounts[0].program();
    writer.run("file = Path('f'); file.touch()");
    let reopening = "f = open('f', O_RDONLY); seen.add(bytes(set(read(f, 999)))); close(f)";
    let readers = [
        reopening,
        reopening,
        "seen.add(bytes(set(pread(kept, 999, 0)))); time.sleep(0.001)",
    ]
    .map(|step| {
        let mut reader = mounts[1].program();
        reader.run("import time; seen = {b''}; kept = open('f', O_RDONLY)");
        reader.begin(&format!("while b'z' not in seen: {step}"));
        reader
    });
    writer.run(&format!(
        "for letter in {} * 'ab' + 'z': file.write_text(99 * letter)",
        scaled(50, 2000)
    ));
    for mut reader in readers {
        reader.finish().unwrap();
        assert_eq!(reader.run("seen - {b'a', b'b', b'z'}"), "{b''}");
    }
}

#[test]
fn threads_that_share_a_descriptor_get_no_zeros_during_truncations() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let [mut writer, mut reader] = mounts.each_ref().map(Mount::program);
    writer.run("f = open('f', O_CREAT | O_WRONLY); write(f, 300_000 * b'x'); fsync(f)");
    reader.run("import time; from concurrent.futures import ThreadPoolExecutor; f = open('f', O_RDONLY)");
    reader.run(
        "def step(): time.sleep(0.001); data = pread(f, 300_000, 0); return None if b'z' in data else data.count(0)",
    );
    reader.begin("list(ThreadPoolExecutor(4).map(lambda _: sum(iter(step, None)), range(4)))");
    writer.run(&format!(
        "for _ in range({}): ftruncate(f, 10_001); pwrite(f, 289_999 * b'x', 10_001); fsync(f)",
        scaled(60, 2000)
    ));
    writer.run("pwrite(f, b'z', 0); fsync(f)");
    assert_eq!(reader.finish().unwrap(), "[0, 0, 0, 0]");
}

/// MPI-IO promises this after a sync on each side of a barrier.
#[test]
fn a_read_after_fsync_sees_what_another_machine_has_synced() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let [mut writer, mut reader] = mounts.each_ref().map(Mount::program);
    writer.run("f = open('f', O_CREAT | O_RDWR)");
    reader.run("f = open('f', O_RDWR); neighbour = open('f', O_RDONLY)");
    for (round, offset) in [0, 0, 5000, 10_000, 5000, 15_000].into_iter().enumerate() {
        let data = format!("data = 5000 * b'{round}'");
        writer.run(&format!("{data}; pwrite(f, data, {offset}); fsync(f)"));
        // In every other round, the reader has a write of its own to store.
        reader.run(&format!(
            "{data}; {round} % 2 and pwrite(f, data[:1], {offset}); fsync(f); assert pread(f, 5000, {offset}) == data"
        ));
    }
}

#[test]
fn a_flag_of_one_write_decides_whether_it_appends() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let mut programs = mounts.each_ref().map(Mount::program);
    for program in &mut programs {
        program.run("f = open('log', O_CREAT | O_RDWR); expected = b''");
    }
    // Some of these records cross the end of a page.
    for round in 0..6 {
        let record = format!("record = 1500 * b'{round}'; expected += record");
        programs[round % 2].run(&format!("{record}; pwritev(f, [record], 0, RWF_APPEND); fsync(f)"));
        programs[1 - round % 2].run(&record);
    }
    for program in &mut programs {
        program.run("fsync(f); assert pread(f, 10_000, 0) == expected");
    }
    if kernel_is_at_least((6, 9)) {
        programs[0]
            .run("NOAPPEND = 0x20; f = open('log', O_WRONLY | O_APPEND); pwritev(f, [b'x'], 0, NOAPPEND); close(f)");
        programs[1].run("assert Path('log').read_bytes() == b'x' + expected[1:]");
    }
}

#[test]
fn a_failed_direct_write_keeps_what_another_machine_has_added() {
    needs!();
    let cluster = Cluster::borrowed();
    fail_direct_writes(&cluster, &Mount::start(&cluster, &["--cache", "1h"]), true);
}

#[test]
fn a_failed_direct_write_keeps_it_too_if_the_mount_cannot_inspect_the_program() {
    needs!("unshare");
    let cluster = Cluster::borrowed();
    let mount = Mount::prepare(&cluster);
    let script = "cd /; exec unshare --pid --kill-child gabion-mount -f --cache 1h / $M";
    let _serving = mount.background_shell(script).start();
    until("the mount is there", DEADLINE, || mount.is_mounted().then_some(()));
    fail_direct_writes(&cluster, &mount, false);
    // A program that pads its last block cuts the padding off again.
    let mut program = mount.program();
    program.run("f = open('padded', O_CREAT | O_RDWR | O_DIRECT); write(f, mmap.mmap(-1, 4096)); ftruncate(f, 9)");
    assert_eq!(program.run("stat('padded').st_size"), "9");
}

/// Makes direct writes fail in `mount` after another machine has extended their files.
fn fail_direct_writes(cluster: &Cluster, mount: &Mount, may_inspect: bool) {
    let other_mount = Mount::start(cluster, &["--cache", "1h"]);
    let [mut one, mut other] = [mount, &other_mount].map(Mount::program);
    one.run("mkdir('q')");
    let quota = ["quota", "set", "/q", "--bytes", "64KiB"];
    cluster.operator().args(quota).run().ok();
    one.run("import ctypes, fcntl, struct; call = ctypes.CDLL(None).syscall; word = ctypes.c_long");
    one.run("setup, submit, reap = {'x86_64': (206, 209, 208)}.get(uname().machine, (0, 2, 4))");
    one.run("context, event = word(), (word * 4)(); assert call(setup, 1, ctypes.byref(context)) == 0");
    let unreadable = "pwrite(f, mmap.mmap(-1, 4096, prot=0), 8192)";
    let asynchronous = "block = ctypes.c_char_p(struct.pack('16xHhIQQq16x', 1, 0, f, 4096, 4096, 8192)); \
        assert call(submit, context, word(1), ctypes.byref(block)) == 1; \
        assert call(reap, context, word(1), word(1), event, None) == 1; raise OSError(-event[2], '')";
    let set_later = format!("fcntl.fcntl(f, fcntl.F_SETFL, O_DIRECT); {unreadable}");
    let cases = [
        (
            "O_DIRECT",
            "pwritev(f, [mmap.mmap(-1, 1 << 17)], 0, RWF_APPEND)",
            "EDQUOT",
        ),
        ("O_DIRECT", unreadable, "EFAULT"),
        ("O_DIRECT", asynchronous, "EFAULT"),
        ("0", set_later.as_str(), "EFAULT"),
    ];
    let cases = cases.into_iter().filter(|(flag, ..)| may_inspect || *flag != "0");
    for (number, (flag, call, errno)) in cases.enumerate() {
        let path = format!("path = Path('q/{number}')");
        one.run(&format!(
            "{path}; path.write_bytes(b'a'); f = open(path, O_RDWR | {flag}); fstat(f)"
        ));
        other.run(&format!(
            "{path}; g = open(path, O_WRONLY | O_APPEND); write(g, b'b'); close(g)"
        ));
        one.fails(call, errno);
        other.run("assert path.read_bytes() == b'ab'");
        if may_inspect {
            one.run("ftruncate(f, 1)");
        } else {
            one.fails("ftruncate(f, 1)", "EIO");
            // This mount has missed `RWF_APPEND`, and a descriptor keeps failing after a refused overwrite.
            if errno == "EDQUOT" {
                continue;
            }
            one.run("truncate(path, 1)");
        }
        other.run("assert path.read_bytes() == b'a'");
    }

    // The kernel ignores an answer during which it gets a notice, so `fstat` may leave it with the old length.
    for number in 0..4 {
        other.run(&format!("path = Path('noticed{number}'); path.write_bytes(b'a' * 100)"));
        one.run(&format!("f = open('noticed{number}', O_RDWR | O_DIRECT)"));
        other.run("truncate(path, 50)");
        one.run("pread(f, 4096, 4096)");
        other.run("truncate(path, 5000)");
        one.fails(unreadable, "EFAULT");
        one.run("fstat(f)");
        one.fails(unreadable, "EFAULT");
        other.run("assert len(path.read_bytes()) == 5000");
    }

    // The kernel's length is in no answer to a lookup: it has added an append, or has opened the file without its name.
    other.run("path = Path('appended'); path.write_bytes(b'a' * 100)");
    one.run("f = open('appended', O_RDWR | O_DIRECT); g = open('appended', O_WRONLY | O_APPEND)");
    other.run("truncate(path, 1)");
    one.run("write(g, b'b'); fsync(g)");
    one.fails(unreadable, "EFAULT");
    other.run("assert path.read_bytes() == b'ab'");

    other.run("path = Path('reopened'); path.write_bytes(b'a' * 100)");
    one.run("h = open('reopened', O_PATH)");
    other.run("truncate(path, 1)");
    one.run("chmod(f'/proc/self/fd/{h}', 0o600); assert fstat(h).st_size == 1");
    other.run("g = open(path, O_WRONLY | O_APPEND); write(g, b'b'); close(g)");
    one.run("f = open(f'/proc/self/fd/{h}', O_RDWR | O_DIRECT)");
    one.fails(unreadable, "EFAULT");
    other.run("assert path.read_bytes() == b'ab'");
}

#[test]
fn writers_of_one_file_keep_each_others_bytes() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let [mut one, mut other] = mounts.each_ref().map(Mount::program);
    one.run("f = open('f', O_CREAT | O_RDWR); write(f, b'....'); fsync(f); pwrite(f, b'a', 0)");
    other.fails("open('f', O_CREAT | O_EXCL)", "EEXIST");
    other.run("f = open('f', O_RDWR); pwrite(f, b'bbb', 2); close(f)");
    // The first byte may have been flushed long ago, and then only a new `open` must show the others.
    one.run("fsync(f); assert pread(open('f', O_RDONLY), 9, 0) == b'a.bbb'");

    other.run("unlink('f')");
    one.fails("write(f, b'lost'); close(f)", "ESTALE");
}

#[test]
fn appends_stay_whole_and_tail_follows_them() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "10ms"]));
    let script = r#"
        lines() { for n in $(seq 30); do printf '%s %0300d\n' $1 $n >> $2; done; }
        touch log; trap 'kill $(jobs -p)' EXIT
        for copy in 1 2; do tail -f -s 0.01 -c +1 log > $L/$copy & done
        set +x; lines a log & lines b $OTHER/log; wait $!; lines a $L/all; lines b $L/all; set -x
        gabion cat /log > $L/stored; sort -sk 1,1 $L/stored | cmp - $L/all
        soon 'cmp -s $L/1 $L/stored && cmp -s $L/2 $L/stored'"#;
    mounts[0].shell(script).env("OTHER", mounts[1].path()).run().ok();

    let mut logger = mounts[1].program();
    logger.run("write(open('log', O_WRONLY | O_APPEND), b'never closed')");
    mounts[0].run("soon 'grep -q never log'");
}

/// The mount is told that pages have 64 KiB. The kernel then allows as many pages in a request as it would with such pages.
#[test]
fn an_append_from_many_buffers_is_one_request_with_large_pages() {
    needs!("cc");
    let cluster = Cluster::borrowed();
    let mount = Mount::prepare(&cluster);
    mount.run(
        r#"cd $L; cat > pages.c <<< '#define _GNU_SOURCE
            #include <dlfcn.h>
            #include <unistd.h>
            long sysconf(int name) {
                return name == _SC_PAGESIZE ? 1 << 16 : ((long (*)(int)) dlsym(RTLD_NEXT, "sysconf"))(name);
            }'
        cc -shared -fPIC -o pages.so pages.c -ldl; LD_PRELOAD=$L/pages.so gabion-mount / $M"#,
    );
    // Each request of a synchronous append adds an extent.
    mount
        .program()
        .run("writev(open('log', O_CREAT | O_WRONLY | O_APPEND | O_DSYNC), [bytes([n]) for n in range(256)])");
    let entry = cluster.stat("/log").unwrap();
    assert_eq!((entry.length, entry.children), (256, 1));
}

#[test]
fn readers_that_race_with_a_growing_file_get_no_zeros() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "0s"]));
    let mut writer = mounts[0].program();
    writer.run("f = open('f', O_CREAT | O_WRONLY | O_APPEND | O_SYNC)");
    let mut readers = [0, 0, 1, 1].map(|number| mounts[number].program());
    for reader in &mut readers {
        reader.run("f = open('f', O_RDONLY); got = b''");
        reader.begin("while len(got) < 30_000: got += read(f, 5000)");
    }
    writer.run("for _ in range(30): write(f, 1000 * b'x')");
    for reader in &mut readers {
        reader.finish().unwrap();
        assert_eq!(reader.run("got.count(b'x')"), "30000");
    }
}

#[test]
fn a_descriptor_that_appends_reads_what_others_append() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "0s"]);
    let mut program = mount.program();
    program.run("f = open('log', O_CREAT | O_RDWR | O_APPEND); write(f, b'a'); fsync(f); pread(f, 9, 0)");
    mount.run("printf b | gabion append - /log");
    assert_eq!(program.run("pread(f, 9, 0)"), "b'ab'");
}

#[test]
fn open_sees_a_buffered_append_behind_what_another_client_has_left() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "1h"]);
    let mut program = mount.program();
    program.run("f = open('log', O_CREAT | O_WRONLY | O_APPEND); write(f, b'old'); fsync(f); fstat(f)");
    for (change, expected) in [("truncate 1", "(2, b'ox')"), ("append -", "(7, b'oxmorex')")] {
        mount.run(&format!("gabion {change} /log < <(printf more)"));
        program.run("write(f, b'x'); g = open('log', O_RDONLY)");
        assert_eq!(program.run("fstat(g).st_size, read(g, 9)"), expected);
    }
}

#[test]
fn a_reader_keeps_the_file_that_another_client_removes() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "0s"]);
    let mut program = mount.program();
    program.run("data = random.Random(1).randbytes(3_000_000)");
    for removal in [
        "echo new | gabion upload -f - /d/f",
        "gabion rm --now /d/f",
        "gabion rm -r /d; gabion trash empty --force",
    ] {
        // The descriptor has read nothing when the file changes for the last time.
        program
            .run("makedirs('d', exist_ok=True); f = open('d/f', O_CREAT | O_RDWR | O_TRUNC); write(f, data); fsync(f)");
        mount.run(&format!("printf end | gabion append - /d/f; {removal}"));
        program.run("posix_fadvise(f, 0, 0, POSIX_FADV_DONTNEED); got = pread(f, 1 << 22, 0)");
        // A read may end at the earlier length, and the next one continues.
        program.run("assert len(got) >= len(data) and got + pread(f, 9, len(got)) == data + b'end', len(got)");
        assert_eq!(program.run("fstat(f).st_nlink, lseek(f, 0, SEEK_HOLE)"), "(0, 3000003)");
        program.run("close(f)");
    }
    program.run("f = open('empty', O_CREAT | O_RDWR | O_APPEND)");
    mount.run("gabion rm --now /empty");
    assert_eq!(program.run("read(f, 9), fstat(f).st_size"), "(b'', 0)");
}

#[test]
fn no_state_of_a_rewritten_file_has_old_and_new_bytes() {
    needs!();
    let cluster = Cluster::borrowed();
    cluster.gabion().args(["mkdir", "/q"]).run().ok();
    let mount = Mount::start(&cluster, &["/q"]);
    let mut program = mount.program();
    let fragment = "f = open('f', O_CREAT | O_RDWR | O_TRUNC); [pwrite(f, b'o', 2 * n) for n in range(3000)]; close(f)";
    program.run(fragment);
    let snapshots = mount
        .shell("for ((n = 0; n < 900; n++)); do gabion snapshot create -q /q@s$n; [ ! -e $L/done ] || break; done")
        .start();
    mount.run("soon '[ -e .snapshot/s0 ]'");
    program.run("Path('f').write_bytes(5500 * b'N')");
    mount.run("touch $L/done");
    snapshots.wait().ok();
    program.run("states = [set(file.read_bytes()) for file in Path('.snapshot').glob('*/f')]");
    program.run("assert states and not any({ord('o'), ord('N')} <= state for state in states)");

    // A quota stops the rewrite at its last step, so this state is seen without a race.
    program.run(fragment);
    program.run("f = open('f', O_WRONLY | O_TRUNC); [pwrite(f, b'N', 2 * n) for n in range(3100)]");
    cluster
        .operator()
        .args(["quota", "set", "/q", "--bytes", "6100"])
        .run()
        .ok();
    // The mount flushes every five seconds, so it may have stored all of those writes before the quota was set.
    program.fails("pwrite(f, b'N', 6200); fsync(f)", "EDQUOT");
    program.fails("close(f)", "EDQUOT");
    assert!(!cluster.gabion().args(["cat", "/q/f"]).run().ok().stdout.contains(&b'o'));
}

#[test]
fn a_stream_fails_rather_than_mix_the_bytes_of_a_file_without_a_checksum() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    // The masters return 64 extents at a time.
    let scatter = "[pwrite(f, byte, 2 * n) for n in range(200)]; fsync(f)";
    program.run(&format!(
        "f = open('f', O_CREAT | O_WRONLY); ftruncate(f, 500); byte = b'o'; {scatter}"
    ));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(gabion_tests::load::connect(&cluster.access()));
    for offset in [0, 1] {
        let reader = runtime.block_on(client.open(&"/f".parse().unwrap())).unwrap();
        let mut stream = reader.stream_range(offset, 500);
        runtime.block_on(stream.next()).unwrap();
        program.run(&format!("byte = b'{offset}'; {scatter}"));
        let error = loop {
            match runtime.block_on(stream.next()) {
                Ok(part) => assert!(!part.unwrap().contains(&(b'0' + offset as u8))),
                Err(error) => break error,
            }
        };
        assert!(error.is_conflict(), "{error}");
    }
}

#[test]
fn a_writable_memory_map_follows_other_machines() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let mut program = mounts[0].program();
    program.run("Path('f').write_bytes(b'...'); mapped = mmap.mmap(open('f', O_RDWR), 0); mapped[:]");
    mounts[1].run("printf B | dd of=f bs=1 seek=1 conv=notrunc");
    until("the map shows the write", DEADLINE, || {
        (program.run("mapped[:]") == "b'.B.'").then_some(())
    });
    program.run("mapped[0] = ord('A'); mapped.flush()");
    mounts[1].run("[ $(cat f) = AB. ]");
}

#[test]
fn a_write_to_a_file_that_was_removed_elsewhere_fails_before_close() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "0s"]);
    let mut program = mount.program();
    for removal in [
        "echo new | gabion upload -f - /d/f",
        "gabion rm /d/f",
        "gabion rm -r /d",
    ] {
        program.run("makedirs('d', exist_ok=True); f = open('d/f', O_CREAT | O_WRONLY | O_APPEND)");
        mount.run(removal);
        program.fails("write(f, b'lost')", "ESTALE");
    }
    program.run("mkdir('d'); f = open('d/f', O_CREAT | O_WRONLY); write(f, b'first'); fsync(f)");
    mount.run("gabion rm -r /d");
    program.fails("write(f, b'lost')", "ESTALE");
}
