//! The module `procedures`, and the types that all procedures share.

mod backup;
mod compare;
mod download;
mod mirror;
mod root_rotation;
mod salvage;
mod snapshot;
mod sync;
mod transfer;
mod upgrade;
mod upload;

use std::fmt::{Debug, Display};
use std::path::PathBuf;

use gabion_client::procedures::{Action, Control, Event, Filter, NextStep, Outcome, Place, Route, Selection};
use gabion_client::terminal::{Failure, Tally};
use gabion_client::{Error, FsPath};
use serde::Serialize;

use crate::spawned;

calls!(Control {
    fn new() -> Control;
    fn on_event(this: &Control, observer: impl Fn(Event<'_>) + Send + Sync + 'static) -> Control;
    fn cancel(this: &Control) -> ();
    fn is_cancelled(this: &Control) -> bool;
    async fn cancelled(this: &Control) -> ();
    fn check(this: &Control) -> Result<(), Error>;
});

calls!(Filter {
    fn exclude(this: Filter, pattern: &str) -> Result<Filter, Error>;
    fn include(this: Filter, pattern: &str) -> Result<Filter, Error>;
    fn exclude_from(this: Filter, content: &[u8]) -> Result<Filter, Error>;
    fn append(this: Filter, later: Filter) -> Filter;
    fn excludes(this: &Filter, name: impl AsRef<[u8]>, is_directory: bool) -> bool;
});

variants!(Action {
    Restart,
    Finish,
    Install,
    ReplaceOwnKey,
    ReplaceKeys,
    Retire,
    CleanUp,
    Done,
    Wait
});

fields!(NextStep {
    action: Action,
    server: Option<String>,
    host: Option<String>,
    command: Option<String>,
    message: String,
    help: Option<String>,
    warning: Option<&'static str>,
});

fields!(Outcome { succeeded: u64, failures: Vec<(String, Error)>, skipped: u64 });
calls!(Outcome {
    fn is_complete(this: &Outcome) -> bool;
    fn into_result(this: Outcome) -> Result<(), Error>;
});

options!(Selection {
    dereference: bool,
    filter: Filter
});

variants!(Place { Local(value: PathBuf), Cluster(value: FsPath) });

fields!(Route {
    source: Place,
    target: Place
});

implements!([Clone + Debug + Default + Eq + Send + Sync + Unpin] for Filter);
implements!([Clone + Debug + Default + Send + Sync + Unpin] for Control, Outcome);
implements!([Clone + Debug + Display + Eq + Send + Sync + Unpin] for Place);
implements!([Clone + Debug + Eq + Send + Sync + Unpin] for Route);
implements!([Clone + Debug + Send + Serialize + Sync + Unpin] for NextStep);
implements!([Copy + Debug + Eq + Send + Serialize + Sync + Unpin] for Action);
implements!([Copy + Debug + Eq + Send + Sync + Unpin] for Event<'static>);

implements!([From<Outcome>] for Tally);

const _: fn(Control) =
    |control| spawned(async move { Control::until_cancelled(&control, async { Ok::<u8, Failure>(0) }).await });

// Programs cannot build most events, because their variants may gain fields.
const _: fn(Event<'_>) -> (u64, u64, &str) = |event| match event {
    Event::PhaseStarted { files, bytes, .. } => (files, bytes, ""),
    Event::PhaseEnded => (0, 0, "ended"),
    Event::FileStarted { id, name, bytes, .. } => (id, bytes, name),
    Event::FileAdvanced { id, bytes, .. } => (id, bytes, ""),
    Event::FileEnded { id, .. } => (id, 0, ""),
    Event::Note(text) | Event::Warning(text) => (0, 0, text),
    _ => (0, 0, ""),
};
