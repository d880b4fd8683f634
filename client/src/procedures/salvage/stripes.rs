//! Puts the shards that a scan finds together into stripes. Nothing here does input or output.
//!
//! The shards of a stripe have consecutive ids, so a scan meets them one after the other. A chunk can have several stripes on the
//! disks, because the shards of an abandoned attempt may not have been deleted yet.

use gabion_protocol::erasure::ShardHint;
use gabion_protocol::messages::data::{ReplicaRecord, Stored};
use gabion_protocol::messages::master::{ChunkStanding, FoundShard, FoundStripe};
use gabion_protocol::{ChunkId, Ino, ServerId, checksum};

/// The shards of one stripe that are on the disks.
#[derive(Debug)]
pub(super) struct ShardGroup {
    /// The hint of one shard, which describes the encoded chunk.
    pub(super) hint: ShardHint,
    /// The file that the chunk was written for, and the offset that is recorded with it.
    pub(super) owner: Ino,
    pub(super) offset: u64,
    pub(super) stripe: FoundStripe,
    /// Whether the masters know none of the shards.
    pub(super) is_lost: bool,
    /// The indexes of the shards that have only quarantined replicas.
    pub(super) quarantined: Vec<usize>,
    /// The id of the first shard, even if that was not found. A later stripe has a higher one.
    first: ChunkId,
}

impl ShardGroup {
    fn found(&self) -> usize {
        self.stripe.shards.iter().flatten().count()
    }

    /// Returns whether every shard was found.
    pub(super) fn is_complete(&self) -> bool {
        self.found() == self.stripe.shards.len()
    }

    /// Returns whether enough shards were found to decode the chunk, and whether their checksums are consistent with it.
    pub(super) fn is_decodable(&self) -> bool {
        let (layout, data) = (self.stripe.layout, self.stripe.layout.scheme().data());
        let shards = self.stripe.shards.iter().take(data).enumerate();
        let parts = shards.map(|(index, shard)| (shard.as_ref().map(|shard| shard.crc), layout.shard_length(index)));
        self.found() >= data && checksum::joined(parts).is_none_or(|crc| crc == self.hint.crc)
    }

    /// Returns whether this is a better stripe for its chunk than `other`. Of two that can be decoded, the older one was abandoned.
    pub(super) fn is_better_than(&self, other: &Self) -> bool {
        let rank = |group: &Self| (group.is_decodable(), group.quarantined.is_empty(), group.first);
        rank(self) > rank(other)
    }

    /// Leaves out the quarantined shards if the others suffice, because the masters take adopted shards for intact.
    fn prefer_intact(mut self) -> Self {
        if self.found() >= self.stripe.layout.scheme().data() + self.quarantined.len() {
            for index in self.quarantined.drain(..) {
                self.stripe.shards[index] = None;
            }
        }
        self
    }

    /// Returns roughly how much memory the group takes.
    pub(super) fn memory(&self) -> u64 {
        (size_of::<Self>() + 2 * size_of_val(&self.stripe.shards[..]) + 2 * self.hint.written.0.len()) as u64
    }
}

/// The stripes that a scan has met and not yet passed on.
#[derive(Debug, Default)]
pub(super) struct ShardGroups(Vec<ShardGroup>);

impl ShardGroups {
    /// Adds a chunk if it is a shard, and returns whether it is. `chosen` is the record to believe among its `replicas`.
    pub(super) fn add(
        &mut self,
        replicas: &[(ServerId, ReplicaRecord)],
        chosen: &ReplicaRecord,
        standing: ChunkStanding,
    ) -> bool {
        let Some(hint) = ShardHint::from_hint(&chosen.hint) else {
            return false;
        };
        let (index, layout) = (usize::from(hint.index), hint.layout);
        let counter = chosen.chunk.counter.saturating_sub(hint.index.into());
        let first = ChunkId {
            counter,
            ..chosen.chunk
        };
        let is_same =
            |last: &ShardGroup| (last.first, last.hint.chunk, last.stripe.layout) == (first, hint.chunk, layout);
        if !self.0.last().is_some_and(is_same) {
            let shards = vec![None; layout.scheme().shards()];
            self.0.push(ShardGroup {
                hint,
                owner: chosen.owner,
                offset: chosen.file_offset,
                stripe: FoundStripe { layout, shards },
                is_lost: true,
                quarantined: Vec::new(),
                first,
            });
        }
        let whole = (chosen.state, layout.shard_length(index), chosen.crc);
        let good = replicas
            .iter()
            .filter(|(_, record)| (record.state, record.length, record.crc) == whole);
        let shard = FoundShard {
            chunk: chosen.chunk,
            crc: chosen.crc,
            replicas: good.map(|(server, record)| (*server, record.replica)).collect(),
        };
        if let Some(group) = self.0.last_mut() {
            group.is_lost &= standing == ChunkStanding::Lost;
            if chosen.state != Stored::Unsealed && !shard.replicas.is_empty() {
                group.stripe.shards[index] = Some(shard);
                group
                    .quarantined
                    .extend((chosen.state == Stored::Damaged).then_some(index));
            }
        }
        true
    }

    /// Takes the stripes to which no more shards can be added. The last one is among them only `at_end` of the scan.
    pub(super) fn take(&mut self, at_end: bool) -> Vec<ShardGroup> {
        let count = self.0.len().saturating_sub(usize::from(!at_end));
        self.0.drain(..count).map(ShardGroup::prefer_intact).collect()
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::erasure::Layout;
    use gabion_protocol::hint::Hint;
    use gabion_protocol::messages::master::ChunkLookup;
    use gabion_protocol::{Generation, ReplicaNumber};

    use super::super::found::tests::chunk;
    use super::super::found::{ChunkSet, FoundFiles};
    use super::*;

    /// Returns what a scan makes of stripes of chunk 1, which consists of zeros and has this `standing`. Each stripe is given by the id
    /// of its first shard, the indexes of the shards that are found, and their standing.
    fn scanned(standing: ChunkStanding, stripes: &[(u64, &[u8], ChunkStanding)]) -> FoundFiles {
        scanned_with_damage(standing, stripes, 0)
    }

    /// As [`scanned`], but the first `quarantined` shards of each stripe are quarantined.
    fn scanned_with_damage(
        standing: ChunkStanding,
        stripes: &[(u64, &[u8], ChunkStanding)],
        quarantined: u8,
    ) -> FoundFiles {
        let layout = Layout::new("2+2".parse().unwrap(), 2 << 20).unwrap();
        let (mut groups, mut found) = (ShardGroups::default(), FoundFiles::new(u64::MAX));
        let mut pass_on = |groups: Vec<ShardGroup>| {
            let is_file_known = false;
            groups.into_iter().for_each(|group| {
                found.add_stripe(
                    group,
                    ChunkLookup {
                        standing,
                        is_file_known,
                    },
                )
            });
        };
        for &(first, indexes, standing) in stripes {
            for &index in indexes {
                let hint = ShardHint {
                    chunk: chunk(1),
                    generation: Generation(1),
                    crc: checksum::zeros(layout.length()),
                    layout,
                    index,
                    written: Hint::default(),
                };
                let record = ReplicaRecord {
                    chunk: chunk(first + u64::from(index)),
                    replica: ReplicaNumber(1),
                    state: if index < quarantined {
                        Stored::Damaged
                    } else {
                        Stored::Sealed
                    },
                    generation: Generation(1),
                    owner: Ino(5),
                    file_offset: 0,
                    length: layout.shard_length(index.into()),
                    crc: checksum::zeros(1 << 20),
                    hint: hint.to_hint(),
                };
                assert!(groups.add(&[(ServerId(1), record.clone())], &record, standing));
                pass_on(groups.take(false));
            }
        }
        pass_on(groups.take(true));
        found.resolve_stripes(&ChunkSet::default());
        found
    }

    fn ids(stripe: &FoundStripe) -> Vec<u64> {
        stripe
            .shards
            .iter()
            .flatten()
            .map(|shard| shard.chunk.counter)
            .collect()
    }

    #[test]
    fn quarantined_shards_are_adopted_only_if_the_others_do_not_suffice() {
        use ChunkStanding::Lost;
        let adopted = |quarantined| {
            let found = scanned_with_damage(Lost, &[(10, &[0, 1, 2, 3], Lost)], quarantined);
            let file = &found.files[&Ino(5)];
            (ids(file.pieces[0].found.stripe.as_ref().unwrap()), file.has_quarantined)
        };
        assert_eq!(adopted(2), (vec![12, 13], false));
        assert_eq!(adopted(3), (vec![10, 11, 12, 13], true));
    }

    #[test]
    fn shards_of_different_attempts_are_never_mixed() {
        use ChunkStanding::Lost;
        let found = scanned(Lost, &[(10, &[0], Lost), (14, &[1], Lost)]);
        assert!(found.files[&Ino(5)].pieces.is_empty() && found.files[&Ino(5)].has_damage);

        let found = scanned(
            Lost,
            &[(10, &[0, 1, 2, 3], Lost), (14, &[0, 2, 3], Lost), (18, &[1], Lost)],
        );
        let piece = &found.files[&Ino(5)].pieces[0].found;
        assert_eq!(
            (piece.chunk, ids(piece.stripe.as_ref().unwrap())),
            (chunk(1), vec![14, 16, 17])
        );
        assert!(found.lost_stripes.is_empty());
    }

    #[test]
    fn a_known_chunk_gets_a_lost_stripe_unless_its_own_is_complete() {
        use ChunkStanding::{Lost, Settled};
        let found = scanned(Settled, &[(10, &[3], Settled), (14, &[0, 1, 2, 3], Lost)]);
        assert_eq!(ids(&found.lost_stripes[0].stripe), [14, 15, 16, 17]);
        assert!(found.files.is_empty(), "the file stays where it is");

        let found = scanned(Settled, &[(10, &[0, 1, 2, 3], Settled), (14, &[0, 1], Lost)]);
        assert!(found.lost_stripes.is_empty());

        let found = scanned(Settled, &[(10, &[0, 1, 2, 3], Settled), (14, &[0, 1, 2, 3], Lost)]);
        assert_eq!(
            ids(&found.lost_stripes[0].stripe),
            [14, 15, 16, 17],
            "the older one may be garbage"
        );
    }
}
