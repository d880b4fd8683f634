//! A full cluster: free space can be written, no acknowledged write is lost, and files can be removed to make room.

use gabion_tests::disk::SmallDisk;
use gabion_tests::mount::{Mount, Program};
use gabion_tests::skip::skip;
use gabion_tests::{Cluster, DEADLINE, MIB, content, long, until};

use super::write_back::{evict, program_in_delegation, small_plan};

/// Returns a cluster of one chunkserver on a disk of `bytes`, or `None` if the test is skipped. The disk must be dropped last.
fn on_small_disk(bytes: u64, reserve: &str, tables: &str) -> Option<(SmallDisk, Cluster)> {
    let skipped = |why: &String| skip(std::thread::current().name().unwrap_or("full_cluster"), why);
    let disk = SmallDisk::new(bytes).inspect_err(skipped).ok()?;
    let plan = small_plan().master_tables(tables);
    let plan = plan.chunkserver_lines(&format!("reserve = \"{reserve}\"\n"));
    let cluster = plan.dir("c1", &disk.path().join("data")).start();
    Some((disk, cluster))
}

/// Returns the free bytes that `statvfs`, `gabion df` and the status show.
fn free_bytes(cluster: &Cluster, program: &mut Program) -> [u64; 3] {
    let df = cluster.gabion().args(["df", "-o", "json"]).run().ok().json();
    [
        program
            .run("(lambda of: of.f_bavail * of.f_frsize)(statvfs('.'))")
            .parse()
            .unwrap(),
        df["bytes_free"].as_u64().unwrap(),
        cluster.status().servers[0].load.bytes_free,
    ]
}

/// Writes `path` as a shell does, which ignores the result of `close`. Checks that the write fails or is stored, and returns which.
fn echo(cluster: &Cluster, mount: &Mount, path: &str) -> bool {
    let echoed = mount.shell(&format!("echo important > {path}")).run();
    if echoed.code() != 0 {
        assert!(echoed.stderr.contains("No space left on device"), "{echoed}");
        return false;
    }
    let stored = cluster.gabion().args(["cat", &format!("/{path}")]).run().ok();
    assert_eq!(stored.text(), "important\n");
    true
}

#[test]
fn less_than_a_chunk_is_not_shown_as_free_and_a_redirect_loses_nothing() {
    needs!();
    let Some((_disk, cluster)) = on_small_disk(128 * MIB, "2MiB", "") else {
        return;
    };
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    let [shown, ..] = free_bytes(&cluster, &mut program);
    let (mut files, bytes) = (0, content::bytes(1, 4 * MIB));
    loop {
        // The mount has seen free space just before another client takes the last of it.
        echo(&cluster, &mount, &format!("before-{files}"));
        let upload = cluster
            .gabion()
            .args(["upload", "-", &format!("/{files}")])
            .run_with(&bytes);
        if upload.code() != 0 {
            upload.fails(9, &[]);
            break;
        }
        files += 1;
    }
    // The notes and the chunkserver's own files take some space too.
    assert!(
        shown > 0 && (files + 1) * 4 * MIB >= shown,
        "{shown} bytes were shown, but {files} files fit"
    );
    echo(&cluster, &mount, "after");
    cluster.await_finding("SPACE_FULL", 9);
    assert_eq!(free_bytes(&cluster, &mut program), [0; 3]);
    // The chunks that the mount was granted in advance still take a few writes.
    assert!((0..200).any(|number| !echo(&cluster, &mount, &format!("later-{number}"))));

    mount.run("rm [0-9]*");
    cluster.gabion().args(["trash", "empty", "-f"]).run().ok();
    until("the space is free again", DEADLINE, || {
        (free_bytes(&cluster, &mut program)[0] > 0).then_some(())
    });
    assert!(echo(&cluster, &mount, "again"));
}

#[test]
fn a_chunkserver_that_takes_no_chunks_has_no_free_space() {
    needs!();
    let cluster = small_plan().start();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    assert!(free_bytes(&cluster, &mut program).iter().all(|free| *free > 0));
    cluster.begin_maintenance(&["c1"]);
    assert_eq!(free_bytes(&cluster, &mut program)[..2], [0; 2]);
}

#[test]
fn write_back_fills_the_cluster_without_a_loss_and_every_client_can_remove() {
    needs!();
    let Some((disk, cluster)) = on_small_disk(256 * MIB, "2MiB", "") else {
        return;
    };
    let (mount, other) = (Mount::start(&cluster, &["--write-back"]), Mount::start(&cluster, &[]));
    let mut program = program_in_delegation(&cluster, &mount, "d");
    program.run("data = random.randbytes(120000)");
    // These take the free space from above the limit for queueing to below it.
    program.run("for n in range(400): Path(str(n)).write_bytes(data)");
    program.run("fsync(open('.', O_RDONLY))");
    if !long() {
        disk.fill();
        disk.spare(72 * MIB);
    }
    program.fails("for n in range(400, 3000): Path(str(n)).write_bytes(data)", "ENOSPC");
    let (closed, crc) = (program.run("n"), program.run("zlib.crc32(data)"));
    program.run("unlink('0'); fsync(open('.', O_RDONLY))");
    let mut reader = other.program();
    let crcs = format!("{{zlib.crc32(Path(f'd/{{n}}').read_bytes()) for n in range(1, {closed})}}");
    assert_eq!(reader.run(&crcs), format!("{{{crc}}}"));
    reader.run("unlink('d/1')");
    cluster.gabion().args(["rm", "-r", "--now", "/d"]).run().ok();
}

/// Queues the file `d/queued`, and then the empty `d/unwanted`, in a mount that last saw ample space, although `fill` has used all
/// of it up. The program runs `prepare` first.
pub(super) fn queue_into_full_cluster(cluster: &Cluster, mount: &Mount, prepare: &str, fill: impl FnOnce()) -> Program {
    queue_behind_content(
        cluster,
        mount,
        prepare,
        fill,
        "close(open('unwanted', O_CREAT | O_WRONLY))",
    )
}

/// Does what [`queue_into_full_cluster`] does, but queues `change` behind the content instead of the file `d/unwanted`.
fn queue_behind_content(cluster: &Cluster, mount: &Mount, prepare: &str, fill: impl FnOnce(), change: &str) -> Program {
    let mut program = program_in_delegation(cluster, mount, "d");
    program.run(prepare);
    // The write is acknowledged now, and is queued when the file is closed.
    program.run("Path('direct').write_bytes(bytes(200000))");
    program.run("Path('old').write_bytes(b'old'); fsync(open('.', O_RDONLY))");
    program.run("f = open('queued', O_CREAT | O_WRONLY); write(f, b'queued' * 20000)");
    fill();
    until("the chunkserver knows that its disk is full", DEADLINE, || {
        (cluster.status().servers[0].load.bytes_free == 0).then_some(())
    });
    program.begin(&format!("close(f); {change}"));
    // On a slow machine, the mount may have flushed the file and returned the delegation. `close` may then report the error.
    let closed = program.finish();
    assert!(closed.is_ok() || closed == Err("ENOSPC".to_owned()), "{closed:?}");
    program.run(&format!("is_closed = {}", u8::from(closed.is_ok())));
    program
}

pub(super) fn assert_stored_if_closed(cluster: &Cluster, program: &mut Program) {
    if program.run("is_closed") == "1" {
        let stored = cluster.gabion().args(["cat", "/d/queued"]).run().ok();
        assert!(stored.text() == "queued".repeat(20000));
    }
}

#[test]
fn a_queue_is_stored_although_the_masters_place_no_more_chunks() {
    needs!();
    let Some((disk, cluster)) = on_small_disk(320 * MIB, "8MiB", "") else {
        return;
    };
    let mount = Mount::start(&cluster, &["--write-back"]);
    let mut program = queue_into_full_cluster(&cluster, &mount, "pass", || {
        disk.fill();
        disk.spare(6 * MIB);
    });
    assert_stored_if_closed(&cluster, &mut program);
    cluster.gabion().args(["rm", "-r", "--now", "/d"]).run().ok();
}

/// Returns a cluster on a small disk. Removing the file `/large` frees enough space for a queue.
pub(super) fn with_large_file() -> Option<(SmallDisk, Cluster)> {
    let tables = "[cluster]\nchunk_size = \"4MiB\"\n[timing]\ntoken = \"5s\"";
    let (disk, cluster) = on_small_disk(320 * MIB, "8MiB", tables)?;
    let upload = cluster.gabion().args(["upload", "-", "/large"]);
    upload.run_with(&content::bytes(1, 40 * MIB)).ok();
    Some((disk, cluster))
}

/// Waits until the queue of the mount is stored. `directory` is an expression for a descriptor in that mount.
fn await_queue(program: &mut Program, directory: &str) {
    until("the queue is stored in the space that was freed", DEADLINE, || {
        program.begin(&format!("fsync({directory})"));
        program.finish().inspect_err(|errno| assert_eq!(errno, "ENOSPC")).ok()
    });
}

#[test]
fn other_clients_remove_files_in_a_directory_whose_queue_waits_for_space() {
    needs!();
    for removes_all in [false, true] {
        let Some((disk, cluster)) = with_large_file() else {
            return;
        };
        let (mount, other) = (
            Mount::start(&cluster, &["--write-back"]),
            Mount::start(&cluster, &["--now"]),
        );
        let mut program = queue_into_full_cluster(&cluster, &mount, "rename('../large', 'large')", || disk.fill());
        program.run(&format!("top = open({:?}, O_RDONLY)", mount.path()));
        other.run("[ $(cat d/old) = old ]; rm d/old");
        assert_eq!(
            program.run("path.exists('old'), path.exists('queued')"),
            "(False, True)"
        );
        if removes_all {
            cluster.gabion().args(["rm", "-r", "--now", "/d"]).run().ok();
            await_queue(&mut program, "top");
            mount.run("[ ! -e d ]; mkdir d");
        } else {
            cluster.gabion().args(["rm", "--now", "/d/large"]).run().ok();
            await_queue(&mut program, "top");
            assert_stored_if_closed(&cluster, &mut program);
        }
    }
}

#[test]
fn rm_on_another_mount_frees_the_space_that_a_queue_in_its_tree_waits_for() {
    needs!();
    let Some((disk, cluster)) = with_large_file() else {
        return;
    };
    let mount = Mount::start(&cluster, &["--write-back"]);
    let other = Mount::start(&cluster, &["--now"]);
    let prepare = "mkdir('below'); rename('../large', 'below/large')";
    let mut program = queue_into_full_cluster(&cluster, &mount, prepare, || disk.fill());
    if program.run("is_closed") == "1" {
        let mut lister = other.program();
        lister.fails(
            "names = []; names.extend(entry.name for entry in scandir('d'))",
            "ENOSPC",
        );
        assert_eq!(lister.run("names"), "['below', 'direct', 'old']");
        // The masters must not take the directory for empty, or wait for the queue.
        lister.fails("rmdir('d')", "ENOSPC");
        other.run("fails 'No space left' rm -rf d");
        await_queue(&mut program, "open('.', O_RDONLY)");
        assert_stored_if_closed(&cluster, &mut program);
        assert_eq!(cluster.names("/d"), ["queued", "unwanted"]);
    } else {
        // The queue may have stalled just after `close`. The first attempt then only frees the space for it.
        other.run("soon 'rm -rf d'");
    }
    other.run("rm -rf d; [ ! -e d ]");
}

#[test]
fn removals_overtake_a_queue_that_waits_for_space() {
    needs!();
    let Some((disk, cluster)) = with_large_file() else {
        return;
    };
    let mount = Mount::start(&cluster, &["--write-back", "--now"]);
    let mut program = queue_into_full_cluster(&cluster, &mount, "pass", || disk.fill());
    if program.run("is_closed") == "1" {
        program.fails("fsync(open('.', O_RDONLY))", "ENOSPC");
        program.fails("mkdir('new')", "ENOSPC");
        // The masters do not know this file.
        program.run("unlink('unwanted')");
    }
    program.run("unlink('old'); Path('unwanted').unlink(missing_ok=True)");
    // Only the masters know the attributes of `direct`, and only the mount knows the other changes.
    assert_eq!(program.run("sorted(listdir('.'))"), "['direct', 'queued']");
    assert_eq!(
        program.run("path.exists('old'), path.exists('queued')"),
        "(False, True)"
    );
    program.run("unlink('../large')");
    await_queue(&mut program, "open('.', O_RDONLY)");
    assert_stored_if_closed(&cluster, &mut program);
    assert_eq!(cluster.names("/d"), ["direct", "queued"]);
}

#[test]
fn a_queue_needs_no_space_for_files_that_have_been_removed() {
    needs!();
    let Some((disk, cluster)) = on_small_disk(320 * MIB, "8MiB", "") else {
        return;
    };
    let mount = Mount::start(&cluster, &["--write-back", "--now"]);
    let mut program = queue_into_full_cluster(&cluster, &mount, "pass", || disk.fill());
    if program.run("is_closed") == "1" {
        program.fails("fsync(open('.', O_RDONLY))", "ENOSPC");
    }
    // These files have nothing on the disk, so it stays full.
    program.run("unlink('queued'); Path('unwanted').unlink(missing_ok=True); fsync(open('.', O_RDONLY))");
    assert_eq!(cluster.names("/d"), ["direct", "old"]);
    mount.run("rm -rf d; [ ! -e d ]");
}

#[test]
fn open_files_with_queued_changes_can_be_removed_and_remain_usable() {
    needs!();
    let Some((disk, cluster)) = with_large_file() else {
        return;
    };
    cluster.gabion().args(["upload", "-", "/note"]).run_with(b"note").ok();
    let mount = Mount::start(&cluster, &["--write-back"]);
    let prepare = "rename('../note', 'note'); note = open('note', O_RDONLY)";
    let mut program = queue_behind_content(&cluster, &mount, prepare, || disk.fill(), "chmod('note', 0o600)");
    // The first removal finds out that the queue has stalled. The second one goes to the trash.
    program.run("f = open('queued', O_RDWR); unlink('queued'); unlink('note')");
    assert_eq!(program.run("sorted(listdir('.'))"), "['direct', 'old']");
    assert_eq!(program.run("fstat(f).st_nlink, fstat(note).st_nlink"), "(0, 0)");

    cluster.gabion().args(["rm", "--now", "/large"]).run().ok();
    await_queue(&mut program, "open('.', O_RDONLY)");
    assert_eq!(cluster.names("/d"), ["direct", "old"]);
    if program.run("is_closed") == "1" {
        program.run("ftruncate(f, 60000); posix_fadvise(f, 0, 0, POSIX_FADV_DONTNEED)");
        assert_eq!(program.run("pread(f, 120000, 0) == b'queued' * 10000"), "True");
    }
    assert_eq!(program.run("read(note, 9)"), "b'note'");
    cluster.gabion().args(["trash", "restore", "/d/note"]).run().ok();
    assert_eq!(cluster.gabion().args(["cat", "/d/note"]).run().ok().text(), "note");
}

#[test]
fn a_queue_needs_no_space_for_a_removed_file_once_that_is_closed() {
    needs!();
    let Some((disk, cluster)) = on_small_disk(320 * MIB, "8MiB", "") else {
        return;
    };
    let mount = Mount::start(&cluster, &["--write-back", "--now"]);
    let mut program = queue_behind_content(&cluster, &mount, "pass", || disk.fill(), "pass");
    program.run("f = open('queued', O_RDONLY); unlink('queued'); close(f)");
    await_queue(&mut program, "open('.', O_RDONLY)");
    assert_eq!(cluster.names("/d"), ["direct", "old"]);
}

/// `gzip` closes its output and then removes its input. If the queue is lost, one of the two must remain.
#[test]
fn a_removal_from_before_a_stall_stays_behind_the_queued_content() {
    needs!();
    // On a slow machine, the stall can begin between the two calls, and the removal may then overtake. So the test tries again.
    // A mount that breaks the order loses the input every time.
    for _ in 0..20 {
        let Some((disk, cluster)) = on_small_disk(320 * MIB, "8MiB", "") else {
            return;
        };
        let mount = Mount::start(&cluster, &["--write-back", "--now"]);
        let mut program = queue_behind_content(&cluster, &mount, "pass", || disk.fill(), "unlink('old')");
        program.begin("fsync(open('.', O_RDONLY))");
        if program.finish() != Err("ENOSPC".to_owned()) || program.run("is_closed") == "0" {
            continue;
        }
        evict(&cluster);
        if cluster.stat("/d/old").is_some() {
            assert_eq!(cluster.gabion().args(["cat", "/d/old"]).run().ok().text(), "old");
            assert!(cluster.stat("/d/queued").is_none_or(|file| file.length == 0));
            return;
        }
    }
    panic!("the input was removed although the output was never stored");
}

#[test]
fn full_masters_still_store_a_queue_and_take_removals() {
    needs!();
    let disk = match SmallDisk::new(512 * MIB) {
        Ok(disk) => disk,
        Err(why) => return skip("full_masters_still_store_a_queue_and_take_removals", &why),
    };
    let cluster = small_plan().dir("m1", &disk.path().join("data")).start();
    cluster.gabion().args(["upload", "-", "/old"]).run_with(b"old").ok();
    let mount = Mount::start(&cluster, &["--write-back"]);
    let mut program = program_in_delegation(&cluster, &mount, "d");
    program.run("import itertools, time");
    program.begin("for n in itertools.count(): Path(str(n)).write_bytes(b'x'); time.sleep(0.005)");
    disk.fill();
    assert_eq!(program.finish(), Err("ENOSPC".to_owned()));
    program.run("fsync(open('.', O_RDONLY)); unlink('../old')");
    let closed: u64 = program.run("n").parse().unwrap();
    assert_eq!(cluster.stat("/d").unwrap().length, closed);
    cluster.gabion().args(["rm", "-r", "--now", "/d"]).run().ok();
}
