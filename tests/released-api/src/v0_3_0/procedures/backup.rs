//! The module `procedures::backup`.

use std::fmt::Debug;
use std::num::NonZeroUsize;
use std::path::Path;

use gabion_client::procedures::Control;
use gabion_client::procedures::backup::{self, Backup};
use gabion_client::{Client, Error, MasterId};

calls!(backup {
    async fn create(
        client: &Client,
        directory: &Path,
        keep: Option<NonZeroUsize>,
        control: &Control,
    ) -> Result<Backup, Error>;
});

fields!(Backup {
    number: u64,
    made_ms: i64,
    master: MasterId,
    index: u64,
    bytes: u64,
    copied_bytes: u64,
    removed_backups: usize,
    cleanup_error: Option<Error>,
});

implements!([Debug + Send + Sync + Unpin] for Backup);
