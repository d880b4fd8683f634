//! Records the directories about which a mount has got answers, so that it gets notices when they change.

use std::collections::BTreeSet;

use gabion_protocol::ids::{Incarnation, Ino};
use gabion_protocol::messages::master::{Call, Metadata, Response};
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;

impl Master {
    /// Prepares for a request of `process`. If that wants notices, returns a log index that the answer will include.
    pub(in crate::server) fn before_answer(&self, process: Incarnation, call: &Call) -> Option<u64> {
        let watchers = &self.memory.leases.term()?.watchers;
        // Commands that travel together nearly always have the same session.
        let session = call.commands().first().map(|call| call.command.request.session);
        (watchers.is_active() && watchers.expect(process, session)).then(|| self.raft.applied_index())
    }

    /// Records what `process` may cache from `response`, which includes the log up to `index`.
    pub(in crate::server) fn after_answer(&self, process: Incarnation, index: u64, response: &Response) {
        let mut directories = BTreeSet::new();
        add_directories(response, &mut directories);
        if !directories.is_empty()
            && let Some(term) = self.memory.leases.term()
        {
            term.watchers.answered(process, &directories, index, monotonic());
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
