//! The module `procedures::sync`.

use std::fmt::Debug;
use std::path::Path;

use gabion_client::procedures::compare::Depth;
use gabion_client::procedures::sync::{self, Direction, Options};
use gabion_client::procedures::transfer::Transfer;
use gabion_client::procedures::{Control, Selection};
use gabion_client::{Client, Error, FsPath};

calls!(sync {
    async fn plan(
        client: &Client,
        direction: Direction,
        local: &Path,
        remote: &FsPath,
        options: &Options,
        control: &Control,
    ) -> Result<Transfer, Error>;
});

all!(Direction { Up, Down });

options!(Options {
    delete: bool,
    allow_empty_source: bool,
    preserve: bool,
    depth: Depth,
    selection: Selection,
    jobs: Option<u8>,
    arguments: Option<(String, String)>,
});

implements!([Copy + Debug + Eq + Send + Sync + Unpin] for Direction);
