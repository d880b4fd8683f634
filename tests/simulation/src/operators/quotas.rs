//! An operator raises the quota of a directory in steps, and each time more writers compete than fit.
//!
//! Invariants: a quota admits exactly as many entries as it allows, and never more bytes. Its usage equals what was acknowledged,
//! and the reservations of finished or abandoned uploads are released.

use std::time::Duration;

use futures_util::future::try_join_all;
use gabion_client::{Client, Error, ErrorCode, FsPath, QuotaChange, QuotaLimits};
use parking_lot::Mutex;

use crate::workload::{below, is_accepted, next_number, pause, put};
use crate::{run, trace};

const FILE_BYTES: u64 = 1000;
/// Longer than the lease of an upload.
const RELEASE_MAX: Duration = Duration::from_secs(120);

/// The directories that have had a quota.
static DIRECTORIES: Mutex<Vec<FsPath>> = Mutex::new(Vec::new());

pub(super) async fn round(client: &Client, directory: FsPath) -> Result<(), Error> {
    DIRECTORIES.lock().push(directory.clone());
    let (limits_bytes, mut used) = (fastrand::bool(), 0);
    let add = async || {
        let path = below(&directory, next_number());
        let added = match limits_bytes {
            true => put(client, &path, &[1; FILE_BYTES as usize]).await,
            false => client.create_dir(&path).await.map(drop),
        };
        is_accepted(added, ErrorCode::QuotaExceeded).map(u64::from)
    };
    for _ in 0..3 {
        let limit = used + fastrand::u64(1..3);
        let limits = QuotaLimits {
            bytes: limits_bytes.then_some(limit * FILE_BYTES),
            entries: (!limits_bytes).then_some(limit),
        };
        client.set_quota(&directory, QuotaChange::Set(limits)).await?;
        pause(3000).await;
        used += try_join_all([add(), add(), add()]).await?.iter().sum::<u64>();
        // An upload of unknown length reserves more than it needs, which can keep another one out.
        assert!(
            used == limit || (limits_bytes && used < limit),
            "{directory} has admitted {used} with {limits:?}"
        );
        let own = client.quota(&directory).await?.own;
        let bytes = if limits_bytes { used * FILE_BYTES } else { 0 };
        assert_eq!(
            (own.limits, own.entries, own.bytes),
            (limits, used, bytes),
            "{directory} has the wrong usage"
        );
        trace::count("operators: a quota refused a writer");
    }
    if fastrand::bool() {
        client.set_quota(&directory, QuotaChange::Clear).await?;
        assert_eq!(
            add().await?,
            1,
            "the quota of {directory} still applies after its removal"
        );
    }
    Ok(())
}

pub(super) async fn check(client: &Client) -> Result<(), Error> {
    let directories = std::mem::take(&mut *DIRECTORIES.lock());
    for directory in directories {
        run::until(
            &format!("the reservations in {directory} are released"),
            RELEASE_MAX,
            async || {
                let report = client.quota(&directory).await;
                report.is_ok_and(|report| (report.own.reserved_bytes, report.own.reserved_entries) == (0, 0))
            },
        )
        .await;
    }
    Ok(())
}
