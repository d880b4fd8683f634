//! Follows each caller through the requests of its system call. This module does no I/O.
//!
//! The kernel carries out a call on a path with several requests, and another client can change the path between them. After `ESTALE`
//! the kernel starts again, but only once. FUSE does not say which call or which attempt a request belongs to, so we infer that from
//! the caller's earlier requests.

use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use gabion_client::Metadata;
use lru::LruCache;

use crate::posix::attributes::Stat;
use crate::posix::errors::{Errno, Result};
use crate::posix::nodes::{Node, Place};

/// The number of recent callers that are remembered.
const CALLERS_MAX: NonZeroUsize = NonZeroUsize::new(4096).expect("it is not zero");
/// A second attempt can end before it opens anything. After this long, an `open` therefore counts as a new call.
const RETRY_MAX: Duration = Duration::from_secs(30);
/// The longest pause between two lookups of unknown callers that may belong to one rename.
const RENAME_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Tells the requests of different callers apart.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum CallerId {
    Thread(u32),
    /// A thread that the mount cannot see is identified by the name that it works on. The requests of one call share that name, so
    /// programs that use other names cannot disturb the call.
    Unknown(Node, Box<str>),
}

/// The entry that another client has created under the name that a caller wanted to create.
#[derive(Debug)]
pub(crate) struct Rival {
    pub(crate) directory: Node,
    pub(crate) found: Metadata,
    pub(crate) asked: Instant,
}

/// A lookup in the second attempt of a call.
#[derive(Debug)]
pub(crate) struct Retry {
    pub(crate) place: Place,
    pub(crate) found: Stat,
}

#[derive(Debug, Default)]
enum Attempt {
    #[default]
    First,
    /// An `open` has failed with `ESTALE` at this time, perhaps because of a rival.
    SecondOpen(Instant, Option<Box<Rival>>),
    /// A call on attributes has failed with `ESTALE`. This has the caller's latest lookup since then.
    SecondAttributeCall(Option<Box<Retry>>),
}

/// A lookup whose result the kernel has used to check permissions.
#[derive(Debug)]
struct Lookup {
    place: Place,
    user: u32,
    found: Option<Node>,
}

/// The latest successful lookup of a call, which may be the source of a rename.
#[derive(Debug)]
struct RenameSource {
    place: Place,
    node: Node,
    answered: Instant,
    /// The place of a later lookup that has found the same node and was refused, if the kernel may repeat that lookup.
    refused: Option<Place>,
}

#[derive(Debug, Default)]
struct Call {
    attempt: Attempt,
    /// The last two lookups, because a rename has two names.
    lookups: Vec<Lookup>,
    rename_source: Option<RenameSource>,
}

/// The current system call of each recent caller.
#[derive(Debug)]
pub(crate) struct Calls {
    calls: LruCache<CallerId, Call>,
    /// The lock owners for which threads have closed a file. Such an owner is a process.
    processes: LruCache<(Option<u32>, u64), ()>,
    /// The latest lookup of each node by an unknown caller. Only the node connects the two names of such a caller's rename.
    unknown_sources: LruCache<Node, Option<RenameSource>>,
    /// When this mount has last taken a name from each node.
    unnamed: LruCache<Node, Instant>,
}

impl Default for Calls {
    fn default() -> Self {
        Self {
            calls: LruCache::new(CALLERS_MAX),
            processes: LruCache::new(CALLERS_MAX),
            unknown_sources: LruCache::new(CALLERS_MAX),
            unnamed: LruCache::new(CALLERS_MAX),
        }
    }
}

/// Lookups.
impl Calls {
    fn of(&mut self, caller: &CallerId) -> &mut Call {
        self.calls.get_or_insert_mut_ref(caller, Call::default)
    }

    /// Records the answer to a lookup of `place` by `user`.
    pub(crate) fn looked_up(&mut self, caller: &CallerId, user: u32, place: Place, found: Option<&Stat>) {
        let call = self.of(caller);
        if let (Attempt::SecondAttributeCall(retry), Some(found)) = (&mut call.attempt, found) {
            let (place, found) = (place.clone(), found.clone());
            *retry = Some(Box::new(Retry { place, found }));
        }
        let found = found.map(|found| found.node);
        call.lookups.retain(|other| other.place != place || other.user != user);
        call.lookups.insert(0, Lookup { place, user, found });
        call.lookups.truncate(2);
    }

    /// Returns whether the kernel has checked the permissions of `user` against `node`, and not against an earlier file at `place`.
    pub(crate) fn has_kernel_checked(&mut self, caller: &CallerId, user: u32, place: &Place, node: Node) -> bool {
        match self
            .of(caller)
            .lookups
            .iter()
            .find(|seen| seen.place == *place && seen.user == user)
        {
            Some(seen) => seen.found == Some(node),
            // Other programs can displace an unknown caller's lookup. That must not override the caller's capabilities.
            None => matches!(caller, CallerId::Unknown(..)),
        }
    }

    fn rename_source(&mut self, caller: &CallerId, node: Node) -> &mut Option<RenameSource> {
        match caller {
            CallerId::Thread(_) => &mut self.of(caller).rename_source,
            CallerId::Unknown(..) => self.unknown_sources.get_or_insert_mut(node, || None),
        }
    }

    /// Returns the other place at which `caller` has just found `node`, if its lookup of `place` may be the second one of a rename. That
    /// lookup has `arrived` at this time.
    pub(crate) fn other_name(
        &mut self,
        caller: &CallerId,
        place: &Place,
        node: Node,
        arrived: Instant,
    ) -> Option<Place> {
        // The kernel knows about its own renames and removals.
        let unnamed = self.unnamed.peek(&node).copied();
        let source = self.rename_source(caller, node).as_ref()?;
        let is_same_attempt = source.refused.as_ref().is_none_or(|refused| refused == place)
            && (matches!(caller, CallerId::Thread(_)) || arrived < source.answered + RENAME_PAUSE_MAX);
        let may_have_moved = source.node == node && source.place != *place && unnamed < Some(source.answered);
        (is_same_attempt && may_have_moved).then(|| source.place.clone())
    }

    /// Checks a lookup that has found `node` at `place`. Fails with `ESTALE` if the node `has_moved` away from its
    /// [other name](Self::other_name).
    ///
    /// The kernel would take the two names for hard links, and report success without a request. Two machines that claim a file by
    /// renaming it would then both have won. After `ESTALE`, the kernel looks both names up again.
    ///
    /// If the name `was_known`, the kernel may only be checking its own entry. It can then answer the error by dropping that entry
    /// and repeating the lookup within the same attempt, so that repetition fails too.
    pub(crate) fn check_rename_target(
        &mut self,
        caller: &CallerId,
        place: &Place,
        (node, has_moved): (Node, bool),
        was_known: bool,
        now: Instant,
    ) -> Result<()> {
        let latest = self.rename_source(caller, node);
        let Some(source) = latest.take().filter(|_| has_moved) else {
            *latest = Some(RenameSource {
                place: place.clone(),
                node,
                answered: now,
                refused: None,
            });
            return Ok(());
        };
        if was_known && source.refused.is_none() {
            let refused = Some(place.clone());
            *latest = Some(RenameSource { refused, ..source });
        }
        // Any other call starts again too, and an open has then had its only retry.
        match &mut self.of(caller).attempt {
            Attempt::SecondOpen(failed, _) => *failed = now,
            other => *other = Attempt::SecondOpen(now, None),
        }
        Err(Errno::ESTALE)
    }

    /// Records that this mount has renamed `node`, or has removed one of its names.
    pub(crate) fn took_name(&mut self, node: Node, now: Instant) {
        self.unnamed.put(node, now);
    }

    /// Records that the caller's next lookup cannot be the second one of a rename.
    pub(crate) fn end_lookups(&mut self, caller: &CallerId) {
        self.of(caller).rename_source = None;
    }
}

/// Attempts.
impl Calls {
    /// Records that an `open` has reached its last request. Returns whether this is its second attempt.
    pub(crate) fn end_open(&mut self, caller: &CallerId, now: Instant) -> bool {
        self.end_lookups(caller);
        let attempt = std::mem::take(&mut self.of(caller).attempt);
        matches!(attempt, Attempt::SecondOpen(failed, _) if now < failed + RETRY_MAX)
    }

    /// Returns the error that makes the kernel repeat an `open`.
    pub(crate) fn repeat_open(&mut self, caller: &CallerId, rival: Option<Rival>, now: Instant) -> Errno {
        self.of(caller).attempt = Attempt::SecondOpen(now, rival.map(Box::new));
        Errno::ESTALE
    }

    /// Returns and forgets the rival of the caller's first attempt, if that was `name` in `directory`.
    pub(crate) fn take_rival(&mut self, caller: &CallerId, directory: Node, name: &str) -> Option<Box<Rival>> {
        let Attempt::SecondOpen(_, rival) = &mut self.of(caller).attempt else {
            return None;
        };
        rival.take_if(|rival| rival.directory == directory && rival.found.entry.name == name)
    }

    /// Ends an attempt to read or change the attributes of `node`. If both attempts have failed with `ESTALE`, this returns the
    /// lookup of the second.
    pub(crate) fn end_attribute_call(&mut self, caller: &CallerId, node: Node, is_stale: bool) -> Option<Box<Retry>> {
        let attempt = &mut self.of(caller).attempt;
        match std::mem::take(attempt) {
            Attempt::SecondAttributeCall(Some(retry))
                if is_stale && retry.found.node == node && !retry.place.is_in_snapshot() =>
            {
                return Some(retry);
            }
            _ if is_stale => *attempt = Attempt::SecondAttributeCall(None),
            // The `open` may belong to another unknown caller.
            open @ Attempt::SecondOpen(..) => *attempt = open,
            Attempt::First | Attempt::SecondAttributeCall(_) => {}
        }
        None
    }
}

/// Lock owners.
impl Calls {
    pub(crate) fn closed_file(&mut self, thread: Option<u32>, owner: u64) {
        self.processes.put((thread, owner), ());
    }

    /// Returns whether `owner` is known to be the process of `thread`, and not an open file description.
    pub(crate) fn is_process(&self, thread: Option<u32>, owner: u64) -> bool {
        self.processes.contains(&(thread, owner))
    }
}

#[cfg(test)]
mod tests {
    use gabion_client::{FsPath, Ino};

    use super::*;
    use crate::kernel::callers::Caller;

    fn place(name: &str) -> Place {
        Place::new(Ino::ROOT, FsPath::root()).child(name).unwrap()
    }

    #[test]
    fn an_open_keeps_its_second_attempt_while_other_callers_open_files() {
        let unknown = ["a", "b"].map(|name| CallerId::Unknown(Node(1), name.into()));
        for [racing, other] in [[1, 2].map(CallerId::Thread), unknown] {
            let mut calls = Calls::default();
            calls.repeat_open(&racing, None, Instant::now());
            assert_eq!(
                [&other, &racing, &racing].map(|caller| calls.end_open(caller, Instant::now())),
                [false, true, false]
            );
        }
    }

    /// Returns whether a lookup of `name` at `now` may find a file that has no other name. `thread` is the caller, if it is known.
    fn look_up(calls: &mut Calls, thread: Option<u32>, name: &str, was_known: bool, now: Instant) -> bool {
        let (caller, place) = (
            Caller {
                thread,
                user: 0,
                group: None,
            }
            .id(Node(1), name),
            place(name),
        );
        let has_moved = calls.other_name(&caller, &place, Node(2), now).is_some();
        let checked = calls.check_rename_target(&caller, &place, (Node(2), has_moved), was_known, now);
        checked.is_ok()
    }

    #[test]
    fn a_file_that_moves_between_two_lookups_costs_one_attempt() {
        for thread in [Some(1), None] {
            for (was_known, expected) in [(false, [true, false, true, true]), (true, [true, false, false, true])] {
                let (mut calls, now) = (Calls::default(), Instant::now());
                let found = ["old", "new", "new", "new"].map(|name| look_up(&mut calls, thread, name, was_known, now));
                assert_eq!(found, expected);
                assert!(
                    calls.end_open(
                        &Caller {
                            thread,
                            user: 0,
                            group: None
                        }
                        .id(Node(1), "new"),
                        now
                    )
                );
            }
        }
    }

    #[test]
    fn a_rename_on_this_mount_or_long_ago_costs_nothing() {
        for thread in [Some(1), None] {
            let (mut calls, now) = (Calls::default(), Instant::now());
            assert!(look_up(&mut calls, thread, "old", true, now));
            calls.took_name(Node(2), now);
            assert!(look_up(&mut calls, thread, "new", true, now));
        }
        let (mut calls, now) = (Calls::default(), Instant::now());
        assert!(look_up(&mut calls, None, "old", true, now));
        assert!(look_up(&mut calls, None, "new", true, now + RENAME_PAUSE_MAX));
    }
}
