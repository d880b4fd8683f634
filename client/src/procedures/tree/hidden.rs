//! Finds the local entries whose counterparts a confined key cannot see. They may well exist, so they must not count as missing.

use std::collections::{BTreeMap, HashSet};

use gabion_protocol::access::Reach;
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::messages::master::Computed;

use super::listing::Listing;
use crate::{AttributeFilter, Client, Error, ErrorCode, FsPath, Ino, Rights};

/// Takes those entries out of the local listing `target` that are in a directory of which `source` may show only a part, and returns
/// their names. `source` was listed at `root`, and `before` are the key's rights before that.
pub(crate) async fn take(
    client: &Client,
    (root, source): (&FsPath, &Listing),
    target: &mut Listing,
    before: Rights,
) -> Result<Vec<String>, Error> {
    // A grant may have changed during the listing.
    let (now, (root, _)) = tokio::try_join!(client.rights(), client.resolve(root))?;
    let rights = [before, now.rights];
    let is_inside = |path: &str| rights.iter().all(|rights| rights.reach(path) == Reach::Inside);
    if is_inside("/") {
        return Ok(Vec::new());
    }
    let partial = source
        .nodes
        .iter()
        .filter(|(name, node)| node.is_directory() && (!is_inside(&live_path(&root, name)) || node.is_bare));
    let mut partial = HashSet::<&str>::from_iter(partial.map(|(name, _)| name.as_str()));
    if root.name() == Some(SNAPSHOT_DIRECTORY) && lacks_lost_names(client, &root).await? {
        partial.insert("");
    }
    let is_hidden = |name: &str| {
        let parent = name.rsplit_once('/').map_or("", |(parent, _)| parent);
        partial.contains(parent) && !source.nodes.contains_key(name)
    };
    let mut hidden = Vec::new();
    let mut visible = BTreeMap::new();
    for (name, node) in std::mem::take(&mut target.nodes) {
        if is_hidden(&name) {
            hidden.push(name);
        } else if !name.match_indices('/').any(|(end, _)| is_hidden(&name[..end])) {
            visible.insert(name, node);
        }
    }
    target.nodes = visible;
    Ok(hidden)
}

/// Returns whether a grant that the key has lost may have shown more names in `directory`.
async fn lacks_lost_names(client: &Client, directory: &FsPath) -> Result<bool, Error> {
    let (names, filter) = (client.at(Ino::ROOT), AttributeFilter::None.and(Computed::Complete));
    match names.list(directory, None, 1, filter).await {
        Err(error) if error.code() == ErrorCode::WrongRole => Ok(true),
        listed => listed.map(|_| false),
    }
}

/// Returns the path of `name` below `root`, as grants spell it. A grant also covers its directory in the snapshots above it.
fn live_path(root: &FsPath, name: &str) -> String {
    let mut names = root
        .as_str()
        .split('/')
        .chain(name.split('/'))
        .filter(|name| !name.is_empty());
    let mut live = Vec::new();
    while let Some(name) = names.next() {
        match name {
            SNAPSHOT_DIRECTORY => _ = names.next(),
            name => live.push(name),
        }
    }
    format!("/{}", live.join("/"))
}
