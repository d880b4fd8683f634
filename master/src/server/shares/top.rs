//! Shows operators who loads this master, in `gabion top` and in the metrics.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::messages::master::{TOP_DEPTH_MAX, Top};
use gabion_protocol::path::FsPath;
use gabion_protocol::process::monotonic;
use gabion_status::metrics::Scrape;

use super::ledger::key_name;
use super::subject::{Place, first_names, parent};
use crate::server::shared::{Master, read_many};
use gabion_raft::store::state_db::View;
use gabion_state::read;

impl Master {
    /// Returns the load of the last seconds, with directories at most `depth` names below the root.
    pub(in crate::server) async fn top(&self, depth: u8) -> Result<Top, WireError> {
        let (tables, span) = self.memory.shares.ledger.lock().recent(monotonic());
        let depth = depth.min(TOP_DEPTH_MAX);
        read_many(self.raft.stale_view().await, move |view| {
            Ok(Top {
                span_ms: span.as_millis() as u64,
                keys: tables.keys.report(|key| Some(key_name(key))),
                machines: tables.machines.report(|machine| Some(machine.to_string())),
                directories: tables.places.report(|place| directory(view, place, depth)),
            })
        })
        .await
    }

    /// Adds the totals of the keys to `scrape`.
    pub(in crate::server) fn measure_keys(&self, scrape: &mut Scrape) {
        let totals = self.memory.shares.ledger.lock().totals();
        for (key, load) in totals {
            let labels = [("key", key.as_str())];
            for (name, help, count) in [
                ("gabion_key_requests", "Number of requests from the key", load.requests),
                (
                    "gabion_key_refused_requests",
                    "Number of the key's requests that were refused because the master was busy",
                    load.refused,
                ),
                (
                    "gabion_key_written_bytes",
                    "Bytes of file data that the key has written",
                    load.written_bytes,
                ),
                (
                    "gabion_key_opened_bytes",
                    "Bytes of file data that the key has opened for reading",
                    load.opened_bytes,
                ),
            ] {
                scrape.counter(name, help).with(&labels, count);
            }
            for (name, help, micros) in [
                (
                    "gabion_key_work_seconds",
                    "Time spent on the key's requests",
                    load.work_us,
                ),
                (
                    "gabion_key_wait_seconds",
                    "Time that the key's requests have waited for their turn",
                    load.wait_us,
                ),
            ] {
                scrape
                    .counter(name, help)
                    .seconds_with(&labels, Duration::from_micros(micros));
            }
        }
    }
}

/// Returns the path of `place`, cut to `depth` names; `None` if its inode has no path any more.
fn directory(view: &View, place: &Place, depth: u8) -> Option<String> {
    let base = read::absolute(view, place.base, &FsPath::root()).ok()?;
    let path = match read::stat_inode(view, place.base).ok()?.is_directory() {
        true => format!("{}{}", base.as_str().trim_end_matches('/'), place.below),
        false => parent(&base).to_owned(),
    };
    Some(match first_names(&path, depth) {
        "" => "/".to_owned(),
        names => names.to_owned(),
    })
}
