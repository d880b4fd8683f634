//! Shows operators who loads this master, in `gabion top` and in the metrics, and lets them limit keys.

use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::{Identity, is_key_name, split_delegate};
use gabion_protocol::messages::master::{KeyLimit, ShareAnswer, ShareRequest, TOP_DEPTH_MAX, Top};
use gabion_protocol::path::FsPath;
use gabion_protocol::process::monotonic;
use gabion_status::metrics::Scrape;

use super::ledger::key_name;
use super::limits;
use super::subject::{Place, first_names, parent};
use crate::server::operators::events::note_event;
use crate::server::shared::{Master, read_many};
use crate::settings::store;
use gabion_raft::store::state_db::View;
use gabion_state::read;

/// The most keys that can have a limit. They must leave room for the other settings.
const LIMITED_KEYS_MAX: usize = 128;

impl Master {
    /// Answers a request of `operator`.
    pub(in crate::server) async fn share_request(
        &self,
        operator: &Identity,
        request: ShareRequest,
    ) -> Result<ShareAnswer, WireError> {
        Ok(match request {
            ShareRequest::Top { depth } => ShareAnswer::Top(self.top(depth).await?),
            ShareRequest::Limits => {
                let settings = self.current_settings().await?.set;
                ShareAnswer::Limits(limits::stored(&settings.values).into_iter().collect())
            }
            ShareRequest::Limit { name, limit, apply } => {
                ShareAnswer::FormerLimit(self.limit_key(operator, &name, limit, apply).await?)
            }
        })
    }

    /// Gives the client key `name` this `limit`, and returns its former one. Without `apply`, the change is only checked.
    async fn limit_key(
        &self,
        operator: &Identity,
        name: &str,
        limit: KeyLimit,
        apply: bool,
    ) -> Result<KeyLimit, WireError> {
        if !(is_key_name(name) || split_delegate(name).is_some()) || !(1..=KeyLimit::NONE.share).contains(&limit.share)
        {
            let message = "a limit needs the name of a key, and a share between 1 and 100";
            return Err(WireError::new(ErrorCode::InvalidArgument, message));
        }
        let cannot = format!("cannot limit key {name}");
        let settings = self.current_settings().await?.set;
        let all = limits::stored(&settings.values);
        let old = all.get(name).copied().unwrap_or(KeyLimit::NONE);
        if old == KeyLimit::NONE && limit != old && all.len() >= LIMITED_KEYS_MAX {
            let message = format!("{cannot}: at most {LIMITED_KEYS_MAX} keys can have a limit");
            let help = "list them with `gabion admin key limits`, and clear some";
            return Err(WireError::new(ErrorCode::LimitExceeded, message).help(help));
        }
        if apply && limit != old {
            let (key, value) = limits::setting(name, limit);
            let text = format!("key {name}: {old} -> {limit}");
            let event = note_event("OPERATOR_CHANGE", &text, Some(operator));
            self.propose(&store(settings.version, &key, value, event)).await?;
            self.current_settings().await?;
            if self.memory.shares.limits.lock().of(name) != limit {
                let message = format!("{cannot} right now: a setting was changed at the same time");
                return Err(WireError::new(ErrorCode::Busy, message));
            }
            // A limited key gets no delegations, and the changes under those that it has would escape its limit.
            if old == KeyLimit::NONE {
                self.recall_all().await?;
            }
        }
        Ok(old)
    }

    /// Returns the load of the last seconds, with directories at most `depth` names below the root.
    async fn top(&self, depth: u8) -> Result<Top, WireError> {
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
            let help = "Number of requests from the key";
            scrape.counter("gabion_key_requests", help).with(&labels, load.requests);
            let help = "Number of the key's requests that were refused because the master was busy";
            scrape
                .counter("gabion_key_refused_requests", help)
                .with(&labels, load.refused);
            let help = "Bytes of file data that the key has written";
            scrape
                .counter("gabion_key_written_bytes", help)
                .with(&labels, load.written_bytes);
            let help = "Bytes of file data that the key has opened for reading";
            scrape
                .counter("gabion_key_opened_bytes", help)
                .with(&labels, load.opened_bytes);
            let (help, time) = ("Time spent on the key's requests", Duration::from_micros(load.work_us));
            scrape
                .counter("gabion_key_work_seconds", help)
                .seconds_with(&labels, time);
            let (help, time) = (
                "Time that the key's requests have waited for their turn",
                Duration::from_micros(load.wait_us),
            );
            scrape
                .counter("gabion_key_wait_seconds", help)
                .seconds_with(&labels, time);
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
