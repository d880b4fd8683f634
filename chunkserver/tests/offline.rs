//! The check of a stopped server's directory names each kind of damage.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::common::*;
use gabion_chunkserver::offline::{FindingKind, verify};
use gabion_chunkserver::storage::DiskError;

async fn stopped(dir: &std::path::Path) {
    let store = open(dir);
    write(&store, &new_chunk(1), &content(1, 1_300_000)).await.unwrap();
    write(&store, &new_chunk(2), &content(2, 1_200_000)).await.unwrap();
    put_small(&store, &new_chunk(3), &content(3, 50_000)).await.unwrap();
    drop(begin_file(&store, &new_chunk(4)).await);
    assert!(
        matches!(verify(dir), Err(DiskError::Locked { .. })),
        "a running server's directory is not checked"
    );
    store.close().await;
}

fn kinds(dir: &std::path::Path) -> Vec<FindingKind> {
    verify(dir)
        .unwrap()
        .findings
        .iter()
        .map(|finding| finding.kind)
        .collect()
}

fn overwrite(path: &std::path::Path, at: u64) {
    let file = std::fs::File::options().write(true).open(path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &[0xa5, 0x5a, 0xa5, 0x5a], at).unwrap();
}

#[gabion_simulated_kernel::test]
async fn a_clean_directory_is_clean_and_each_damage_has_its_name() {
    let dir = tempfile::tempdir().unwrap();
    assert!(
        matches!(verify(dir.path()), Err(DiskError::Identity { .. })),
        "an empty directory is no chunkserver's"
    );
    stopped(dir.path()).await;
    let report = verify(dir.path()).unwrap();
    assert_eq!((report.sealed, report.open, report.bytes_good), (3, 1, 2_550_000));
    assert_eq!(report.findings, []);

    overwrite(&data_file(dir.path(), 1), 70_000);
    assert_eq!(kinds(dir.path()), [FindingKind::FileDamaged]);
    std::fs::remove_file(data_file(dir.path(), 2)).unwrap();
    assert_eq!(kinds(dir.path()), [FindingKind::FileDamaged, FindingKind::FileMissing]);
    std::fs::File::create(data_file(dir.path(), 9)).unwrap();
    std::fs::File::create(dir.path().join("data/00/0-1-7")).unwrap();
    let report = verify(dir.path()).unwrap();
    assert_eq!(report.findings[0].chunk, Some(chunk(1)));
    let found: Vec<_> = report.findings.iter().map(|finding| finding.kind).collect();
    assert_eq!(found[2..], [FindingKind::Stranger, FindingKind::FileWithoutRecord]);
    overwrite(&dir.path().join("disk.id"), 20);
    assert_eq!(kinds(dir.path())[0], FindingKind::Identity);
    assert!(verify(dir.path()).unwrap().damaged > 0);
}

#[gabion_simulated_kernel::test]
async fn damage_of_the_index_is_named() {
    let dir = tempfile::tempdir().unwrap();
    stopped(dir.path()).await;
    let log = dir.path().join("log/00000001");
    let (held, blob) = (std::fs::read(&log).unwrap(), content(3, 50_000));
    let at = held.windows(64).position(|part| part == &blob[..64]);
    overwrite(&log, at.unwrap() as u64 + 30_000);
    assert_eq!(kinds(dir.path()), [FindingKind::Blob]);
    let index = std::fs::read_dir(dir.path().join("index")).unwrap();
    let tables = index.map(|entry| entry.unwrap().path());
    let table = tables
        .filter(|path| path.extension().is_some_and(|ext| ext == "sst"))
        .max();
    overwrite(&table.unwrap(), 50);
    assert_eq!(kinds(dir.path()), [FindingKind::Index]);
}

/// A server that was killed has written little to the index's tables: the rest is found in the log, and stays there.
#[gabion_simulated_kernel::test]
async fn a_killed_servers_directory_is_checked_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    for n in 1..9 {
        put_small(&store, &new_chunk(n), &content(n, 50_000)).await.unwrap();
    }
    let gone = [(chunk(8), new_chunk(8).replica)];
    assert_eq!(store.drop_replicas(&gone).await, gone);
    let killed = killed_now(dir.path());
    for _ in 0..2 {
        let report = verify(killed.path()).unwrap();
        assert_eq!((report.sealed, report.bytes_good), (7, 350_000));
        assert_eq!(report.findings, []);
    }
}
