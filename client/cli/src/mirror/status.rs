//! `gabion mirror status`.

use std::time::Duration;

use gabion_client::procedures::mirror::{self, End, MirrorInfo, MirrorRole};
use gabion_client::snapshot_path;
use gabion_client::terminal::{Columns, Failure, print, text};
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::rough_span;
use serde::Serialize;

use crate::args::mirror::Status;
use crate::context::Context;
use crate::print::Named;

/// One end of a mirror, as JSON.
#[derive(Debug, Serialize)]
struct Record {
    name: String,
    role: &'static str,
    directory: String,
    peer_cluster: String,
    state: &'static str,
    lag_seconds: u64,
    max_lag_seconds: u64,
    behind: bool,
    /// The path at which the last complete round can be read.
    snapshot: String,
    round_entries: Option<u64>,
    round_bytes: Option<u64>,
}

impl Record {
    fn new(end: &End) -> Result<Self, Failure> {
        let (MirrorInfo { path, state, .. }, now) = (end.info(), wall_ms());
        Ok(Self {
            name: state.name.clone(),
            role: state.role.name(),
            directory: path.to_string(),
            peer_cluster: state.peer.cluster.to_string(),
            state: match (state.role, &state.received) {
                _ if state.rolls_back_from().is_some() => "rolling back",
                (MirrorRole::Target, None) => "first round",
                _ if state.round.is_some() => "receiving",
                _ if state.offered.is_some() => "sending",
                (MirrorRole::Source, Some(_)) => "promoted",
                _ => "idle",
            },
            lag_seconds: state.lag(now).as_secs(),
            max_lag_seconds: state.max_lag_ms / 1000,
            behind: state.is_behind(now),
            snapshot: snapshot_path(path, &state.base.name)?.to_string(),
            round_entries: state.round.as_ref().map(|round| round.entries),
            round_bytes: state.round.as_ref().map(|round| round.bytes),
        })
    }

    fn lag(&self) -> String {
        rough_span(Duration::from_secs(self.lag_seconds)) + if self.behind { " (behind)" } else { "" }
    }

    fn progress(&self) -> String {
        match self.round_entries.zip(self.round_bytes) {
            Some((entries, bytes)) => format!(
                "{} ({}, {})",
                self.state,
                text::count(entries, "entry"),
                text::size(bytes)
            ),
            None => self.state.to_owned(),
        }
    }
}

pub(super) async fn show(context: &Context, status: Status) -> Result<(), Failure> {
    let ends = match &status.name {
        Some(name) => vec![End::find(&context.client, name).await?],
        None => mirror::list(&context.client).await?,
    };
    let records: Vec<Record> = ends.iter().map(Record::new).collect::<Result<_, _>>()?;
    print(status.printing.output, &Named("mirrors", &records), &records, || {
        Columns::of(&records)
            .words("name", |record| &record.name)
            .words("role", |record| record.role)
            .words("lag", Record::lag)
            .words("state", Record::progress)
            .names("snapshot", |record| &record.snapshot)
            .table()
    })
}
