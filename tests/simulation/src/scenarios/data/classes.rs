//! Replicas reach their storage class, and stay there. These scenarios ask the disks, and not the leader, where a replica is.

use std::time::Duration;

use gabion_client::CopyOptions;
use gabion_protocol::StorageClass::{self, Hdd, Ssd};
use gabion_protocol::StoragePolicy::{self, Age, Keep};
use gabion_protocol::erasure::Scheme;
use gabion_protocol::{ChunkId, FsPath};
use gabion_simulated_kernel::{Host, disk};
use tokio::time::sleep;

use super::steps::*;
use crate::cluster::{self, Shape};
use crate::data::content::{KIB, MIB};
use crate::data::replicas::Rows;
use crate::workload::path;
use crate::{run, trace};

/// The leader scans, and the chunkservers report, several times within this period.
const SEVERAL_PASSES: Duration = Duration::from_secs(12);
const LOCAL_MOVE: &str = "moving a replica to its storage class";

/// Forms a cluster in which every second disk is an SSD. Nothing moves until rebalancing is started.
async fn form_mixed<const CHUNKSERVERS: usize>(disks: usize, shape: Shape, settings: &[&str]) -> [Host; CHUNKSERVERS] {
    let servers = form_from(
        Shape {
            disks,
            ssd_every: 2,
            ..shape
        },
        settings,
    )
    .await;
    sleep(SEVERAL_PASSES).await;
    servers
}

async fn set_policy(directory: &str, policy: StoragePolicy) {
    let directory = path(directory);
    cluster::admin()
        .create_dir_all(&directory)
        .await
        .expect("the masters answer");
    operator()
        .set_storage_policy(&directory, Some(policy))
        .await
        .expect("the masters answer");
    // The chunkservers learn of the first policy from the answer to their next report.
    sleep(Duration::from_secs(2)).await;
}

async fn start_moves() {
    operator().set_balance(true).await.expect("the masters answer");
}

/// Returns how many replicas of `chunks` the running chunkservers have in `class`.
async fn count(chunks: &[ChunkId], class: StorageClass) -> usize {
    let mut found = 0;
    for store in cluster::chunkservers().into_iter().filter_map(cluster::store) {
        for chunk in chunks {
            found += usize::from(store.class_of(*chunk).await == Some(class));
        }
    }
    found
}

/// Returns the numbers of a file's replicas on SSDs and on hard disks.
async fn spread(file: &File) -> (usize, usize) {
    let chunks = file.chunks().await;
    (count(&chunks, Ssd).await, count(&chunks, Hdd).await)
}

async fn await_spread(file: &File, expected: (usize, usize)) {
    let what = format!("{} has {expected:?} replicas on SSDs and hard disks", file.path);
    run::until(&what, DEADLINE, async || {
        sleep(Duration::from_millis(500)).await;
        spread(file).await == expected
    })
    .await;
}

async fn assert_nothing_moves() {
    let written = || {
        cluster::chunkservers()
            .into_iter()
            .map(|server| disk::written_bytes(&cluster::dir(server)))
            .sum::<u64>()
    };
    sleep(SEVERAL_PASSES).await;
    let before = written();
    sleep(SEVERAL_PASSES).await;
    assert!(written() - before < MIB as u64, "replicas keep moving");
}

async fn upload(path: &str, length: usize) -> File {
    let file = File::try_upload(&cluster::admin(), path, length, 3).await;
    file.expect("the cluster has space")
}

pub(super) async fn new_replicas_and_shards_begin_in_their_class() {
    form_mixed::<5>(2, one_master(), &[]).await;
    let (small, large) = (upload("/small", 4 * KIB).await, upload("/large", MIB).await);
    set_policy("/fast", Age { after_ms: 3_600_000 }).await;
    set_policy("/fast/slow", Keep(Hdd)).await;
    let (fast, medium) = (
        File::upload("/fast/f", 4 * MIB).await,
        upload("/fast/medium", 200 * KIB).await,
    );
    let (slow, note) = (upload("/fast/slow/f", MIB).await, upload("/fast/slow/note", KIB).await);
    for file in [&small, &fast, &medium, &note] {
        assert_eq!(spread(file).await, (3, 0), "{}", file.path);
    }
    assert_eq!([spread(&large).await, spread(&slow).await], [(0, 3); 2]);

    sleep(SEVERAL_PASSES).await;
    let (_, usage) = operator()
        .storage_usage(&FsPath::root())
        .await
        .expect("the masters answer");
    let expected = [4 * MIB + 200 * KIB, 2 * MIB, 5 * KIB].map(|bytes| 3 * bytes as u64);
    assert_eq!([usage.ssd, usage.hdd, usage.small], expected, "{usage:?}");

    cluster::crash(fast.holders().await[0]);
    await_spread(&fast, (3, 0)).await;
    start_all().await;
    let scheme = Scheme::try_from((2, 2)).ok();
    let encoding = operator()
        .set_erasure_policy(&path("/fast"), scheme, Duration::ZERO, true)
        .await;
    encoding.expect("the scheme fits");
    await_spread(&fast, (0, 4)).await;
}

pub(super) async fn files_age_within_their_servers_despite_power_cuts_and_a_failover() {
    let servers = form_mixed::<4>(2, Shape::default(), &[SLOW_HEARTBEAT, "timing.lost=10m"]).await;
    set_policy("/projects", Age { after_ms: 20_000 }).await;
    set_policy("/scratch", Keep(Ssd)).await;
    start_moves().await;
    let (old, shared) = (
        upload("/projects/old", 8 * MIB).await,
        upload("/projects/shared", MIB).await,
    );
    let (sources, copy) = ([shared.path.clone()], path("/scratch/copy"));
    cluster::admin()
        .copy(&sources, &copy, CopyOptions::default())
        .await
        .expect("the masters answer");
    sleep(SEVERAL_PASSES).await;
    assert_eq!(spread(&old).await, (24, 0), "the file is too young to move");
    let (entry, rows) = (old.entry().await, Rows::read().await.chunks);

    disk::set_sync_time(Duration::from_millis(50));
    for _ in 0..2 {
        let earlier = trace::counted(LOCAL_MOVE);
        run::until("a move begins", DEADLINE, async || trace::counted(LOCAL_MOVE) > earlier).await;
        sleep(Duration::from_millis(fastrand::u64(..400))).await;
        for server in servers {
            cluster::cut_power(server);
        }
        start_all().await;
    }
    disk::set_sync_time(Duration::ZERO);
    crash_leader().await;
    await_spread(&old, (0, 24)).await;
    assert_nothing_moves().await;
    assert_eq!(spread(&shared).await, (3, 0), "a wish for SSDs wins");
    assert_eq!(Rows::read().await.chunks, rows, "a replica has left its server");
    assert_eq!(old.entry().await, entry);

    cluster::admin().delete(&copy).await.expect("the copy exists");
    await_spread(&shared, (0, 3)).await;
    assert_clean().await;
    await_stored(27).await;
    assert_intact(&[old, shared]).await;
}

pub(super) async fn full_ssds_spill_over_and_snapshots_make_way() {
    let servers = form_mixed::<3>(
        2,
        Shape {
            disk_mib: 100,
            ..one_master()
        },
        &["health.grace_max=10s"],
    )
    .await;
    set_policy("/fast", Keep(Ssd)).await;
    let old = upload("/fast/old", 6 * MIB).await;
    for server in servers {
        let ssd = &cluster::disks(server)[0];
        let total = gabion_chunkserver::storage::Space::of(ssd)
            .expect("the disk works")
            .total;
        // The reserve and the headroom take 4 MiB of this.
        fill_disks(ssd, Ssd.margin(total, u64::MAX) as usize + 4 * MIB);
    }
    start_moves().await;
    sleep(SEVERAL_PASSES).await;
    let (new, small) = (upload("/fast/new", 2 * MIB).await, upload("/small", KIB).await);
    assert_eq!([spread(&new).await, spread(&small).await], [(0, 6), (3, 0)]);
    await_finding("STORAGE_MISPLACED", Some(0)).await;
    await_finding("STORAGE_MISPLACED", Some(8)).await;
    assert_eq!(spread(&old).await, (18, 0), "a live file keeps its place");

    let kept = old.chunks().await;
    cluster::admin()
        .create_snapshot(&path("/fast"), "s")
        .await
        .expect("the masters answer");
    old.delete().await;
    await_spread(&new, (6, 0)).await;
    await_finding("STORAGE_MISPLACED", None).await;
    assert_nothing_moves().await;
    assert_eq!(count(&kept, Hdd).await, 18);

    for server in servers {
        fill_disks(&cluster::disks(server)[0], 0);
    }
    sleep(SEVERAL_PASSES).await;
    assert_eq!(spread(&upload("/late", KIB).await).await, (0, 3));
}

pub(super) async fn replicas_change_servers_for_their_class_and_rebalancing_leaves_them_there() {
    let shape = Shape {
        disk_mib: 32,
        racks: 3,
        ..one_master()
    };
    let [ssd_server, ..] = form_mixed::<6>(1, shape, &[]).await;
    start_moves().await;
    cluster::admin()
        .create_dir_all(&path("/d"))
        .await
        .expect("the masters answer");
    let (large, small) = (upload("/d/large", 8 * MIB).await, upload("/small", KIB).await);
    assert_nothing_moves().await;
    assert_eq!([spread(&large).await, spread(&small).await], [(0, 24), (3, 0)]);
    assert!(left_out_of_rebalancing().await.contains(&ssd_server.to_string()));

    set_policy("/d", Keep(Ssd)).await;
    await_spread(&large, (24, 0)).await;
    assert_nothing_moves().await;

    cluster::crash(ssd_server);
    await_spread(&large, (16, 8)).await;
    assert_clean().await;
    await_spread(&large, (24, 0)).await;

    set_policy("/d", Keep(Hdd)).await;
    await_spread(&large, (0, 24)).await;
    assert_intact(&[large, small]).await;
}
