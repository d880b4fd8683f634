//! Queries about snapshots and schedules.

use gabion_protocol::error::WireError;
use gabion_protocol::messages::master::{Response, SnapshotAnswer, SnapshotQuery};
use gabion_protocol::process::wall_ms;

use super::query::{PAGE_BYTES_MAX, cut, refused};
use crate::server::shared::Master;
use gabion_raft::store::state_db::View;
use gabion_state::read::about_snapshots::{details, diff, schedules};

impl Master {
    /// Answers `query` from `view`, or returns the refusal.
    pub(super) async fn about_snapshots(&self, view: View, query: SnapshotQuery) -> Result<Response, WireError> {
        let read = move |view: &View| answer(view, &query).map(Response::AboutSnapshots);
        self.read_listing(view, Box::new(read)).await
    }
}

fn answer(view: &View, query: &SnapshotQuery) -> Result<SnapshotAnswer, WireError> {
    Ok(match query {
        SnapshotQuery::Details { path, after } => {
            let page = details(view, path.as_ref(), after.as_ref(), wall_ms());
            let (mut snapshots, more) = page.map_err(|error| refused("cannot list snapshots", error))?;
            let more = cut(&mut snapshots) || more;
            SnapshotAnswer::Details { snapshots, more }
        }
        SnapshotQuery::Schedules { path, after } => {
            let page = schedules(view, path.as_ref(), *after);
            let (mut schedules, more) = page.map_err(|error| refused("cannot list schedules", error))?;
            let more = cut(&mut schedules) || more;
            SnapshotAnswer::Schedules { schedules, more }
        }
        SnapshotQuery::Displaced => {
            let mut displaced = gabion_state::schedules::displaced(view)?;
            cut(&mut displaced);
            SnapshotAnswer::Displaced(displaced)
        }
        SnapshotQuery::Diff { older, newer, after } => {
            let page = diff(view, older, newer, after.as_deref(), PAGE_BYTES_MAX);
            SnapshotAnswer::Diff(page.map_err(|error| refused(&format!("cannot compare {older} with {newer}"), error))?)
        }
    })
}
