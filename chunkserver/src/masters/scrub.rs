//! The messages of the scrub: its progress is reported to the leader, and an operator's request comes with the
//! reply.

use gabion_protocol::messages::master::{Call, ChunkserverCall, Response, ScrubReport};
use gabion_protocol::net::Connection;
use gabion_protocol::{ServerId, WireError};
use tokio::time::Instant;

use super::handle::{ANSWER, Masters, ask, unexpected};
use super::pace::Pace;
use crate::scrub::ScrubTracker;

impl Masters {
    /// Returns the tracker through which the scrub reports progress and gets requests.
    pub(crate) fn scrub(&self) -> &ScrubTracker {
        &self.0.scrub
    }

    /// Reports the progress of the scrub to the leader, if a report is due, and accepts an operator's request from the reply.
    /// `last` is when the last report was sent on this connection.
    pub(super) async fn report_scrub(
        &self,
        connection: &Connection,
        server: ServerId,
        last: &mut Option<Instant>,
    ) -> Result<(), WireError> {
        if last.is_some_and(|last| last.elapsed() < Pace::of(server).scrub) {
            return Ok(());
        }
        let Some((obeyed, progress)) = self.0.scrub.report() else {
            return Ok(());
        };
        *last = Some(Instant::now());
        let request = Call::Chunkserver(ChunkserverCall::ScrubReport(ScrubReport {
            server,
            incarnation: self.0.store.identity().incarnation,
            last_request_done: obeyed,
            progress,
        }));
        let Response::ScrubAnswer { epoch, start } = ask(connection, &request, ANSWER).await? else {
            return Err(unexpected(connection));
        };
        if let (Some(epoch), Some(request)) = (epoch, start)
            && self.accept(epoch).await?
        {
            self.0.scrub.ask(request);
            // The operator waits to hear that it has begun.
            *last = None;
        }
        Ok(())
    }
}
