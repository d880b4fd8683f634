//! Tells the leader what this server's wall clock shows, so that health can name a wrong one.

use std::time::Duration;

use gabion_protocol::WireError;
use gabion_protocol::hello::LEVEL_MAX;
use gabion_protocol::limits::CLOCK_REPORT_PERIOD;
use gabion_protocol::messages::master::Call;
use gabion_protocol::net::Connection;
use gabion_protocol::process::{monotonic, wall_ms};

use super::handle::{ANSWER, ask};

/// Sends a report if the monotonic time `due` has come, and sets the next one.
pub(super) async fn report(connection: &Connection, due: &mut Duration) -> Result<(), WireError> {
    if monotonic() >= *due && connection.peer().introduction.level >= LEVEL_MAX {
        *due = monotonic() + CLOCK_REPORT_PERIOD;
        ask(connection, &Call::Clock { wall_ms: wall_ms() }, ANSWER).await?;
    }
    Ok(())
}
