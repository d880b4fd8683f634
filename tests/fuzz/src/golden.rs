//! The bytes that the golden tests of `gabion-protocol` pin, as material for seeds.

use gabion_protocol::frame::Kind;
use gabion_protocol::hello::{Challenge, Hello, Proof};
use gabion_protocol::messages::{Answer, decode, encode};

const MESSAGES: &str = include_str!("../../../protocol/src/golden/messages.txt");
const PROOF: &str = include_str!("../../../protocol/src/golden/hello_proof.hex");

fn from_hex(text: &str) -> Vec<u8> {
    let byte = |start| u8::from_str_radix(&text[start..start + 2], 16).expect("golden bytes are in hex");
    (0..text.len()).step_by(2).map(byte).collect()
}

/// Returns the messages whose label begins with `label`.
pub(crate) fn messages(label: &str) -> impl Iterator<Item = Vec<u8>> {
    let lines = MESSAGES.lines().filter(move |line| line.starts_with(label));
    lines.filter_map(|line| Some(from_hex(line.rsplit_once(' ')?.1)))
}

/// Returns the messages of a handshake, followed by the other forms that they can take.
pub(crate) fn handshake() -> Vec<(Kind, Vec<u8>)> {
    // The bytes of the test `golden_hello`.
    let hello: [&[u8]; 8] = [
        &[1, 1],
        &[1; 16],
        &[2, 1, b'a', 2],
        &[3; 16],
        &[1],
        &[4; 16],
        &[1, 1, 2, b'c', b'1', 1, 2, 1, b'a', 5, 6],
        &[7; 16],
    ];
    let hello: Hello = decode(&hello.concat()).expect("the golden hello decodes");
    let proof: Proof = decode(&from_hex(PROOF.trim())).expect("the golden proof decodes");
    let challenge = Challenge {
        version: hello.version_max,
        from: hello.from.clone(),
        proof: proof.proof,
    };
    let mut all = vec![
        (Kind::Hello, encode(&hello)),
        (Kind::Challenge, encode(&Answer::Ok(challenge))),
        (Kind::Proof, encode(&proof)),
        (Kind::Welcome, encode(&Answer::Ok(()))),
        (Kind::Hello, encode(&Hello { ticket: None, ..hello })),
    ];
    all.extend(messages("answer").map(|refusal| (Kind::Challenge, refusal)));
    all
}
