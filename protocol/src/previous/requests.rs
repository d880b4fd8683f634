//! Decodes the requests that chunkservers and masters of 0.4.0 send without an envelope.

use serde::Deserialize;

use crate::ids::ServerId;
use crate::messages::Retired;
use crate::messages::master::{
    AddressReport, AppendBatch, Call, ChunkserverCall, DiskReport, Envelope, Freshness, Heartbeat, InventoryReport,
    ProgramReport, Query, Registration, RequestFields, RevocationReport, ScrubReport, TrafficReport,
};

/// A request to a master as it arrives **[format]**.
#[derive(Deserialize)]
pub(crate) enum Request {
    Retired0(Retired),
    Retired1(Retired),
    Query(Query, Freshness),
    Access(ServerId),
    Register(Registration),
    Beat(Heartbeat),
    Retired6(Retired),
    ScrubReport(ScrubReport),
    Inventory(Box<InventoryReport>),
    Disks(Box<DiskReport>),
    Append(Box<AppendBatch>),
    Retired11(Retired),
    Retired12(Retired),
    Traffic(TrafficReport),
    Program(ProgramReport),
    Retired15(Retired),
    Addresses(Box<AddressReport>),
    Retired17(Retired),
    Retired18(Retired),
    Retired19(Retired),
    Retired20(Retired),
    Envelope(Call, RequestFields),
    Revocations(RevocationReport),
}

impl From<Request> for Envelope {
    fn from(request: Request) -> Self {
        let call = match request {
            Request::Envelope(call, fields) => return Self { call, fields },
            Request::Query(query, freshness) => return Self::new(Call::query(query, freshness)),
            Request::Access(server) => return Self::new(Call::Access { server }),
            Request::Register(registration) => ChunkserverCall::Register(registration),
            Request::Beat(heartbeat) => ChunkserverCall::Beat(heartbeat),
            Request::ScrubReport(report) => ChunkserverCall::ScrubReport(report),
            Request::Inventory(report) => ChunkserverCall::Inventory(report),
            Request::Disks(report) => ChunkserverCall::Disks(report),
            Request::Append(batch) => ChunkserverCall::Append(batch),
            Request::Traffic(report) => ChunkserverCall::Traffic(report),
            Request::Program(report) => ChunkserverCall::Program(report),
            Request::Addresses(report) => ChunkserverCall::Addresses(report),
            Request::Revocations(report) => ChunkserverCall::Revocations(report),
        };
        Self::new(Call::Chunkserver(call))
    }
}

#[cfg(test)]
mod tests {
    use crate::keys::hex;
    use crate::messages::master::Envelope;
    use crate::messages::{decode, encode};

    /// Each line has the bytes of a request of 0.4.0, and those of the same request in an envelope.
    #[test]
    fn a_request_without_an_envelope_keeps_its_meaning() {
        for line in include_str!("../golden/previous_requests.txt").lines() {
            let (bare, expected) = line.split_once(' ').unwrap();
            let byte = |at| u8::from_str_radix(&bare[at..at + 2], 16).unwrap();
            let bytes = Vec::from_iter((0..bare.len()).step_by(2).map(byte));
            assert_eq!(hex(&encode(&decode::<Envelope>(&bytes).unwrap())), expected);
        }
    }
}
