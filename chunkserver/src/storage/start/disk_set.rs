//! Which directories are the server's disks: decided from what each contains, without changing any of them.
//!
//! A disk that is not mounted leaves an empty directory behind. If that were taken for a new disk, every replica on the real one
//! would turn from *unavailable* into *absent*, and new replicas would fill the file system below the mount point. So each disk
//! has an id, and each `disk.id` names all disks of the server as of its last start:
//!
//! * an empty directory becomes a new disk if no disk on that list is missing, if it is a mount point itself (then an operator
//!   has mounted an empty disk there), or if the operator asks for it; otherwise it is left out of service;
//! * a missing disk stays on the list at every start, even if its directory is removed from the configuration. It is taken off
//!   the list when a new disk is adopted in spite of it and all configured directories are in service, so that it could not
//!   appear in any of them. If it comes back later, it is known by its identity.
//!
//! * a disk that was drained and empty when the server stopped is not on the list ([`crate::storage::disks::drained_disks`]): it can be removed
//!   without a word, and an empty directory in its place is a new disk.
//!
//! The list of the latest start counts: an older one may name disks that were taken off since.

use std::collections::BTreeSet;
use std::path::Path;

use gabion_protocol::{ClusterId, DiskId, Incarnation};

use crate::storage::disks::identity::{DiskIdentity, FILE_NAME};
use crate::storage::error::DiskError;

/// What a start finds in a configured directory.
#[derive(Debug, Clone, Copy)]
pub(in crate::storage) struct DirectoryInfo<'a> {
    pub(in crate::storage) dir: &'a Path,
    /// Its identity; `None` if it has neither chunks nor identity.
    pub(in crate::storage) identity: Option<&'a DiskIdentity>,
    /// Whether a file system of its own is mounted on it.
    pub(in crate::storage) mount_point: bool,
    /// Whether the operator has asked to adopt it as a new disk.
    pub(in crate::storage) asked: bool,
}

/// The role of a configured directory, decided at start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::storage) enum DirectoryRole {
    /// A disk of this server, known by its identity.
    Known,
    /// An empty directory that becomes a new disk.
    New,
    /// An empty directory that stays out of service, because a missing disk may belong there.
    LeftOut,
}

/// The roles of all configured directories, and the disks that the server has.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::storage) struct DiskSet {
    /// The roles, in the order of the directories.
    pub(in crate::storage) fates: Vec<DirectoryRole>,
    /// Disks that the latest `disk.id` names and that no directory holds.
    pub(in crate::storage) missing: BTreeSet<DiskId>,
    /// The list of disks to store in each `disk.id`, without the new disks.
    pub(in crate::storage) disks: BTreeSet<DiskId>,
}

/// Decides the role of each directory in `seen`. `unreadable` says that another configured directory could not be examined.
pub(super) fn identify_disks(seen: &[DirectoryInfo<'_>], unreadable: bool) -> DiskSet {
    let identities = || seen.iter().filter_map(|one| one.identity);
    let latest = identities().map(|identity| identity.boot).max();
    let named = identities().filter(|identity| Some(identity.boot) == latest);
    let present: BTreeSet<_> = identities().map(|identity| identity.disk).collect();
    let missing: BTreeSet<_> = named
        .flat_map(|identity| identity.disks.difference(&present))
        .copied()
        .collect();
    // Without any identity, the directory that could not be examined may hold the list.
    let doubtful = !missing.is_empty() || (present.is_empty() && unreadable);
    let fate = |one: &DirectoryInfo<'_>| match one.identity {
        Some(_) => DirectoryRole::Known,
        None if one.asked || !doubtful => DirectoryRole::New,
        None if one.mount_point && !present.is_empty() => DirectoryRole::New,
        None => DirectoryRole::LeftOut,
    };
    let fates: Vec<_> = seen.iter().map(fate).collect();
    let all_serve = !unreadable && !fates.contains(&DirectoryRole::LeftOut);
    let let_go = all_serve && fates.contains(&DirectoryRole::New);
    let mut disks = present;
    if !let_go {
        disks.extend(&missing);
    }
    DiskSet { fates, missing, disks }
}

/// Combines the identities of all disks into the one for this start, with the boot number increased; if no directory has one, a
/// new incarnation. The caller fills in the fields that differ by disk.
///
/// # Errors
/// [`DiskError::WrongCluster`] if a disk belongs to another cluster; [`DiskError::Identity`] if two directories are the same
/// disk, or if one belongs to another server or incarnation.
pub(super) fn merge_identities(
    seen: &[DirectoryInfo<'_>],
    cluster: ClusterId,
    disks: BTreeSet<DiskId>,
) -> Result<DiskIdentity, DiskError> {
    let mut common: Option<DiskIdentity> = None;
    let mut ids = BTreeSet::new();
    for (dir, own) in seen.iter().filter_map(|one| Some((one.dir, one.identity?))) {
        let refused = |why: &str| DiskError::Identity {
            path: dir.join(FILE_NAME),
            why: why.to_owned(),
        };
        if own.cluster != cluster {
            return Err(DiskError::WrongCluster {
                dir: dir.to_owned(),
                found: own.cluster,
                expected: cluster,
            });
        }
        if !ids.insert(own.disk) {
            return Err(refused(
                "another data directory has the same disk ID, so one directory must be a copy of the other",
            ));
        }
        let Some(known) = &mut common else {
            common = Some(own.clone());
            continue;
        };
        let conflict = known.server.zip(own.server).is_some_and(|(a, b)| a != b);
        if conflict || known.incarnation != own.incarnation {
            return Err(refused(
                "this directory and the other data directories belong to different chunkservers",
            ));
        }
        known.server = known.server.or(own.server);
        known.boot = known.boot.max(own.boot);
    }
    let mut identity = common.unwrap_or_else(|| DiskIdentity {
        cluster,
        incarnation: Incarnation::random(),
        disk: DiskId([0; 16]),
        disks: BTreeSet::new(),
        server: None,
        boot: 0,
        indexed: false,
    });
    identity.boot += 1;
    identity.disks = disks;
    Ok(identity)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(byte: u8) -> DiskId {
        DiskId([byte; 16])
    }

    fn disk(own: u8, disks: &[u8], boot: u64) -> DiskIdentity {
        DiskIdentity {
            cluster: ClusterId([1; 16]),
            incarnation: Incarnation([2; 16]),
            disk: id(own),
            disks: disks.iter().map(|byte| id(*byte)).collect(),
            server: None,
            boot,
            indexed: true,
        }
    }

    fn holds(identity: &DiskIdentity) -> DirectoryInfo<'_> {
        DirectoryInfo {
            identity: Some(identity),
            ..empty()
        }
    }

    fn empty() -> DirectoryInfo<'static> {
        DirectoryInfo {
            dir: Path::new("/d"),
            identity: None,
            mount_point: false,
            asked: false,
        }
    }

    fn mounted() -> DirectoryInfo<'static> {
        DirectoryInfo {
            mount_point: true,
            ..empty()
        }
    }

    fn asked() -> DirectoryInfo<'static> {
        DirectoryInfo { asked: true, ..empty() }
    }

    /// Fates and the list that follows.
    #[track_caller]
    fn decides(seen: &[DirectoryInfo<'_>], fates: &[DirectoryRole], disks: &[u8]) {
        let roster = identify_disks(seen, false);
        let disks: BTreeSet<_> = disks.iter().map(|byte| id(*byte)).collect();
        assert_eq!((&roster.fates[..], roster.disks), (fates, disks));
    }

    #[test]
    fn a_first_start_and_a_disk_more_need_no_word() {
        decides(&[empty()], &[DirectoryRole::New], &[]);
        decides(&[empty(), mounted()], &[DirectoryRole::New, DirectoryRole::New], &[]);
        let one = disk(1, &[1], 3);
        decides(
            &[holds(&one), empty()],
            &[DirectoryRole::Known, DirectoryRole::New],
            &[1],
        );
    }

    #[test]
    fn an_empty_directory_while_a_disk_is_missing_is_left_out_until_that_is_settled() {
        let one = disk(1, &[1, 2], 3);
        decides(
            &[holds(&one), empty()],
            &[DirectoryRole::Known, DirectoryRole::LeftOut],
            &[1, 2],
        );
        // The disk is back.
        let two = disk(2, &[1, 2], 2);
        decides(
            &[holds(&one), holds(&two)],
            &[DirectoryRole::Known, DirectoryRole::Known],
            &[1, 2],
        );
        // An empty disk in its place, or the operator's word.
        decides(
            &[holds(&one), mounted()],
            &[DirectoryRole::Known, DirectoryRole::New],
            &[1],
        );
        decides(
            &[holds(&one), asked()],
            &[DirectoryRole::Known, DirectoryRole::New],
            &[1],
        );
    }

    #[test]
    fn a_disk_taken_out_of_the_configuration_is_not_forgotten_by_that_alone() {
        let one = disk(1, &[1, 2], 3);
        decides(&[holds(&one)], &[DirectoryRole::Known], &[1, 2]);
        let later = disk(1, &[1, 2], 4);
        decides(
            &[holds(&later), empty()],
            &[DirectoryRole::Known, DirectoryRole::LeftOut],
            &[1, 2],
        );
        decides(
            &[holds(&later), asked()],
            &[DirectoryRole::Known, DirectoryRole::New],
            &[1],
        );
    }

    #[test]
    fn adopting_one_directory_does_not_open_the_other() {
        let one = disk(1, &[1, 2, 3], 3);
        for adopted in [asked(), mounted()] {
            decides(
                &[holds(&one), adopted, empty()],
                &[DirectoryRole::Known, DirectoryRole::New, DirectoryRole::LeftOut],
                &[1, 2, 3],
            );
        }
        let roster = identify_disks(&[holds(&one), asked()], true);
        assert_eq!(
            roster.disks.len(),
            3,
            "a missing disk may be the one that cannot be read"
        );
    }

    #[test]
    fn the_latest_list_counts() {
        // Disk 9 was let go of while disk 2 was away.
        let (one, two) = (disk(1, &[1, 2], 8), disk(2, &[1, 2, 9], 5));
        decides(
            &[holds(&one), holds(&two), empty()],
            &[DirectoryRole::Known, DirectoryRole::Known, DirectoryRole::New],
            &[1, 2],
        );
    }

    #[test]
    fn no_new_life_begins_beside_a_directory_that_cannot_be_read() {
        let roster = identify_disks(&[empty(), mounted()], true);
        assert_eq!(roster.fates, [DirectoryRole::LeftOut, DirectoryRole::LeftOut]);
    }

    #[test]
    fn a_copy_of_a_disk_and_a_disk_of_another_server_are_refused() {
        let cluster = ClusterId([1; 16]);
        let one = disk(1, &[1, 2], 3);
        let mut other = disk(2, &[2], 5);
        let agree =
            |a: &DiskIdentity, b: &DiskIdentity| merge_identities(&[holds(a), holds(b)], cluster, BTreeSet::new());
        assert_eq!(agree(&one, &other).unwrap().boot, 6);
        assert!(matches!(agree(&one, &one), Err(DiskError::Identity { .. })));
        other.incarnation = Incarnation([3; 16]);
        assert!(matches!(agree(&one, &other), Err(DiskError::Identity { .. })));
    }
}
