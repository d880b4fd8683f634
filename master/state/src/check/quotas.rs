//! Checks the space that uploads and copies reserve against quotas, and the rows of unfinished copies.

use std::collections::BTreeMap;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::DEPTH_MAX;

use super::{Loaded, Report};
use crate::namespace::totals::Weight;
use crate::store::key::{
    Body, CreditedFileKey, LinkCreditKey, Parent, QuotaKey, QuotasInUse, QuotasInUseKey, Recount, RecountKey,
    ReservationKey, Total, TreeCopyKey,
};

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

    /// Checks that each credit is the sum over its files, and that those are right unless a recount is queued.
    pub(super) fn check_link_credits(&self, report: &mut Report) {
        let (mut sums, is_settled) = (BTreeMap::<Ino, u64>::new(), self.all::<RecountKey>().next().is_none());
        let parent = |at: &Ino| Some(self.inodes.get(at).filter(|_| *at != Ino::ROOT)?.parent.ino);
        for (CreditedFileKey(ino), credits) in self.all() {
            for (quota, bytes) in credits.0 {
                let sum = sums.entry(quota).or_default();
                *sum = sum.saturating_add(bytes);
                let expected = self.inodes.get(&ino).map(|inode| {
                    let climbs = inode.names().map(|name| std::iter::successors(Some(name.ino), parent));
                    let names = climbs
                        .flat_map(|climb| climb.take(DEPTH_MAX + 1))
                        .filter(|at| *at == quota);
                    Weight::of_file(inode)
                        .bytes
                        .saturating_mul(names.skip(1).count() as u64)
                });
                if expected.is_none() || is_settled && (expected != Some(bytes) || !self.has(&QuotaKey(quota))) {
                    report.find(format!(
                        "file {ino} has a wrong credit of {bytes} bytes in directory {quota}"
                    ));
                }
            }
        }
        for (LinkCreditKey(directory), credit) in self.all() {
            let stage = Recount::RELEASE;
            let is_stuck = credit.withheld > 0 && !self.has(&RecountKey { stage, directory });
            if sums.remove(&directory) != Some(credit.bytes) || is_stuck {
                report.find(format!(
                    "directory {directory} has a wrong credit for hard links: {credit:?}"
                ));
            }
        }
        for directory in sums.keys() {
            report.find(format!("directory {directory} lacks its credit for hard links"));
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
