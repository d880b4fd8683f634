//! Salvage.

use gabion_protocol::messages::master::{FoundChunk, SalvageStep, SalvagedExtent};

use super::*;

pub(super) fn all(golden: &mut Golden) {
    let step = SalvageStep {
        path: path("/s"),
        start: 1,
        end: 2,
        chunks: vec![FoundChunk {
            chunk: CHUNK,
            generation: Generation(3),
            length: 4,
            crc: 5,
            replicas: vec![(SERVER, NUMBER)],
            stripe: None,
        }],
        extents: vec![SalvagedExtent {
            offset: 6,
            length: 7,
            chunk: CHUNK,
            chunk_offset: 8,
        }],
        replicas: 9,
        modified_ms: Some(10),
        notes: "n".to_owned(),
        move_to: Some(path("/t")),
    };
    golden.client("salvage", ClientCommand::Salvage(vec![step]));
    golden.reply("refused.NotSalvageable", Err(Refusal::NotSalvageable { chunk: CHUNK }));
}
