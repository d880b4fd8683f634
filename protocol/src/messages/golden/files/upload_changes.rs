//! The room for writes under a quota, and patches of uploads.

use crate::messages::golden::*;
use crate::messages::master::{Op, Query, RangeChanges, Response};

#[test]
fn reservations_and_patches() {
    let (upload, generation, length) = (Ino(3), UploadGeneration(2), 7);
    let changes = Box::new(RangeChanges {
        lease: None,
        chunk: None,
        ranges: Vec::new(),
        length: Some(length),
    });
    assert_eq!(
        encode(&Op::ReserveQuota {
            upload,
            generation,
            length
        }),
        [39, 3, 2, 7]
    );
    assert_eq!(
        encode(&Op::PatchUpload {
            upload,
            generation,
            changes
        }),
        [40, 3, 2, 0, 0, 0, 1, 7]
    );
    assert_eq!(encode(&Response::Reserved { length }), [97, 7]);
}

#[test]
fn growth_left() {
    assert_eq!(
        encode(&Query::GrowthLeft {
            path: path(),
            overwrites: true
        }),
        [30, 2, b'/', b'p', 1]
    );
    assert_eq!(encode(&Response::GrowthLeft(Some(7))), [100, 1, 7]);
}

#[test]
fn move_part() {
    let action = master::VersionAction::MovePart {
        source: Ino(9),
        replace: true,
    };
    assert_eq!(encode(&action), [3, 9, 1]);
}
