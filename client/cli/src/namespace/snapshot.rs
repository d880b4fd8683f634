//! `gabion snapshot`: creates, lists, locks, compares and removes snapshots.

use std::collections::BTreeSet;
use std::time::Duration;

use gabion_client::procedures::parts::kind_name;
use gabion_client::procedures::snapshot::{self, Change, Difference};
use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Columns, Failure, Format, Output, Table, or_dash, print, text, time};
use gabion_client::{LockEnd, SnapshotDetails, snapshot_path};
use gabion_protocol::ErrorCode;
use gabion_protocol::messages::master::SnapshotInfo;
use gabion_protocol::text::rough_span;
use serde::Serialize;

use crate::args::{SnapshotCreate, SnapshotDiff, SnapshotList, SnapshotLock, SnapshotRemove, SnapshotState};
use crate::context::Context;
use crate::each::for_all;
use crate::print::object;
use crate::print::{Named, print_text};

fn snapshot_json(details: &SnapshotDetails) -> Result<impl Serialize, Failure> {
    let info = &details.info;
    Ok(object()
        .with("directory", &info.directory)
        .with("name", &info.name)
        .with("created", Moment(info.created_ms))
        .with("files", info.files)
        .with("directories", info.directories)
        .with("bytes", info.bytes)
        .with("path", snapshot_path(&info.directory, &info.name)?)
        .with("expires", details.expires_ms.map(Moment))
        .with("locked_until", details.locked_until_ms.map(Moment)))
}

pub(crate) async fn create(context: &Context, create: SnapshotCreate) -> Result<(), Failure> {
    let SnapshotCreate { of } = create;
    let made = context.client.create_snapshot(&of.directory, &of.name).await;
    let info = made.map_err(|error| {
        let help = format!("choose another name, or remove the existing snapshot with `gabion snapshot rm {of}`");
        Failure::from(error).advise(ErrorCode::Exists, &help)
    })?;
    context.say(&format!(
        "created {of}: {}, {}; read it at {}",
        text::count(info.files, "file"),
        text::size(info.bytes),
        snapshot_path(&of.directory, &of.name)?
    ));
    Ok(())
}

pub(crate) async fn remove(context: &Context, remove: SnapshotRemove) -> Result<(), Failure> {
    if remove.dry_run {
        return context.until_stopped(preview_removal(context, remove)).await;
    }
    for_all(&remove.snapshots, "snapshot", "removed", async |of| {
        Ok(context.client.remove_snapshot(&of.directory, &of.name).await?)
    })
    .await
}

async fn preview_removal(context: &Context, remove: SnapshotRemove) -> Result<(), Failure> {
    let named = remove.snapshots.into_iter().map(|of| (of.directory, of.name));
    let snapshots = Vec::from_iter(BTreeSet::from_iter(named));
    let bytes = context.operator.space_freed_by_removing(&snapshots).await?;
    let shown = format!(
        "removing {} would free {} of disk space, including replicas\n",
        text::count(snapshots.len() as u64, "snapshot"),
        text::size(bytes)
    );
    let record = serde_json::json!({ "snapshots": snapshots.len(), "bytes_freed": bytes });
    print_text(remove.output.unwrap_or_default(), &record, &shown)
}

pub(crate) async fn lock(context: &Context, lock: SnapshotLock) -> Result<(), Failure> {
    let SnapshotLock { of, for_ms, until_ms } = lock;
    let (end, shown) = match (until_ms, for_ms.unwrap_or_default()) {
        (Some(date), _) => (LockEnd::AtMs(date), format!("until {}", time::local(date))),
        (None, ms) => (
            LockEnd::AfterMs(ms),
            format!("for {}", rough_span(Duration::from_millis(ms))),
        ),
    };
    context.client.lock_snapshot(&of.directory, &of.name, end).await?;
    context.say(&text::printable(&format!("locked {of} {shown}")));
    Ok(())
}

pub(crate) async fn list(context: &Context, list: SnapshotList) -> Result<(), Failure> {
    let found = context.client.snapshot_details(list.path.as_ref()).await?;
    let records: Vec<_> = found.iter().map(snapshot_json).collect::<Result<_, _>>()?;
    let all = Named("snapshots", &records);
    print(list.printing.output, &all, &records, || {
        table(&found, list.printing.bytes)
    })
}

fn table(snapshots: &[SnapshotDetails], exact: bool) -> Table {
    let name = |info: &SnapshotInfo| format!("{}@{}", info.directory, info.name);
    let mut columns = Columns::of(snapshots)
        .words("created", |one| Moment(one.info.created_ms))
        .numbers("files", |one| one.info.files)
        .sizes("size", exact, |one| one.info.bytes);
    // Scripts for earlier releases expect the name in the next column.
    if snapshots
        .iter()
        .any(|one| one.expires_ms.or(one.locked_until_ms).is_some())
    {
        columns = columns
            .words("expires", |one| or_dash(one.expires_ms.map(Moment)))
            .words("locked until", |one| or_dash(one.locked_until_ms.map(Moment)));
    }
    columns
        .words("snapshot", |one| text::printable(&name(&one.info)).into_owned())
        .table()
}

pub(crate) async fn diff(context: &Context, diff: SnapshotDiff) -> Result<(), Failure> {
    let older = snapshot_path(&diff.from.directory, &diff.from.name)?;
    let newer = match &diff.to {
        None | Some(SnapshotState::Now) => diff.from.directory.clone(),
        Some(SnapshotState::Then(to)) => snapshot_path(&to.directory, &to.name)?,
    };
    let (format, mut output, mut records) = (diff.printing.output, Output::stdout(), Vec::new());
    let show = |difference: Difference| {
        let (change, sign) = match difference.change {
            Change::Added => ("added", '+'),
            Change::Removed => ("removed", '-'),
            _ => ("changed", 'M'),
        };
        let (kind, path) = (kind_name(&difference.entry.kind), format!("/{}", difference.name));
        let record = object()
            .with("change", change)
            .with("kind", kind)
            .with("path", path.clone());
        match format {
            Format::Json => records.push(record),
            Format::Jsonl => output.object(format, &record)?,
            Format::Table => output.line(&format!("{sign} {}", text::printable(&path)))?,
        }
        Ok::<_, Failure>(())
    };
    snapshot::diff(&context.client, &older, &newer, &context.control(), show).await?;
    if format == Format::Json {
        output.object(format, &Named("differences", &records))?;
    }
    output.flush()
}
