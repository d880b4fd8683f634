//! Space of replaced and removed files comes back by itself: within seconds where it is short, within a minute elsewhere. Who
//! reads such a file reads on while there is room, and never gets a wrong byte. Needs root for small disks.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::io::Read as _;
use std::time::Duration;

use gabion_protocol::ChunkId;
use gabion_tests::cluster::{Cluster, Plan};
use gabion_tests::disk::SmallDisk;
use gabion_tests::skip::skip;
use gabion_tests::{DEADLINE, MIB, content, scaled, until};

/// Bytes of each small disk.
const DISK: u64 = 128 * MIB;

/// Three chunkservers on small disks, or why there can be none. Tokens are as long as anywhere.
fn small() -> Result<(Vec<SmallDisk>, Plan), String> {
    let disks: Vec<_> = (0..3).map(|_| SmallDisk::new(DISK)).collect::<Result<_, _>>()?;
    let plan = Cluster::plan()
        .master_tables("[cluster]\nchunk_size = \"4MiB\"\n")
        .chunkserver_lines("reserve = \"8MiB\"\n");
    let plan = (1..).zip(&disks).fold(plan, |plan, (number, disk)| {
        plan.dir(&format!("c{number}"), &disk.path().join("server"))
    });
    Ok((disks, plan))
}

/// Replaces a file. Where space is short it may get a replica less at first, which is made up for later.
fn upload(cluster: &Cluster, path: &str, seed: u64, length: u64) -> Vec<u8> {
    let bytes = content::bytes(seed, length);
    let uploaded = cluster.gabion().args(["upload", "--force", "-", path]).run_with(&bytes);
    assert!([0, 8].contains(&uploaded.code()), "{uploaded}");
    bytes
}

/// Waits until `gabion df` tells that so many bytes come back; it counts twice a second.
fn tells_of(cluster: &Cluster, bytes: u64) {
    until("df tells of what comes back", DEADLINE, || {
        let space = cluster.gabion().args(["df", "-o", "json"]).run().ok().json();
        (space["reclaimable_bytes"].as_u64()? >= bytes).then_some(())
    });
}

/// A file is replaced until its versions would more than fill the disks; each upload succeeds, if with a replica that is
/// made up for later, and the last version is what can be read.
#[test]
fn a_file_replaced_again_and_again_needs_no_more_room_than_two() {
    let (_disks, plan) = match small() {
        Ok(small) => small,
        Err(why) => return skip("a_file_replaced_again_and_again_needs_no_more_room_than_two", &why),
    };
    let mut cluster = plan.start();
    let mut last = Vec::new();
    for seed in 0..scaled(16, 50) {
        last = upload(&cluster, "/f", seed, 12 * MIB);
    }
    assert!(cluster.gabion().args(["cat", "/f"]).run().ok().stdout == last);
    cluster.assert_all_run();
    cluster.await_whole(DEADLINE);
    cluster.assert_clean();
}

/// A slow reader gets the whole file that it opened, although that takes longer than a replaced file stays without readers.
/// Afterwards the file leaves the disks.
#[test]
fn a_slow_download_ends_well_though_its_file_is_replaced() {
    let cluster = Cluster::plan()
        .master_tables("[cluster]\ntrash = \"0s\"\n[timing]\ntoken = \"5s\"\n")
        .start();
    let first = upload_in_pieces(&cluster, "/f", 1, 48 * MIB);
    let mut reader = cluster.gabion().args(["cat", "/f"]).start_piped();
    let mut stdout = reader.stdout.take().unwrap();
    let mut got = Vec::new();
    let mut piece = vec![0; MIB as usize];
    for read in 0..48 {
        if let Err(error) = stdout.read_exact(&mut piece) {
            panic!("the download ended after {read} MiB ({error}): {}", reader.wait());
        }
        got.extend_from_slice(&piece);
        if read == 0 {
            upload_in_pieces(&cluster, "/f", 2, MIB);
        }
        std::thread::sleep(Duration::from_millis(300));
    }
    assert_eq!(stdout.read(&mut piece).unwrap(), 0);
    reader.wait().ok();
    assert!(got == first, "other bytes than those it began with");
    until("the old versions leave the disks", DEADLINE, || {
        (cluster.chunk_files() == 3).then_some(())
    });
    cluster.assert_clean();
}

/// Space runs out while somebody reads a file that is gone: the upload gets the space. The reader is told that his file was
/// removed, after right bytes only.
#[test]
fn where_space_is_short_a_reader_gets_a_true_error() {
    let (_disks, plan) = match small() {
        Ok(small) => small,
        Err(why) => return skip("where_space_is_short_a_reader_gets_a_true_error", &why),
    };
    let cluster = plan.start();
    let old = upload(&cluster, "/old", 1, 55 * MIB);
    let mut reader = cluster.gabion().args(["cat", "/old"]).start_piped();
    let mut stdout = reader.stdout.take().unwrap();
    let mut got = vec![0; MIB as usize];
    stdout.read_exact(&mut got).unwrap();
    cluster.gabion().args(["rm", "--now", "/old"]).run().ok();
    // Both do not fit.
    let new = upload(&cluster, "/new", 2, 70 * MIB);
    let chunks = cluster.locate("/new").extents.len();
    // A chunk that found one disk full began with two replicas. Until the third is there, the number of files proves nothing.
    cluster.await_whole(DEADLINE);
    // With what the upload had to give up on full disks: that waits until nobody can have it open.
    until("the removed file leaves the disks", DEADLINE, || {
        (cluster.chunk_files() == 3 * chunks).then_some(())
    });
    stdout.read_to_end(&mut got).unwrap();
    drop(stdout);
    let ended = reader.wait();
    assert!(
        got.len() < old.len(),
        "void: it had been read before its space was needed"
    );
    assert!(old.starts_with(&got), "a wrong byte among {}", got.len());
    assert!(ended.code() != 0, "{ended}");
    assert!(ended.stderr.contains("/old"), "{ended}");
    eprintln!("{ended}");
    assert!(cluster.gabion().args(["cat", "/new"]).run().ok().stdout == new);
    cluster.assert_clean();
}

/// Stores a file of many chunks.
fn upload_in_pieces(cluster: &Cluster, path: &str, seed: u64, length: u64) -> Vec<u8> {
    let bytes = content::bytes(seed, length);
    let options = ["upload", "--force", "--chunk-size", "1MiB", "-", path];
    cluster.assert_stored(cluster.gabion().args(options).run_with(&bytes));
    bytes
}

/// With default tokens and enough free space, a permanently removed file leaves the disks long before a write token would expire.
/// A file that is open stays, even if its reader reads nothing meanwhile.
#[test]
fn what_is_removed_leaves_the_disks_unless_it_is_open() {
    let cluster = Cluster::plan().start();
    let open = upload_in_pieces(&cluster, "/open", 2, 64 * MIB);
    let open_chunks = cluster.chunks_of([&"/open".to_owned()]);
    let mut reader = cluster.gabion().args(["cat", "/open"]).start_piped();
    let mut stdout = reader.stdout.take().unwrap();
    let mut got = vec![0; MIB as usize];
    stdout.read_exact(&mut got).unwrap();
    cluster.gabion().args(["rm", "--now", "/open"]).run().ok();
    upload_in_pieces(&cluster, "/f", 1, 3 * MIB);
    assert_eq!(
        cluster.gabion().args(["cat", "/f"]).run().ok().stdout.len() as u64,
        3 * MIB
    );
    let removed_chunks = cluster.chunks_of([&"/f".to_owned()]);
    cluster.gabion().args(["rm", "--now", "/f"]).run().ok();
    tells_of(&cluster, 9 * MIB);
    let files_of = |chunk: &ChunkId| {
        let servers = cluster.chunkservers().into_iter();
        servers.filter_map(|server| cluster.chunk_file(&server, *chunk)).count()
    };
    until("its chunks are gone", DEADLINE, || {
        removed_chunks.iter().all(|chunk| files_of(chunk) == 0).then_some(())
    });
    assert!(
        open_chunks.iter().all(|chunk| files_of(chunk) == 3),
        "replicas of the open file are gone"
    );
    stdout.read_to_end(&mut got).unwrap();
    drop(stdout);
    reader.wait().ok();
    assert!(got == open, "{} bytes of {}", got.len(), open.len());
}
