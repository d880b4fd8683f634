//! Attributes: each row is not empty, and keeps the limits.

use gabion_protocol::limits;

use super::{Loaded, Report};
use crate::store::key::AttributesKey;

impl Loaded {
    /// Checks the attributes of all inodes.
    pub(super) fn check_attributes(&self, report: &mut Report) {
        for (AttributesKey(ino), attributes) in self.all() {
            if attributes.is_empty() || attributes.bytes() > limits::ATTRIBUTES_BYTES_MAX {
                report.find(format!(
                    "the attributes of inode {ino} are empty or exceed the size limit"
                ));
            }
        }
    }
}
