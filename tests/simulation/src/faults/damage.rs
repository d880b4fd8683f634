//! Flipped bits in the servers' logs, databases and small files, and what the manual tells an operator to do about them.
//!
//! A server may survive such damage, or refuse to use it. It must neither serve it nor pass it on, which the workloads would notice.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use gabion_protocol::messages::master::AdminStateChange;
use gabion_simulated_kernel::{self as kernel, Host, disk};
use tokio::time::sleep;
use walkdir::WalkDir;

use super::victim::last_for;
use crate::{cluster, run, trace};

/// A start on slow disks takes a few seconds.
const START_MAX: Duration = Duration::from_secs(30);
/// Most of a log segment is unused, so only its beginning is searched for data.
const SEARCHED_BYTES: usize = 1 << 20;

static DAMAGED: OnceLock<Host> = OnceLock::new();

/// Returns the one chunkserver whose replicas a fault may have damaged.
pub(crate) fn damaged_server() -> Option<Host> {
    DAMAGED.get().copied()
}

pub(super) fn mark_damaged(server: Host) {
    if cluster::chunkservers().contains(&server) {
        assert_eq!(
            *DAMAGED.get_or_init(|| server),
            server,
            "only one chunkserver may be damaged"
        );
    }
}

/// Damages the log, the index or the identity of a disk, and restarts its server. If that refuses the disk, an operator replaces it.
pub(super) async fn damage_disk(server: Host, duration: Duration) {
    let disks = cluster::disks(server);
    let damaged = fastrand::usize(..disks.len());
    mark_damaged(server);
    cluster::tolerate_exits(server, true);
    flip_stored_bit(
        server,
        &disks[damaged],
        &["log", "log", "log", "index", "index", "disk.id"],
    );
    last_for(duration).await;
    if restarts_with_all_disks(server).await {
        trace::count("damage: a disk stayed in service");
    } else {
        trace::count("damage: a disk was replaced");
        replace_disk(server, damaged);
        cluster::start(server);
        if disks.len() == 1 {
            tokio::spawn(remove_former_numbers(server));
        }
    }
}

/// A server whose only disk was replaced registers under a new number. The operator removes the former one as soon as repair
/// allows that.
async fn remove_former_numbers(server: Host) {
    let operator = cluster::admin().operator();
    while cluster::chunkservers().contains(&server) {
        sleep(Duration::from_secs(1)).await;
        let current = cluster::store(server).and_then(|store| store.identity().server);
        let (Some(current), Ok((_, mut former))) = (current, operator.servers().await) else {
            continue;
        };
        former.retain(|known| known.info.name == server.to_string() && known.info.server < current);
        let Some(oldest) = former.first() else { return };
        if let Err(error) = operator
            .set_admin_state(oldest.info.server, AdminStateChange::Remove, false)
            .await
        {
            tracing::info!(%error, "a former number cannot be removed yet");
        }
    }
}

async fn restarts_with_all_disks(server: Host) -> bool {
    cluster::crash(server);
    cluster::start(server);
    let has_decided = async || !server.is_up() || cluster::store(server).is_some();
    run::until("a damaged server has started or ended", START_MAX, has_decided).await;
    cluster::store(server).is_some_and(|store| store.load().disks_failed == 0)
}

/// Kills a chunkserver, and mounts an empty disk in place of the one at `index`.
pub(super) fn replace_disk(server: Host, index: usize) {
    cluster::crash(server);
    mark_damaged(server);
    let dir = &cluster::disks(server)[index];
    std::fs::remove_dir_all(dir).expect("the directory can be removed");
    std::fs::create_dir(dir).expect("a directory can be created");
    disk::mount(dir, cluster::shape().disk_mib << 20);
}

/// Damages the files of a master, and lets it run on them. The caller then replaces that master.
pub(crate) async fn damage_master(master: Host) {
    cluster::tolerate_exits(master, true);
    // A running master reads few of its files, and a young one writes its rows only when it stops.
    match fastrand::u8(..4) {
        0 => {}
        1 => cluster::crash(master),
        _ => cluster::stop(master).await,
    }
    flip_stored_bit(
        master,
        &cluster::dir(master),
        &["raft", "state", "state", "snapshots", ""],
    );
    cluster::start(master);
    sleep(Duration::from_secs(2)).await;
    trace::count(match cluster::raft(master) {
        Some(_) => "damage: a master kept running",
        None => "damage: a master was down",
    });
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    kernel::outside(|| {
        let entries = WalkDir::new(dir).sort_by_file_name().into_iter().flatten();
        let paths = entries.map(walkdir::DirEntry::into_path);
        paths.filter(|path| path.is_file()).collect()
    })
}

/// Flips a bit in the first copy of `content` that `server` has stored below `dir`.
pub(crate) fn flip_bit_in(server: Host, dir: &Path, content: &[u8]) {
    let found = files_below(dir).into_iter().find_map(|path| {
        let bytes = kernel::outside(|| std::fs::read(&path)).expect("the file is readable");
        Some((path, bytes.windows(content.len()).position(|part| part == content)?))
    });
    let (path, start) = found.expect("the server has stored the content");
    flip_bit(server, &path, (start + fastrand::usize(..content.len())) as u64);
}

/// Flips a bit of the data in one of the `parts` of `dir`.
fn flip_stored_bit(server: Host, dir: &Path, parts: &[&str]) {
    let mut files = files_below(&dir.join(super::choose(parts)));
    // RocksDB never reads the options that it has recorded.
    files.retain(|path| !path.to_string_lossy().contains("OPTIONS"));
    fastrand::shuffle(&mut files);
    // Tables and write-ahead logs hold most of the data, but are few among many small files.
    if fastrand::bool() {
        files.sort_by_key(|path| path.extension().is_none());
    }
    if let Some((path, offset)) = files.iter().find_map(|path| Some((path, choose_offset(path)?))) {
        flip_bit(server, path, offset);
    }
}

/// Chooses a byte that is not zero. It is often near the start of a page, where the headers of a log are.
fn choose_offset(path: &Path) -> Option<u64> {
    let mut bytes = vec![0; SEARCHED_BYTES];
    let length = kernel::outside(|| File::open(path)?.read_at(&mut bytes, 0)).expect("the file is readable");
    let page = fastrand::choice(Vec::from_iter(
        (0..length).step_by(4096).filter(|&page| bytes[page] != 0),
    ))?;
    let end = length.min(page + super::choose(&[128, 4096]));
    fastrand::choice(Vec::from_iter((page..end).filter(|&at| bytes[at] != 0))).map(|at| at as u64)
}

/// Flips a bit in a file of `host`. The `offset` wraps around at the end of the file.
pub(crate) fn flip_bit(host: Host, path: &Path, offset: u64) {
    mark_damaged(host);
    tracing::info!(%host, file = %path.display(), offset, "a bit flips");
    let flipped = kernel::outside(|| {
        let file = File::options().read(true).write(true).open(path)?;
        let Some(offset) = offset.checked_rem(file.metadata()?.len()) else {
            return Ok(());
        };
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset)?;
        file.write_all_at(&[byte[0] ^ (1 << fastrand::u8(..8))], offset)
    });
    flipped.expect("the file is writable");
}
