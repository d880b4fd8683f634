//! The changes that are applied, but that some mount has neither acknowledged nor outwaited.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::SubscriptionId;

use gabion_state::key::{DentryKey, ReplyKey};
use gabion_state::leases::Effects;
use gabion_state::write_back::footprint::Footprint;

/// Something that a command changes, and that an answer can depend on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::server) enum Subject {
    /// Whatever earlier leaders have leased. Every answer depends on this.
    EarlierTerms,
    Inode(Ino),
    Entry(DentryKey),
    Listing(Ino),
    /// The outcome of a client's command. A retry reads nothing else.
    Reply(ReplyKey),
    /// The outcomes of the leader's own commands, which include those that operators ask for.
    LeaderCommands,
}

impl Subject {
    pub(super) fn read_in(footprint: Footprint) -> Vec<Self> {
        let inodes = footprint.inodes.into_iter().map(Self::Inode);
        let entries = footprint.entries.into_iter().map(Self::Entry);
        inodes
            .chain(entries)
            .chain(footprint.listed.into_iter().map(Self::Listing))
            .collect()
    }

    pub(super) fn changed_by(effects: &Effects) -> Vec<Self> {
        let mut subjects = Vec::from_iter(effects.inodes.iter().copied().map(Self::Inode));
        for (directory, names) in &effects.directories {
            subjects.push(Self::Listing(*directory));
            subjects.extend(names.iter().map(|name| Self::Entry(DentryKey::new(*directory, name))));
        }
        subjects.push(effects.reply.clone().map_or(Self::LeaderCommands, Self::Reply));
        subjects
    }
}

/// A wait for one mount. It ends when the mount has acknowledged `position`, or else at the time `until`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wait {
    pub(super) position: u64,
    pub(super) until: Duration,
}

/// The waits for several mounts.
#[derive(Debug, Default)]
pub(super) struct Waits(pub(super) BTreeMap<SubscriptionId, Wait>);

impl Waits {
    pub(super) fn add(&mut self, id: SubscriptionId, wait: Wait) {
        let known = self.0.entry(id).or_insert(wait);
        (known.position, known.until) = (known.position.max(wait.position), known.until.max(wait.until));
    }
}

#[derive(Debug, Default)]
pub(super) struct Unsettled(BTreeMap<Subject, Arc<Waits>>);

impl Unsettled {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, subject: &Subject) -> bool {
        self.0.contains_key(subject)
    }

    /// Makes `subjects` depend on `waits`, which must include their earlier waits.
    pub(super) fn set(&mut self, subjects: Vec<Subject>, waits: Waits) {
        if !waits.0.is_empty() {
            let waits = Arc::new(waits);
            self.0
                .extend(subjects.into_iter().map(|subject| (subject, Arc::clone(&waits))));
        }
    }

    /// Returns the waits that an answer about `subjects` depends on, including those that have ended.
    pub(super) fn of<'a>(&self, subjects: impl Iterator<Item = &'a Subject>) -> Vec<(SubscriptionId, Wait)> {
        let mut found = Vec::from_iter(subjects.filter_map(|subject| self.0.get(subject)));
        found.extend(self.0.get(&Subject::EarlierTerms));
        found.dedup_by(|one, other| Arc::ptr_eq(one, other));
        found
            .into_iter()
            .flat_map(|waits| &waits.0)
            .map(|(id, wait)| (*id, *wait))
            .collect()
    }

    /// Forgets the subjects that have no wait which `is_pending`.
    pub(super) fn sweep(&mut self, is_pending: impl Fn(SubscriptionId, Wait) -> bool) {
        self.0
            .retain(|_, waits| waits.0.iter().any(|(id, wait)| is_pending(*id, *wait)));
    }
}
