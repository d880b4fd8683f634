//! The programs that the servers run: their release, their feature level and their uptime.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::hello::LEVEL_MAX;
use crate::host::config::Span;
use crate::ids::{Incarnation, MasterId, ServerId};

/// The program of a master or chunkserver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// The highest feature level that it supports.
    pub level: u32,
    /// Its version, such as `0.2.0`; `None` if the server has not reported it.
    pub version: Option<String>,
    /// Milliseconds since the server started; `None` if it does not answer or has not reported that.
    pub uptime_ms: Option<u64>,
}

impl Program {
    /// Describes the running program, which started `uptime` ago.
    #[must_use]
    pub fn own(uptime: Duration) -> Self {
        Self {
            level: LEVEL_MAX,
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            uptime_ms: Some(Span(uptime).millis()),
        }
    }

    /// Describes a program that has only named its feature level, in a handshake.
    #[must_use]
    pub fn from_level(level: u32) -> Self {
        Self {
            level,
            version: None,
            uptime_ms: None,
        }
    }
}

/// A chunkserver's description of its program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramReport {
    /// The number of the chunkserver.
    pub server: ServerId,
    /// The incarnation of its directory.
    pub incarnation: Incarnation,
    /// Its program.
    pub program: Program,
}

/// A chunkserver, and the program that it ran when the answering master last heard from it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerProgram {
    /// The number of the chunkserver.
    pub server: ServerId,
    /// Its name.
    pub name: String,
    /// Its program; `None` if the master has not heard from it since the master started.
    pub program: Option<Program>,
    /// Whether its heartbeats are missing.
    pub is_silent: bool,
}

impl ServerProgram {
    /// Returns whether its program is known to be too old for a cluster at `level`.
    #[must_use]
    pub fn is_too_old(&self, level: u32) -> bool {
        let supported = self.program.as_ref().map(|program| program.level);
        supported.is_some_and(|supported| supported < level)
    }

    /// Returns whether it allows the cluster to rise to `level`. A silent server may come back with any program.
    #[must_use]
    pub fn is_ready(&self, level: u32) -> bool {
        let running = self.program.as_ref().filter(|_| !self.is_silent);
        running.is_some_and(|program| program.level >= level)
    }
}

/// The programs of all servers, as one master knows them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Programs {
    /// Whether that master leads.
    pub is_from_leader: bool,
    /// The masters that it has heard from, itself included, sorted by id.
    pub masters: Vec<(MasterId, Program)>,
    /// The chunkservers, sorted by number. Those that are retired or being removed are left out.
    pub servers: Vec<ServerProgram>,
}

impl Programs {
    /// Returns the program of a master, if it is known.
    #[must_use]
    pub fn of_master(&self, id: MasterId) -> Option<&Program> {
        let found = self.masters.iter().find(|(master, _)| *master == id);
        found.map(|(_, program)| program)
    }

    /// Returns the program of a chunkserver, if it is known.
    #[must_use]
    pub fn of_server(&self, id: ServerId) -> Option<&Program> {
        let at = self.servers.binary_search_by_key(&id, |server| server.server).ok()?;
        self.servers[at].program.as_ref()
    }
}
