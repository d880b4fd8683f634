//! Keeps removed files readable while they are open, also while they are not read.
//!
//! The masters free a removed file soon after a client last asked for it ([`READ_TOKEN_MS`]). A client that is reading
//! asks often enough. For a reader that pauses, as a pager does, this module asks.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_protocol::limits::READ_TOKEN_MS;
use gabion_protocol::messages::master::QueryFields;

use super::locate::locate;
use crate::data::state::ClientState;

/// Time between two scans of the open files. A file is asked for if that has not happened for as long. Two of these
/// periods fit into the life of a token, so that one request may be lost.
const PERIOD: Duration = Duration::from_millis(READ_TOKEN_MS / 3);
/// Number of files that are asked for at the same time.
const AT_ONCE: usize = 16;

/// Asks for idle files in the background as long as the client lives.
pub(crate) fn keep_readable(client: &Arc<ClientState>) {
    tokio::spawn(ask_for_idle(Arc::downgrade(client)));
}

async fn ask_for_idle(weak: Weak<ClientState>) {
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + PERIOD, PERIOD);
    loop {
        ticks.tick().await;
        let Some(client) = weak.upgrade() else {
            return;
        };
        let client = &*client;
        let idle = client
            .open_readers
            .all()
            .into_iter()
            .filter(|file| file.is_idle(PERIOD));
        futures_util::stream::iter(idle)
            .for_each_concurrent(AT_ONCE, |file| async move {
                // A client that reads on learns itself what has become of the file.
                if let Err(error) = locate(client, &file, 0, 1, &QueryFields::default()).await {
                    tracing::debug!(%error, "failed to refresh the metadata of an open file");
                }
            })
            .await;
    }
}
