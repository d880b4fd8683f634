//! `gabion mirror status`.

use std::time::Duration;

use gabion_client::procedures::mirror::{self, End, MirrorCondition, MirrorInfo, MirrorRole};
use gabion_client::snapshot_path;
use gabion_client::terminal::{Columns, Failure, print, text};
use gabion_protocol::output::note;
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
    /// The error of the last round, if it has failed.
    error: Option<String>,
    both_writable: bool,
    /// The path, at either site, at which another directory has replaced the mirror's.
    unprotected_path: Option<String>,
    allowed_key: Option<String>,
    /// Whether the rounds carry keys and settings.
    takeover: bool,
    rehearsal: bool,
}

impl Record {
    fn new(end: &End, condition: &MirrorCondition) -> Result<Self, Failure> {
        let displacement = condition.displacement.as_ref().or(condition.peer_displacement.as_ref());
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
            error: condition.error.clone(),
            both_writable: condition.are_both_writable,
            unprotected_path: displacement.map(|moved| moved.former.to_string()),
            allowed_key: condition.allowed_key.clone(),
            takeover: condition.has_takeover,
            rehearsal: condition.is_rehearsing,
        })
    }

    fn lag(&self) -> String {
        rough_span(Duration::from_secs(self.lag_seconds)) + if self.behind { " (behind)" } else { "" }
    }

    fn progress(&self) -> String {
        let progress = match self.round_entries.zip(self.round_bytes) {
            Some((entries, bytes)) => format!(
                "{} ({}, {})",
                self.state,
                text::count(entries, "entry"),
                text::size(bytes)
            ),
            None => self.state.to_owned(),
        };
        let problems = [
            (self.error.is_some(), ", failing"),
            (self.both_writable, ", split"),
            (self.unprotected_path.is_some(), ", displaced"),
            (self.rehearsal, ", rehearsing"),
        ];
        problems
            .iter()
            .filter(|(applies, _)| *applies)
            .fold(progress, |all, (_, word)| all + word)
    }
}

/// Explains the problems of the mirror `name` on standard error.
pub(super) fn warn(name: &str, condition: &MirrorCondition) {
    let mut lines = Vec::from_iter(
        condition
            .error
            .iter()
            .map(|error| format!("the last round has failed: {error}")),
    );
    if condition.are_both_writable {
        lines.push(
            "both sites are writable since a promotion; run `gabion mirror failback` at the former source".to_owned(),
        );
    }
    for (site, moved) in [
        ("in this cluster", &condition.displacement),
        ("at the other site", &condition.peer_displacement),
    ] {
        lines.extend(moved.iter().map(|moved| {
            format!(
                "{} {site} is no longer mirrored; the mirror has moved to {}",
                moved.former, moved.current
            )
        }));
    }
    for line in lines {
        note(format!("warning: {name}: {}", text::printable(&line)));
    }
}

pub(super) async fn show(context: &Context, status: Status) -> Result<(), Failure> {
    let ends = match &status.name {
        Some(name) => vec![End::find(&context.client, name).await?],
        None => mirror::list(&context.client).await?,
    };
    let (mut records, mut conditions) = (Vec::new(), Vec::new());
    for end in &ends {
        let condition = end.condition().await?;
        records.push(Record::new(end, &condition)?);
        conditions.push(condition);
    }
    print(status.printing.output, &Named("mirrors", &records), &records, || {
        Columns::of(&records)
            .words("name", |record| &record.name)
            .words("role", |record| record.role)
            .words("lag", Record::lag)
            .words("state", Record::progress)
            .names("snapshot", |record| &record.snapshot)
            .table()
    })?;
    for (record, condition) in records.iter().zip(&conditions).filter(|_| !context.quiet) {
        warn(&record.name, condition);
    }
    Ok(())
}
