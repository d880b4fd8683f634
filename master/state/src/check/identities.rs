//! Sessions with their replies, and chunkservers with their names.

use std::collections::BTreeSet;

use super::{Loaded, ReplyKey, Report};
use crate::store::key::{Answered, ConditionKey, Named, Server, ServerKey, ServerNameKey, SessionDueKey, SessionKey};

impl Loaded {
    /// Checks that each session has a deadline, and that replies belong to sessions.
    pub(super) fn check_sessions(&self, report: &mut Report) {
        let due: BTreeSet<_> = self.all::<SessionDueKey>().map(|(due, _)| due.session).collect();
        if due != self.all().map(|(SessionKey(id), _)| id).collect() {
            report.find("the client sessions do not match the rows that record when they expire".to_owned());
        }
        for (ReplyKey { session, slot }, Answered { sequence, .. }) in self.all() {
            if !self.has(&SessionKey(session)) {
                report.find(format!("a reply belongs to session {session}, which is missing"));
            }
            if ReplyKey::of(session, sequence).slot != slot {
                report.find(format!(
                    "reply {sequence} of session {session} is stored in the wrong slot"
                ));
            }
        }
    }

    /// Checks that each name belongs to one chunkserver, that those without their name are retired, and that admin
    /// states belong to registered servers.
    pub(super) fn check_servers(&self, report: &mut Report) {
        for (ServerKey(id), Server { name, retired, .. }) in self.all() {
            let named = self.get(&ServerNameKey(name.clone())) == Some(Named { server: id });
            if named == retired {
                report.find(format!(
                    "chunkserver number {id} is retired but still owns the name {name:?}, or is active but does not \
                     own it"
                ));
            }
        }
        for (ConditionKey(id), _) in self.all() {
            if !self.has(&ServerKey(id)) {
                report.find(format!(
                    "chunkserver number {id} has an admin state, but is not registered"
                ));
            }
        }
        for (ServerNameKey(name), Named { server: id }) in self.all() {
            if self.get(&ServerKey(id)).is_none_or(|server| server.name != name) {
                report.find(format!(
                    "the name {name:?} refers to chunkserver number {id}, which is missing or has a different name"
                ));
            }
        }
    }
}
