//! Erasure coding: rows, commands and replies.

use gabion_protocol::erasure::{Layout, Scheme};
use gabion_protocol::messages::master::{FoundShard, FoundStripe, LostStripe};

use super::*;
use gabion_state::erasure::{DecodedChunk, EncodingPlan, ErasureStep};

#[rustfmt::skip]
pub(super) fn all(golden: &mut Golden) {
    let scheme: Scheme = "3+2".parse().unwrap();
    let (policy, layout) = (ErasurePolicy { scheme, after_ms: 300, ignores_racks: true }, Layout::new(scheme, 3 << 20).unwrap());
    let replica = Replica { server: SERVER, number: NUMBER, state: ReplicaState::Live };
    let chunk = |role| Chunk {
        phase: Phase::Sealed, generation: Generation(1), length: 3 << 20, crc: 5, references: 1, wanted: 3, owner: Ino(2),
        replicas: vec![replica], role,
    };
    for (name, state) in [("encoding", StripeState::Encoding), ("encoded", StripeState::Encoded), ("decoding", StripeState::Decoding)] {
        let stripe = Stripe { layout, state, shards: vec![Some(CHUNK), None], ignores_racks: false };
        golden.row(&format!("chunk.{name}"), &ChunkKey(CHUNK), &chunk(ChunkRole::Striped(stripe)));
    }
    golden.row("chunk.shard", &ChunkKey(CHUNK), &chunk(ChunkRole::Shard { of: CHUNK, index: 4 }));
    golden.row("erasure_policy", &ErasurePolicyKey(Ino(0x1234)), &policy);
    golden.row("encoding", &EncodingKey(CHUNK), &KeyOnly);
    golden.row("decoding", &DecodingKey(CHUNK), &KeyOnly);

    let shard = FoundShard { chunk: CHUNK, crc: 6, replicas: vec![(SERVER, NUMBER)] };
    let lost = LostStripe { chunk: CHUNK, crc: 7, has_replicas: true, stripe: FoundStripe { layout, shards: vec![None, Some(shard)] } };
    let built = CreatedReplica { chunk: CHUNK, number: NUMBER, length: 8, crc: 9 };
    for (name, step) in [
        ("set_policy", ErasureStep::SetPolicy { directory: Ino(2), policy: Some(policy) }),
        ("begin", ErasureStep::Begin(EncodingPlan { chunk: CHUNK, directory: Ino(2), policy, targets: vec![SERVER] })),
        ("commit", ErasureStep::Commit { chunk: CHUNK, shards: vec![built] }),
        ("abort", ErasureStep::Abort { chunk: CHUNK }),
        ("decode", ErasureStep::Decode { chunks: vec![CHUNK] }),
        ("end", ErasureStep::End { chunks: vec![DecodedChunk { chunk: CHUNK, planned: vec![replica] }] }),
        ("attach", ErasureStep::Attach { stripes: vec![lost] }),
    ] {
        golden.command(&format!("erasure.{name}"), &Command::Erasure(step));
    }
    golden.reply("refused.NotEncodable", Err(Refusal::NotEncodable { chunk: CHUNK }));
}
