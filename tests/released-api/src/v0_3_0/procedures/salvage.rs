//! The module `procedures::salvage`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use gabion_client::procedures::salvage::{self, ByteRange, Note, Options, Report, Salvage, SalvagedFile};
use gabion_client::procedures::{Control, Outcome};
use gabion_client::terminal::Failure;
use gabion_client::{Client, Error, FsPath, Ino};
use serde::Serialize;

calls!(salvage {
    async fn plan(client: &Client, to: &FsPath, options: &Options) -> Result<Salvage, Error>;
    async fn count_lost_stripes(client: &Client, options: &Options, control: &Control) -> Result<u64, Error>;
});

options!(Options { force: bool, without: Vec<String>, memory_bytes: Option<u64> });

calls!(Salvage {
    async fn preview(
        this: &Salvage,
        control: &Control,
        each: impl FnMut(SalvagedFile) -> Result<(), Failure> + Send,
    ) -> Result<Report, Failure>;
    async fn apply(
        this: Salvage,
        control: &Control,
        each: impl FnMut(SalvagedFile) -> Result<(), Failure> + Send,
    ) -> Result<Report, Failure>;
});

variants!(Note {
    Extra,
    Incomplete,
    Damaged,
    Quarantined,
    Gaps,
    Guessed,
    Edited,
    Appended,
    FromBackup,
    EndUnknown,
    ReplicasDiffer,
    Superseded,
});
calls!(Note {
    fn word(this: Note) -> &'static str;
    fn meaning(this: Note) -> &'static str;
});

whole!(ByteRange {
    offset: u64,
    length: u64
});

fields!(Report {
    outcome: Outcome,
    stopped_early: bool,
    applied: bool,
    files: u64,
    complete_files: u64,
    unnamed_files: u64,
    chunks: u64,
    bytes: u64,
    stripes: u64,
    notes: BTreeMap<Note, u64>,
    unreadable_files: u64,
    waiting_files: u64,
    servers: Vec<String>,
    incomplete_servers: BTreeMap<String, String>,
});

fields!(SalvagedFile {
    path: FsPath,
    inode: Ino,
    original_path: Option<FsPath>,
    length: u64,
    notes: BTreeSet<Note>,
    gaps: Vec<ByteRange>,
    pieces: Vec<ByteRange>,
});

implements!([Clone + Debug + Send + Serialize + Sync + Unpin] for SalvagedFile);
implements!([Copy + Debug + Eq + Send + Serialize + Sync + Unpin] for ByteRange);
implements!([Copy + Debug + Ord + Send + Serialize + Sync + Unpin] for Note);
implements!([Debug + Default + Send + Serialize + Sync + Unpin] for Report);
implements!([Debug + Send + Sync + Unpin] for Salvage);
