//! Reservations and patches of uploads.

use gabion_protocol::messages::master::RangeChanges;

use super::*;

pub(super) fn all(golden: &mut Golden) {
    let (upload, generation, length) = (Ino(3), UploadGeneration(2), 7);
    let changes = Box::new(RangeChanges {
        lease: None,
        chunk: None,
        ranges: Vec::new(),
        length: Some(length),
    });
    golden.client(
        "reserve_quota",
        ClientCommand::ReserveQuota {
            upload,
            generation,
            length,
        },
    );
    golden.client(
        "patch_upload",
        ClientCommand::PatchUpload {
            upload,
            generation,
            changes,
        },
    );
    golden.reply("reserved", Ok(Outcome::Reserved { length }));
}
