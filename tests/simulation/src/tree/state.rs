//! The shared tree: it makes each call, and compares the result with the model.
//!
//! Calls take turns, so the model always knows the one right answer. After each call, the observed state becomes the model. That is
//! how a seed continues after an unknown outcome or a known failure.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use rustix::io::Errno;

use super::accesses::{self, Access};
use super::doors::mounted::{ONLY_CLOSE_FAILED, is_outage};
use super::doors::{Door, Doors, library};
use super::model::call::{Action, Call, DIRECTORY_MODE};
use super::model::exceptions;
use super::model::image::{Image, SUPERUSER, ancestors};
use super::pairs::Pairs;
use super::site::{Site, must, top};
use crate::known::{self, Breach, Facts};
use crate::operators::upgrade;
use crate::run::{self, Phase};
use crate::workload::one_in;
use crate::{cluster, faults};

/// The time in which healthy masters carry out the requests that they have received.
const DRAIN: Duration = Duration::from_secs(3);

/// Calls are short, so the seed's faults rarely hit one. After the faults, one of this many calls has its mount or gateway killed.
const KILL_ONE_IN: u32 = 80;
const KILLED: &str = "the door's process was killed";

/// The fact that the upgrade was finished before the call began.
pub(super) const UPGRADED: &str = "the upgrade is finished";

/// A call that has ended.
pub(super) struct Record {
    pub(super) call: Call,
    pub(super) door: Door,
    pub(super) facts: Facts,
    pub(super) has_succeeded: bool,
    pub(super) before: Image,
    pub(super) after: Image,
}

pub(super) struct Tree {
    pub(super) site: Site,
    pub(super) doors: Doors,
    pub(super) image: Image,
    /// The states that calls and restores have found and left at the first site, from the oldest on.
    pub(super) past: Vec<Image>,
    /// The facts that hold for the whole tree, such as `versions`.
    pub(super) settings: Facts,
    /// The calls that the features have not been told about yet.
    pub(super) records: Vec<Record>,
    /// The contents of the versions that users have deleted on purpose.
    pub(super) purged: Vec<Bytes>,
    /// The bytes that programs have tried to write.
    pub(super) written: u64,
    /// How often the operator has had the data encoded, decoded or moved to another class.
    pub(super) conversions: u64,
    /// Whether the cluster has recovered from the faults, so that nothing excuses an outage.
    pub(super) is_calm: bool,
    /// Whether `site` is the second cluster, which only the library can reach.
    pub(super) is_away: bool,
    /// Whether a restore of the masters has lost files, as the manual allows. That ends the seed.
    pub(super) needs_salvage: bool,
    pub(super) pairs: Pairs,
    /// The access that people have been given.
    pub(super) accesses: Vec<Access>,
}

impl Tree {
    pub(super) async fn create(has_write_back: bool) -> Self {
        let mut site = Site::create(cluster::client_config).await;
        must(async || site.admin.set_attributes(&top(), Some(DIRECTORY_MODE), None).await).await;
        Self {
            doors: Doors::start(has_write_back).await,
            image: site.observe().await,
            site,
            past: Vec::new(),
            settings: Facts::new(),
            records: Vec::new(),
            purged: Vec::new(),
            written: 0,
            conversions: 0,
            is_calm: false,
            is_away: false,
            needs_salvage: false,
            pairs: Pairs::default(),
            accesses: Vec::new(),
        }
    }

    pub(super) fn facts(&self, more: impl IntoIterator<Item = &'static str>) -> Facts {
        known::with(&self.settings, more)
    }

    /// Records that `feature` has acted on the files at and below `path`.
    pub(super) fn meet(&mut self, feature: &'static str, path: &str) {
        self.pairs.add_within(&self.image, path, feature);
    }

    /// Makes `count` random calls.
    pub(super) async fn work(&mut self, count: usize) {
        for _ in 0..count {
            self.call(&Call::random(&self.image, "")).await;
        }
    }

    /// Chooses a running door that offers `call`.
    pub(super) fn choose_door(&self, call: &Call) -> Option<Door> {
        let is_open = |door: &Door| (*door == Door::Library || !self.is_away) && self.doors.host(*door).is_up();
        let doors = Door::ALL
            .into_iter()
            .filter(|door| is_open(door) && door.offers(call, &self.image));
        fastrand::choice(Vec::from_iter(doors))
    }

    /// Makes a call through any door, checks its result, and returns whether it has succeeded.
    pub(super) async fn call(&mut self, call: &Call) -> bool {
        match self.choose_door(call) {
            Some(door) => self.call_through(door, call).await,
            None => false,
        }
    }

    pub(super) async fn call_through(&mut self, door: Door, call: &Call) -> bool {
        let mut attempt = self.begin(door, call);
        let result = self.send(&mut attempt).await;
        self.conclude(attempt, result).await
    }

    /// Prepares a call. The caller makes it, with [`Self::send`] or in its own way, and then calls [`Self::conclude`].
    pub(super) fn begin(&mut self, door: Door, call: &Call) -> Attempt {
        let (user, incarnation) = match door {
            Door::Mount(number) => (
                call.choose_user(&self.image),
                self.doors.mounts[number].mount.incarnation(),
            ),
            Door::Gateway | Door::Library => (SUPERUSER, 0),
        };
        tracing::info!(%call, ?door, user, "tree: a call begins");
        self.written += call.action.bytes() as u64;
        Attempt {
            call: call.clone(),
            door,
            user,
            incarnation,
            facts: self.facts(
                call.facts()
                    .into_iter()
                    .chain((!upgrade::is_pending()).then_some(UPGRADED)),
            ),
            queued: Vec::new(),
            is_synced: false,
        }
    }

    pub(super) async fn send(&self, attempt: &mut Attempt) -> Result<bool, Errno> {
        if self.is_calm && attempt.door == Door::Library {
            return Box::pin(library::call_once(&self.site.team, &attempt.call, &self.image)).await;
        }
        let caller = (attempt.door, attempt.user);
        let call = self
            .doors
            .call(caller, &attempt.call, &self.site, &self.image, &mut attempt.facts);
        if !(self.is_calm && one_in(KILL_ONE_IN)) {
            return call.await;
        }
        let (result, ()) = tokio::join!(call, self.doors.kill_soon(attempt.door));
        attempt.facts.insert(KILLED);
        tokio::time::sleep(DRAIN).await;
        result
    }

    /// Compares the tree with what the program was told, and returns whether the call has succeeded.
    pub(super) async fn conclude(&mut self, attempt: Attempt, result: Result<bool, Errno>) -> bool {
        let Attempt {
            call,
            door,
            user,
            incarnation,
            mut facts,
            queued,
            is_synced,
        } = attempt;
        let before = self.image.clone();
        if !self.is_away {
            self.past.extend(queued.iter().chain([&before]).cloned());
        }
        let mut states = call.states(&before, user);
        let mut expected = states.last().expect("a call has a result").clone();
        let mut found = self.site.observe().await;
        let has_error = result.is_err() || facts.contains(ONLY_CLOSE_FAILED);
        let is_interrupted = result.is_err_and(is_outage) || self.has_mount_failed(door, incarnation, has_error).await;
        if is_interrupted && !facts.contains(KILLED) {
            self.recover(door).await;
            found = self.site.observe().await;
        } else if has_error {
            facts.extend(self.quota_facts(&found, &expected, &call.paths()).await);
        }
        match result {
            Ok(false) if !is_interrupted || queued.is_empty() => {
                known::report(Breach::WrongContent, &facts, format!("{call} returns something else"));
            }
            Err(errno) if !is_interrupted => exceptions::check(&facts, errno, &call),
            _ => {}
        }

        let mut is_atomic = call.is_atomic(&before);
        if let (Door::Gateway, Action::Remove) = (door, &call.action) {
            // The gateway removes a directory together with its last object.
            for directory in ancestors(&call.path).filter(|directory| !found.is_directory(directory)) {
                expected.0.remove(directory);
                states.push(expected.clone());
            }
        }
        states.insert(0, before.clone());
        let may_lose_queue = is_interrupted && !queued.is_empty();
        if may_lose_queue {
            states.splice(..0, queued);
            is_atomic = false;
        }
        // No known failure excuses a state through which the call does not even pass, so these checks omit the call's facts.
        if is_atomic && result.is_err() && !is_interrupted {
            found.check(&before, &self.settings);
        } else {
            found.check_stage(&states, is_atomic, &self.settings);
        }
        let has_succeeded = result.is_ok() && !is_interrupted;
        if has_succeeded || (result.is_ok() && is_synced) {
            found.check(&expected, &facts);
            found.check_links(&expected, &self.settings);
        }
        if !self.is_away {
            accesses::notice(&mut self.accesses, &found);
            self.past.push(found.clone());
        }
        self.image = found.clone();
        self.records.push(Record {
            call,
            door,
            facts,
            has_succeeded,
            before,
            after: found,
        });
        has_succeeded
    }

    /// Returns whether `door` is a mount that has ended or was evicted. Only with write-back can that undo a call without an error.
    async fn has_mount_failed(&self, door: Door, incarnation: u64, has_error: bool) -> bool {
        let Door::Mount(number) = door else { return false };
        let mounted = &self.doors.mounts[number];
        let has_lost_queue = mounted.has_write_back && mounted.superuser().sync_directory("").await.is_err();
        has_lost_queue || (has_error || mounted.has_write_back) && mounted.mount.incarnation() != incarnation
    }

    /// Checks that a fault explains an outage of `door`, and waits until its unfinished call can have no further effect.
    pub(super) async fn recover(&self, door: Door) {
        let is_excused = !self.is_calm && door != Door::Library && !faults::victim::spares(self.doors.host(door));
        assert!(
            is_excused && run::phase() > Phase::Setup,
            "no fault explains the outage of {door:?}"
        );
        tracing::info!(?door, "tree: a fault has interrupted a call");
        run::reach(Phase::Healed).await;
        self.doors.restart(door);
        tokio::time::sleep(DRAIN).await;
    }

    /// Says whether the quota is in the way of changing `paths` from the state `found` to the `expected` one.
    pub(super) async fn quota_facts(&self, found: &Image, expected: &Image, paths: &[&str]) -> Facts {
        let quota = self.site.quota().await;
        tracing::info!(?quota, "tree: a call was refused");
        let exceeds = |bytes: u64, entries: usize| {
            quota.bytes_left().is_some_and(|left| left < bytes)
                || quota.entries_left().is_some_and(|left| left < entries as u64)
        };
        let counted = if upgrade::is_pending() {
            Image::bytes
        } else {
            Image::distinct_bytes
        };
        let (bytes, entries) = (
            counted(expected).saturating_sub(counted(found)),
            expected.0.len().saturating_sub(found.0.len()),
        );
        // If the old content stays, all of the new content needs room. Each further name of a file keeps a version of its own, which
        // can be longer than the new content.
        let changed = paths.iter().flat_map(|path| expected.within(path));
        let new = BTreeSet::from_iter(changed.flat_map(|(_, node)| expected.names(node.id)));
        let mut files = BTreeSet::new();
        let room = |path: &&String| {
            let node = &expected.0[*path];
            let version = found.0.get(*path).filter(|_| !files.insert(node.id));
            // A replaced file that has another name counts both there and as a version.
            let replaced = found.0.get(*path).filter(|old| old.id != node.id);
            let linked = replaced.filter(|old| expected.names(old.id).next().is_some());
            (node.length().max(version.map_or(0, |old| old.length())) + linked.map_or(0, |old| old.length())) as u64
        };
        // Each new name leaves a version at all earlier ones, of which that has counted one.
        let further = |path: &&String| {
            let node = &expected.0[*path];
            let earlier = expected.names(node.id).take_while(|name| name != path).count();
            (earlier.saturating_sub(1) * node.length()) as u64
        };
        let new_bytes = new.iter().map(room).chain(new.iter().map(further)).sum();
        // The archive of versions repeats the directories, and is one itself. A name may leave a version, a delete marker, and a
        // directory for both if it is long.
        let places = paths.iter().copied().chain(new.iter().map(|path| path.as_str()));
        let archived = BTreeSet::from_iter(places.flat_map(ancestors)).len() + 2 * new.len();
        let facts = [
            Some("quotas"),
            exceeds(bytes, entries).then_some("the change does not fit the quota"),
            exceeds(new_bytes, new.len() + archived).then_some("the old version does not fit the quota"),
        ];
        facts.into_iter().flatten().collect()
    }

    /// Returns to an earlier `image` from this step, as a failover or a restore of the masters does. The step's calls promise nothing.
    pub(super) fn rewind(&mut self, image: Image) {
        self.records.iter_mut().for_each(|record| record.has_succeeded = false);
        self.image = image;
    }

    /// Reads every file again, and checks that `occasion` has changed nothing.
    pub(super) async fn verify(&mut self, occasion: &'static str) {
        let found = self.site.read(&top()).await;
        found.check(&self.image, &self.facts([occasion]));
        self.image = found;
    }
}

/// A call in progress.
pub(super) struct Attempt {
    call: Call,
    door: Door,
    pub(super) user: u32,
    /// The mount's incarnation before the first call that it may have queued.
    pub(super) incarnation: u64,
    pub(super) facts: Facts,
    /// The earlier states to which the tree may return if a write-back mount loses its queue.
    pub(super) queued: Vec<Image>,
    /// Whether the program has also synced the file, so that no fault excuses the loss of a successful call.
    pub(super) is_synced: bool,
}
