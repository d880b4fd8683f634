//! Attributes: each row belongs to a file, directory or symlink, is not empty, and keeps the limits.

use gabion_protocol::limits;

use super::{Loaded, Report, is_upload};
use crate::key::AttributesKey;

impl Loaded {
    /// Checks the attributes of all inodes.
    pub(super) fn check_attributes(&self, report: &mut Report) {
        for (AttributesKey(ino), attributes) in self.all() {
            if self.inodes.get(&ino).is_none_or(is_upload) {
                report.find(format!("inode {ino} has attributes, but is not a file or directory"));
            }
            if attributes.is_empty() || attributes.bytes() > limits::ATTRIBUTES_BYTES_MAX {
                report.find(format!(
                    "the attributes of inode {ino} are empty or exceed the size limit"
                ));
            }
        }
    }
}
