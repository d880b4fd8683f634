//! Uploads whose directory may be renamed, and attributes of links themselves.

use super::*;
use gabion_state::key::{UploadTarget, UploadTargetKey};

pub(super) fn all(golden: &mut Golden) {
    let target = UploadTarget {
        directory: Ino(300),
        name: "ü".to_owned(),
    };
    golden.row("upload_target", &UploadTargetKey(Ino(2)), &target);
    let change = LinkChange::ChangeAttributes {
        path: path("/a"),
        change: AttributeChange::Remove { name: "a".to_owned() }.into(),
    };
    golden.client("link.change_attributes", ClientCommand::Link(change));
}
