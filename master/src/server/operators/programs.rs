//! Reports which programs the servers run. Every master can, because each receives the chunkservers' heartbeats.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::messages::master::{ProgramReport, Programs, Response, ServerProgram};
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;
use gabion_state::key::Condition;

/// Longest wait for the other masters.
const ASK: Duration = Duration::from_secs(1);

impl Master {
    /// Records a chunkserver's description of its program.
    ///
    /// # Errors
    /// As [`Self::check_reporter`].
    pub(in crate::server) async fn program_report(
        &self,
        peer: &PeerInfo,
        report: ProgramReport,
    ) -> Result<Response, WireError> {
        self.check_reporter(&peer.identity, report.server, report.incarnation)
            .await?;
        let mut programs = self.memory.servers.programs.lock();
        programs.reported(report.server, peer, report.program, monotonic());
        Ok(Response::Done)
    }

    /// Returns the programs of all masters and chunkservers.
    ///
    /// # Errors
    /// If this master cannot read its rows.
    pub(in crate::server) async fn programs(&self) -> Result<Programs, WireError> {
        Ok(Programs {
            masters: self.raft.programs(ASK).await,
            servers: self.server_programs().await?,
            is_from_leader: self.epoch().is_some(),
        })
    }

    /// Returns the programs of the chunkservers that may still serve, sorted by number.
    ///
    /// # Errors
    /// If this master cannot read its rows.
    pub(in crate::server) async fn server_programs(&self) -> Result<Vec<ServerProgram>, WireError> {
        let rows = self.server_rows().await?;
        let is_removed = |id| matches!(rows.conditions.get(id), Some(Condition::Removing { .. }));
        let serving = rows.list.iter().filter(|(id, row)| !row.retired && !is_removed(id));
        let (at, programs) = (self.fleet_now(), self.memory.servers.programs.lock());
        let servers = serving.cloned().map(|(server, row)| {
            let seen = at.fleet.seen(server, row.incarnation);
            let is_silent = !seen.is_some_and(|seen| at.fleet.is_usable(seen, at.now));
            let mut program = programs.of(server, at.now);
            if is_silent && let Some(program) = &mut program {
                program.uptime_ms = None;
            }
            ServerProgram {
                server,
                name: row.name,
                program,
                is_silent,
            }
        });
        Ok(servers.collect())
    }
}
