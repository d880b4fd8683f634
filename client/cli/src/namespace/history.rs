//! `gabion history`: lists the earlier states of a file or directory.

use gabion_client::procedures::history::{self, EarlierState, HistoryEvent, Store};
use gabion_client::procedures::parts::kind_name;
use gabion_client::terminal::{Columns, Failure, Format, print, text, time};
use serde::Serialize;

use crate::args::history::History;
use crate::context::Context;
use crate::print::Named;

#[derive(Serialize)]
struct Record {
    time: time::Moment,
    event: &'static str,
    store: &'static str,
    /// The snapshot, the number in the trash or the version.
    id: String,
    path: String,
    /// Whether it is a state of the inode that has the path now; `None` for what was below a directory.
    same_file: Option<bool>,
    kind: &'static str,
    bytes: u64,
    by: Option<String>,
    command: String,
}

impl Record {
    fn new(state: &EarlierState, command: String) -> Self {
        let (store, id) = match &state.store {
            Store::Snapshot { directory, name } => ("snapshot", format!("{directory}@{name}")),
            Store::Trash(ino) | Store::TrashedDirectory(ino) => ("trash", ino.0.to_string()),
            Store::Version(id) => ("version", id.to_string()),
        };
        Self {
            time: time::Moment(state.time_ms),
            event: match state.event {
                HistoryEvent::Snapshot | HistoryEvent::Scheduled => "snapshot",
                HistoryEvent::Removed => "removed",
                HistoryEvent::Replaced => "replaced",
                HistoryEvent::Renamed => "renamed",
            },
            store,
            id,
            path: state.path.to_string(),
            same_file: state.below.is_empty().then_some(state.is_present_file),
            kind: kind_name(&state.metadata.entry.kind),
            bytes: state.metadata.entry.length,
            by: history::author(state),
            command,
        }
    }
}

pub(crate) async fn run(context: &Context, arguments: History) -> Result<(), Failure> {
    let (path, printing) = (&arguments.path, &arguments.printing);
    let options = history::Options {
        limit: arguments.limit,
        ..history::Options::default()
    };
    let history = history::list(&context.client, path, &options).await?;
    if history.states.is_empty() && !history.is_cut {
        // A mistyped path is an error.
        context.client.stat(path).await?;
        context.say(&format!("{} has no earlier states", text::printable(path.as_str())));
    }
    let records = Vec::from_iter(
        history
            .states
            .iter()
            .map(|state| Record::new(state, history.command(state))),
    );
    let format = if arguments.json { Format::Json } else { printing.output };
    print(format, &Named("states", &records), &records, || {
        Columns::of(&records)
            .words("time", |record| time::local(record.time.0))
            .words("event", |record| record.event)
            .names("by", |record| record.by.as_deref().unwrap_or("-"))
            .sizes("size", printing.bytes, |record| record.bytes)
            .words("file", |record| match record.same_file {
                Some(true) => "this",
                Some(false) => "other",
                None => "-",
            })
            .names("path", |record| &record.path)
            .words("restore with", |record| &record.command)
            .table()
    })?;
    for loss in context.client.trash_losses(path).await? {
        let (entries, directory) = (
            text::count(loss.entries, "entry"),
            text::printable(loss.directory.as_str()),
        );
        context.say(&format!(
            "warning: the trash has given up {entries} from {directory} for lack of space"
        ));
    }
    if history.is_cut {
        context.say("there are older states; use a larger --limit to see them");
    }
    Ok(())
}
