//! `gabion snapshot`: creates, lists, compares, restores and removes snapshots.

use gabion_client::terminal::{Columns, Failure, Table, Tally, text};
use gabion_client::{SnapshotInfo, snapshot_path};
use gabion_protocol::ErrorCode;
use serde::Serialize;

use crate::args::{SnapshotCreate, SnapshotList, SnapshotRemove};
use crate::context::Context;
use crate::each::{each, finish};
use crate::print::Named;
use crate::tree::print;

mod differences;
mod restore;
mod same_content;

pub(crate) use differences::diff;
pub(crate) use restore::restore;

/// A snapshot, as JSON. Fields are renamed only with a new schema number.
#[derive(Debug, Serialize)]
struct Record {
    directory: String,
    name: String,
    created: String,
    files: u64,
    directories: u64,
    bytes: u64,
    /// The path at which it can be read.
    path: String,
}

impl Record {
    fn new(info: &SnapshotInfo) -> Result<Self, Failure> {
        Ok(Self {
            directory: info.directory.to_string(),
            name: info.name.clone(),
            created: text::rfc3339(info.created_ms),
            files: info.files,
            directories: info.directories,
            bytes: info.bytes,
            path: snapshot_path(&info.directory, &info.name)?.to_string(),
        })
    }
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
    let mut tally = Tally::default();
    each(&remove.snapshots, &mut tally, async |of| {
        Ok(context.client.remove_snapshot(&of.directory, &of.name).await?)
    })
    .await;
    finish(tally, "snapshot", "removed")
}

pub(crate) async fn list(context: &Context, list: SnapshotList) -> Result<(), Failure> {
    let found = context.client.snapshots(list.path.as_ref()).await?;
    let records: Vec<Record> = found.iter().map(Record::new).collect::<Result<_, _>>()?;
    let all = Named("snapshots", &records);
    print(list.printing.output, &all, &records, || {
        table(&records, list.printing.bytes)
    })
}

fn table(records: &[Record], exact: bool) -> Table {
    let name = |record: &Record| format!("{}@{}", record.directory, record.name);
    Columns::of(records)
        .words("created", |record| &record.created)
        .numbers("files", |record| record.files)
        .sizes("size", exact, |record| record.bytes)
        .words("snapshot", |record| text::printable(&name(record)).into_owned())
        .table()
}
