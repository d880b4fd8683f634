//! Queued writes, and slow disks.

use super::chunks::write_spec;
use crate::ids::{Incarnation, ServerId};
use crate::messages::data::{FromServer, Notice, Request};
use crate::messages::encode;
use crate::messages::golden::samples::token;
use crate::messages::master::{ChunkserverCall, DiskSpeed, DiskSpeedReport, Response};

#[test]
fn queued_writes() {
    let request = Request::QueueWrite {
        spec: write_spec(),
        wait_ms: 7,
        is_short: true,
        account: Some(9),
    };
    assert_eq!(
        encode(&request),
        [vec![13], encode(&write_spec()), vec![7, 1, 1, 9]].concat()
    );
    let notices = [Notice::DiskBusy, Notice::DiskSlow, Notice::MemoryWanted];
    assert_eq!(encode(&notices.map(FromServer::Notice)), [3, 0, 3, 1, 3, 2]);
}

#[test]
fn hardware() {
    let call = ChunkserverCall::Hardware(crate::messages::master::HardwareReport {
        server: ServerId(3),
        incarnation: Incarnation([4; 16]),
        machine: "m".to_owned(),
        disks: vec![5],
    });
    assert_eq!(encode(&call), [&[12, 3][..], &[4; 16], &[1, b'm', 1, 5]].concat());
}

#[test]
fn slow_disks() {
    let request = Request::ReadUnlessSlow {
        token: token(),
        offset: 5,
        length: 6,
    };
    assert_eq!(encode(&request), [vec![14], encode(&token()), vec![5, 6]].concat());
    let call = ChunkserverCall::DiskSpeeds(DiskSpeedReport {
        server: ServerId(3),
        incarnation: Incarnation([4; 16]),
        disks: vec![DiskSpeed {
            disk: [5; 16],
            is_hard_disk: true,
            is_writable: false,
            samples: vec![6, 7],
            age_ms: 8,
        }],
    });
    assert_eq!(
        encode(&call),
        [&[11, 3][..], &[4; 16], &[1], &[5; 16], &[1, 0, 2, 6, 7, 8]].concat()
    );
    assert_eq!(
        encode(&Response::AvoidedDisks(vec![[5; 16]])),
        [&[99, 1][..], &[5; 16]].concat()
    );
}
