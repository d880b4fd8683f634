//! Versions and Object Lock. The bytes of the changes and actions are frozen with the messages.

use gabion_protocol::messages::master::{RetentionMode, Versioning};
use gabion_state::key::{Deadline, Version, VersionRole, VersionedTree, VersionedTreeKey};
use gabion_state::reply::VersionRefusal;

use super::*;

#[rustfmt::skip]
pub(super) fn all(golden: &mut Golden) {
    use VersionRefusal::*;
    let (mode, until) = (RetentionMode::Compliance, Deadline { wall_ms: 300, state: StateTime(7) });
    let mut file = inode(Body::File(CONTENT));
    file.set_version(Version {
        number: 9, null_number: 8, created_ms: 3, is_marker: false, is_old: true, draft_until: Some(StateTime(5)),
        retention: Some((mode, until)), has_legal_hold: true,
    });
    golden.row("inode.version", &InodeKey(Ino(2)), &file);
    let versions = Some(VersionRole::Directory(Versioning { has_object_lock: true, ..Versioning::default() }));
    golden.row("inode.versioned", &InodeKey(Ino(2)), &Inode { versions, ..inode(Body::Directory) });
    golden.row("versioned_tree", &VersionedTreeKey(Ino(2)), &VersionedTree { directories: 3, compliance_until: Some(until) });
    let refusals = [
        NotVersioned, NoSuchVersion, ReadOnly, WholeTree, HardLink, Name, TooManyExtents, PathTaken, Nested, NameTaken,
        LockNeedsVersioning, NoObjectLock, NotLockable, RetentionTime, Retained { mode, remaining_ms: 5 }, LegalHold,
    ];
    golden.line("refusals.versions", &gabion_protocol::messages::encode(&refusals));
    golden.line("refusals.versions.unfinished_move", &gabion_protocol::messages::encode(&UnfinishedMove));
}

#[test]
fn closed_drafts_and_expiries_keep_their_bytes() {
    use gabion_protocol::keys::hex;
    use gabion_protocol::messages::encode;
    use gabion_protocol::messages::master::VersionChange;
    assert_eq!(hex(&VersionExpiryKey(Ino(2)).encode()), "510000000000000002");
    assert_eq!(VersionExpiry { after_ms: 7 }.encode(), [1, 7]);
    assert_eq!(
        encode(&[VersionChange::EndDraft, VersionChange::Expiry(Some(7))]),
        [5, 6, 1, 7]
    );
    let (versions, wall_ms) = (vec![Ino(2)], 3);
    assert_eq!(Command::ExpireVersions { versions, wall_ms }.encode(), [1, 41, 1, 2, 6]);
}
