use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use gabion_protocol::checksum::block_crcs;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::limits::BLOCK_BYTES;
use tempfile::TempDir;

use super::admission::Urgency;
use super::directory::{Directory, entry_path, own_path};
use super::store::Store;
use super::threads::Threads;
use super::{CachedBlocks, DiskCache, Key, entry};
use crate::DiskCacheConfig;

const BLOCK: u64 = BLOCK_BYTES as u64;

/// Returns a directory on a file system that is unlikely to be nearly full.
fn scratch() -> TempDir {
    TempDir::new_in("/dev/shm").unwrap()
}

fn key(number: u8, length: u64) -> Key {
    let mut id = [0; ChunkId::BYTES];
    id[ChunkId::BYTES - 1] = number;
    Key::new("ab".repeat(16).parse().unwrap(), ChunkId::from_bytes(id), length, 7)
}

fn blocks(content: &Bytes, start: u64, end: u64) -> CachedBlocks {
    let bytes = content.slice(start as usize..content.len().min(end as usize));
    CachedBlocks::new(start, &bytes, &block_crcs(&bytes))
}

fn content(seed: u64, length: u64) -> Bytes {
    let mut bytes = vec![0; length as usize];
    fastrand::Rng::with_seed(seed).fill(&mut bytes);
    bytes.into()
}

fn store(parent: &TempDir, bytes_max: u64) -> Store {
    Store::new(DiskCacheConfig::new(parent.path(), bytes_max))
}

fn read(parent: &Path, key: &Key, start: u64, length: usize) -> Option<CachedBlocks> {
    let file = Directory::open(parent).ok()?.open_entry(key).ok()?;
    entry::read(&file, key, start..start + length as u64).ok()
}

fn path_of(parent: &TempDir, key: &Key) -> PathBuf {
    own_path(parent.path()).join(entry_path(key))
}

#[test]
fn an_entry_has_its_golden_name_and_bytes() {
    let (parent, key) = (scratch(), key(42, 5));
    let hello = blocks(&Bytes::from_static(b"hello"), 0, 5);
    store(&parent, 1 << 20)
        .add(&key, &hello, Urgency::Read, SystemTime::now())
        .unwrap();
    assert_eq!(
        entry_path(&key),
        "37/abababababababababababababababab-0-0-2a-5-00000007"
    );
    assert_eq!(std::fs::read(path_of(&parent, &key)).unwrap(), b"\x3b\xb0\x5b\x6chello");
}

#[test]
fn damage_causes_misses_and_never_a_wrong_byte() {
    let (parent, length, mut pick) = (scratch(), 3 * BLOCK + 100, fastrand::Rng::with_seed(1));
    // Zeros would be the easiest to confuse with a hole.
    let contents = [content(1, length), content(2, length), vec![0; length as usize].into()];
    let (mut store, mut hits) = (store(&parent, 8 << 20), 0);
    for _ in 0..3000 {
        let number = pick.u8(..3);
        let (key, start) = (key(number, length), pick.u64(..4) * BLOCK);
        let wanted = blocks(&contents[usize::from(number)], start, start + pick.u64(1..3) * BLOCK);
        let path = path_of(&parent, &key);
        let file = std::fs::File::options().write(true).open(&path);
        match (pick.u32(..30), file) {
            (0, Ok(file)) => file.write_all_at(&[pick.u8(..)], pick.u64(..length)).unwrap(),
            (1, Ok(file)) => file.write_all_at(&[pick.u8(..)], pick.u64(..16)).unwrap(),
            (2, Ok(file)) => file.set_len(pick.u64(..2 * length)).unwrap(),
            (3, Ok(_)) => drop(std::fs::copy(
                path_of(&parent, &self::key((number + 1) % 3, length)),
                &path,
            )),
            (4, Ok(_)) => std::fs::write(own_path(parent.path()).join("usage"), [0xff; 20]).unwrap(),
            (5, Ok(_)) => std::fs::remove_dir_all(parent.path()).unwrap(),
            (..16, _) => {
                store.add(&key, &wanted, Urgency::Read, SystemTime::now()).unwrap();
                assert_eq!(read(parent.path(), &key, start, wanted.bytes.len()), Some(wanted));
            }
            _ => {
                let found = read(parent.path(), &key, start, wanted.bytes.len());
                hits += u32::from(found.is_some());
                assert!(found.is_none_or(|found| found == wanted));
            }
        }
    }
    assert!((300..1200).contains(&hits), "{hits}");
}

#[test]
fn shuffled_epochs_over_twice_the_size_hit_nearly_half() {
    let (parent, mut pick, mut hits) = (scratch(), fastrand::Rng::with_seed(1), 0);
    // With its checksums, a chunk takes two blocks. The cache has room for the first piece of one more.
    let (length, size) = (2 * BLOCK - 8, 251 * BLOCK + 8192);
    let pieces = [0, BLOCK].map(|start| blocks(&content(1, length), start, start + BLOCK));
    // Several processes share the cache.
    let mut stores = [(); 3].map(|()| store(&parent, size));
    let mut order: Vec<u8> = (0..250).collect();
    for _ in 0..11 {
        pick.shuffle(&mut order);
        for key in order.iter().map(|number| key(*number, length)) {
            for piece in &pieces {
                match read(parent.path(), &key, piece.start, piece.bytes.len()) {
                    Some(_) => hits += 1,
                    None => stores[pick.usize(..3)]
                        .add(&key, piece, Urgency::Read, SystemTime::now())
                        .unwrap(),
                }
            }
        }
        assert!((size - 4 * BLOCK..=size).contains(&stores[0].recount(SystemTime::now()).unwrap()));
    }
    assert!(hits >= 10 * 500 * 45 / 100, "{hits}");
}

#[test]
fn a_full_cache_gives_way_to_requests_and_after_a_day() {
    let (chunk, now) = (blocks(&content(1, BLOCK - 4), 0, BLOCK), SystemTime::now());
    for (urgency, later) in [(Urgency::Requested, 0), (Urgency::Read, 25 * 3600)] {
        let parent = scratch();
        let mut store = store(&parent, 20 * BLOCK);
        for key in (0..20).map(|number| key(number, BLOCK - 4)) {
            store.add(&key, &chunk, Urgency::Read, now).unwrap();
            let file = std::fs::File::open(path_of(&parent, &key)).unwrap();
            file.set_modified(now - Duration::from_secs(600)).unwrap();
        }
        let new = Vec::from_iter((20..30).map(|number| key(number, BLOCK - 4)));
        for key in &new {
            store
                .add(key, &chunk, urgency, now + Duration::from_secs(later))
                .unwrap();
        }
        assert!(
            new.iter()
                .all(|key| read(parent.path(), key, 0, chunk.bytes.len()).is_some())
        );
        assert_eq!(store.recount(now).unwrap(), 20 * BLOCK);
    }
}

#[tokio::test]
async fn a_directory_that_others_can_change_is_not_used() {
    let (parent, key, chunk) = (scratch(), key(1, 10), blocks(&content(1, 10), 0, 10));
    let cache = DiskCache::new(DiskCacheConfig::new(parent.path(), 1 << 20));
    cache.insert(key.clone(), chunk.clone(), Duration::MAX).await.unwrap();
    assert_eq!(read(parent.path(), &key, 0, 10), Some(chunk.clone()));
    std::fs::set_permissions(own_path(parent.path()), std::fs::Permissions::from_mode(0o770)).unwrap();
    assert_eq!(cache.read(&key, 0..10).await, None);
    let refusal = cache.insert(key, chunk, Duration::MAX).await.unwrap_err();
    assert!(refusal.report().contains("mode 700"), "{}", refusal.report());
}

#[tokio::test]
async fn a_hung_disk_costs_one_timeout_and_is_used_again_when_it_responds() {
    let (threads, (release, released)) = (Threads::new(2), std::sync::mpsc::channel::<()>());
    let hung = threads.run(Duration::from_millis(1), move || Ok(released.recv()));
    assert_eq!(hung.await.unwrap_err().kind(), std::io::ErrorKind::TimedOut);
    assert!(threads.run(Duration::MAX, || Ok(())).await.is_err());
    drop(release);
    while threads.run(Duration::MAX, || Ok(())).await.is_err() {
        tokio::task::yield_now().await;
    }
}
