//! The admin state of a chunkserver, which an operator sets: in service, in maintenance, draining or removed.

use serde::{Deserialize, Serialize};

use crate::error::{Action, ErrorCode, WireError};
use crate::ids::{ChunkId, ServerId, StateTime};
use crate::limits::PLAN_EXAMPLES_MAX;
use crate::messages::master::{Health, ServerInfo};

/// The admin state of a chunkserver. It is logged: neither heartbeats nor a change of the leader alter it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum AdminState {
    /// It serves, and gets new replicas.
    #[default]
    InService,
    /// It gets no new replicas; those that it has are replicated to other servers, then dropped.
    Draining,
    /// It gets no new replicas. Until the end of maintenance its replicas count although it sends no heartbeats.
    Maintenance {
        /// State time at which maintenance ends.
        until: StateTime,
    },
    /// It may not return. The rows of its replicas are deleted as soon as other servers hold enough replicas of each
    /// chunk.
    Removing,
}

/// A change of an [`AdminState`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminStateChange {
    /// Returns the chunkserver to service from any other admin state.
    Serve,
    /// Begins to drain the chunkserver.
    Drain,
    /// Begins maintenance, or changes when it ends.
    Maintain {
        /// Duration from the change on, milliseconds of state time, at most [`crate::limits::MAINTENANCE_MS_MAX`].
        for_ms: u64,
    },
    /// Removes the chunkserver for ever.
    Remove,
}

/// A chunkserver and its admin state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerState {
    /// The chunkserver as `Status` shows it.
    pub info: ServerInfo,
    /// Its admin state.
    pub condition: AdminState,
    /// Whether the server is retired, because another one with an empty directory registered under its name.
    pub retired: bool,
}

/// What a chunkserver holds, and what its chunks would lack without that server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerPlan {
    /// The chunkserver.
    pub server: ServerState,
    /// Number of sealed chunks of which it has a good replica.
    pub chunks: u64,
    /// Bytes of these chunks.
    pub bytes: u64,
    /// Number of replicas that are being written, made or removed: of uploads, of repair, and of deleted chunks.
    pub unsettled: u64,
    /// Number of `chunks` that would have fewer good replicas than wanted if only other servers in service counted.
    pub needed: u64,
    /// Examples of these chunks, at most [`PLAN_EXAMPLES_MAX`].
    pub needed_ids: Vec<ChunkId>,
    /// Number of `chunks` that cannot be read while this server and all servers in maintenance are down. For a healthy
    /// server, this leaves out the chunks that are lost already.
    pub last: u64,
    /// Examples of these chunks, at most [`PLAN_EXAMPLES_MAX`].
    pub last_ids: Vec<ChunkId>,
    /// The largest number of replicas that one of its chunks wants.
    pub wanted_max: u8,
    /// Length of its largest chunk, bytes.
    pub chunk_bytes_max: u64,
    /// The other chunkservers that take new replicas.
    pub others: Vec<ServerId>,
    /// Number of racks of these servers.
    pub racks: u64,
    /// Bytes free on these servers.
    pub bytes_free: u64,
    /// State time of the answer.
    pub now: StateTime,
}

impl ServerPlan {
    /// Checks that `change` costs no needed replica, or that `force` permits what it costs. The leader calls this
    /// before it logs the change, and clients that show the plan call it, too.
    ///
    /// # Errors
    /// [`ErrorCode::TooFewServers`] or [`ErrorCode::NoSpace`] if the other servers cannot take the replicas of a drain;
    /// [`ErrorCode::Conflict`] if maintenance makes chunks unreadable, or if the server to be removed is in service or
    /// holds needed replicas. The error says what to do about it.
    pub fn allows(&self, change: AdminStateChange, force: bool) -> Result<(), WireError> {
        let ServerState {
            info,
            condition,
            retired,
        } = &self.server;
        let name = format!("{} (number {})", info.name, info.server);
        let refuse = |code, message: String, help| Err(WireError::new(code, message).action(Action::GiveUp).help(help));
        match (change, condition) {
            (AdminStateChange::Serve, _)
            | (AdminStateChange::Drain, AdminState::Draining)
            | (AdminStateChange::Maintain { .. }, AdminState::Maintenance { .. })
            | (AdminStateChange::Remove, AdminState::Removing) => Ok(()),
            (AdminStateChange::Drain, _) if force => Ok(()),
            (AdminStateChange::Drain, _) if self.others.len() < usize::from(self.wanted_max) => {
                let others = crate::text::count(self.others.len() as u64, "other chunkserver");
                let wanted = crate::text::count(self.wanted_max.into(), "replica");
                let message = format!(
                    "cannot drain {name}: some of its chunks need {wanted}, but the cluster has {others} in service"
                );
                refuse(
                    ErrorCode::TooFewServers,
                    message,
                    "add a chunkserver first, or use --force to start the drain anyway; the server then keeps its \
                     replicas until you add one",
                )
            }
            (AdminStateChange::Drain, _) if self.bytes > self.bytes_free => {
                let (bytes, free) = (self.bytes, self.bytes_free);
                let message = format!(
                    "cannot drain {name}: it holds {bytes} bytes, but the other chunkservers have only {free} bytes \
                     free"
                );
                refuse(
                    ErrorCode::NoSpace,
                    message,
                    "add a chunkserver or remove files first, or use --force to move as many replicas as will fit",
                )
            }
            (AdminStateChange::Drain, _) => Ok(()),
            (AdminStateChange::Maintain { .. }, _) if self.last > 0 && !force => {
                let message = format!(
                    "cannot put {name} into maintenance: among the servers in service, it holds the only readable \
                     replica for {} of its chunks{}",
                    self.last,
                    examples(&self.last_ids)
                );
                refuse(
                    ErrorCode::Conflict,
                    message,
                    "other chunkservers in maintenance count as down, so end their maintenance first, or wait until \
                     these chunks are re-replicated; use --force if you accept that the affected files will be \
                     unreadable while the server is down",
                )
            }
            (AdminStateChange::Maintain { .. }, _) => Ok(()),
            (AdminStateChange::Remove, _) => self.removable(&name, *retired),
        }
    }

    fn removable(&self, name: &str, retired: bool) -> Result<(), WireError> {
        let leaves =
            self.server.condition == AdminState::Draining || self.server.info.health == Health::Lost || retired;
        if !leaves {
            let error = WireError::new(ErrorCode::Conflict, format!("cannot remove {name}: it is in service"));
            let help = "drain it first with `gabion admin server drain`; if the server is down, you can remove it \
                        once it is reported as lost";
            return Err(error.action(Action::GiveUp).help(help));
        }
        if self.needed == 0 {
            return Ok(());
        }
        let message = format!(
            "cannot remove {name}: {} of its {} chunks would be under-replicated without it{}",
            self.needed,
            self.chunks,
            examples(&self.needed_ids)
        );
        let why = format!(
            "{} of them would have no readable replica left on a server in service",
            self.last
        );
        Err(WireError::new(ErrorCode::Conflict, message)
        .action(Action::GiveUp)
        .why(why)
        .help(
            "wait for repair to finish (see `gabion admin status`), start the server again, or remove the files that \
             are permanently lost",
        ))
    }
}

fn examples(ids: &[ChunkId]) -> String {
    let ids: Vec<_> = ids.iter().map(ToString::to_string).collect();
    format!(
        ": {}{}",
        ids.join(", "),
        if ids.len() == PLAN_EXAMPLES_MAX { ", …" } else { "" }
    )
}
