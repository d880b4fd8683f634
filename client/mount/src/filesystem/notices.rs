//! Drops what the mount and the kernel have cached when the leader reports that another client has changed it.
//!
//! This concerns open files and directories, whose use involves no lookup. A notice may be lost, so `--cache` remains their guarantee.

use std::sync::Arc;
use std::time::Duration;

use gabion_client::ErrorCode;
use gabion_protocol::limits::NOTICE_CACHE_MS_MAX;
use gabion_protocol::messages::master::Notices;
use tokio::time::sleep;

use super::tables::Filesystem;

/// The pause between two requests, which gathers the notices about a busy directory.
const PAUSE: Duration = Duration::from_millis(2);
/// The pause after the masters could not be reached.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The pause after the masters have refused to send notices.
const REFUSAL_DELAY: Duration = Duration::from_secs(60);

impl Filesystem {
    /// Acts as if there were a notice about every file.
    pub(crate) fn assume_all_changed(&self) {
        self.context.cache.expire_all();
        self.files.all().iter().for_each(|file| file.notice());
    }

    fn apply_notices(&self, notices: Notices) {
        if notices.is_incomplete {
            self.assume_all_changed();
        }
        for node in notices.inodes.into_iter().map(|ino| self.context.nodes.live(ino)) {
            self.context.cache.changed(node);
            // The kernel caches no names, so it asks the mount about every other file anyway.
            self.files.get(node).inspect(|file| file.notice());
        }
    }

    /// Holds leases until the mount ends, unless caching is turned off. The leader sends no notices about what the mount has answered
    /// by itself, so the end of a lease counts as one.
    pub(crate) async fn keep_leases(self: Arc<Self>) {
        let context = &self.context;
        let following = async {
            loop {
                self.apply_notices(context.leases.ended().await);
            }
        };
        if context.cache.is_enabled() {
            tokio::join!(context.leases.keep(context.lease_bytes), following);
        }
    }

    /// Follows the leader's notices for as long as the mount runs, unless `cache_time` is zero or too long for them.
    pub(crate) async fn follow_notices(self: Arc<Self>, cache_time: Duration) {
        if cache_time.is_zero() || cache_time > Duration::from_millis(NOTICE_CACHE_MS_MAX) {
            return;
        }
        let context = &self.context;
        loop {
            let notices = match context.client.notices(cache_time).await {
                Ok(notices) => notices,
                Err(error) => {
                    tracing::debug!(%error, "cannot get notices");
                    let is_refused = matches!(error.code(), ErrorCode::Protocol | ErrorCode::LimitExceeded)
                        || error.is_permission_denied();
                    sleep(if is_refused { REFUSAL_DELAY } else { RETRY_DELAY }).await;
                    continue;
                }
            };
            self.apply_notices(notices);
            sleep(PAUSE).await;
        }
    }
}
