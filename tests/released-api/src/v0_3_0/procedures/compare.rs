//! The module `procedures::compare`.

use std::fmt::{Debug, Display};
use std::path::Path;
use std::time::Duration;

use gabion_client::procedures::compare::{self, Comparison, Counts, Depth, Difference, Finding, Options};
use gabion_client::procedures::{Control, Selection};
use gabion_client::{Client, Error, FsPath};
use serde::Serialize;

calls!(compare {
    async fn trees(
        client: &Client,
        local: &Path,
        remote: &FsPath,
        options: &Options,
        control: &Control,
    ) -> Result<Comparison, Error>;
});

options!(Options { depth: Depth, selection: Selection, jobs: Option<u8> });

variants!(Depth {
    Times,
    Checksums,
    Bytes
});

variants!(Difference {
    OnlyLocal,
    OnlyRemote,
    Kind,
    Target,
    Length,
    Content,
    Checksum
});

fields!(Counts {
    files: u64,
    directories: u64,
    links: u64,
    bytes: u64,
    fetched: u64
});

fields!(Finding {
    name: String,
    difference: Difference,
    description: String
});

fields!(Comparison {
    counts: Counts,
    findings: Vec<Finding>,
    unlisted: Vec<(String, Error)>,
    unread: Vec<(String, Error)>,
    took: Duration,
});
calls!(Comparison {
    fn is_equal(this: &Comparison) -> bool;
});

implements!([Clone + Debug + Eq + Send + Sync + Unpin] for Finding);
implements!([Copy + Debug + Default + Display + Eq + Send + Serialize + Sync + Unpin] for Counts);
implements!([Copy + Debug + Default + Eq + Send + Sync + Unpin] for Depth);
implements!([Copy + Debug + Eq + Send + Sync + Unpin] for Difference);
implements!([Debug + Default + Send + Sync + Unpin] for Comparison);
