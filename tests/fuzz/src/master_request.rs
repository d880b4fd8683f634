//! The decoder of requests to masters, with the envelope's tagged fields and the forms of the previous release.
//!
//! Whatever form a request arrives in, it keeps its meaning when it is encoded again.

use gabion_protocol::messages::master::Envelope;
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
    let Ok(request) = decode::<Envelope>(input) else {
        return false;
    };
    assert_eq!(decode(&encode(&request)), Ok(request));
    true
}
