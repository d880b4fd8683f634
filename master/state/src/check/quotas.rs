//! Checks the space that uploads and copies reserve against quotas, and the rows of unfinished copies.

use std::collections::BTreeMap;

use gabion_protocol::ids::Ino;

use super::{Loaded, Report};
use crate::store::key::{Body, Parent, QuotaKey, QuotasInUse, QuotasInUseKey, ReservationKey, Total, TreeCopyKey};

impl Loaded {
    /// Adds what uploads have reserved to the totals that a walk has found.
    pub(super) fn sum_reservations(&self, walked: &mut BTreeMap<Ino, Total>) {
        for (_, held) in self.all::<ReservationKey>() {
            let mut at = held.directory;
            for _ in 0..200 {
                let Some(inode) = self.inodes.get(&at) else {
                    break;
                };
                let total = walked.entry(at).or_default();
                total.reserved += held.bytes;
                total.reserved_entries += held.entries;
                if at == Ino::ROOT {
                    break;
                }
                at = inode.parent.ino;
            }
        }
    }

    /// Checks that quotas and reservations are counted correctly.
    pub(super) fn check_quotas(&self, report: &mut Report) {
        let found = QuotasInUse {
            quotas: self.all::<QuotaKey>().count() as u64,
            reservations: self.all::<ReservationKey>().count() as u64,
        };
        let counted = self.get(&QuotasInUseKey).unwrap_or_default();
        if found != counted {
            report.find(format!("a scan finds {found:?}, but the stored counts are {counted:?}"));
        }
    }

    /// Returns whether an inode is the root of a directory's copy, which has no name until the copy is complete.
    pub(super) fn is_being_built(&self, ino: Ino) -> bool {
        self.all::<TreeCopyKey>().any(|(_, copy)| copy.root == ino)
    }

    /// Checks that unfinished copies belong to uploads, and that each directory's copy has a root without a name.
    pub(super) fn check_tree_copies(&self, report: &mut Report) {
        for (TreeCopyKey(ino), copy) in self.all() {
            let root = self.inodes.get(&copy.root);
            if root.is_none_or(|root| !root.is_directory() || root.parent.ino != Parent::NOWHERE) {
                report.find(format!(
                    "copy {ino} is building inode {}, which is not a hidden directory",
                    copy.root
                ));
            }
        }
        for (ino, inode) in &self.inodes {
            let is_copy = matches!(&inode.body, Body::Upload(upload) if upload.is_tree_copy());
            if is_copy != self.has(&TreeCopyKey(*ino)) {
                report.find(format!(
                    "inode {ino} is an unfinished directory copy but has no progress row, or has a progress row but is \
                     not such a copy"
                ));
            }
        }
    }
}
