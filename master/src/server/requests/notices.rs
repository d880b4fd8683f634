//! Tells mounts what other clients have changed in the directories that they have asked about.

use std::collections::BTreeSet;
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{Incarnation, Ino};
use gabion_protocol::limits::{NOTICE_CACHE_MS_MAX, NOTICE_POLL_MS};
use gabion_protocol::messages::master::{Call, Metadata, Response};
use gabion_protocol::process::monotonic;
use tokio::time::timeout;

use crate::server::shared::Master;

const POLL: Duration = Duration::from_millis(NOTICE_POLL_MS);

impl Master {
    /// Waits until there are notices for `process`, which keeps answers for `cache_ms`.
    ///
    /// # Errors
    /// [`ErrorCode::LimitExceeded`] if too many mounts want notices; or a redirect to the leader.
    pub(super) async fn watch(&self, process: Incarnation, cache_ms: u64) -> Result<Response, WireError> {
        self.leading()?;
        let cache_time = Duration::from_millis(cache_ms.min(NOTICE_CACHE_MS_MAX));
        let news = self.memory.watchers.poll(process, cache_time, monotonic());
        let news = news.ok_or_else(|| WireError::new(ErrorCode::LimitExceeded, "too many mounts ask for notices"))?;
        tokio::select! {
            _ = timeout(POLL, news.notified()) => Ok(Response::Notices(self.memory.watchers.take(process))),
            () = self.wait_until_not_leader() => Err(self.not_leader()),
        }
    }

    /// Prepares for a request of `process`. If that wants notices, returns a log index that the answer will include.
    pub(super) fn before_answer(&self, process: Incarnation, call: &Call) -> Option<u64> {
        let watchers = &self.memory.watchers;
        // Commands that travel together nearly always have the same session.
        let session = call.commands().first().map(|call| call.command.request.session);
        (watchers.is_active() && watchers.expect(process, session)).then(|| self.raft.applied_index())
    }

    /// Records what `process` may cache from `response`, which includes the log up to `index`.
    pub(super) fn after_answer(&self, process: Incarnation, index: u64, response: &Response) {
        let mut directories = BTreeSet::new();
        add_directories(response, &mut directories);
        if !directories.is_empty() {
            self.memory.watchers.answered(process, &directories, index, monotonic());
        }
    }
}

/// Adds the directories in which a change would outdate `response`.
fn add_directories(response: &Response, directories: &mut BTreeSet<Ino>) {
    let mut add = |found: &Metadata| {
        directories.extend(found.parent);
        directories.extend(found.entry.is_directory().then_some(found.entry.ino));
    };
    match response {
        Response::Metadata(found) | Response::Opened { metadata: found, .. } => add(found),
        Response::MetadataPage(page) => page.entries.iter().for_each(add),
        Response::Leased(leased) => leased.page.entries.iter().for_each(add),
        Response::Mutated(mutated) => mutated.entry.iter().chain(&mutated.directories).for_each(add),
        Response::Answers(answers) => {
            let answered = answers.iter().flatten();
            answered.for_each(|answer| add_directories(answer, directories));
        }
        _ => {}
    }
}
