//! Downloads files and trees. Each file is verified before it gets its name.

use std::path::Path;

use super::Control;
use super::compare::hashes::Hashes;
use super::transfer::sources::Sources;
use super::transfer::{Options, Transfer};
use super::tree::details::Keep;
use super::tree::listing::{Listing, Node};
use super::tree::lookup;
use super::tree::place::Place;
use super::tree::remote_root::RemoteRoot;
use crate::{Client, Error, ErrorCode, FsPath};

/// A file or directory to download. Convert a path into it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Source {
    /// Its path on the cluster.
    pub path: FsPath,
    /// Whether the directory's entries go directly into the target, and not into a subdirectory with its name.
    pub contents_only: bool,
}

impl From<FsPath> for Source {
    fn from(path: FsPath) -> Self {
        let contents_only = false;
        Self { path, contents_only }
    }
}

/// Plans to download `sources` to `target`. As with `cp`, each source keeps its own name if `target` is a directory or
/// ends in a slash. If `target` is a pipe or a device, the data is written to it.
///
/// # Errors
/// [`ErrorCode::NotDirectory`] if `target` is a file but must be a directory, or the error of accessing it. Errors of
/// single sources are part of the plan.
pub async fn plan(
    client: &Client,
    sources: &[Source],
    target: &Path,
    options: &Options,
    control: &Control,
) -> Result<Transfer, Error> {
    let is_directory = match std::fs::metadata(target) {
        Ok(found) => Some(found.is_dir()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => return Err(Error::file("write to", target.display(), &error)),
    };
    let mut options = options.clone();
    options.into_directory |= target.as_os_str().as_encoded_bytes().ends_with(b"/");
    let mut all = Sources::new(Place::Local(target.to_owned()), is_directory, sources.len(), options)?;
    for source in sources {
        match control.until_cancelled(add(client, &mut all, source)).await {
            Ok(()) => {}
            Err(error) if error.code() == ErrorCode::Interrupted => return Err(error),
            Err(error) => all.plan.failures.push((source.path.to_string(), error)),
        }
        if all.plan.failures.last().is_some_and(|(_, error)| error.concerns_all()) {
            break;
        }
    }
    all.plan.notes.iter().for_each(|note| control.note(note));
    let remote_root = RemoteRoot::default();
    let resumes = all.options.resume;
    let transfer = Transfer::new(client, all.options, all.target, remote_root, all.plan);
    Ok(match resumes {
        true => transfer.with_hashes(Hashes::load(client, target).await),
        false => transfer,
    })
}

async fn add(client: &Client, all: &mut Sources, source: &Source) -> Result<(), Error> {
    let place = Place::Cluster(source.path.clone());
    let keep = Keep::of(all.options.preserve, false);
    let (path, found) = lookup::follow(client, &source.path, keep).await?;
    let listing = if found.entry.is_directory() {
        all.require_recursive(&place)?;
        Listing::remote(client, &path, (&all.options.selection, keep), false).await?
    } else {
        Listing::single(Node::of_remote(found, keep))
    };
    all.add(place, source.path.name().filter(|_| !source.contents_only), listing)
}
