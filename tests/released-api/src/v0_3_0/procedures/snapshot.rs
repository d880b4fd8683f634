//! The module `procedures::snapshot`.

use std::fmt::Debug;

use gabion_client::procedures::snapshot::{self, Change, Difference, Restore, RestoreOptions, RestoreReport};
use gabion_client::procedures::transfer::Step;
use gabion_client::procedures::{Control, Outcome};
use gabion_client::terminal::Failure;
use gabion_client::{Client, Entry, Error, FsPath};

calls!(snapshot {
    async fn diff(
        client: &Client,
        older: &FsPath,
        newer: &FsPath,
        control: &Control,
        each: impl FnMut(Difference) -> Result<(), Failure> + Send,
    ) -> Result<(), Failure>;
    async fn plan_restore(
        client: &Client,
        directory: &FsPath,
        name: &str,
        options: &RestoreOptions,
    ) -> Result<Restore, Error>;
});

variants!(Change {
    Added,
    Removed,
    Modified
});

fields!(Difference {
    change: Change,
    name: String,
    entry: Entry
});

calls!(Restore {
    async fn preview(
        this: &Restore,
        control: &Control,
        each: impl FnMut(&Step) -> Result<(), Failure> + Send,
    ) -> Result<(), Failure>;
    async fn apply(this: Restore, control: &Control) -> Result<RestoreReport, Error>;
});

options!(RestoreOptions { to: Option<FsPath>, delete: bool });

fields!(RestoreReport {
    outcome: Outcome,
    files: u64,
    directories: u64,
    trashed: u64
});

implements!([Clone + Debug + Send + Sync + Unpin] for Difference);
implements!([Copy + Debug + Eq + Send + Sync + Unpin] for Change);
implements!([Debug + Default + Send + Sync + Unpin] for RestoreReport);
implements!([Debug + Send + Sync + Unpin] for Restore);
