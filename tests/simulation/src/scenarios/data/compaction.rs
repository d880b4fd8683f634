//! Compaction leaves a file with few extents and little waste, and never changes its content.

use std::collections::BTreeSet;

use gabion_client::{ChangeOptions, CompactionStatus, CopyOptions, Entry, OverviewParts, RangeWrite};

use super::steps::*;
use crate::data::content::{self, KIB};
use crate::data::replicas::Rows;
use crate::workload::path;
use crate::{cluster, run};

/// The most extents that an idle file may keep.
const FEW: u64 = 24;

async fn status() -> CompactionStatus {
    let status = operator().status_with(OverviewParts::default().work(true)).await;
    status.expect("the masters answer").details.compaction
}

async fn await_compacted() {
    run::until("the file is compacted", DEADLINE, async || {
        let status = status().await;
        status.under_way + status.waiting == 0
    })
    .await;
}

/// Waits until the chunkservers store nothing but the current chunks of `file`.
async fn await_only(file: &File) {
    await_stored(3 * BTreeSet::from_iter(file.chunks().await).len() as u64).await;
}

/// Writes random bytes to each range, which is an offset and a length. All ranges share one chunk.
async fn overwrite(file: &mut File, ranges: &[(usize, usize)]) {
    let (mut expected, mut writes) = (file.bytes.to_vec(), Vec::new());
    for &(offset, length) in ranges {
        let bytes = content::random(length);
        expected.resize(expected.len().max(offset + length), 0);
        expected[offset..][..length].copy_from_slice(&bytes);
        writes.push(RangeWrite::Data {
            offset: offset as u64,
            bytes,
        });
    }
    let written = file
        .open()
        .await
        .write_ranges(writes, None, ChangeOptions::default())
        .await;
    written.expect("the cluster is healthy");
    file.bytes = expected.into();
}

async fn append_pieces(file: &mut File, count: usize) {
    let handle = cluster::admin().open_file(&file.path).await.expect("the file exists");
    let mut bytes = file.bytes.to_vec();
    for _ in 0..count {
        let piece = content::random(fastrand::usize(100..4_000));
        assert_eq!(
            handle.append(piece.clone()).await.expect("the cluster is healthy"),
            bytes.len() as u64
        );
        bytes.extend_from_slice(&piece);
    }
    file.bytes = bytes.into();
}

pub(super) async fn compaction_survives_the_crash_of_a_builder() {
    let [builders @ .., c4] = form::<4>(&["timing.token=10s", "timing.suspect=60s", "timing.lost=60s"]).await;
    let mut file = File::upload("/log", 0).await;
    for victim in builders {
        // The first pieces are spread over all four servers. Without c4, the other three must each build the large chunk.
        append_pieces(&mut file, 70).await;
        begin_maintenance(&[c4]).await;
        append_pieces(&mut file, 30).await;
        victim.hang();
        run::until("a compaction begins", DEADLINE, async || status().await.under_way > 0).await;
        cluster::crash(victim);
        file.assert_intact().await;
        end_maintenance(&[c4]).await;
        start_all().await;
    }
    await_compacted().await;
    let entry = file.entry().await;
    assert!(entry.children <= FEW, "{entry:?}");
    file.assert_intact().await;
    await_only(&file).await;
    assert_clean().await;
}

pub(super) async fn compaction_is_invisible_despite_a_failover() {
    let [_, _, c3] = form(&[NO_DETECTION, &[SLOW_HEARTBEAT]].concat()).await;
    let (client, mut file) = (cluster::admin(), File::upload("/d/log", 0).await);
    append_pieces(&mut file, 70).await;
    client
        .create_snapshot(&path("/d"), "then")
        .await
        .expect("the directory exists");
    let snapshot = File {
        path: path("/d/.snapshot/then/log"),
        bytes: file.bytes.clone(),
    };
    let snapshot_entry = snapshot.entry().await;
    for _ in 0..30 {
        let offset = fastrand::usize(..file.bytes.len() - 1_000);
        overwrite(&mut file, &[(offset, fastrand::usize(1..1_000))]).await;
    }
    append_pieces(&mut file, 20).await;
    let (before, reader) = (
        file.entry().await,
        client.open(&file.path).await.expect("the file exists"),
    );
    assert!(before.children > 100, "{before:?}");
    let read = async || reader.read_at(0, before.length).await.expect("the file is readable");
    assert!(read().await == file.bytes);

    c3.hang();
    run::until("a compaction begins", DEADLINE, async || status().await.under_way > 0).await;
    crash_leader().await;
    c3.resume();
    await_compacted().await;
    let after = file.entry().await;
    assert!(after.children <= FEW, "{after:?}");
    assert_eq!(
        Entry {
            children: before.children,
            ..after
        },
        before
    );
    file.assert_intact().await;
    snapshot.assert_intact().await;
    assert_eq!(snapshot.entry().await, snapshot_entry);

    client
        .remove_snapshot(&path("/d"), "then")
        .await
        .expect("the snapshot exists");
    await_only(&file).await;
    assert!(
        read().await == file.bytes,
        "the earlier reader has not found the new chunks"
    );
    assert_clean().await;
}

pub(super) async fn a_file_is_compacted_while_it_grows() {
    // A busy file is compacted from 2,048 extents on. A concatenation is the cheapest way to get close to that.
    const PIECES: usize = 40;
    const COPIES: usize = 50;
    form_with_one_master::<3>(&[]).await;
    let mut part = File::upload("/part", 0).await;
    append_pieces(&mut part, PIECES).await;
    let mut file = File {
        path: path("/log"),
        bytes: part.bytes.repeat(COPIES).into(),
    };
    let sources = vec![part.path.clone(); COPIES];
    cluster::admin()
        .copy(&sources, &file.path, CopyOptions::default())
        .await
        .expect("the source exists");
    part.delete().await;
    let mut pieces = PIECES * COPIES;
    run::until("the file is compacted twice", DEADLINE, async || {
        append_pieces(&mut file, 3).await;
        pieces += 3;
        status().await.done > 1
    })
    .await;
    assert!(file.entry().await.children < pieces as u64);
    file.assert_intact().await;
    assert_clean().await;
}

/// Scattered writes share a chunk, as those of a mount do. That chunk stays in use after most of it has been overwritten.
pub(super) async fn an_overwritten_sparse_file_shrinks_to_its_data() {
    const HOT: usize = 256 * KIB;
    form::<3>(&[SLOW_HEARTBEAT]).await;
    let (mut file, mut rounds) = (File::upload("/image", 0).await, 0);
    run::until("the file is compacted while it is written", DEADLINE, async || {
        rounds += 1;
        overwrite(&mut file, &[(0, HOT), (HOT + rounds * 8 * KIB, 4 * KIB)]).await;
        status().await.done > 1
    })
    .await;
    crash_leader().await;
    await_compacted().await;
    file.assert_intact().await;
    let (chunks, rows) = (BTreeSet::from_iter(file.chunks().await), Rows::read().await);
    let stored: u64 = chunks.iter().map(|chunk| rows.chunks[chunk].length).sum();
    assert!(
        stored as usize * 5 <= (HOT + rounds * 4 * KIB) * 6,
        "the chunks hold {stored} bytes"
    );
    await_only(&file).await;
    assert_clean().await;
}
