//! The sums over all chunks. Each chunk adds its own part, so one that has changed can be taken out and added again.
//!
//! An encoded chunk counts as having the number of replicas that its readable shards are worth. The shards themselves do not count.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::ChunkId;
use gabion_protocol::messages::master::ErasureSavings;
use gabion_state::erasure::stripes::{Shard, StripeRows};
use gabion_state::key::{Chunk, Phase, Replica, ReplicaState};

use super::standing::Standing;

/// The most misplaced shards and chunks that are remembered for repair.
const MISPLACED_MAX: usize = 1 << 20;

/// Whether a chunk is added to a tally or taken out of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sign {
    Plus,
    Minus,
}

impl Sign {
    fn apply(self, sum: &mut u64, part: u64) {
        *sum = match self {
            Self::Plus => sum.wrapping_add(part),
            Self::Minus => sum.wrapping_sub(part),
        };
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Tally {
    /// The number of chunks in any phase, including shards.
    pub(super) chunks: u64,
    /// The number of sealed chunks by their wanted and their good replicas.
    pub(super) groups: BTreeMap<(u8, u8), u64>,
    /// The number of chunks that lack replicas, and for which repair does not wait.
    pub(super) to_repair: u64,
    /// The bytes of replicas that are being removed, or will be when no client reads them any more.
    pub(super) reclaimable: u64,
    pub(super) savings: ErasureSavings,
    /// The number of stripes that are not well spread.
    pub(super) crowded_stripes: u64,
    /// The number of chunks that have enough replicas, but all in one rack, although there are others.
    pub(super) in_one_rack: u64,
    /// These chunks, and the shards that have to move.
    pub(super) misplaced: BTreeSet<ChunkId>,
    /// Whether some of them did not fit.
    lacks_misplaced: bool,
}

impl Tally {
    /// Returns whether repair will soon have moved all that is listed as misplaced, although there is more.
    pub(super) fn runs_out_of_misplaced(&self) -> bool {
        self.lacks_misplaced && self.misplaced.len() < MISPLACED_MAX / 2
    }

    /// Adds or takes out the chunk `id`, with its stripe if that is committed.
    pub(super) fn count(&mut self, sign: Sign, by: &Standing, id: ChunkId, chunk: &Chunk, stripe: Option<&StripeRows>) {
        sign.apply(&mut self.chunks, 1);
        let is_garbage = matches!(chunk.phase, Phase::Garbage { .. });
        let goes = |replica: &&Replica| is_garbage || replica.state == ReplicaState::Dropping;
        let going = chunk.replicas.iter().filter(goes).count() as u64;
        sign.apply(&mut self.reclaimable, chunk.length.saturating_mul(going));
        if let Some(stripe) = stripe {
            self.count_stripe(sign, by, stripe);
        } else if by.has_several_racks && is_in_one_rack(by, id, chunk) {
            sign.apply(&mut self.in_one_rack, 1);
            self.list_misplaced(sign, id);
        }
        if chunk.phase == Phase::Sealed && !chunk.is_shard() {
            self.count_replicas(sign, by, id, chunk, stripe);
        }
    }

    fn count_replicas(&mut self, sign: Sign, by: &Standing, id: ChunkId, chunk: &Chunk, stripe: Option<&StripeRows>) {
        let live = chunk.replicas_in(ReplicaState::Live);
        let own = live.clone().filter(|replica| by.is_good(id, replica.server)).count();
        let good = own.max(stripe.map_or(0, |stripe| stripe.worth(|server| by.serves(server))));
        let wanted = chunk
            .wanted
            .max(chunk.stripe().map_or(0, |stripe| stripe.equivalent_replicas()));
        let group = (wanted, u8::try_from(good).unwrap_or(u8::MAX));
        let chunks = self.groups.entry(group).or_default();
        sign.apply(chunks, 1);
        if *chunks == 0 {
            self.groups.remove(&group);
        }
        if good > 0 && good < usize::from(wanted) {
            let away = live.filter(|replica| by.is_away(replica.server)).count();
            let worth_later = stripe.map_or(0, |stripe| {
                stripe.worth(|server| by.serves(server) || by.is_away(server))
            });
            sign.apply(
                &mut self.to_repair,
                u64::from(worth_later.max(own + away) < usize::from(wanted)),
            );
        }
    }

    /// Counts what a stripe saves, and whether it is crowded.
    fn count_stripe(&mut self, sign: Sign, by: &Standing, rows: &StripeRows) {
        let (chunk, layout) = (&rows.chunk, rows.stripe.layout);
        if chunk.phase != Phase::Sealed {
            sign.apply(&mut self.reclaimable, layout.stored_bytes());
            return;
        }
        if chunk.is_encoded() {
            sign.apply(&mut self.savings.encoded_bytes, chunk.length);
            sign.apply(&mut self.savings.saved_bytes, layout.saved_bytes(chunk.wanted));
        }
        // A shard that also has a well-placed replica only waits for the other one to be dropped.
        let is_misplaced = |shard: &&Shard| {
            let mut counted = shard.intact().filter(|replica| by.serves(replica.server)).peekable();
            counted.peek().is_some() && counted.all(|replica| rows.is_misplaced(shard.id, replica, &|of| by.rack(of)))
        };
        let mut is_crowded = false;
        for shard in rows.shards.iter().filter(is_misplaced) {
            is_crowded = true;
            self.list_misplaced(sign, shard.id);
        }
        sign.apply(&mut self.crowded_stripes, is_crowded.into());
    }

    fn list_misplaced(&mut self, sign: Sign, id: ChunkId) {
        if sign == Sign::Minus {
            self.misplaced.remove(&id);
        } else if self.misplaced.len() < MISPLACED_MAX {
            self.misplaced.insert(id);
        } else {
            self.lacks_misplaced = true;
        }
    }
}

/// Returns whether a chunk has all the replicas that it wants, and all in one rack. The chunk is not judged while one of its servers
/// is away for maintenance.
fn is_in_one_rack(by: &Standing, id: ChunkId, chunk: &Chunk) -> bool {
    let servers = || chunk.replicas_in(ReplicaState::Live).map(|replica| replica.server);
    let racks = || {
        servers()
            .filter(|server| by.is_good(id, *server))
            .map(|server| by.rack(server))
    };
    let first = racks().next();
    chunk.phase == Phase::Sealed
        && chunk.wanted > 1
        && racks().all(|rack| Some(rack) == first)
        && racks().count() >= usize::from(chunk.wanted)
        && !servers().any(|server| by.is_away(server))
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::ids::{Generation, Ino, ReplicaNumber, ServerId, StateTime, Timeline, VolumeId};
    use gabion_state::key::Condition;

    fn chunk(phase: Phase, servers: &[u32]) -> Chunk {
        Chunk {
            phase,
            generation: Generation(1),
            length: 1,
            crc: 0,
            references: 1,
            wanted: 3,
            owner: Ino(2),
            replicas: servers
                .iter()
                .map(|server| Replica {
                    server: ServerId(*server),
                    number: ReplicaNumber(1),
                    state: ReplicaState::Live,
                })
                .collect(),
            role: gabion_state::key::ChunkRole::Plain,
        }
    }

    #[test]
    fn replicas_on_lost_servers_do_not_count() {
        let serving = (1..=3).map(|id| (ServerId(id), String::new())).collect();
        let conditions = [(ServerId(8), Condition::Maintenance { until: StateTime(9) })].into();
        let by = Standing::new(&serving, &conditions, BTreeSet::new());
        let id = ChunkId {
            volume: VolumeId(0),
            timeline: Timeline(1),
            counter: 1,
        };
        let chunks = [
            chunk(Phase::Sealed, &[1, 2, 3]),
            chunk(Phase::Sealed, &[1, 2, 9]),
            chunk(Phase::Sealed, &[1, 2, 8]),
            chunk(Phase::Sealed, &[9]),
            chunk(Phase::Open, &[1]),
            chunk(
                Phase::Garbage {
                    tokens_end: StateTime(5),
                },
                &[1, 9],
            ),
        ];
        let mut tally = Tally::default();
        for chunk in &chunks {
            tally.count(Sign::Plus, &by, id, chunk, None);
        }
        assert_eq!(tally.groups, [((3, 0), 1), ((3, 2), 2), ((3, 3), 1)].into());
        assert_eq!((tally.reclaimable, tally.to_repair), (2, 1));
        for chunk in &chunks {
            tally.count(Sign::Minus, &by, id, chunk, None);
        }
        assert_eq!(tally, Tally::default());
    }
}
