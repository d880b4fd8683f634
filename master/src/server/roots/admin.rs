//! Answers operators' requests about root keys, and checks the root keys of a master that is being added.

use std::time::{Duration, Instant};

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{MasterRoots, Response, RootRequest, RootStatus};
use gabion_protocol::process::wall_ms;

use super::plan::{self, Users};
use crate::server::operators::events::note_event;
use crate::server::shared::{Master, read_many};
use gabion_raft::MasterNode;
use gabion_state::Command;

/// How long a survey of the masters is repeated, and the pause between two attempts.
const SURVEY_RETRIES: Duration = Duration::from_secs(3);
const SURVEY_PAUSE: Duration = Duration::from_millis(100);

impl Master {
    /// Answers an operator's request about root keys.
    ///
    /// # Errors
    /// The reason why the request is refused, or a redirect to the leader.
    pub(in crate::server) async fn root_request(
        &self,
        operator: &Identity,
        request: RootRequest,
    ) -> Result<Response, WireError> {
        let RootRequest::Retire { force, apply } = request else {
            return self.root_status().await.map(Response::Roots);
        };
        // No master is added and no chunkserver registers between the check and the retirement.
        let servers_stay = match apply {
            true => Some(self.memory.levels.rising.write().await),
            false => None,
        };
        let status = self.root_status().await?;
        if status.oldest == status.newest {
            return Ok(Response::Roots(status));
        }
        plan::check_retirement(&status, operator, force)?;
        if !apply {
            return Ok(Response::Roots(status));
        }
        let oldest = status.newest;
        let text = format!("root key {} was retired in favour of root key {oldest}", status.oldest);
        let event = note_event("OPERATOR_CHANGE", &text, Some(operator));
        self.propose(&Command::RetireRoots { oldest, event }).await?;
        self.refresh_roots().await?;
        drop(servers_stay);
        // Every master that answers this survey has stored the retirement.
        self.root_status().await.map(Response::Roots)
    }

    async fn root_status(&self) -> Result<RootStatus, WireError> {
        // The answer must include the keys that have only just connected.
        self.record_key_uses().await?;
        let users = read_many(self.view().await?, |view| Ok(Users::read(view)?)).await?;
        self.refresh_roots().await?;
        Ok(users.status(self.survey_all_roots().await, wall_ms()))
    }

    /// Asks every master for its root keys, and asks again for a while if one does not answer. The steps of a rotation restart
    /// the masters and close their connections, so a single failure means little.
    async fn survey_all_roots(&self) -> Vec<MasterRoots> {
        let began = Instant::now();
        loop {
            let masters = self.raft.survey_roots().await;
            if masters.iter().all(|master| master.held.is_ok()) || began.elapsed() >= SURVEY_RETRIES {
                return masters;
            }
            tokio::time::sleep(SURVEY_PAUSE).await;
        }
    }

    /// Tells a master that is being added which root keys are retired, and refuses it if it lacks one that is in use. A master
    /// that does not answer yet is not refused here, because the membership change waits for it.
    ///
    /// # Errors
    /// [`ErrorCode::WrongKey`], or a redirect to the leader.
    pub(in crate::server) async fn check_new_master(&self, id: u64, node: &MasterNode) -> Result<(), WireError> {
        if !self.keys.ring.has_later_root() {
            return Ok(());
        }
        let Ok(held) = self.raft.exchange_roots(id, node).await else {
            return Ok(());
        };
        let users = read_many(self.view().await?, |view| Ok(Users::read(view)?)).await?;
        let Some(number) = plan::missing(&held, &users.needed_roots()) else {
            return Ok(());
        };
        let message = format!("cannot add master {id}: it does not have root key {number}, which is in use");
        Err(WireError::new(ErrorCode::WrongKey, message)
            .action(Action::GiveUp)
            .help("give it the same `key_file` and `previous_key_file` as the other masters, and restart it"))
    }
}
