//! Decides which leases are granted and recalled in one term, and which answers must wait. The time is an argument.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use gabion_protocol::ids::{Incarnation, Ino};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::HOLDERS_MAX;
use gabion_protocol::messages::master::{LeaseChange, LeaseCursor, SubscriptionId};

use super::contention::Contention;
use super::subscription::Subscription;
use super::tree::{Lease, Tree};
use super::unsettled::{Subject, Unsettled, Wait, Waits};
use gabion_state::key::{DentryKey, Revision};
use gabion_state::leases::{self, Effects, RightsChange};
use gabion_state::rows::{Rows, RowsError};

/// The most leases of all mounts, which share them equally. Beyond its share, a mount loses its oldest lease for each new one.
const LEASES_MAX: usize = 1_000_000;
/// The largest share.
const SHARE_MAX: usize = 65_536;
/// With this many unacknowledged events, a mount gets no new leases, and its own changes recall its leases too.
const BACKLOG_MAX: usize = 1024;
/// How long a subscription outlasts its leases if none is recalled. A mount that returns in this time keeps them.
const LINGER: Duration = Duration::from_secs(10);
/// The number of groups of directories for which the last change is recorded. A collision can only refuse a lease.
const STRIPES: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Table {
    subscriptions: BTreeMap<SubscriptionId, Subscription>,
    processes: BTreeMap<Incarnation, SubscriptionId>,
    /// Makes the ids of this table differ from those of every other one.
    ids: RandomState,
    tree: Tree,
    unsettled: Unsettled,
    contention: Contention,
    grants: u64,
    /// The log index of the last change of a directory in each stripe.
    changed: Vec<u64>,
    /// The same for the changes that affect everything below a directory.
    moved: Vec<u64>,
    /// The log index of the last change that may have affected any directory.
    floor: u64,
}

fn stripe(directory: Ino) -> usize {
    directory.0 as usize % STRIPES
}

/// Subscriptions and waits.
impl Table {
    /// Creates a table that sees the commands after the log index `floor`. The `subscribers` may have any lease of an earlier leader.
    pub(super) fn new(subscribers: Vec<(Incarnation, Revision)>, ids: RandomState, floor: u64, now: Duration) -> Self {
        let mut table = Self {
            ids,
            changed: vec![0; STRIPES],
            moved: vec![0; STRIPES],
            floor,
            ..Self::default()
        };
        subscribers
            .into_iter()
            .for_each(|subscriber| table.subscribe(subscriber, now));
        let waits = table
            .subscriptions
            .iter()
            .map(|(id, subscription)| (*id, subscription.wait()));
        table.unsettled.set(vec![Subject::EarlierTerms], Waits(waits.collect()));
        table
    }

    /// Returns whether another mount may subscribe. A `confined` key must have fewer subscriptions than remain free.
    pub(super) fn has_room(&self, confined: Option<&Identity>) -> bool {
        let free = HOLDERS_MAX.saturating_sub(self.subscriptions.len());
        let held = |key| {
            self.subscriptions
                .values()
                .filter(|other| other.key.as_ref() == Some(key))
                .count()
        };
        free > self.subscriptions.len() || confined.map_or(0, held) < free
    }

    pub(super) fn subscribers(&self) -> usize {
        self.subscriptions.len()
    }

    pub(super) fn subscription(&mut self, process: Incarnation) -> Option<&mut Subscription> {
        self.subscriptions.get_mut(self.processes.get(&process)?)
    }

    /// Returns the subscription `id`, if it belongs to `process` and is not ending.
    pub(super) fn active(&mut self, process: Incarnation, id: SubscriptionId) -> Option<&mut Subscription> {
        self.subscription(process)
            .filter(|subscription| subscription.id == id && !subscription.is_ending)
    }

    fn subscribe(&mut self, subscriber: (Incarnation, Revision), now: Duration) {
        let id = SubscriptionId(self.ids.hash_one((subscriber.0, subscriber.1.0)));
        self.processes.insert(subscriber.0, id);
        self.subscriptions.insert(id, Subscription::new(id, subscriber, now));
    }

    fn unsubscribe(&mut self, process: Incarnation) {
        if let Some(mut ended) = self
            .processes
            .remove(&process)
            .and_then(|id| self.subscriptions.remove(&id))
        {
            for directory in ended.acknowledge(u64::MAX).into_iter().chain(ended.held.into_values()) {
                self.tree.remove(directory, ended.id);
            }
        }
    }

    /// Records that `process` has applied the events before `cursor`.
    pub(super) fn acknowledge(&mut self, process: Incarnation, cursor: LeaseCursor) {
        if let Some(subscription) = self.active(process, cursor.subscription) {
            for directory in subscription.acknowledge(cursor.position) {
                self.tree.remove(directory, cursor.subscription);
            }
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.unsettled.is_empty()
    }

    pub(super) fn is_pending(&self, id: SubscriptionId, wait: Wait, now: Duration) -> bool {
        self.subscriptions
            .get(&id)
            .is_some_and(|subscription| subscription.is_pending(wait, now))
    }

    fn pending<'a>(&self, subjects: impl Iterator<Item = &'a Subject>, now: Duration) -> Waits {
        let mut waits = Waits::default();
        for (id, wait) in self.unsettled.of(subjects) {
            if self.is_pending(id, wait, now) {
                waits.add(id, wait);
            }
        }
        waits
    }

    /// Returns what an answer about `subjects` must wait for, and hurries those events. The answer carries the events of `own`.
    pub(super) fn demand(&mut self, subjects: &[Subject], own: Option<SubscriptionId>, now: Duration) -> Waits {
        let mut waits = self.pending(subjects.iter(), now);
        waits.0.retain(|id, _| Some(*id) != own);
        for (id, wait) in &waits.0 {
            if let Some(subscription) = self.subscriptions.get_mut(id) {
                subscription.hurry(wait.position);
            }
        }
        waits
    }

    /// Forgets what no longer matters, and returns the subscribers whose rows must be removed.
    pub(super) fn sweep(&mut self, quiet: Duration, now: Duration) -> Vec<(Incarnation, Revision)> {
        let mut unsettled = std::mem::take(&mut self.unsettled);
        unsettled.sweep(|id, wait| self.is_pending(id, wait, now));
        let is_unsettled = |directory: Ino| unsettled.contains(&Subject::Listing(directory));
        self.contention.sweep(is_unsettled, now.saturating_sub(quiet), now);
        self.unsettled = unsettled;
        for id in Vec::from_iter(self.subscriptions.keys().copied()) {
            self.trim(id, now);
        }
        let mut ended = Vec::new();
        for subscription in self.subscriptions.values_mut() {
            // A mount that has made others wait must not delay the next leader too.
            let was_outwaited = now >= subscription.until && subscription.has_urgent_events();
            subscription.is_ending |= was_outwaited || now >= subscription.until + LINGER;
            ended.extend(
                subscription
                    .is_ending
                    .then_some((subscription.process, subscription.since)),
            );
        }
        ended
    }
}

/// Grants and recalls.
impl Table {
    /// Leases the last directory of `path` to `id`, for an answer that includes the log up to `index`. Returns whether it has. A
    /// contended directory must have been `quiet` for that long.
    pub(super) fn grant(
        &mut self,
        id: SubscriptionId,
        path: &[Ino],
        index: u64,
        quiet: Duration,
        now: Duration,
    ) -> bool {
        let (Some(&directory), Some(subscription)) = (path.last(), self.subscriptions.get(&id)) else {
            return false;
        };
        let moves = path.iter().map(|ino| self.moved[stripe(*ino)]);
        let last_change = moves.fold(self.floor.max(self.changed[stripe(directory)]), u64::max);
        last_change <= index
            && subscription.key.is_some()
            && subscription.backlog() < BACKLOG_MAX
            && !self
                .contention
                .forbids(directory, subscription.client(), now.saturating_sub(quiet))
            && self.add_lease(id, path, now)
    }

    fn add_lease(&mut self, id: SubscriptionId, path: &[Ino], now: Duration) -> bool {
        let (Some(&directory), Some(subscription)) = (path.last(), self.subscriptions.get_mut(&id)) else {
            return false;
        };
        match self.tree.get(directory, id) {
            Some(Lease::Held(number)) => subscription.held.remove(&number),
            None if self.tree.size() < 2 * LEASES_MAX => None,
            Some(Lease::Recalled(_)) | None => return false,
        };
        self.grants += 1;
        subscription.held.insert(self.grants, directory);
        self.tree.set(directory, id, Lease::Held(self.grants));
        self.tree.link(path);
        self.trim(id, now);
        true
    }

    /// Returns how many leases each mount may hold.
    pub(super) fn share(&self) -> usize {
        SHARE_MAX.min(LEASES_MAX / self.subscriptions.len().max(1))
    }

    /// Recalls the leases that exceed the share of `id`.
    fn trim(&mut self, id: SubscriptionId, now: Duration) {
        let (held, share) = (&self.subscriptions[&id].held, self.share());
        for directory in Vec::from_iter(held.values().copied().take(held.len().saturating_sub(share))) {
            self.recall(directory, id, &mut Waits::default(), now);
        }
    }

    /// Recalls a lease, and adds the wait for that to `waits`. Returns `false` if it was recalled before.
    fn recall(&mut self, directory: Ino, id: SubscriptionId, waits: &mut Waits, now: Duration) -> bool {
        let (Some(lease), Some(subscription)) = (self.tree.get(directory, id), self.subscriptions.get_mut(&id)) else {
            return false;
        };
        let wait = match lease {
            Lease::Recalled(wait) => wait,
            Lease::Held(number) => {
                subscription.held.remove(&number);
                subscription.push(directory, LeaseChange::Recalled, now)
            }
        };
        subscription.hurry(wait.position);
        self.tree.set(directory, id, Lease::Recalled(wait));
        if subscription.is_pending(wait, now) {
            waits.add(id, wait);
        }
        matches!(lease, Lease::Held(_))
    }

    /// Handles the command at the log index `index`, which has `read` some subjects, and has left `rows`.
    pub(super) fn applied(
        &mut self,
        effects: &Effects,
        read: &[Subject],
        rows: &dyn Rows,
        index: u64,
        now: Duration,
    ) -> Result<(), RowsError> {
        if self.subscriptions.is_empty() || effects.rights.is_some() {
            self.floor = index;
        }
        for &(process, since) in &effects.subscribers {
            match since {
                Some(since) => self.subscribe((process, since), now),
                None => self.unsubscribe(process),
            }
        }
        // The result of a command reveals what it has read, so it inherits those waits.
        let changed = Subject::changed_by(effects);
        let mut waits = self.pending(read.iter().chain(&changed), now);
        if let Some(change) = &effects.rights {
            self.recall_keys(change, &mut waits, now);
        }
        for top in &effects.trees {
            self.moved[stripe(*top)] = index;
            for (directory, id) in self.tree.below(*top) {
                self.recall(directory, id, &mut waits, now);
            }
        }
        let own = self.recall_from_others(effects, index, &mut waits, now);
        for (directory, id) in own {
            // The author must not show its change while another mount may still deny it.
            let names = &effects.directories[&directory];
            let keeps_lease = waits.0.keys().all(|other| *other == id)
                && matches!(self.tree.get(directory, id), Some(Lease::Held(_)))
                && self.subscriptions[&id].backlog() + names.len() < BACKLOG_MAX;
            if keeps_lease {
                self.update(id, (directory, names), &effects.created, rows, now)?;
                waits.add(id, self.subscriptions[&id].wait());
            } else {
                self.recall(directory, id, &mut waits, now);
            }
        }
        self.unsettled.set(changed, waits);
        Ok(())
    }

    fn recall_keys(&mut self, change: &RightsChange, waits: &mut Waits, now: Duration) {
        let affected = self.subscriptions.values().filter(|subscription| match change {
            RightsChange::Keys(keys) => subscription.key.as_ref().is_some_and(|key| keys.contains(key)),
            RightsChange::All => true,
        });
        for id in Vec::from_iter(affected.map(|subscription| subscription.id)) {
            for directory in Vec::from_iter(self.subscriptions[&id].held.values().copied()) {
                self.recall(directory, id, waits, now);
            }
            waits.add(id, self.subscriptions[&id].wait());
        }
    }

    /// Recalls the leases on the changed directories, and returns those of the command's author instead of recalling them.
    fn recall_from_others(
        &mut self,
        effects: &Effects,
        index: u64,
        waits: &mut Waits,
        now: Duration,
    ) -> Vec<(Ino, SubscriptionId)> {
        let author = effects.reply.as_ref().map(|reply| reply.session.client());
        let mut own: Vec<(Ino, SubscriptionId)> = Vec::new();
        for &directory in effects.directories.keys() {
            self.changed[stripe(directory)] = index;
            // The author cannot be told what has changed, so it is treated like any other mount.
            let author = author.filter(|_| !effects.unlisted.contains(&directory));
            let mut has_recalled = false;
            for id in Vec::from_iter(self.tree.holders(directory)) {
                // Two mounts can have the same client number. It is safe to take either one for the author, but not both.
                if Some(self.subscriptions[&id].client()) == author && own.first().is_none_or(|(_, first)| *first == id)
                {
                    own.push((directory, id));
                } else {
                    has_recalled |= self.recall(directory, id, waits, now);
                }
            }
            self.contention.changed(directory, author, has_recalled, now);
        }
        own
    }

    /// Tells `id` what its own command has made of `names` in `directory`, and leases the empty directories that it has `created`.
    fn update(
        &mut self,
        id: SubscriptionId,
        (directory, names): (Ino, &BTreeSet<String>),
        created: &BTreeSet<Ino>,
        rows: &dyn Rows,
        now: Duration,
    ) -> Result<(), RowsError> {
        let mut changes = vec![(
            directory,
            LeaseChange::Attributes(Box::new(leases::stat(rows, directory)?)),
        )];
        for name in names {
            let Some(found) = leases::look_up(rows, &DentryKey::new(directory, name))?.map(Box::new) else {
                changes.push((directory, LeaseChange::Removed(name.clone())));
                continue;
            };
            let ino = found.entry.ino;
            if created.contains(&ino) && found.entry.children == 0 && self.add_lease(id, &[directory, ino], now) {
                // This is sent first, because the next new lease may displace this one.
                self.push(id, [(ino, LeaseChange::Created(found.clone()))], now);
            }
            changes.push((directory, LeaseChange::Entry(found)));
        }
        self.push(id, changes, now);
        Ok(())
    }

    fn push(&mut self, id: SubscriptionId, changes: impl IntoIterator<Item = (Ino, LeaseChange)>, now: Duration) {
        if let Some(subscription) = self.subscriptions.get_mut(&id) {
            for (directory, change) in changes {
                subscription.push(directory, change, now);
            }
        }
    }
}
