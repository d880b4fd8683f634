//! Looks at the path of a new file while its upload is being opened, so that the queries add no round trip.

use gabion_client::{AttributeFilter, Client, Error, FsPath, Ino, Metadata, Precondition};

/// The state of a path when a new file was opened for it.
pub(crate) struct Destination {
    /// Holds until another writer changes the path. No precondition can express that for a dangling symlink.
    pub(crate) unchanged: Option<Precondition>,
    pub(crate) may_have_quota: bool,
}

impl Destination {
    pub(crate) async fn inspect(client: &Client, path: &FsPath) -> Result<Self, Error> {
        let (found, may_have_quota) = tokio::join!(entry_at(client, path), may_have_quota(client, path));
        let same_version = |found: Metadata| Precondition::Version(found.version());
        Ok(match found? {
            Some(link) if link.entry.target().is_some() => Self {
                unchanged: file_at(client, path).await?.map(same_version),
                may_have_quota: true,
            },
            found => Self {
                unchanged: Some(found.map_or(Precondition::Absent, same_version)),
                may_have_quota,
            },
        })
    }
}

/// Returns the file to which `path` leads, if there is one.
pub(crate) async fn file_at(client: &Client, path: &FsPath) -> Result<Option<Metadata>, Error> {
    let Some((target, _)) = if_found(client.resolve(path).await)? else {
        return Ok(None);
    };
    Ok(entry_at(client, &target).await?.filter(|found| found.entry.is_file()))
}

async fn entry_at(client: &Client, path: &FsPath) -> Result<Option<Metadata>, Error> {
    if_found(client.at(Ino::ROOT).stat(path, AttributeFilter::None).await)
}

/// Asks for the quotas of the deepest directory that exists above `path`.
async fn may_have_quota(client: &Client, path: &FsPath) -> bool {
    let mut below = path.clone();
    while let Some((directory, _)) = below.parent_and_name() {
        match if_found(client.quota(&directory).await) {
            Ok(Some(report)) => {
                return report
                    .above
                    .iter()
                    .chain([&report.own])
                    .any(|quota| quota.limits.bytes.is_some());
            }
            Ok(None) => below = directory,
            Err(_) => break,
        }
    }
    true
}

fn if_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    }
}
