//! The processes of chunkservers: which of them run, and which are trying to register. A copy of a chunkserver has the same
//! name and directory as the original, so only the process tells them apart. All times are monotonic.

use std::collections::HashMap;
use std::time::Duration;

use gabion_protocol::health::Subjects;
use gabion_protocol::ids::{Incarnation, ServerId};

/// How long an attempt to register is remembered, and its refusal is reported.
const ATTEMPT_KEPT: Duration = Duration::from_secs(10);

/// Identifies one run of a process, as its handshake does.
pub(crate) type Run = Incarnation;

/// A process that has connections to this master.
#[derive(Debug, Default)]
struct Connected {
    connections: usize,
    /// The server that it has last sent an accepted heartbeat for, and when.
    heartbeat: Option<(ServerId, Duration)>,
}

/// A process that is trying to register.
#[derive(Debug, Default)]
pub(crate) struct Attempt {
    /// When it first tried.
    pub(crate) since: Duration,
    last: Duration,
    /// Its name and address, and why it is refused. `None` while it only waits for an earlier process to end.
    pub(crate) refusal: Option<(String, String)>,
    /// The servers whose removal it waits for.
    pub(crate) predecessors: Vec<ServerId>,
    /// The number in its directories, while it waits to get its name back from a later server.
    pub(crate) returning_as: Option<ServerId>,
    /// Whether it was registered already, until a copy of it took its place.
    pub(crate) was_displaced: bool,
}

/// The processes of chunkservers that this master knows.
#[derive(Debug, Default)]
pub(crate) struct Processes {
    connected: HashMap<Run, Connected>,
    attempts: HashMap<Run, Attempt>,
}

impl Processes {
    /// Records that `run` has opened a connection.
    pub(crate) fn connected(&mut self, run: Run) {
        self.connected.entry(run).or_default().connections += 1;
    }

    /// Records that a connection of `run` has ended. A process without connections does not count as running.
    pub(crate) fn disconnected(&mut self, run: Run) {
        match self.connected.get_mut(&run) {
            Some(process) if process.connections > 1 => process.connections -= 1,
            _ => drop(self.connected.remove(&run)),
        }
    }

    /// Records that a heartbeat of `run` for `server` was accepted.
    pub(crate) fn heard(&mut self, run: Run, server: ServerId, now: Duration) {
        if let Some(process) = self.connected.get_mut(&run) {
            process.heartbeat = Some((server, now));
        }
    }

    /// Returns the time of the last heartbeat of `run`, if it is still connected.
    pub(crate) fn last_heartbeat(&self, run: Run) -> Option<Duration> {
        Some(self.connected.get(&run)?.heartbeat?.1)
    }

    /// Returns the time of the last heartbeat for `server` from a connected process other than `run`.
    pub(crate) fn last_heartbeat_of_rival(&self, server: ServerId, run: Run) -> Option<Duration> {
        let others = self.connected.iter().filter(|(other, _)| **other != run);
        let heartbeats = others.filter_map(|(_, process)| process.heartbeat);
        heartbeats.filter(|(of, _)| *of == server).map(|(_, at)| at).max()
    }

    /// Records that `run` tries to register at `now`, and returns what is known of its attempts.
    pub(crate) fn attempt(&mut self, run: Run, now: Duration) -> &mut Attempt {
        self.attempts.retain(|_, attempt| attempt.is_recent(now));
        let attempt = self.attempts.entry(run).or_insert_with(|| Attempt {
            since: now,
            ..Attempt::default()
        });
        attempt.last = now;
        attempt
    }

    /// Records that `run` has registered. Earlier refusals of the same name and address, `subject`, are over.
    pub(crate) fn registered(&mut self, run: Run, subject: &str) {
        self.attempts.retain(|other, attempt| {
            *other != run && attempt.refusal.as_ref().is_none_or(|(refused, _)| refused != subject)
        });
    }

    /// Returns whether a process waits to take the place of `server`.
    pub(crate) fn has_successor(&self, server: ServerId, now: Duration) -> bool {
        self.recent_attempts(now)
            .any(|attempt| attempt.predecessors.contains(&server))
    }

    /// Returns whether a process runs on the directories of the replaced `server`, and waits to register as it again.
    pub(crate) fn is_returning(&self, server: ServerId, now: Duration) -> bool {
        self.recent_attempts(now)
            .any(|attempt| attempt.returning_as == Some(server))
    }

    /// Returns the processes that were refused recently, each name and address once.
    pub(crate) fn refusals(&self, now: Duration) -> Subjects {
        let refusals = self.recent_attempts(now).filter_map(|attempt| attempt.refusal.clone());
        let mut refusals: Subjects = refusals.collect();
        refusals.sort();
        refusals.dedup_by(|later, earlier| later.0 == earlier.0);
        refusals
    }

    fn recent_attempts(&self, now: Duration) -> impl Iterator<Item = &Attempt> {
        self.attempts.values().filter(move |attempt| attempt.is_recent(now))
    }
}

impl Attempt {
    fn is_recent(&self, now: Duration) -> bool {
        now.saturating_sub(self.last) < ATTEMPT_KEPT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Run = Incarnation([1; 16]);
    const NEW: Run = Incarnation([2; 16]);
    const SERVER: ServerId = ServerId(1);

    #[test]
    fn a_process_is_a_rival_until_its_last_connection_ends() {
        let (mut processes, at) = (Processes::default(), Duration::from_secs(7));
        processes.connected(OLD);
        processes.connected(OLD);
        processes.heard(OLD, SERVER, at);
        assert_eq!(processes.last_heartbeat_of_rival(SERVER, OLD), None);
        assert_eq!(processes.last_heartbeat_of_rival(ServerId(2), NEW), None);
        processes.disconnected(OLD);
        assert_eq!(processes.last_heartbeat_of_rival(SERVER, NEW), Some(at));
        processes.disconnected(OLD);
        processes.heard(OLD, SERVER, at);
        assert_eq!(processes.last_heartbeat_of_rival(SERVER, NEW), None);
    }

    #[test]
    fn a_refusal_ends_when_the_process_stops_trying_or_its_server_registers() {
        let (mut processes, at) = (Processes::default(), Duration::from_secs);
        processes.attempt(OLD, at(1)).refusal = Some(("c1 at h:1".into(), "why".into()));
        assert_eq!(processes.attempt(OLD, at(9)).since, at(1));
        assert_eq!(
            (processes.refusals(at(18)).len(), processes.refusals(at(19)).len()),
            (1, 0)
        );
        processes.registered(NEW, "c1 at h:2");
        assert_eq!(processes.refusals(at(10)).len(), 1);
        processes.registered(NEW, "c1 at h:1");
        assert_eq!(processes.refusals(at(10)), []);
    }
}
