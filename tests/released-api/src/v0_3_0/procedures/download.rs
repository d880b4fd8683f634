//! The module `procedures::download`.

use std::fmt::Debug;
use std::path::Path;

use gabion_client::procedures::Control;
use gabion_client::procedures::download::{self, Source};
use gabion_client::procedures::transfer::{Options, Transfer};
use gabion_client::{Client, Error, FsPath};

calls!(download {
    async fn plan(
        client: &Client,
        sources: &[Source],
        target: &Path,
        options: &Options,
        control: &Control,
    ) -> Result<Transfer, Error>;
});

fields!(Source {
    path: FsPath,
    contents_only: bool
});

implements!([Clone + Debug + Eq + Send + Sync + Unpin] for Source);

implements!([From<FsPath>] for Source);
