//! What the mount, the masters and another client do.

use std::collections::BTreeSet;

/// The number of changes that the mount's programs make.
const CHANGES: u8 = 2;
/// The number of steps with a version. That allows for a second delegation.
const STEPS: u8 = 3;
/// The ticks for which the mount trusts a confirmation. The leader waits just as long, because the clocks here are exact.
const TRUST: u8 = 2;

/// A rule that is broken on purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bug {
    MutationsNotNumbered,
    ReturnsBeforeStoring,
    StepsWithoutVersions,
    TrustsFromAnswer,
    HearsCondemnedHolder,
    EvictsInLaterTerm,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Request {
    Delegate { version: u8 },
    Return { version: u8 },
    Store { first: u8, end: u8 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// A program changes something and closes it.
    Change,
    Sync,
    /// The mount stops queueing, after a recall or because it is idle.
    GiveBack,
    /// The mount sends its next step, or gives up waiting for the answer and sends another attempt.
    Send,
    /// The masters apply a request that was ever sent.
    Apply(Request),
    /// The mount gets the answer to its current step.
    Answer,
    Listen,
    HearListen,
    ConfirmListen,
    Tick,
    Condemn,
    /// The eviction that a leader has proposed reaches the log.
    Evict,
    Elect,
    OtherClient,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Without,
    Holding,
    /// The mount still answers from memory, but queues nothing.
    Draining,
    Returning,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Mount {
    phase: Phase,
    version: u8,
    made: u8,
    known_stored: u8,
    synced: u8,
    /// The step whose answer it waits for, and whether the masters have accepted that.
    current: Option<(Request, bool)>,
    /// The ticks since it sent the last `Listen` that was answered.
    unconfirmed: u8,
    /// The age of the `Listen` in flight, and whether the leader has answered it.
    listen: Option<(u8, bool)>,
    /// Whether another client has changed the directory since the masters granted what the mount relies on.
    is_overtaken: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Masters {
    is_evicted: bool,
    is_delegated: bool,
    version: u8,
    applied: Vec<u8>,
    has_elected: bool,
    /// These two are in the leader's memory.
    silence: u8,
    is_condemned: bool,
    /// Whether the leader before the election has proposed an eviction.
    has_old_proposal: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct State {
    mount: Mount,
    masters: Masters,
    sent: BTreeSet<Request>,
    pub(crate) has_missed_change: bool,
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl State {
    pub(crate) fn is_prefix(&self) -> bool {
        let applied = &self.masters.applied;
        applied.iter().copied().eq(0..applied.len() as u8) && applied.len() as u8 >= self.mount.synced
    }

    pub(crate) fn is_outdated(&self) -> bool {
        let mount = &self.mount;
        matches!(mount.phase, Phase::Holding | Phase::Draining) && mount.unconfirmed < TRUST && mount.is_overtaken
    }

    pub(crate) fn is_handed_over(&self) -> bool {
        self.mount.is_overtaken && !self.masters.is_evicted && self.masters.applied.len() as u8 == CHANGES
    }

    pub(crate) fn has_lost_changes(&self) -> bool {
        self.masters.is_evicted && (self.masters.applied.len() as u8) < self.mount.made
    }

    #[rustfmt::skip]
    pub(crate) fn actions(&self) -> impl Iterator<Item = Action> {
        use Action::*;
        let always = [
            Change, Sync, GiveBack, Send, Answer, Listen, HearListen, ConfirmListen, Tick, Condemn, Evict, Elect, OtherClient,
        ];
        always.into_iter().chain(self.sent.iter().copied().map(Apply))
    }

    /// Takes `action`, or returns `None` if that is not possible.
    pub(crate) fn take(&mut self, action: Action, bug: Option<Bug>) -> Option<()> {
        let (mount, masters) = (&mut self.mount, &mut self.masters);
        match action {
            Action::Change => {
                require(mount.phase == Phase::Holding && mount.unconfirmed < TRUST && mount.made < CHANGES)?;
                mount.made += 1;
            }
            Action::Sync => {
                require(mount.known_stored == mount.made)?;
                mount.synced = mount.made;
            }
            Action::GiveBack => {
                require(mount.phase == Phase::Holding)?;
                mount.phase = Phase::Draining;
            }
            Action::Send => {
                self.sent.insert(mount.next_step(bug)?);
            }
            Action::Apply(request) => {
                masters.apply(request, bug)?;
                if let Some((_, is_accepted @ false)) = mount.current.as_mut().filter(|(own, _)| *own == request) {
                    *is_accepted = true;
                    mount.is_overtaken &= !matches!(request, Request::Delegate { .. });
                }
            }
            Action::Answer => match mount.current.take_if(|(_, is_accepted)| *is_accepted)?.0 {
                Request::Delegate { .. } => mount.phase = Phase::Holding,
                Request::Return { .. } => mount.phase = Phase::Without,
                Request::Store { end, .. } => mount.known_stored = end,
            },
            Action::Listen => mount.listen = Some((0, false)),
            Action::HearListen => {
                require(!masters.is_evicted && (!masters.is_condemned || bug == Some(Bug::HearsCondemnedHolder)))?;
                (mount.listen.as_mut()?.1, masters.silence) = (true, 0);
            }
            Action::ConfirmListen => {
                let (age, _) = mount.listen.take_if(|(_, is_answered)| *is_answered)?;
                mount.unconfirmed = if bug == Some(Bug::TrustsFromAnswer) { 0 } else { age };
            }
            Action::Tick => {
                let listen = mount.listen.as_mut().map(|(age, _)| age);
                for clock in [&mut mount.unconfirmed, &mut masters.silence].into_iter().chain(listen) {
                    *clock = TRUST.min(*clock + 1);
                }
            }
            Action::Condemn => {
                require(masters.is_delegated && masters.silence >= TRUST)?;
                masters.is_condemned = true;
            }
            Action::Evict => {
                require(masters.is_condemned || (masters.has_old_proposal && bug == Some(Bug::EvictsInLaterTerm)))?;
                (masters.is_evicted, masters.is_delegated) = (true, false);
            }
            Action::Elect => {
                require(!std::mem::replace(&mut masters.has_elected, true))?;
                (masters.has_old_proposal, masters.silence) = (std::mem::take(&mut masters.is_condemned), 0);
            }
            Action::OtherClient => {
                require(!masters.is_delegated)?;
                self.has_missed_change |= !masters.is_evicted && (masters.applied.len() as u8) < mount.made;
                mount.is_overtaken = true;
            }
        }
        Some(())
    }
}

impl Mount {
    fn next_step(&mut self, bug: Option<Bug>) -> Option<Request> {
        let is_stored = self.known_stored == self.made || bug == Some(Bug::ReturnsBeforeStoring);
        let is_in_doubt = matches!(self.current, Some((Request::Delegate { .. }, _)));
        let version = self.version + 1;
        let step = match self.phase {
            Phase::Without if !is_in_doubt => Request::Delegate { version },
            Phase::Without | Phase::Returning => Request::Return { version },
            Phase::Draining if is_stored => Request::Return { version },
            Phase::Holding | Phase::Draining => {
                let (first, end) = (self.known_stored, self.made);
                require(first < end)?;
                Request::Store { first, end }
            }
        };
        if let Request::Delegate { .. } | Request::Return { .. } = step {
            require(version <= STEPS)?;
            self.version = version;
        }
        if let Request::Return { .. } = step {
            self.phase = Phase::Returning;
        }
        self.current = Some((step, false));
        Some(step)
    }
}

impl Masters {
    fn apply(&mut self, request: Request, bug: Option<Bug>) -> Option<()> {
        require(!self.is_evicted)?;
        match request {
            Request::Delegate { version } | Request::Return { version } => {
                require(version >= self.version || bug == Some(Bug::StepsWithoutVersions))?;
                (self.version, self.is_delegated) = (version, matches!(request, Request::Delegate { .. }));
            }
            Request::Store { first, end } => {
                let stored = self.applied.len() as u8;
                require(first <= stored && stored <= CHANGES)?;
                let from = if bug == Some(Bug::MutationsNotNumbered) {
                    first
                } else {
                    stored
                };
                self.applied.extend(from..end);
            }
        }
        Some(())
    }
}
