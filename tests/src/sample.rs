//! One of everything that a cluster can hold, made by the command line and the library as users make it.
//!
//! Whoever adds a kind of thing that is stored adds it here: the data that each release leaves to the next ones, and the
//! upgrade under load, are filled from here and from nowhere else. [`fill`] needs only feature level 1, and each later
//! level has a module. Stored releases were written with this code, so add to it but do not change what it writes.

pub mod level2;
pub mod level3;
pub mod level4;
pub mod level5;

use gabion_client::CreateOptions;
use gabion_protocol::messages::master::{Query, Response};

use crate::cluster::{Cluster, fs_path};
use crate::load::connect;
use crate::{DEADLINE, KIB, MIB, until};

/// Bytes after which the content goes on with another word.
const WORD_REPEATED: usize = 32 << 10;
/// Appends that make a file of little pieces, of which the masters have one chunk made.
const PIECES: u64 = 40;

/// Paths in the trash after [`fill`], and what they were copied to before.
pub const REMOVED: [(&str, &str); 2] = [("/gone/tree", "/kept/tree"), ("/gone/file", "/kept/file")];

/// An upload that was interrupted in [`fill`] and can go on: where to, how long the file is, and how much of it there was.
const INTERRUPTED: (&str, u64, u64) = ("/interrupted", 6 * MIB + 5, 4 * MIB);

/// `len` bytes of `seed` that a packer makes short, though no two stretches of them are alike: words of an odd length, each
/// repeated for a while.
#[must_use]
pub fn bytes(seed: u64, len: u64) -> Vec<u8> {
    let len = usize::try_from(len).expect("it fits memory");
    let mut bytes = Vec::with_capacity(len);
    for stretch in 0.. {
        let left = len - bytes.len();
        if left == 0 {
            break;
        }
        let word = crate::content::bytes((seed << 20) | stretch, 13);
        bytes.extend(word.iter().cycle().take(left.min(WORD_REPEATED)));
    }
    bytes
}

/// Runs `gabion` with the words of `line`, and `input` on stdin.
#[track_caller]
fn gabion(cluster: &Cluster, line: &str, input: &[u8]) {
    cluster.assert_stored(cluster.operator().args(line.split(' ')).run_with(input));
}

#[track_caller]
fn upload(cluster: &Cluster, (path, len): (&str, u64), options: &str) {
    let line = format!("upload --parents --chunk-size 1MiB{options} - {path}");
    // Another seed for each path, the same in each run.
    gabion(cluster, &line, &bytes(u64::from(crc32fast::hash(path.as_bytes())), len));
}

/// Fills a cluster of three chunkservers or more.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn fill(cluster: &Cluster) {
    files(cluster);
    changes(cluster);
    interrupt(cluster);
    let run = |lines: &[&str]| lines.iter().for_each(|line| gabion(cluster, line, b""));
    run(&[
        "ln -s /docs/plan /links/absolute",
        "ln -s ../docs/letters /links/relative",
        "ln -s relative/none /links/nowhere",
        "ln -s absolute /links/twice",
        "chmod 640 /docs/plan",
        "chmod -R 700 /docs/letters",
        "chown ann:staff /docs/plan",
        "chown -R :staff /media",
        "xattr set /docs/plan user.colour red",
        "xattr set /docs/letters user.empty ",
        "touch -d 2001-02-03T04:05:06Z /docs/one /empty",
    ]);
    gabion(cluster, "xattr set /docs/plan user.binary", &[0, 255, 10, 0]);
    // Replicas share chunks with originals that change afterwards.
    run(&[
        "cp /media/film /copies/film --parents",
        "cp -r /docs /copies/docs",
        "concat /docs/plan /media/song /docs/one /copies/all",
        "truncate 1500000 /media/film",
        "setrep 2 /media/song",
        "setrep 3 /media/single",
    ]);
    // What a snapshot shows goes on changing, or goes.
    run(&[
        "snapshot create /docs@first",
        "chmod 600 /docs/one",
        "rm /docs/letters/old/edge",
        "mv /docs/letters/old/above /docs/letters/moved",
        "truncate 100 /docs/plan",
        "xattr set /docs/plan user.colour blue",
        "snapshot create /docs/letters@inner",
        "snapshot create /docs@second",
        "snapshot create /docs@removed",
    ]);
    upload(cluster, ("/docs/letters/new", 3000), "");
    gabion(cluster, "append - /docs/plan", b"after the second snapshot\n");
    run(&["snapshot rm /docs@removed"]);
    upload(cluster, ("/gone/tree/a/large", MIB + 3), "");
    upload(cluster, ("/gone/tree/small", 300), "");
    upload(cluster, ("/gone/file", 2000), "");
    for (path, copy) in REMOVED {
        gabion(cluster, &format!("cp -r --parents -T {path} {copy}"), b"");
        gabion(cluster, &format!("rm -r {path}"), b"");
    }
    upload(cluster, ("/limited/inner/file", 9000), "");
    run(&[
        "quota set /limited --bytes 100KiB --entries 10",
        "quota set /limited/inner --entries 3",
        "quota set /media --bytes 1GiB",
    ]);
}

fn files(cluster: &Cluster) {
    gabion(cluster, "mkdir -p -m 750 /docs/letters/old /empty/deep /links", b"");
    for file in [
        ("/docs/none", 0),
        ("/docs/one", 1),
        ("/docs/plan", 70_000),
        ("/docs/letters/Grüße-&-Küsse", 5000),
        // The longest file that is one message, and the next one.
        ("/docs/letters/old/edge", 128 * KIB),
        ("/docs/letters/old/above", 128 * KIB + 1),
        ("/media/song", MIB),
        ("/media/film", 3 * MIB + 17),
    ] {
        upload(cluster, file, "");
    }
    upload(cluster, ("/media/single", 10_000), " --replicas 1");
    upload(cluster, ("/media/two", MIB + 1000), " --replicas 2");
    // Replaced: what it was is garbage.
    upload(cluster, ("/media/two", MIB + 2000), " --replicas 2 --force");
}

/// Files that were appended to, written over, and made shorter and longer.
fn changes(cluster: &Cluster) {
    for file in ["/changed/log", "/changed/few", "/changed/shared"] {
        upload(cluster, (file, 0), "");
    }
    for file in ["/changed/middle", "/changed/shorter", "/changed/longer"] {
        upload(cluster, (file, 2 * MIB + 5), "");
    }
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    cluster.runtime().block_on(async {
        let open = async |path: &str| client.open_file(&fs_path(path)).await.expect("it was just made");
        let (log, few) = (open("/changed/log").await, open("/changed/few").await);
        for piece in 0..PIECES {
            log.append(bytes(piece, 100 + piece * 37))
                .await
                .expect("it is appended");
        }
        for piece in 0..3 {
            few.append(bytes(piece, 5000)).await.expect("it is appended");
        }
        // At one time, so that they gather.
        let shared = open("/changed/shared").await;
        let together = (0..50).map(|piece| shared.append(bytes(piece, 50)));
        for appended in futures_util::future::join_all(together).await {
            appended.expect("it is appended");
        }
        let middle = open("/changed/middle").await;
        for (offset, len) in [(MIB - 100, 70_000), (5, 10), (3 * MIB, 500)] {
            let written = middle.write_at(offset, bytes(offset, len)).await;
            written.expect("it is written over, and beyond its end");
        }
        open("/changed/shorter")
            .await
            .truncate(MIB + 7)
            .await
            .expect("it becomes shorter");
        open("/changed/longer")
            .await
            .truncate(4 * MIB)
            .await
            .expect("it becomes longer");
    });
}

/// Leaves an upload behind whose file ended too early.
fn interrupt(cluster: &Cluster) {
    let (path, len, there) = INTERRUPTED;
    let local = cluster.scratch("half");
    std::fs::write(&local, &bytes(1, len)[..there as usize]).expect("a file can be written");
    let file = std::fs::File::open(&local).expect("it was just made");
    let options = CreateOptions {
        chunk_bytes: Some(MIB),
        ..CreateOptions::default()
    };
    let ended = cluster.runtime().block_on(async {
        let client = connect(&cluster.access()).await;
        client.resume_upload(&fs_path(path), options, file, len, |_| {}).await
    });
    assert!(ended.is_err(), "the file was too short: {ended:?}");
}

/// Goes on with the upload that [`fill`] left behind, as its user would.
///
/// # Panics
/// If nothing of it is there any more, or the file is not what it should be.
#[track_caller]
pub fn resume(cluster: &Cluster) {
    let (path, len, there) = INTERRUPTED;
    let (local, whole) = (cluster.scratch("whole"), bytes(1, len));
    std::fs::write(&local, &whole).expect("a file can be written");
    let upload = ["upload", "--resume", "--chunk-size", "1MiB", "-o", "json"];
    let outcome = cluster.gabion().args(upload).arg(&local).arg(path).run().ok();
    let kept = outcome.json()["files"][0]["kept_bytes"].as_u64();
    assert!(kept > Some(0), "nothing was left of the {there} bytes: {outcome}");
    let read = cluster.gabion().args(["cat", path]).run().ok();
    assert!(read.stdout == whole, "{path} is not what was uploaded in two parts");
}

/// Waits until the cluster has nothing left to do: each chunk has its replicas, and little pieces lie together.
///
/// # Panics
/// If that takes too long, or nothing was merged.
#[track_caller]
pub fn settle(cluster: &Cluster) {
    // A new leader does not count the compactions of the previous one.
    let is_compacted = || cluster.stat("/changed/log").is_some_and(|log| log.children < PIECES);
    until("little pieces lie together", DEADLINE, || {
        match cluster.query(&Query::Merges) {
            Ok(Response::Merges(merges)) => {
                (merges.under_way + merges.waiting == 0 && (merges.done > 0 || is_compacted())).then_some(())
            }
            other => panic!("{other:?}"),
        }
    });
    cluster.await_whole(DEADLINE);
}

/// Runs `gabion` as an operator, with the words of `line`.
fn attempt(cluster: &Cluster, line: &str) -> crate::command::Outcome {
    cluster.operator().args(line.split(' ')).run()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_stretches_are_alike() {
        let long = bytes(1, 3 * WORD_REPEATED as u64 + 1);
        assert_eq!(long.len(), 3 * WORD_REPEATED + 1);
        let stretches: Vec<_> = long.as_chunks::<WORD_REPEATED>().0.iter().collect();
        assert!(stretches[0] != stretches[1] && stretches[1] != stretches[2]);
        assert_ne!(bytes(2, 20), bytes(3, 20));
        assert_eq!(bytes(2, 20)[..7], bytes(2, 20)[13..]);
    }
}
