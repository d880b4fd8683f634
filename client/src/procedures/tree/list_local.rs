//! Lists trees of this machine.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::permissions::STICKY;
use walkdir::{DirEntry, WalkDir};

use super::listing::{Listing, Node, Selection};
use super::local;
use crate::local::acls;
use crate::local::blocking::on_disk_thread;
use crate::{EntryKind, Error, ErrorCode};

/// Why devices, pipes and sockets are skipped.
pub(crate) const NO_FILE: &str = "not a regular file";

impl Listing {
    /// Lists a tree as [`Self::local`] does, on a thread that may block.
    pub(crate) async fn local_in_background(root: &Path, what: &Selection, is_target: bool) -> Result<Self, Error> {
        let (root, what) = (root.to_owned(), what.clone());
        on_disk_thread(move || Self::local(&root, &what, is_target)).await
    }

    /// Lists the local file or tree `root`. If it `is_target` of a transfer, its names need not be valid on the cluster.
    ///
    /// # Errors
    /// [`Error`] if there is nothing at `root`, or neither a file nor a directory.
    pub(crate) fn local(root: &Path, what: &Selection, is_target: bool) -> Result<Self, Error> {
        let found = std::fs::metadata(root).map_err(|error| Error::file("read", root.display(), &error))?;
        if !(found.is_dir() || found.is_file()) {
            return Err(Error::refused(
                ErrorCode::InvalidArgument,
                format!("cannot list {}: it is neither a file nor a directory", root.display()),
                "specify a regular file or a directory",
            ));
        }
        // The root itself may be a symlink, because the user named it.
        let mut listing = Self::single(narrowed(root, &found));
        let mut walk = WalkDir::new(root)
            .min_depth(1)
            .follow_links(what.dereference)
            .into_iter();
        while let Some(next) = walk.next() {
            let (path, is_directory) = match &next {
                Ok(entry) => (entry.path(), entry.file_type().is_dir()),
                // A symlink that leads back stands for a directory; what one that leads nowhere stands for is not known.
                Err(error) => (error.path().unwrap_or(root), error.loop_ancestor().is_some()),
            };
            let inside = path.strip_prefix(root).unwrap_or(path).to_owned();
            let name = inside.to_string_lossy().into_owned();
            let shown = path.display().to_string();
            let bytes = inside.as_os_str().as_encoded_bytes();
            let is_excluded = !name.is_empty() && what.filter.excludes(bytes, is_directory);
            if is_excluded || inside.ends_with(SNAPSHOT_DIRECTORY) {
                if is_directory && next.is_ok() {
                    walk.skip_current_dir();
                }
                if is_excluded {
                    listing.exclude(name, is_directory);
                } else if is_target {
                    listing.skipped.insert(name, "a reserved name");
                } else {
                    listing.failures.push((name, local::reserved(&shown)));
                }
                continue;
            }
            let listed = match next {
                Ok(entry) => local::text(&inside).and_then(|_| node(&entry)),
                Err(error) => Err(failure(error.path().unwrap_or(root), &error)),
            };
            match listed {
                Ok(Some(node)) => drop(listing.nodes.insert(name, node)),
                Ok(None) => {
                    listing.notes.push(format!("skipped {shown}: {NO_FILE}"));
                    listing.skipped.insert(name, NO_FILE);
                }
                Err(failure) => listing.failures.push((name, failure)),
            }
        }
        Ok(listing)
    }
}

fn failure(path: &Path, error: &walkdir::Error) -> Error {
    let cause = error.io_error().map_or(std::io::ErrorKind::Other, std::io::Error::kind);
    Error::file("read", path.display(), &cause.into())
}

/// Returns what was found, or `None` for a device, pipe or socket.
fn node(entry: &DirEntry) -> Result<Option<Node>, Error> {
    let kind = entry.file_type();
    if !(kind.is_dir() || kind.is_file() || kind.is_symlink()) {
        return Ok(None);
    }
    let found = entry.metadata().map_err(|error| failure(entry.path(), &error))?;
    if !kind.is_symlink() {
        return Ok(Some(narrowed(entry.path(), &found)));
    }
    let target = local::link_target(entry.path())?;
    Ok(Some(Node {
        length: target.len() as u64,
        kind: EntryKind::Link { target },
        ..Node::from(&found)
    }))
}

/// Describes the file or directory that was `found` at `path`.
fn narrowed(path: &Path, found: &std::fs::Metadata) -> Node {
    let sticky = if found.is_dir() { found.mode() & STICKY } else { 0 };
    Node {
        mode: acls::narrowed_mode_at(path, local::mode_of(found) | sticky),
        ..Node::from(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEP: bool = false;
    const FOLLOW: bool = true;

    fn list(root: &Path, dereference: bool) -> Result<Listing, Error> {
        let what = Selection {
            dereference,
            ..Selection::default()
        };
        Listing::local(root, &what, false)
    }

    #[test]
    fn local_trees_are_listed_without_what_only_looks_like_a_file() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("sub")).unwrap();
        std::fs::write(root.path().join("sub/a"), "1").unwrap();
        std::os::unix::fs::symlink("sub", root.path().join("link")).unwrap();
        rustix::fs::mknodat(
            rustix::fs::CWD,
            root.path().join("pipe"),
            rustix::fs::FileType::Fifo,
            rustix::fs::Mode::RUSR,
            0,
        )
        .unwrap();
        let tree = list(root.path(), KEEP).unwrap();
        assert_eq!(tree.nodes.keys().collect::<Vec<_>>(), ["", "link", "sub", "sub/a"]);
        let link = EntryKind::Link {
            target: "sub".to_owned(),
        };
        assert_eq!((&tree.nodes["link"].kind, tree.nodes["link"].length), (&link, 3));
        assert_eq!(tree.skipped.keys().collect::<Vec<_>>(), ["pipe"]);
        let followed = list(root.path(), FOLLOW).unwrap();
        assert_eq!(
            followed.nodes.keys().collect::<Vec<_>>(),
            ["", "link", "link/a", "sub", "sub/a"]
        );
        assert!(tree.failures.is_empty());
        let named = list(&root.path().join("link"), KEEP).unwrap();
        assert_eq!(named.nodes.keys().collect::<Vec<_>>(), ["", "a"]);
        std::os::unix::fs::symlink("sub/a", root.path().join("file")).unwrap();
        let single = list(&root.path().join("file"), KEEP).unwrap();
        let found: Vec<_> = single.nodes.into_iter().map(|(name, node)| (name, node.kind)).collect();
        assert_eq!(found, [(String::new(), EntryKind::File)]);
        assert_eq!(list(Path::new("/absent"), KEEP).unwrap_err().exit_code(), 3);
        assert_eq!(list(Path::new("/dev/null"), KEEP).unwrap_err().exit_code(), 2);
    }
}
