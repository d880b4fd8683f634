//! Downloads files and trees. Each file is verified before it gets its name.

use std::path::Path;

use super::Control;
use super::transfer::sources::{Sources, Taking};
use super::transfer::{Transfer, context};
use super::tree::jobs::Jobs;
use super::tree::listing::{Listing, Selection};
use super::tree::place::Place;
use crate::options::options;
use crate::{Client, CreateOptions, Error, ErrorCode, FsPath};

options! {
    /// Options for a download.
    Options {
        /// Download directories and their contents.
        recursive: bool,
        /// Replace existing local files and symlinks.
        replace: bool,
        /// Preserve mode, owner, group, times and `user.*` extended attributes.
        preserve: bool,
        /// Keep the data that an interrupted download of the same files has written.
        resume: bool,
        /// Flush each file to the local disk before it gets its name.
        sync: bool,
        /// Which entries are downloaded.
        selection: Selection,
        /// The number of files to download concurrently. The default is 64 small files or 8 large ones.
        jobs: Option<u8>,
    }
}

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
    let must_be_directory = target.as_os_str().as_encoded_bytes().ends_with(b"/") || sources.len() > 1;
    let taking = Taking {
        is_recursive: options.recursive,
        preserves: options.preserve,
        has_one_source: sources.len() == 1,
        dash_is_stdin: false,
        selection: options.selection.clone(),
    };
    let mut all = Sources::new(Place::Local(target.to_owned()), is_directory, must_be_directory, taking)?;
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
    Ok(Transfer {
        client: client.clone(),
        options: context::Options {
            create: CreateOptions::default().replace(options.replace),
            sync: options.sync,
            is_resumed: options.resume,
            ..context::Options::new(all.target, Jobs::new(options.jobs))
        },
        plan: all.plan,
    })
}

async fn add(client: &Client, all: &mut Sources, source: &Source) -> Result<(), Error> {
    let place = Place::Cluster(source.path.clone());
    let (_, entry) = client.resolve(&source.path).await?;
    let listing = if entry.is_directory() {
        all.require_recursive(&place)?;
        Listing::remote(client, &source.path, &all.taking.selection).await?
    } else {
        Listing::single(entry.into())
    };
    all.add(place, source.path.name().filter(|_| !source.contents_only), listing)
}
