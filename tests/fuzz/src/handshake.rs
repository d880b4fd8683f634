//! The hello, the challenge, the proof and the welcome, and what a server does with a hello before it has seen a proof.
//!
//! A message that decodes survives a round trip, and cannot be extended. A hello is admitted only for the right cluster, server
//! and version, and its sender cannot put control characters into the error that the server logs.

use std::fmt::Debug;

use gabion_protocol::ClusterId;
use gabion_protocol::frame::FrameLimits;
use gabion_protocol::hello::{Challenge, Hello, Proof, VERSION_MAX, VERSION_MIN, check_target, choose_version};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::{Answer, decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Target, golden};

/// An input is the message of one frame. It is decoded as each of the four messages.
pub const TARGET: Target = Target {
    name: "handshake",
    seeds: || golden::handshake().into_iter().map(|(_, message)| message).collect(),
    check,
    // Two bytes on the wire can be one of an error's attempts, which takes 48 bytes in memory.
    memory_bytes_max: 512 << 10,
};

fn check(input: &[u8]) -> bool {
    if input.len() > FrameLimits::HELLO.message {
        return false;
    }
    let decoded = [
        round_trip::<Hello>(input).inspect(screen).is_some(),
        round_trip::<Answer<Challenge>>(input).is_some(),
        round_trip::<Proof>(input).is_some(),
        round_trip::<Answer<()>>(input).is_some(),
    ];
    decoded.contains(&true)
}

/// The proofs cover the messages as each peer encodes them again, so both peers must arrive at the same value.
fn round_trip<M: Serialize + DeserializeOwned + PartialEq + Debug>(input: &[u8]) -> Option<M> {
    let message = decode::<M>(input).ok()?;
    assert_eq!(decode::<M>(&encode(&message)).as_ref(), Ok(&message));
    assert!(decode::<M>(&[input, &[0]].concat()).is_err());
    Some(message)
}

fn screen(hello: &Hello) {
    // The golden hello is meant for this server.
    let cluster = ClusterId([1; 16]);
    let server = Identity {
        role: Role::Chunkserver,
        id: "c1".to_owned(),
    };
    match check_target(hello, cluster, &server).and_then(|()| choose_version(hello)) {
        Ok(version) => {
            assert_eq!((hello.cluster, hello.target.role), (cluster, server.role));
            assert!(matches!(hello.target.id.as_deref(), None | Some("c1")));
            assert!((VERSION_MIN..=VERSION_MAX).contains(&version));
            assert!((hello.version_min..=hello.version_max).contains(&version));
        }
        Err(refusal) => assert_printable(&refusal.message),
    }
    // Later refusals name the sender.
    assert_printable(&hello.from.identity.to_string());
}

fn assert_printable(text: &str) {
    assert!(!text.contains(char::is_control), "{text:?} would reach the log");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_in_a_hello_cannot_forge_a_line_of_the_log() {
        let mut hello: Hello = decode(&golden::handshake()[0].1).unwrap();
        hello.from.identity.id = "a\nERROR forged".to_owned();
        hello.target.id = Some("c1\u{1b}[2J".to_owned());
        assert!(TARGET.run(&encode(&hello)));
    }
}
