//! `gabion mirror status`.

use std::time::Duration;

use gabion_client::procedures::mirror::{self, End, MirrorCondition, MirrorInfo, MirrorRole, MirrorState};
use gabion_client::snapshot_path;
use gabion_client::terminal::{Columns, Failure, text};
use gabion_protocol::FsPath;
use gabion_protocol::output::note;
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::rough_span;
use serde::Serialize;

use crate::args::mirror::Status;
use crate::context::Context;
use crate::print::{object, print_list};

/// One end of a mirror, at the time `now_ms`.
struct Row<'a> {
    state: &'a MirrorState,
    directory: &'a FsPath,
    condition: MirrorCondition,
    /// The path at which the last complete round can be read.
    snapshot: FsPath,
    now_ms: i64,
}

impl Row<'_> {
    fn json(&self) -> impl Serialize {
        let Self { state, condition, .. } = self;
        object()
            .with("name", &state.name)
            .with("role", state.role.name())
            .with("directory", self.directory)
            .with("peer_cluster", state.peer.cluster.to_string())
            .with("state", self.activity())
            .with("lag_seconds", state.lag(self.now_ms).as_secs())
            .with("max_lag_seconds", state.max_lag_ms / 1000)
            .with("behind", state.is_behind(self.now_ms))
            .with("snapshot", &self.snapshot)
            .with("round_entries", state.round.as_ref().map(|round| round.entries))
            .with("round_bytes", state.round.as_ref().map(|round| round.bytes))
            .with("error", &condition.error)
            .with("both_writable", condition.are_both_writable)
            .with("unprotected_path", self.unprotected_path())
            .with("allowed_key", &condition.allowed_key)
            .with("takeover", condition.has_takeover)
            .with("rehearsal", condition.is_rehearsing)
    }

    fn activity(&self) -> &'static str {
        match (self.state.role, &self.state.received) {
            _ if self.state.rolls_back_from().is_some() => "rolling back",
            (MirrorRole::Target, None) => "first round",
            _ if self.state.round.is_some() => "receiving",
            _ if self.state.offered.is_some() => "sending",
            (MirrorRole::Source, Some(_)) => "promoted",
            _ => "idle",
        }
    }

    /// Returns the path, at either site, at which another directory has replaced the mirror's.
    fn unprotected_path(&self) -> Option<String> {
        let (own, peer) = (&self.condition.displacement, &self.condition.peer_displacement);
        own.as_ref().or(peer.as_ref()).map(|moved| moved.former.to_string())
    }

    fn lag(&self) -> String {
        let lag = Duration::from_secs(self.state.lag(self.now_ms).as_secs());
        let is_behind = self.state.is_behind(self.now_ms);
        rough_span(lag) + if is_behind { " (behind)" } else { "" }
    }

    fn progress(&self) -> String {
        let mut progress = self.activity().to_owned();
        if let Some(round) = &self.state.round {
            progress += &format!(
                " ({}, {})",
                text::count(round.entries, "entry"),
                text::size(round.bytes)
            );
        }
        let problems = [
            (self.condition.error.is_some(), ", failing"),
            (self.condition.are_both_writable, ", split"),
            (self.unprotected_path().is_some(), ", displaced"),
            (self.condition.is_rehearsing, ", rehearsing"),
        ];
        progress.extend(problems.iter().filter(|(applies, _)| *applies).map(|(_, word)| *word));
        progress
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
    let mut rows = Vec::new();
    for end in &ends {
        let MirrorInfo { path, state, .. } = end.info();
        rows.push(Row {
            state,
            directory: path,
            condition: end.condition().await?,
            snapshot: snapshot_path(path, &state.base.name)?,
            now_ms: wall_ms(),
        });
    }
    let table = Columns::of(&rows)
        .words("name", |row| &row.state.name)
        .words("role", |row| row.state.role.name())
        .words("lag", Row::lag)
        .words("state", Row::progress)
        .names("snapshot", |row| row.snapshot.as_str())
        .table();
    let records = rows.iter().map(Row::json);
    print_list(status.printing.output, "mirrors", records, &|out| out.table(&table))?;
    for row in rows.iter().filter(|_| !context.quiet) {
        warn(&row.state.name, &row.condition);
    }
    Ok(())
}
