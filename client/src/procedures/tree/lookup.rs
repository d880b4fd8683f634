//! Looks up paths that may not exist.

use std::collections::{BTreeSet, HashMap};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gabion_protocol::limits::LIST_PAGE_MAX;

use crate::{AttributeFilter, Client, Entry, Error, ErrorCode, FsPath, Ino, Metadata};

/// The number of directories that are read concurrently.
const DIRECTORIES_AT_ONCE: usize = 16;

/// Returns the entry that `path` leads to after following all symlinks, or `None` if there is nothing.
pub async fn find(client: &Client, path: &FsPath) -> Result<Option<Entry>, Error> {
    match client.resolve(path).await {
        Err(error) if error.is_not_found() => Ok(None),
        found => Ok(Some(found?.1)),
    }
}

/// Returns the entry at `path`, which may be a symlink. Returns `None` if there is nothing, or if a parent is a file.
pub async fn find_or_nothing(client: &Client, path: &FsPath) -> Result<Option<Entry>, Error> {
    match client.stat(path).await {
        Err(error) if is_absent(&error) => Ok(None),
        found => found.map(Some),
    }
}

/// Whether `error` means that a path does not exist, or that one of its parents is a file.
#[must_use]
pub fn is_absent(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::NotFound | ErrorCode::NotDirectory)
}

/// Returns the metadata of what `path` leads to, with the extended attribute `name`. Returns `None` if it is gone or hidden from this
/// key, and at feature level 1.
pub(crate) async fn with_attribute(client: &Client, path: &FsPath, name: &str) -> Result<Option<Metadata>, Error> {
    let (names, filter) = (client.at(Ino::ROOT), || AttributeFilter::Named(vec![name.to_owned()]));
    let found = async {
        match names.stat(path, filter()).await? {
            link if link.entry.target().is_some() => names.stat(&client.resolve(path).await?.0, filter()).await,
            found => Ok(found),
        }
    };
    unless_unknown(found.await)
}

/// Does what [`with_attribute`] does for many `paths`, with one request for each page of their directories.
pub(crate) async fn all_with_attribute(
    client: &Client,
    paths: Vec<FsPath>,
    name: &str,
) -> Result<HashMap<FsPath, Metadata>, Error> {
    let mut directories = HashMap::<Option<FsPath>, Vec<FsPath>>::new();
    for path in paths {
        let parent = path.parent_and_name().map(|(parent, _)| parent);
        directories.entry(parent).or_default().push(path);
    }
    let reading = stream::iter(directories).map(|(directory, paths)| in_directory(client, directory, paths, name));
    let found: Vec<_> = reading
        .buffer_unordered(DIRECTORIES_AT_ONCE)
        .boxed()
        .try_collect()
        .await?;
    Ok(found.into_iter().flatten().collect())
}

async fn in_directory(
    client: &Client,
    directory: Option<FsPath>,
    paths: Vec<FsPath>,
    attribute: &str,
) -> Result<Vec<(FsPath, Metadata)>, Error> {
    let mut listed = HashMap::new();
    if let Some(directory) = directory.filter(|_| paths.len() > 1) {
        let wanted = BTreeSet::from_iter(paths.iter().filter_map(|path| path.name().map(str::to_owned)));
        let (names, mut after) = (client.at(Ino::ROOT), None::<String>);
        while after.as_ref() < wanted.last() {
            let filter = AttributeFilter::Named(vec![attribute.to_owned()]);
            let page = names
                .list(&directory, after.as_deref(), LIST_PAGE_MAX as u32, filter)
                .await;
            let Some(page) = unless_unknown(page)? else {
                return Ok(Vec::new());
            };
            after = page.entries.last().map(|last| last.entry.name.clone());
            for found in page.entries {
                if wanted.contains(&found.entry.name) && found.entry.target().is_none() {
                    listed.insert(found.entry.name.clone(), found);
                }
            }
            if !page.more || after.is_none() {
                break;
            }
        }
    }
    let mut all = Vec::new();
    for path in paths {
        let found = match listed.remove(path.name().unwrap_or_default()) {
            Some(found) => Some(found),
            None => with_attribute(client, &path, attribute).await?,
        };
        all.extend(found.map(|found| (path, found)));
    }
    Ok(all)
}

fn unless_unknown<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if is_absent(&error) || error.is_permission_denied() => Ok(None),
        Err(error) if matches!(error.code(), ErrorCode::Protocol | ErrorCode::WrongVersion) => Ok(None),
        found => found.map(Some),
    }
}
