//! Runs a program on a mount again and again, and judges its errors.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use gabion_protocol::limits::HOLDER_SILENCE_MS;
use tokio::task::JoinHandle;

use crate::faults::victim;
use crate::mount::{Errno, Mount, Process, Result};
use crate::workload::pause;
use crate::{cluster, run};

/// One run of a program.
pub(super) struct Round {
    pub(super) process: Process,
    mount: Mount,
    incarnation: u64,
    was_silent: AtomicBool,
}

impl Round {
    /// Returns whether the mount has been stopped or killed during this round.
    pub(super) fn is_interrupted(&self) -> bool {
        self.mount.incarnation() != self.incarnation
    }

    /// Hangs the mount for a time that may or may not suffice for an eviction. Few faults last as long.
    pub(super) async fn fall_silent(&self) {
        let host = self.mount.host;
        tracing::info!(%host, "a mount falls silent");
        self.was_silent.store(true, Relaxed);
        host.hang();
        let ms = fastrand::u64(HOLDER_SILENCE_MS / 4..HOLDER_SILENCE_MS * 3 / 2);
        tokio::time::sleep(Duration::from_millis(ms)).await;
        host.resume();
    }

    /// Fails the seed unless a fault explains `errno`.
    fn excuse(&self, errno: Errno) {
        let host = self.mount.host;
        tracing::info!(%host, %errno, "a program on a mount has failed");
        // A lookup reports an outage as `ENOMEM`, and a mount that is stopping refuses writes and locks.
        let is_outage = matches!(errno, Errno::IO | Errno::NOMEM | Errno::NOSPC | Errno::NOTCONN);
        let is_stopping = matches!(errno, Errno::ROFS | Errno::NOLCK)
            && (self.is_interrupted() || cluster::life(host).stop.is_cancelled());
        assert!(
            is_outage || is_stopping,
            "no fault explains this error on {host}: {errno}"
        );
        assert!(
            self.was_silent.load(Relaxed) || !victim::spares(host),
            "only another host is faulty, but a call on {host} failed: {errno}"
        );
    }
}

/// Repeats `program` as root until the checks begin.
pub(super) fn repeat<F>(mount: Mount, program: fn(Arc<Round>) -> F) -> JoinHandle<()>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    tokio::spawn(async move {
        while !run::is_over() {
            mount.ready().await;
            let round = Arc::new(Round {
                process: mount.process(0, 0),
                mount: mount.clone(),
                incarnation: mount.incarnation(),
                was_silent: AtomicBool::new(false),
            });
            if let Err(errno) = Box::pin(program(Arc::clone(&round))).await {
                round.excuse(errno);
                // A mount that has lost its queue fails until it is mounted again.
                if round.process.sync_directory("").await == Err(Errno::IO) && !round.is_interrupted() {
                    cluster::crash(mount.host);
                    cluster::start(mount.host);
                }
            }
            pause(500).await;
        }
    })
}
