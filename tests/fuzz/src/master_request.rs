//! The decoder of requests to masters, with the envelope's tagged fields and the translation of older forms.
//!
//! Whatever form a request arrives in, it can be sent on to a master of any release without changing its meaning, or not at all.

use gabion_protocol::Feature;
use gabion_protocol::hello::{LEVEL_FIRST, LEVEL_MAX};
use gabion_protocol::messages::master::Call;
use gabion_protocol::messages::master::compat::{request_for, upgrade_request};
use gabion_protocol::messages::{decode, encode};

use crate::{Target, golden};

/// An input is the message of one frame.
pub const TARGET: Target = Target {
    name: "master_request",
    seeds: || golden::messages("master request").collect(),
    check,
    // A decoded command is many times as large as its shortest encoding, and the check holds three copies.
    memory_bytes_max: 32 << 20,
};

fn check(input: &[u8]) -> bool {
    let Ok(request) = decode(input) else {
        return false;
    };
    let (envelope, _) = upgrade_request(request);
    for level in LEVEL_FIRST..=LEVEL_MAX {
        let Some(sent) = request_for(level, &envelope.call, envelope.fields.clone()) else {
            assert!(level < LEVEL_MAX, "the newest masters accept every call");
            continue;
        };
        let (received, _) = upgrade_request(decode(&encode(&sent)).expect("a translated request decodes"));
        let mut expected = envelope.call.clone();
        // Older masters know no network paths, so they ignore them without being asked.
        if let Call::Query { fields, .. } = &mut expected {
            fields.ignores_paths &= level >= Feature::Paths.level();
        }
        assert_eq!(received.call, expected);
        assert!(level < LEVEL_MAX || received.fields == envelope.fields);
    }
    true
}
