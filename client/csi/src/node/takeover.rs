//! Takes over the mounts that this service does not serve, and decides when the previous service may stop.
//!
//! The rollout replaces a keeper once the service beside it is ready. From then on, each mount therefore needs a second holder:
//! either the process that serves it, or a standby.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Instant;

use gabion_protocol::config::Span;

use super::mounts::{Adoption, Mounts};
use super::process::MountProcess;
use crate::status::{Status, cannot};

#[derive(Debug, clap::Args)]
pub(super) struct TakeoverArguments {
    /// Create this file once the existing mounts have been taken over
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,
    /// How long mounts that hang can delay that file
    #[arg(long, value_name = "TIME", default_value = "1m")]
    takeover_wait: Span,
    /// How long to hold a mount that cannot be resumed
    #[arg(long, value_name = "TIME", default_value = "1h")]
    keep_for: Span,
}

pub(super) struct Takeover<'a> {
    mounts: &'a Mounts,
    arguments: TakeoverArguments,
    /// The mounts that were found broken. They look like any other during each further attempt.
    broken: BTreeSet<PathBuf>,
    /// When this service first had evidence that its release works.
    working_since: Option<Instant>,
    is_ready: bool,
    standbys: BTreeMap<PathBuf, MountProcess>,
}

impl<'a> Takeover<'a> {
    pub(super) fn new(mounts: &'a Mounts, arguments: TakeoverArguments) -> Self {
        Self {
            mounts,
            arguments,
            broken: BTreeSet::new(),
            working_since: None,
            is_ready: false,
            standbys: BTreeMap::new(),
        }
    }

    /// Starts the processes that are missing, and creates the ready file when that is due.
    pub(super) async fn advance(&mut self) -> Result<(), Status> {
        let states = self.mounts.survey()?;
        let becomes_ready = !self.is_ready && self.may_replace_predecessor(&states);
        self.is_ready |= becomes_ready;
        self.start_standbys(&states, becomes_ready).await;
        for (point, state) in &states {
            if matches!(state, Adoption::Broken | Adoption::Incompatible | Adoption::Stopped)
                && let Err(error) = self.mounts.resume(point)
            {
                tracing::warn!(%error, "cannot resume a mount");
            }
        }
        match &self.arguments.ready_file {
            Some(file) if becomes_ready => std::fs::write(file, "").map_err(cannot("create", file)),
            _ => Ok(()),
        }
    }

    /// One broken volume must not hold up the update of all nodes, but a release that cannot resume mounts must not spread.
    fn may_replace_predecessor(&mut self, states: &BTreeMap<PathBuf, Adoption>) -> bool {
        let mut pending = Vec::new();
        for (point, state) in states {
            if *state == Adoption::Broken {
                self.broken.insert(point.clone());
            } else if *state != Adoption::Served && !self.broken.contains(point) {
                pending.push(*state);
            }
        }
        let release_works = states.values().any(|state| *state == Adoption::Served)
            || pending.iter().all(|state| *state == Adoption::Waiting);
        let wait = self.arguments.takeover_wait.0;
        pending.is_empty() || release_works && self.working_since.get_or_insert_with(Instant::now).elapsed() >= wait
    }

    /// Returns once the standbys have sent their claims. One that came after the next process would take the mount away from it.
    async fn start_standbys(&mut self, states: &BTreeMap<PathBuf, Adoption>, becomes_ready: bool) {
        // The keeper takes a standby for a serving process, so an incompatible mount cannot be replaced while it has one.
        let may_stay = |point: &PathBuf| {
            !matches!(
                states.get(point),
                None | Some(Adoption::Served | Adoption::Incompatible)
            )
        };
        self.standbys
            .retain(|point, standby| may_stay(point) && !standby.has_ended());
        for (point, state) in states {
            let is_needed = match state {
                Adoption::Served | Adoption::Waiting | Adoption::Incompatible => false,
                // After that moment, a standby is started before each process, and ends only to make way for it.
                Adoption::Starting => becomes_ready,
                // Until this service is ready, its predecessor should keep serving.
                Adoption::Broken | Adoption::Stopped => self.is_ready,
            };
            if is_needed && !self.standbys.contains_key(point) {
                match self.mounts.start_standby(point, self.arguments.keep_for) {
                    Ok(standby) => drop(self.standbys.insert(point.clone(), standby)),
                    Err(error) => tracing::warn!(%error, "cannot hold a mount"),
                }
            }
        }
        for standby in self.standbys.values() {
            // A standby exits if there is nothing to hold, and it logs its own errors.
            drop(standby.serving().await);
        }
    }
}
