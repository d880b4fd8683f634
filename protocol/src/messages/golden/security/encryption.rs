//! The messages about the encryption of disks.

use crate::messages::golden::*;
use master::{DiskEncryption, EncryptionAnswer, EncryptionCall, EncryptionReport};

#[test]
fn golden_encryption() {
    use DiskEncryption::{Declared, No, Unknown, Yes};
    assert_eq!(hex(&encode(&[No, Unknown, Declared, Yes])), "00010203");
    let report = EncryptionReport {
        server: ServerId(3),
        incarnation: Incarnation([9; 16]),
        disks: vec![([4; 16], Yes)],
    };
    let bytes = format!("03{}01{}03", "09".repeat(16), "04".repeat(16));
    let calls = [
        EncryptionCall::Report(report.clone()),
        EncryptionCall::IsComplete,
        EncryptionCall::Reports {
            after: Some(ServerId(3)),
        },
    ];
    assert_eq!(lines("", &calls).concat(), format!(" 00{bytes} 01 020103"));
    let answers = [
        EncryptionAnswer::IsComplete(true),
        EncryptionAnswer::Reports(vec![report]),
    ];
    assert_eq!(lines("", &answers).concat(), format!(" 0001 0101{bytes}"));
}
