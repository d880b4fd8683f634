//! Rows whose write is put off.

use std::sync::atomic::{AtomicBool, AtomicU64};

use super::*;

/// Like [`KeyValue`], but counts its calls, and fails a write of rows if it is told to.
#[derive(Default)]
struct Watched {
    applied: AtomicU64,
    observed: AtomicU64,
    writes: AtomicU64,
    fails_once: AtomicBool,
}

impl Machine for Watched {
    fn apply(&self, batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError> {
        self.applied.fetch_add(1, Ordering::Relaxed);
        KeyValue.apply(batch, at, command)
    }

    fn observe(&self, _: &gabion_state::rows::Changes, _: u64) {
        self.observed.fetch_add(1, Ordering::Relaxed);
    }

    fn before_write(&self, _: &StagedWrite<'_>, _: u64) -> Result<(), RowsError> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        match self.fails_once.swap(false, Ordering::Relaxed) {
            true => Err(RowsError::Read("a disk that failed once".to_owned())),
            false => Ok(()),
        }
    }
}

/// Starts one master and has it apply `k0=v0` to `k19=v19`, one by one and without a write of rows. Returns the last index, too.
async fn with_staged_rows() -> (Cluster, Arc<Watched>, u64) {
    let (mut cluster, watched) = (Cluster::new(1), Arc::<Watched>::default());
    cluster.run_program(1, watched.clone()).await.unwrap();
    drop(cluster.leader().await.stale_view().await);
    watched.writes.store(0, Ordering::Relaxed);
    let mut index = 0;
    for number in 0..20 {
        (index, _) = cluster.propose(&format!("k{number}=v{number}")).await;
    }
    assert_eq!(watched.writes.load(Ordering::Relaxed), 0);
    (cluster, watched, index)
}

async fn assert_has_all_rows(cluster: &Cluster) {
    let view = cluster.leader().await.stale_view().await;
    for number in 0..20 {
        assert_eq!(row(&view, &format!("k{number}")), Some(format!("v{number}")));
    }
}

#[gabion_simulated_kernel::test]
async fn rows_are_written_for_a_reader_and_promptly_while_more_are_expected() {
    let (cluster, watched, _) = with_staged_rows().await;
    tokio::join!(assert_has_all_rows(&cluster), assert_has_all_rows(&cluster));
    assert_eq!(watched.writes.load(Ordering::Relaxed), 1);
    cluster.leader().await.expect_reads();
    for _ in 0..20 {
        let before = watched.writes.load(Ordering::Relaxed);
        cluster.propose("k0=again").await;
        until("the rows are written", || {
            watched.writes.load(Ordering::Relaxed) > before
        })
        .await;
    }
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_command_runs_once_and_only_after_its_sync() {
    let (cluster, watched, _) = with_staged_rows().await;
    let calls = || [&watched.applied, &watched.observed].map(|count| count.load(Ordering::Relaxed));
    let (leader, [applied, observed]) = (cluster.leader().await, calls());
    let logged = leader.metrics().last_log;
    let stalled_disk = leader.0.stats.gate.lock().await;
    let check = async {
        until("the command is logged", || leader.metrics().last_log > logged).await;
        assert_eq!(row(&leader.stale_view().await, "new"), None);
        assert_eq!(calls(), [applied, observed]);
        drop(stalled_disk);
    };
    tokio::join!(cluster.propose("new=1"), check);
    assert_eq!(calls(), [applied + 1, observed + 1]);
    assert_eq!(row(&leader.stale_view().await, "new").as_deref(), Some("1"));
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn staged_rows_take_bounded_memory() {
    let (cluster, watched, _) = with_staged_rows().await;
    for number in 0..100 {
        cluster.propose(&format!("long{number}={}", "v".repeat(100_000))).await;
    }
    let writes = watched.writes.load(Ordering::Relaxed);
    assert!((4..=5).contains(&writes), "{writes} writes for 10 MB");
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_snapshot_and_a_stop_keep_staged_rows_and_a_kill_loses_none() {
    let (cluster, _, index) = with_staged_rows().await;
    cluster.leader().await.build_snapshot().await.unwrap();
    cluster.wait_metrics(1, |metrics| metrics.snapshot == index).await;
    cluster.stop().await;

    let (mut cluster, _, index) = with_staged_rows().await;
    cluster.running.remove(&1).unwrap().shutdown().await;
    let report = offline::verify(&cluster.path(1), |_, _| Ok(()), |_| Ok(()));
    assert_eq!(report.unwrap().applied, index);

    let (mut cluster, ..) = with_staged_rows().await;
    cluster.kill(1).await;
    cluster.run(1).await.unwrap();
    assert_has_all_rows(&cluster).await;
    cluster.stop().await;
}

/// If it went on, it would apply later entries to rows that lack the earlier ones.
#[gabion_simulated_kernel::test]
async fn a_master_that_has_failed_to_write_for_a_reader_stops() {
    let (mut cluster, watched, _) = with_staged_rows().await;
    let master = cluster.leader().await.clone();
    watched.fails_once.store(true, Ordering::Relaxed);
    assert!(master.stale_view().now_or_never().is_none());
    let why = timeout(HANG_TIMEOUT, master.failed()).await.unwrap();
    assert!(why.to_string().contains("a disk that failed once"), "{why}");
    assert!(!master.is_established_leader());
    assert!(try_propose(&master, None, HANG_TIMEOUT).await.is_err());
    assert!(master.stale_view().now_or_never().is_none());
    // Not even a graceful stop may record that these entries are applied.
    drop(master);
    cluster.running.remove(&1).unwrap().shutdown().await;
    cluster.run(1).await.unwrap();
    assert_has_all_rows(&cluster).await;
    cluster.stop().await;
}
