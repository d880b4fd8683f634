//! Two clients replace the same files in a versioned directory, while an operator lists the versions and tries to delete locked ones.
//!
//! Invariants: each acknowledged upload leaves exactly one version, and no upload leaves two. An id always returns the same bytes.
//! A paged listing returns each version that has existed throughout, once and in order. A retention outlasts any jump of a clock.

use std::collections::BTreeSet;
use std::time::Duration;

use gabion_client::versions::{Governance, Retention, RetentionMode, VersionChange, VersionId};
use gabion_client::{AttributeFilter, ChangeOptions, Client, Error, ErrorCode, FsPath, Ino, KeyQuery, Role};
use gabion_simulated_kernel::Host;
use parking_lot::Mutex;

use crate::workload::{below, is_accepted, next_number, one_in, pause, put};
use crate::{cluster, trace};

const KEYS: [&str; 2] = ["a", "a b"];

/// The directory and the content of each acknowledged upload.
static UPLOADS: Mutex<Vec<(FsPath, Vec<u8>)>> = Mutex::new(Vec::new());
/// The path, the id and the content of each version that has been read.
static SEEN: Mutex<Vec<(FsPath, VersionId, Vec<u8>)>> = Mutex::new(Vec::new());

pub(crate) async fn round(client: &Client, directory: FsPath) -> Result<(), Error> {
    let mut settings = ChangeOptions::from(VersionChange::Enable);
    settings.attributes.changes.push(VersionChange::ObjectLock(None).into());
    client.at(Ino::ROOT).update(&directory, settings).await?;
    let other = cluster::connect(cluster::client_config(Role::Operator, &Host::current().to_string())).await;
    for _ in 0..3 {
        tokio::try_join!(
            Box::pin(write(client, &directory)),
            Box::pin(write(&other, &directory)),
            Box::pin(verify(client, &directory))
        )?;
    }
    Box::pin(outlast_retention(client, &below(&directory, "locked"))).await
}

pub(crate) async fn check(client: &Client) -> Result<(), Error> {
    let directories: BTreeSet<_> = UPLOADS.lock().iter().map(|(directory, _)| directory.clone()).collect();
    for directory in directories {
        verify(client, &directory).await?;
    }
    let seen = std::mem::take(&mut *SEEN.lock());
    for (file, id, content) in seen {
        assert_eq!(
            read(client, &file, id).await?,
            content,
            "version {id} of {file} has changed"
        );
    }
    Ok(())
}

async fn write(client: &Client, directory: &FsPath) -> Result<(), Error> {
    let file = below(directory, KEYS[fastrand::usize(..KEYS.len())]);
    let content = next_number().to_string().into_bytes();
    put(client, &file, &content).await?;
    UPLOADS.lock().push((directory.clone(), content));
    if one_in(3) {
        let (names, options) = (client.at(Ino::ROOT), ChangeOptions::default);
        let marker = names
            .add_delete_marker(&file, options())
            .await?
            .version_info()
            .expect("a marker is a version");
        pause(100).await;
        names
            .delete_version(&file, marker.id(), Governance::Respect, options())
            .await?;
    }
    pause(500).await;
    Ok(())
}

async fn read(client: &Client, file: &FsPath, id: VersionId) -> Result<Vec<u8>, Error> {
    let (reader, found) = client
        .at(Ino::ROOT)
        .open_version(file, id, AttributeFilter::None)
        .await?;
    Ok(reader.read_at(0, found.entry.length).await?.to_vec())
}

/// Lists and reads all versions, and checks that the uploads that were acknowledged before are among them.
async fn verify(client: &Client, directory: &FsPath) -> Result<(), Error> {
    let (uploads, mut contents) = (UPLOADS.lock().clone(), BTreeSet::new());
    let mut query = KeyQuery {
        prefix: KEYS[0].to_owned(),
        limit: fastrand::u32(1..4),
        ..KeyQuery::default()
    };
    loop {
        let page = client.list_versions(directory, query.clone()).await?;
        for listed in page.versions {
            let previous = query.after.replace(listed.position());
            assert!(previous < query.after, "the versions in {directory} are out of order");
            let version = listed
                .metadata
                .and_then(|file| file.version_info())
                .expect("each file is a version");
            if !version.is_marker {
                let file = below(directory, &listed.key);
                let content = read(client, &file, version.id()).await?;
                assert!(
                    contents.insert(content.clone()),
                    "an upload to {file} has left two versions"
                );
                SEEN.lock().push((file, version.id(), content));
            }
        }
        if page.next.is_none() {
            break;
        }
    }
    let is_lost = |(of, content): &(FsPath, Vec<u8>)| of == directory && !contents.contains(content);
    assert!(
        !uploads.iter().any(is_lost),
        "an upload to {directory} has left no version"
    );
    Ok(())
}

/// Locks a version for a few seconds, and keeps trying to delete it.
async fn outlast_retention(client: &Client, file: &FsPath) -> Result<(), Error> {
    let names = client.at(Ino::ROOT);
    let created = names
        .create_empty(file, gabion_client::CreateOptions::default(), ChangeOptions::default())
        .await?;
    let version = created.version_info().expect("the file is a version");
    let (mode, until_ms, began) = (
        RetentionMode::Compliance,
        version.created_ms + 8000,
        gabion_simulated_kernel::now(),
    );
    let lock = VersionChange::Retention {
        retention: Some(Retention { mode, until_ms }),
        bypass_governance: false,
    };
    let locked = match names.update(file, lock.into()).await {
        // The leader's clock has passed the date already.
        Err(error) if error.code() == ErrorCode::InvalidArgument => return Ok(()),
        locked => locked?,
    };
    let period = Duration::from_millis(until_ms.abs_diff(locked.changed_ms));
    for _ in 0..26 {
        pause(1500).await;
        let deleted = names
            .delete_version(file, version.id(), Governance::Bypass, ChangeOptions::default())
            .await;
        if is_accepted(deleted, ErrorCode::Retained)? {
            let elapsed = gabion_simulated_kernel::now() - began;
            assert!(
                elapsed >= period,
                "{file} was retained for {elapsed:?} instead of {period:?}"
            );
            trace::count("operators: a retention has expired");
            break;
        }
    }
    Ok(())
}
