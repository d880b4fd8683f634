//! The rows of removed directories, and the restore of an entry inside the trash.

use std::cmp::Reverse;

use super::*;

#[rustfmt::skip]
pub(super) fn all(golden: &mut Golden) {
    let (removed, deadline) = (Reverse(Revision(3)), StateTime(4));
    let directory = RemovedDirectory { mode: 5, attributes: Attributes { owner: "o".to_owned(), ..Attributes::default() }, removed_ms: 6, created_ms: 2, inodes: None };
    let with_inodes = RemovedDirectory { inodes: Some((Ino(8), Ino(9))), ..directory.clone() };
    assert_eq!(gabion_protocol::keys::hex(&with_inodes.encode()), "0205016f0000000c040809");
    golden.row("removed_directory", &RemovedDirectoryKey { path: path("/a"), removed }, &directory);
    golden.row("directory_expiry", &DirectoryExpiryKey { deadline, path: path("/a"), removed }, &KeyOnly);
    golden.row("next_directory_expiry", &NextDirectoryExpiryKey, &NextDirectoryExpiry(deadline));
    golden.client("restore_within", ClientCommand::Restore { what: TrashRef::Within { path: path("/a"), at_ms: Some(7) }, to: None });
}
