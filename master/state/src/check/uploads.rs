//! Resumable uploads: each row leads to an upload, and an identity has at most one to a path.

use std::collections::BTreeSet;

use super::{Body, Loaded, Report};
use crate::store::key::ResumableKey;

impl Loaded {
    /// Checks that each resumable upload exists, and that no identity has two to one path.
    pub(super) fn check_resumable(&self, report: &mut Report) {
        let mut owners = BTreeSet::new();
        for (row, terms) in self.all::<ResumableKey>() {
            let of_path = self.inodes.get(&row.upload).is_some_and(
                |inode| matches!(&inode.body, Body::Upload(upload) if upload.path == row.path && !upload.is_chunk_pool()),
            );
            if !of_path {
                report.find(format!(
                    "inode {} is listed as a resumable upload to {:?}, but is not an upload to that path",
                    row.upload, row.path
                ));
            }
            if !owners.insert((row.path.clone(), terms.owner.to_string())) {
                report.find(format!("{} has two resumable uploads to {:?}", terms.owner, row.path));
            }
        }
    }
}
