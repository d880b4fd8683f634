//! Logs events, and reads them.

use gabion_protocol::error::WireError;
use gabion_protocol::health::{Event, EventPage, EventsFrom};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::HEALTH_TEXT_BYTES_MAX;
use gabion_protocol::messages::master::{Freshness, Response};
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::cut;

use crate::server::shared::{Master, read_many};
use gabion_state::events::note;
use gabion_state::events::{self, HealthChange};
use gabion_state::{Command, read};

/// Returns a note about this moment, which `operator` has caused if there is one.
pub(in crate::server) fn note_event(code: &str, text: &str, operator: Option<&Identity>) -> Event {
    Event {
        operator: operator.map(|operator| cut(operator.name_and_root().0, HEALTH_TEXT_BYTES_MAX).to_owned()),
        ..note(code, text, wall_ms())
    }
}

impl Master {
    /// Logs a note about something that is done. If this master has stopped leading, only the event is lost.
    pub(in crate::server) async fn log_note(&self, code: &str, text: &str, operator: Option<&Identity>) {
        let (event, change) = (note_event(code, text, operator), HealthChange::Nothing);
        if let Err(error) = self.propose(&Command::RecordEvent { event, change }).await {
            tracing::debug!(%error, code, text, "cannot record an event");
        }
    }

    /// Returns a page of the events that this master has, which may lack the newest.
    ///
    /// # Errors
    /// If this master cannot read its rows.
    pub(in crate::server) async fn events(&self, from: EventsFrom) -> Result<EventPage, WireError> {
        let view = self.raft.stale_view().await;
        read_many(view, move |view| Ok(events::page(view, from, wall_ms())?)).await
    }

    /// Answers an operator's request for events.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(super) async fn list_events(&self, from: EventsFrom, freshness: Freshness) -> Result<Response, WireError> {
        if freshness == Freshness::Linearizable {
            self.view().await?;
        }
        if self.read_stale(|view| read::cluster(view)).await?.is_none() {
            return Err(self.no_leader());
        }
        self.events(from).await.map(Response::Events)
    }
}
