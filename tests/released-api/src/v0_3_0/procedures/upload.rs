//! The module `procedures::upload`.

use std::path::PathBuf;

use gabion_client::procedures::transfer::{Options, Transfer};
use gabion_client::procedures::{Control, upload};
use gabion_client::{Client, Error, FsPath};

calls!(upload {
    async fn plan(
        client: &Client,
        sources: &[PathBuf],
        target: &FsPath,
        options: &Options,
        control: &Control,
    ) -> Result<Transfer, Error>;
});
