//! Lists trees of this machine, with two system calls for each entry that has no extended attributes.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::permissions::STICKY;
use walkdir::{FileType, WalkDir};

use super::details::{Details, Keep};
use super::listing::{Listing, Node, Selection};
use super::metadata::{FileMetadata, Namespaces};
use super::{local, names};
use crate::local::acls;
use crate::local::blocking::on_disk_thread;
use crate::local::user_names::UserNames;
use crate::{EntryKind, Error, ErrorCode, name_encoding};

/// Why devices, pipes and sockets are skipped.
pub(crate) const NO_FILE: &str = "not a regular file";

/// The most descriptors that a walk holds. By default, it would hold one or two for each level of the tree.
const OPEN_MAX: usize = 16;

impl Listing {
    /// Lists a tree as [`Self::local`] does, on a thread that may block.
    pub(crate) async fn local_in_background(
        root: &Path,
        (what, keep): (&Selection, Keep),
        is_target: bool,
    ) -> Result<Self, Error> {
        let (root, what) = (root.to_owned(), what.clone());
        on_disk_thread(move || Self::local(&root, &what, &Reader::new(keep), is_target)).await
    }

    /// Lists the local file or tree `root`. If it `is_target` of a transfer, its names need not be valid on the cluster.
    ///
    /// # Errors
    /// [`Error`] if there is nothing at `root`, or neither a file nor a directory.
    pub(crate) fn local(root: &Path, what: &Selection, reader: &Reader, is_target: bool) -> Result<Self, Error> {
        // The root itself may be a symlink, because the user named it.
        let found = std::fs::metadata(root).map_err(local::cannot("read", root))?;
        if !(found.is_dir() || found.is_file()) {
            return Err(Error::refused(
                ErrorCode::InvalidArgument,
                format!("cannot list {}: it is neither a file nor a directory", root.display()),
                "specify a regular file or a directory",
            ));
        }
        let (mut listing, is_exact) = (Self::default(), reader.keep == Keep::Everything);
        let top = reader.node(root, &found, &mut listing.losses)?;
        listing.nodes.insert(String::new(), top);
        if found.is_file() {
            return Ok(listing);
        }
        let mut walk = WalkDir::new(root)
            .min_depth(1)
            .max_open(OPEN_MAX)
            .follow_links(what.dereference)
            .into_iter();
        while let Some(next) = walk.next() {
            let is_loop = next.as_ref().is_err_and(|error| error.loop_ancestor().is_some());
            let (path, is_directory) = match &next {
                Ok(entry) => (entry.path(), entry.file_type().is_dir()),
                // A symlink that causes a loop stands for a directory. The kind of a missing target is not known.
                Err(error) => (error.path().unwrap_or(root), is_loop),
            };
            let inside = path.strip_prefix(root).unwrap_or(path);
            let name = match is_exact {
                true => Vec::from_iter(inside.iter().map(|name| names::stored(name).0)).join("/"),
                false => inside.to_string_lossy().into_owned(),
            };
            if is_loop {
                // The walk has just reported this symlink as a directory.
                listing.nodes.remove(&name);
            }
            let bytes = inside.as_os_str().as_encoded_bytes();
            // An entry that exists but cannot be read may be a directory, which `--include '*/' --exclude '*'` keeps.
            let cause = next.as_ref().err().and_then(walkdir::Error::io_error);
            let may_be_directory = cause.is_some_and(|cause| cause.kind() != std::io::ErrorKind::NotFound);
            let is_excluded = !name.is_empty()
                && what.filter.excludes(bytes, is_directory)
                && (!may_be_directory || what.filter.excludes(bytes, true));
            if is_excluded || !is_exact && inside.ends_with(SNAPSHOT_DIRECTORY) {
                if is_directory && next.is_ok() {
                    walk.skip_current_dir();
                }
                if is_excluded {
                    listing.exclude(name, is_directory);
                } else if is_target {
                    listing.skipped.insert(name, "a reserved name");
                } else {
                    listing.failures.push((name, local::reserved(&path.display())));
                }
                continue;
            }
            let is_ordinary = |kind: FileType| kind.is_dir() || kind.is_file() || kind.is_symlink();
            let metadata = || match what.dereference {
                true => path.metadata().map_err(local::cannot("read", path)),
                false => path.symlink_metadata().map_err(local::cannot("read", path)),
            };
            let found = match &next {
                Ok(entry) if !is_exact && !is_ordinary(entry.file_type()) => {
                    listing.notes.push(format!("skipped {}: {NO_FILE}", path.display()));
                    listing.skipped.insert(name, NO_FILE);
                    continue;
                }
                Ok(_) if is_exact => metadata(),
                Ok(_) => local::text(inside).and_then(|_| metadata()),
                Err(error) => Err(failure(path, error)),
            };
            match found.and_then(|found| reader.node(path, &found, &mut listing.losses)) {
                Ok(mut node) => {
                    if let (true, Some(local), Some(details)) = (is_exact, inside.file_name(), &mut node.details) {
                        let (stored, original) = names::stored(local);
                        details.metadata.attributes.extended.extend(original);
                        if *local != *stored {
                            listing.local_names.insert(stored, local.to_owned());
                        }
                    }
                    listing.nodes.insert(name, node);
                }
                Err(failure) => listing.failures.push((name, failure)),
            }
        }
        Ok(listing)
    }
}

fn failure(path: &Path, error: &walkdir::Error) -> Error {
    let cause = match error.io_error() {
        Some(cause) => cause.kind().into(),
        None => std::io::Error::other("this symlink points to its own ancestor, which would cause a loop"),
    };
    Error::file("read", path.display(), &cause)
}

/// Reads as much of a local entry as a transfer keeps.
#[derive(Debug)]
pub(crate) struct Reader {
    keep: Keep,
    pub(crate) people: UserNames,
    pub(crate) namespaces: Namespaces,
}

impl Reader {
    pub(crate) fn new(keep: Keep) -> Self {
        let (people, namespaces) = match keep {
            Keep::Content => (UserNames::default(), Namespaces::User),
            Keep::Metadata | Keep::Everything => (UserNames::here(), keep.namespaces(Namespaces::accessible())),
        };
        Self {
            keep,
            people,
            namespaces,
        }
    }

    /// Describes the entry that was `found` at `path`. Attributes that cannot be read or stored are described in `losses`.
    pub(crate) fn node(&self, path: &Path, found: &std::fs::Metadata, losses: &mut Vec<String>) -> Result<Node, Error> {
        let mut node = Node::from(found);
        if found.is_symlink() {
            let target = self.link_target(path)?;
            (node.length, node.kind) = (target.len() as u64, EntryKind::Link { target });
        }
        if self.keep != Keep::Content {
            let metadata = FileMetadata::of_local(path, found, (&self.people, self.namespaces), losses)?;
            node.mode = metadata.mode;
            node.details = Some(Box::new(Details::of_local(found, metadata, self.keep, self.namespaces)));
        } else if !found.is_symlink() {
            let sticky = if found.is_dir() { found.mode() & STICKY } else { 0 };
            node.mode = acls::narrowed_mode_at(path, node.mode | sticky);
        }
        Ok(node)
    }

    /// Returns the target of the symlink `path`, as the cluster stores it.
    fn link_target(&self, path: &Path) -> Result<String, Error> {
        let target = std::fs::read_link(path).map_err(local::cannot("read", path))?;
        let (stored, why) = match self.keep {
            Keep::Everything => (
                name_encoding::encode(target.as_os_str()),
                "has the reserved character U+FDD0",
            ),
            Keep::Content | Keep::Metadata => (target.to_str().map(Into::into), "is not valid UTF-8"),
        };
        stored.map(String::from).ok_or_else(|| {
            let path = path.display();
            let message = format!("cannot store the symlink {path} on the cluster: its target {target:?} {why}");
            Error::refused(
                ErrorCode::InvalidPath,
                message,
                "rename the target, then recreate the symlink",
            )
        })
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
        Listing::local(root, &what, &Reader::new(Keep::Content), false)
    }

    #[test]
    fn a_symlink_that_causes_a_loop_is_a_failure_and_no_directory() {
        let root = tempfile::tempdir().unwrap();
        // The walk has closed the top of this tree when it meets the symlink.
        let deep = "d/".repeat(2 * OPEN_MAX);
        std::fs::create_dir_all(root.path().join(&deep)).unwrap();
        std::os::unix::fs::symlink(root.path(), root.path().join(&deep).join("up")).unwrap();
        let tree = list(root.path(), FOLLOW).unwrap();
        assert_eq!((tree.nodes.len(), tree.failures.len()), (2 * OPEN_MAX + 1, 1));
        let (name, failure) = &tree.failures[0];
        assert_eq!(*name, format!("{deep}up"));
        assert!(failure.to_string().contains("would cause a loop"), "{failure}");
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
