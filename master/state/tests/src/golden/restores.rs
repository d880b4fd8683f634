//! The rows of removed directories, and the restore of an entry inside the trash.

use std::cmp::Reverse;

use super::*;

#[rustfmt::skip]
pub(super) fn all(golden: &mut Golden) {
    let (removed, deadline) = (Reverse(Revision(3)), StateTime(4));
    let directory = RemovedDirectory { mode: 5, attributes: Attributes { owner: "o".to_owned(), ..Attributes::default() }, removed_ms: 6, created_ms: 2, ino: Ino(8), parent: Some(Ino(9)) };
    golden.row("removed_directory", &RemovedDirectoryKey { path: path("/a"), removed }, &directory);
    golden.row("directory_expiry", &DirectoryExpiryKey { deadline, path: path("/a"), removed }, &KeyOnly);
    golden.row("next_directory_expiry", &NextDirectoryExpiryKey, &NextDirectoryExpiry(deadline));
    golden.client("restore_within", ClientCommand::Restore { what: TrashRef::Within { path: path("/a"), at_ms: Some(7) }, to: None });
}
