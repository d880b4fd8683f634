//! Finds out which programs the other masters run, and which feature level these know: each names it in its handshake.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::Program;
use tokio::time::timeout;

use crate::handle::RaftHandle;
use crate::handle::membership::MembershipError;
use crate::network::connections::Purpose;
use crate::network::wire::{Request, Response};
use crate::types::MasterNode;

/// Longest wait for one answer of a master that is to be added.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// Wait between two requests to a master that does not answer.
const PAUSE: Duration = Duration::from_millis(200);

/// The feature level that another master's program knows.
#[derive(Debug, Clone)]
pub struct PeerLevel {
    /// The highest feature level, as the master named it last; `None` if it has not connected since this master started.
    pub known: Option<u32>,
    /// Why the master does not answer at the moment; `None` if it does.
    pub silent: Option<WireError>,
}

impl RaftHandle {
    /// Asks all other members, voters and learners, at the same time, and returns their feature levels by master id. A member
    /// that does not answer within `deadline` is reported with the level that it named last.
    pub async fn peer_levels(&self, deadline: Duration) -> BTreeMap<u64, PeerLevel> {
        let members = self.watched().membership_config.membership().clone();
        let asked = members.nodes().filter(|(id, _)| **id != self.id());
        let asked = asked.map(|(id, node)| async move {
            let answer = self.0.links.ask_level((*id, node), deadline).await;
            let (known, silent) = match answer {
                Ok(level) => (Some(level), None),
                Err(error) => (self.0.links.last_level(*id), Some(error)),
            };
            (*id, PeerLevel { known, silent })
        });
        join_all(asked).await.into_iter().collect()
    }

    /// Returns the programs of all members, sorted by id. A member that does not answer within `deadline` is reported with
    /// the level that it named last, or left out if it has never named one.
    pub async fn programs(&self, deadline: Duration) -> Vec<(MasterId, Program)> {
        let (members, links) = (self.watched().membership_config.membership().clone(), &self.0.links);
        let asked = members.nodes().map(|(id, node)| async move {
            if *id == self.id() {
                return Some((MasterId(*id), links.own_program()));
            }
            let answer = links.ask((*id, node), Purpose::Control, &Request::Program, deadline);
            let program = match timeout(deadline, answer).await {
                Ok(Ok(Response::Program(program))) => program,
                _ => Program::from_level(links.last_level(*id)?),
            };
            Some((MasterId(*id), program))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Checks that the program of a new member knows `level`, the cluster's feature level: an older one would stop before it
    /// has caught up. Waits for the member if it does not answer yet, and returns what is left of `deadline`.
    ///
    /// # Errors
    /// [`MembershipError::Old`] if its program does not know `level`; [`MembershipError::Refused`] if it refuses the
    /// connection for good, or has not answered within `deadline`.
    pub(crate) async fn check_level(
        &self,
        (id, node): (u64, &MasterNode),
        level: u32,
        deadline: Duration,
    ) -> Result<Duration, MembershipError> {
        let began = Instant::now();
        loop {
            match self.0.links.ask_level((id, node), ANSWER_MAX).await {
                Ok(known) if known < level => return Err(MembershipError::Old { id, known, level }),
                Ok(_) => return Ok(deadline.saturating_sub(began.elapsed())),
                Err(why) if began.elapsed() + PAUSE >= deadline || is_final(why.code) => {
                    return Err(MembershipError::Refused { id, why });
                }
                Err(error) => tracing::debug!(id, %error, "the master being added is not responding"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Makes master `peer` appear to run a program that knows the feature level `level`. Only tests call this.
    pub fn pretend_level(&self, peer: u64, level: u32) {
        self.0.links.pretend_level(peer, level);
    }
}

/// Returns whether a master that answers with `code` will keep doing so, so that waiting is of no use.
fn is_final(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::WrongKey | ErrorCode::WrongCluster | ErrorCode::StaleDirectory
    )
}
