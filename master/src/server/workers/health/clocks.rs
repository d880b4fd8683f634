//! Collects the wall clocks that health compares. Chunkservers and clients report theirs, and the leader asks the other masters.

use futures_util::future::join_all;
use gabion_protocol::error::WireError;
use gabion_protocol::keys::Role;
use gabion_protocol::limits::CLOCK_REPORT_PERIOD;
use gabion_protocol::messages::master::{Call, Response};
use gabion_protocol::net::Peer;
use gabion_protocol::process::{monotonic, wall_ms};
use gabion_raft::root_keys::is_probe;

use crate::server::paths::addresses::ask_master_at;
use crate::server::shared::Master;
use crate::server::workers::worker::{Pace, Round, Worker};

/// Reads the clocks of the other masters.
pub(in crate::server) struct ClockProbes;

impl Worker for ClockProbes {
    const NAME: &str = "clock probes";
    const PACE: Pace = Pace::Every(CLOCK_REPORT_PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let mut others = master.members();
        others.retain(|(id, _)| *id != master.id && master.settings().health.probe_addresses);
        let request = Call::Clock { wall_ms: wall_ms() };
        let answers = join_all(
            others
                .iter()
                .map(|(_, address)| ask_master_at(master, address, &request)),
        )
        .await;
        let mut clocks = master.memory.health.clocks.lock();
        for ((id, _), answer) in others.iter().zip(answers) {
            if let Some(Response::Clock { wall_ms }) = answer {
                clocks.record_server(format!("m{id}"), wall_ms, monotonic());
            }
        }
        Ok(())
    }
}

impl Master {
    /// Records that the clock of `peer` shows `shown_ms`, and returns this master's time. A follower answers only the leader's probe.
    pub(in crate::server) async fn clock_report(&self, peer: &Peer, shown_ms: i64) -> Result<Response, WireError> {
        let (identity, clocks) = (&peer.introduction.identity, &self.memory.health.clocks);
        if !is_probe(identity) {
            self.leading()?;
            let name = identity.name_and_root().0;
            if identity.role == Role::Chunkserver {
                clocks.lock().record_server(name.to_owned(), shown_ms, monotonic());
            } else {
                self.check_any_grant(identity, "cannot report a clock").await?;
                let host = peer.address.rsplit_once(':').map_or(&*peer.address, |(host, _)| host);
                clocks
                    .lock()
                    .record_client(format!("{name}@{host}"), shown_ms, monotonic());
            }
        }
        Ok(Response::Clock { wall_ms: wall_ms() })
    }
}
