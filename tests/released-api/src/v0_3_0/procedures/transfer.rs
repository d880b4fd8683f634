//! The module `procedures::transfer`.

use std::borrow::Cow;
use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

use gabion_client::procedures::transfer::{Act, Options, Report, Step, Transfer, TransferredFile};
use gabion_client::procedures::{Control, Outcome, Route, Selection};
use gabion_client::{Entry, Error, FsPath, Precondition};

options!(Options {
    recursive: bool,
    replace: bool,
    into_directory: bool,
    preserve: bool,
    resume: bool,
    selection: Selection,
    jobs: Option<u8>,
    sync: bool,
    parents: bool,
    dash_is_stdin: bool,
    precondition: Option<Precondition>,
    replicas: Option<u8>,
    chunk_bytes: Option<u64>,
});

calls!(Transfer {
    fn steps(this: &Transfer) -> impl Iterator<Item = &Step>;
    fn unchanged(this: &Transfer) -> u64;
    fn expected_outcome(this: &Transfer) -> Outcome;
    async fn apply(this: Transfer, control: &Control) -> Result<Report, Error>;
});

variants!(Act {
    Clear,
    Make,
    Copy,
    Link,
    Touch,
    Remove
});

fields!(Step { act: Act, name: String, why: Cow<'static, str> });
calls!(Step {
    fn places(this: &Step) -> Result<Route, Error>;
    fn bytes(this: &Step) -> Option<u64>;
    fn link_target(this: &Step) -> Option<&str>;
});

fields!(Report {
    outcome: Outcome,
    files: Vec<TransferredFile>,
    directories: u64,
    links: u64,
    removed: u64,
    warnings: Vec<String>,
    took: Duration,
});

fields!(TransferredFile {
    local: PathBuf,
    remote: FsPath,
    entry: Entry,
    kept_bytes: u64,
    degraded_replicas: Option<(u8, u8)>,
});

implements!([Clone + Debug + Send + Sync + Unpin] for Step, TransferredFile);
implements!([Copy + Debug + Eq + Send + Sync + Unpin] for Act);
implements!([Debug + Default + Send + Sync + Unpin] for Report);
implements!([Debug + Send + Sync + Unpin] for Transfer);
