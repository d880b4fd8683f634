//! The addresses of a chunkserver.

use crate::messages::golden::*;

pub(crate) fn addresses() -> Vec<String> {
    use master::{AddressReport, Call, Response};
    let report = AddressReport {
        server: ServerId(6),
        incarnation: Incarnation([7; 16]),
        address: "c".to_owned(),
        masters: vec!["m".to_owned()],
    };
    let failure = Some("x".to_owned());
    let mut all = request_lines(&[Call::Chunkserver(master::ChunkserverCall::Addresses(Box::new(report)))]);
    all.extend(lines("master response", &[Response::Reachability { failure }]));
    all
}
