//! Proves a new stripe before the replicas of its chunk are dropped.
//!
//! Every shard is read back from its server and compared with the CRC that the masters will record. The first m data shards are then
//! decoded from the other shards, which uses all m parity shards. The result is right only if every byte of parity is.

use std::ops::Range;
use std::time::Duration;

use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::erasure::Layout;
use gabion_protocol::messages::master::{OrderResult, StripeInfo};

use super::context::RepairContext;
use super::orders::{Latest, RepairOrder};
use super::parity::BlockCrcs;
use crate::erasure::{Purpose, compute_on_thread};
use crate::sources::Failure;
use crate::storage::Packet;
use crate::throttle::Priority;

/// How often a range is read before the check fails.
const ATTEMPTS_MAX: u32 = 3;
/// The longest wait for the masters to repeat the order. They stop doing so when they abandon the stripe.
const NEXT_ORDER: Duration = Duration::from_secs(5);

/// Checks `stripe` and returns the verdict.
pub(super) async fn run(context: &RepairContext, stripe: &StripeInfo, latest: &Latest) -> OrderResult {
    tracing::debug!(chunk = %stripe.chunk, "checking a new stripe");
    let (first_shard, _) = latest.borrow().key();
    let failure = check(context, stripe, latest)
        .await
        .err()
        .map(|failure| failure.to_string());
    if let Some(why) = &failure {
        tracing::warn!(chunk = %stripe.chunk, why, "a new stripe has failed its check");
    }
    OrderResult::StripeChecked { first_shard, failure }
}

async fn check(context: &RepairContext, stripe: &StripeInfo, latest: &Latest) -> Result<(), Failure> {
    let (layout, scheme) = (stripe.layout, stripe.layout.scheme());
    let (mut blocks, mut sums) = (BlockCrcs::new(layout), vec![RunningCrc::default(); scheme.shards()]);
    let mut add = |pieces: &[Packet]| {
        for (sum, piece) in sums.iter_mut().zip(pieces) {
            sum.append_blocks(piece.crcs(), piece.bytes().len() as u64);
        }
    };
    let mut offset = 0;
    while offset < layout.shard_bytes() {
        let range = offset..layout.shard_bytes().min(offset + context.throttle.piece_bytes() as u64);
        let _memory = context.stripes.reserve(Purpose::Background, layout, &range).await;
        let pieces = read_all(context, latest, &range).await?;
        add(&pieces);
        blocks.add(&pieces);
        check_parity(context, layout, &pieces, offset).await?;
        offset = range.end;
    }
    let footers = read_all(context, latest, &layout.footer_range()).await?;
    add(&footers);
    for (index, (footer, sum)) in footers.iter().zip(&sums).enumerate() {
        if layout.is_parity(index) && *footer.bytes() != blocks.footer((stripe.chunk, stripe.crc), index as u8)? {
            return Err(Failure::Wrong(format!("shard {index} has an incorrect footer")));
        }
        if stripe.shard(index).map(|shard| shard.crc) != Some(sum.crc()) {
            return Err(Failure::Wrong(format!(
                "shard {index} does not have the checksum that its server reported"
            )));
        }
    }
    Ok(())
}

/// Reads `range` from every shard. A read that fails is repeated with the masters' next order, because its tokens may have expired, and
/// a failed check makes the operator suspect the hardware.
async fn read_all(context: &RepairContext, latest: &Latest, range: &Range<u64>) -> Result<Vec<Packet>, Failure> {
    let (mut latest, mut attempts) = (latest.clone(), 0);
    loop {
        let RepairOrder::Check(stripe) = latest.borrow_and_update().clone() else {
            return Err(Failure::Dropped);
        };
        let error = match context.stripes.read_all(&stripe, range).await {
            Ok(pieces) => return Ok(pieces),
            Err(error) => error,
        };
        attempts += 1;
        if attempts == ATTEMPTS_MAX || !matches!(tokio::time::timeout(NEXT_ORDER, latest.changed()).await, Ok(Ok(()))) {
            return Err(error.into());
        }
    }
}

/// Decodes the first m of `pieces` from the others, and compares the results with them.
async fn check_parity(context: &RepairContext, layout: Layout, pieces: &[Packet], offset: u64) -> Result<(), Failure> {
    let (throttle, parity) = ((context.throttle.clone(), Priority::Encoding), layout.scheme().parity());
    let others: Vec<(usize, Packet)> = pieces.iter().cloned().enumerate().skip(parity).collect();
    let length = pieces.last().map_or(0, |piece| piece.bytes().len()) as u64;
    for (index, stored) in pieces.iter().enumerate().take(parity) {
        let decoded = compute_on_thread(Some(&throttle), layout, others.clone(), (index, length)).await?;
        // The padding of a short shard must be right too, because other shards are decoded with it.
        let padding = decoded.strip_prefix(&stored.bytes()[..]);
        if !padding.is_some_and(|padding| padding.iter().all(|byte| *byte == 0)) {
            return Err(Failure::Wrong(format!(
                "the parity is incorrect: decoding shard {index} from offset {offset} on does not yield its data"
            )));
        }
    }
    Ok(())
}
