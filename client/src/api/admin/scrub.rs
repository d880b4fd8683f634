//! Scrubs, as operators begin and watch them.

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{Admin, Response, ServerScrub};

use crate::base::error::{Context as _, unpack};
use crate::base::random;
use crate::{Error, Operator};

/// Which servers have begun a scrub pass that was asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScrubStarted {
    /// These have: it is on their disks, and goes on whatever happens to the masters.
    pub begun: Vec<ServerId>,
    /// These have not said so yet. The leader repeats the order for as long as it leads.
    pub waiting: Vec<ServerId>,
}

impl Operator {
    /// Makes chunkservers, all if none is named, begin to read all their replicas again now.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such chunkserver, `ErrorCode::WrongRole` without the key of an operator,
    /// and any error of reaching the masters ([`Error`]). Whether servers have begun then shows in
    /// [`Self::scrub_status`].
    pub async fn start_scrub(&self, servers: &[ServerId]) -> Result<ScrubStarted, Error> {
        let request = Admin::StartScrub {
            // Drawn once: asked of another leader it is still the same pass.
            request: random().max(1),
            servers: servers.to_vec(),
        };
        let answer = self.state.masters.admin(request).await;
        unpack!(answer, Response::ScrubStarted { begun, waiting } => ScrubStarted { begun, waiting })
            .context(|| "cannot start a scrub")
    }

    /// Returns how far the scrub pass of each chunkserver is.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn scrub_status(&self) -> Result<Vec<ServerScrub>, Error> {
        let answer = self.state.masters.admin(Admin::ScrubStatus).await;
        unpack!(answer, Response::ScrubStatus(servers) => servers).context(|| "cannot read the scrub status")
    }
}
