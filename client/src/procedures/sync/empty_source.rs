//! Recognises a source that is probably a new, wrong or unmounted disk, before `sync --delete` empties the target.

use crate::procedures::tree::listing::Listing;

/// Names that file systems, storage servers and desktops create on a disk that nobody has stored a file on.
const SYSTEM_NAMES: &[&str] = &[
    // Linux
    "lost+found",
    "aquota.user",
    "aquota.group",
    "quota.user",
    "quota.group",
    ".Trash",
    ".directory",
    // Snapshots and recycle bins of file systems and storage servers
    ".snapshot",
    ".snapshots",
    "~snapshot",
    "#snapshot",
    ".zfs",
    "#recycle",
    "@Recycle",
    ".recycle",
    "@eaDir",
    // macOS
    ".DS_Store",
    ".DocumentRevisions-V100",
    ".Spotlight-V100",
    ".TemporaryItems",
    ".Trashes",
    ".VolumeIcon.icns",
    ".apdisk",
    ".fseventsd",
    ".metadata_never_index",
    // Windows
    "$RECYCLE.BIN",
    "RECYCLER",
    "System Volume Information",
    "desktop.ini",
    "Thumbs.db",
    // Placeholders that keep an empty directory in a repository or an image
    ".keep",
    ".gitkeep",
];

/// Beginnings of such names: the trash of one user, and the attributes that macOS stores beside a file.
const SYSTEM_PREFIXES: &[&str] = &[".Trash-", "._"];

/// Whether `path`, which is relative to a tree, is a system entry or is inside one.
fn is_system(path: &str) -> bool {
    path.split('/').any(|name| {
        SYSTEM_NAMES.iter().any(|system| name.eq_ignore_ascii_case(system))
            || SYSTEM_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    })
}

/// Whether `source` has none of the user's files, and making `target` like it would remove all of them there.
///
/// Directories alone do not make a source: they may be the mount points of disks that are missing. Pipes, devices and
/// excluded names do not count either.
pub(crate) fn would_empty(source: &Listing, target: &Listing) -> bool {
    let own = source.nodes.iter();
    let mut own = own.filter(|(name, _)| !name.is_empty() && !is_system(name)).peekable();
    let has_entries = own.peek().is_some();
    // An entry that cannot be listed may be a file. Its failure is reported, and prevents all removals.
    if own.any(|(_, node)| !node.is_directory()) || source.failures.iter().any(|(name, _)| !is_system(name)) {
        return false;
    }
    target.nodes.iter().any(|(name, node)| {
        let kept = source.nodes.get(name);
        let is_removed = kept.is_none_or(|kept| kept.is_directory() != node.is_directory());
        is_removed && !(has_entries && (node.is_directory() || is_system(name)))
    })
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::master::EntryKind;

    use super::*;
    use crate::procedures::tree::listing::Node;

    /// Names that end in a slash are directories.
    fn tree(names: &[&str]) -> Listing {
        let mut listing = Listing::single(Node::of(EntryKind::Directory));
        for name in names {
            let (name, kind) = name
                .strip_suffix('/')
                .map_or((*name, EntryKind::File), |name| (name, EntryKind::Directory));
            listing.nodes.insert(name.to_owned(), Node::of(kind));
        }
        listing
    }

    #[test]
    fn only_files_of_the_user_make_a_source() {
        let photos = &["2026/", "2026/a.jpg"][..];
        for (source, target, is_refused) in [
            (&[][..], photos, true),
            (&["lost+found/", "lost+found/#12"], photos, true),
            (&[".Trash-1000/", ".Trash-1000/a.jpg", "._.Trashes"], photos, true),
            (&["$Recycle.Bin/", "2026/", "2026/.DS_Store"], photos, true),
            (&["2026/", "2026/a.jpg/"], photos, true),
            (&["lost+found/"], &["empty/"], true),
            (&["lost+found/", "b.jpg"], photos, false),
            (&[".profile"], photos, false),
            (&["lost+found/"], &["lost+found/"], false),
            (&["a/"], &["a/", "b/", ".DS_Store"], false),
            (&[], &[], false),
        ] {
            let found = would_empty(&tree(source), &tree(target));
            assert_eq!(found, is_refused, "{source:?} to {target:?}");
        }
    }
}
