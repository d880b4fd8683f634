//! The chunks that a scan finds, by file and within a memory limit. Nothing here does input or output.

use std::collections::BTreeMap;

use gabion_protocol::hint::Hint;
use gabion_protocol::messages::data::{ReplicaRecord, Stored};
use gabion_protocol::messages::master::{ChunkLookup, ChunkStanding, FoundChunk, LostStripe};

use super::stripes::ShardGroup;
use crate::{ChunkId, Ino, ServerId};

/// The memory that a file takes besides its chunks, with its share of the maps that hold it.
const FILE_BYTES: u64 = 256;

/// All records of one chunk, each with the server that has it.
pub(super) type Replicas = Vec<(ServerId, ReplicaRecord)>;

/// A sealed chunk that a salvaged file can use.
#[derive(Debug, Clone)]
pub(super) struct Piece {
    pub(super) found: FoundChunk,
    /// The offset that is recorded with the chunk.
    pub(super) offset: u64,
    pub(super) hint: Hint,
    /// Whether the chunk has still to be adopted.
    pub(super) is_lost: bool,
}

/// Everything that was found for one inode.
#[derive(Debug, Default)]
pub(super) struct FoundFile {
    /// The usable chunks, in the order of their ids.
    pub(super) pieces: Vec<Piece>,
    /// The recorded offsets of chunks that were never sealed.
    pub(super) unsealed: Vec<u64>,
    /// Whether a chunk is left out because its replicas are damaged.
    pub(super) has_damage: bool,
    /// Whether a piece has only quarantined replicas.
    pub(super) has_quarantined: bool,
    /// Whether the sealed replicas of a chunk differ.
    pub(super) has_disagreement: bool,
    /// Whether the masters still know the file.
    pub(super) is_known: bool,
    /// Whether a chunk belongs to an upload whose lease has not ended.
    pub(super) is_open: bool,
    /// Whether any piece is erasure-coded.
    pub(super) has_stripes: bool,
    /// The best stripe of each encoded chunk, and what the masters know about that chunk. This is emptied at the end of a scan.
    stripes: BTreeMap<ChunkId, (ShardGroup, ChunkStanding)>,
    memory: u64,
}

/// The files with the highest inode numbers that fit the memory limit. One file is kept however large it is.
#[derive(Debug, Default)]
pub(super) struct FoundFiles {
    pub(super) files: BTreeMap<Ino, FoundFile>,
    /// The highest inode that was left out. It and all below it need another scan.
    pub(super) left_out: Option<Ino>,
    /// The stripes of known chunks that were encoded after the backup. Their files are restored where they are.
    pub(super) lost_stripes: Vec<LostStripe>,
    /// The chunks whose stripes the masters know, and which still have all their shards.
    intact: ChunkSet,
    memory: u64,
    memory_max: u64,
}

/// A set of chunk ids that takes less than a byte for each, if they are close together.
#[derive(Debug, Default)]
pub(super) struct ChunkSet(BTreeMap<ChunkId, u64>);

impl ChunkSet {
    /// Returns the key of the word that holds `chunk`, and its bit there.
    fn bit(chunk: ChunkId) -> (ChunkId, u64) {
        let counter = chunk.counter / 64;
        (ChunkId { counter, ..chunk }, 1 << (chunk.counter % 64))
    }

    pub(super) fn insert(&mut self, chunk: ChunkId) {
        let (word, bit) = Self::bit(chunk);
        *self.0.entry(word).or_default() |= bit;
    }

    fn remove(&mut self, chunk: ChunkId) {
        let (word, bit) = Self::bit(chunk);
        self.0.entry(word).and_modify(|bits| *bits &= !bit);
    }

    pub(super) fn contains(&self, chunk: ChunkId) -> bool {
        let (word, bit) = Self::bit(chunk);
        self.0.get(&word).is_some_and(|bits| bits & bit != 0)
    }
}

/// Returns whether two records describe the same sealed bytes.
fn agree(one: &ReplicaRecord, other: &ReplicaRecord) -> bool {
    let facts = |record: &ReplicaRecord| (record.state, record.owner, record.generation, record.length, record.crc);
    facts(one) == facts(other)
}

/// Returns how many replicas agree with `record`.
fn votes(replicas: &Replicas, record: &ReplicaRecord) -> usize {
    replicas.iter().filter(|(_, other)| agree(record, other)).count()
}

/// Returns whether a file can use the replica `record`. A quarantined replica still serves its intact blocks, unless it was
/// never sealed, in which case it has no length.
pub(super) fn is_usable(record: &ReplicaRecord) -> bool {
    match record.state {
        Stored::Sealed => true,
        Stored::Damaged => record.length > 0,
        Stored::Unsealed => false,
    }
}

/// Returns the record to believe: a sealed one, or else a usable one, that most replicas agree with. The oldest replica
/// wins a tie.
pub(super) fn majority(replicas: &Replicas) -> Option<&ReplicaRecord> {
    replicas.iter().map(|(_, record)| record).max_by_key(|record| {
        let quality = (record.state == Stored::Sealed, is_usable(record));
        (quality, votes(replicas, record), std::cmp::Reverse(record.replica))
    })
}

impl FoundFile {
    /// Adds a chunk, and returns how much memory it takes.
    fn add(&mut self, replicas: &Replicas, majority: &ReplicaRecord, standing: ChunkStanding) -> u64 {
        // The masters take adopted replicas for intact, and could drop a sealed one as surplus. So the two kinds are not mixed.
        let usable = || {
            let alike = replicas.iter().filter(|(_, record)| record.state == majority.state);
            alike.filter(|(_, record)| is_usable(record))
        };
        let chosen = match standing {
            // The masters have agreed on its bytes already.
            ChunkStanding::Detached { length, crc } => usable()
                .map(|(_, record)| record)
                .find(|record| (record.length, record.crc) == (length, crc)),
            _ => Some(majority).filter(|record| is_usable(record)),
        };
        let Some(chosen) = chosen else {
            if replicas.iter().all(|(_, record)| record.state == Stored::Unsealed) {
                self.unsealed.push(majority.file_offset);
            } else {
                self.has_damage = true;
            }
            return size_of::<u64>() as u64;
        };
        self.is_open |= standing == ChunkStanding::Open;
        self.has_quarantined |= chosen.state == Stored::Damaged;
        self.has_disagreement |= usable().any(|(_, record)| !agree(record, chosen));
        let same = usable().filter(|(_, record)| agree(record, chosen));
        let found = FoundChunk {
            chunk: chosen.chunk,
            generation: chosen.generation,
            length: chosen.length,
            crc: chosen.crc,
            replicas: same.map(|(server, record)| (*server, record.replica)).collect(),
            stripe: None,
        };
        // Most files have one chunk, and a vector would make room for four.
        if self.pieces.is_empty() {
            self.pieces.reserve_exact(1);
        }
        let memory = size_of::<Piece>() + size_of_val(&found.replicas[..]) + 2 * chosen.hint.0.len();
        self.pieces.push(Piece {
            found,
            offset: chosen.file_offset,
            hint: chosen.hint.clone(),
            is_lost: standing == ChunkStanding::Lost,
        });
        memory as u64
    }

    /// Makes the chunk of `group` a piece of this file, or adds the stripe to the piece that its whole replicas have made.
    fn add_encoded(&mut self, group: ShardGroup, standing: ChunkStanding) {
        let (id, length, crc) = (group.hint.chunk, group.stripe.layout.length(), group.hint.crc);
        let is_lost = standing == ChunkStanding::Lost;
        let is_usable = group.is_decodable() && (group.is_lost || !is_lost);
        self.has_stripes = true;
        let stripe = (is_lost && is_usable).then_some(group.stripe);
        self.is_open |= standing == ChunkStanding::Open;
        match self.pieces.binary_search_by_key(&id, |piece| piece.found.chunk) {
            Ok(at) if (self.pieces[at].found.length, self.pieces[at].found.crc) == (length, crc) => {
                self.pieces[at].found.stripe = stripe;
            }
            Ok(_) => self.has_disagreement = true,
            Err(_) if !is_usable => self.has_damage = true,
            Err(at) => {
                self.has_quarantined |= !group.quarantined.is_empty();
                let found = FoundChunk {
                    chunk: id,
                    generation: group.hint.generation,
                    length,
                    crc,
                    replicas: Vec::new(),
                    stripe,
                };
                let (offset, hint) = (group.offset, group.hint.written);
                self.pieces.insert(
                    at,
                    Piece {
                        found,
                        offset,
                        hint,
                        is_lost,
                    },
                );
            }
        }
    }
}

impl FoundFiles {
    pub(super) fn new(memory_max: u64) -> Self {
        Self {
            memory_max,
            ..Self::default()
        }
    }

    /// Adds a chunk to its file, unless salvage has no use for it.
    pub(super) fn add(&mut self, replicas: &Replicas, lookup: ChunkLookup) {
        let Some(record) = majority(replicas) else {
            return;
        };
        if lookup.standing == ChunkStanding::Settled || Some(record.owner) <= self.left_out {
            return;
        }
        let file = self.files.entry(record.owner).or_default();
        let memory = file.add(replicas, record, lookup.standing);
        self.count(record.owner, lookup, memory);
    }

    /// Adds a stripe to its file, unless salvage has no use for it. `lookup` is about the encoded chunk.
    pub(super) fn add_stripe(&mut self, group: ShardGroup, lookup: ChunkLookup) {
        let (id, owner, memory) = (group.hint.chunk, group.owner, group.memory());
        // Stripes arrive in the order of their age, so the youngest complete one decides.
        match (group.is_complete(), group.is_lost) {
            (true, false) => self.intact.insert(id),
            (true, true) => self.intact.remove(id),
            (false, _) => {}
        }
        if (lookup.standing == ChunkStanding::Settled && !group.is_lost) || Some(owner) <= self.left_out {
            return;
        }
        let stripes = &mut self.files.entry(owner).or_default().stripes;
        if stripes.get(&id).is_none_or(|(other, _)| group.is_better_than(other)) {
            stripes.insert(id, (group, lookup.standing));
        }
        self.count(owner, lookup, memory);
    }

    /// Ends a scan by deciding what becomes of each stripe. `replicated` has the chunks of which a whole replica exists.
    pub(super) fn resolve_stripes(&mut self, replicated: &ChunkSet) {
        for file in self.files.values_mut() {
            for (chunk, (group, standing)) in std::mem::take(&mut file.stripes) {
                let is_known = matches!(standing, ChunkStanding::Settled | ChunkStanding::Detached { .. });
                if is_known && group.is_lost && group.is_decodable() && !self.intact.contains(chunk) {
                    self.lost_stripes.push(LostStripe {
                        chunk,
                        crc: group.hint.crc,
                        has_replicas: replicated.contains(chunk),
                        stripe: group.stripe.clone(),
                    });
                }
                if standing != ChunkStanding::Settled {
                    file.add_encoded(group, standing);
                }
            }
        }
        self.files
            .retain(|_, file| !file.pieces.is_empty() || !file.unsealed.is_empty() || file.has_damage);
    }

    /// Adds `memory` to what the file `owner` takes, and leaves out the lowest inodes if the limit is exceeded.
    fn count(&mut self, owner: Ino, lookup: ChunkLookup, memory: u64) {
        let file = self.files.entry(owner).or_default();
        let memory = memory + if file.memory == 0 { FILE_BYTES } else { 0 };
        file.is_known |= lookup.is_file_known;
        file.memory += memory;
        self.memory += memory;
        while self.memory > self.memory_max
            && self.files.len() > 1
            && let Some((ino, file)) = self.files.pop_first()
        {
            self.memory -= file.memory;
            self.left_out = Some(ino);
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use gabion_protocol::{Generation, ReplicaNumber, Timeline, VolumeId};

    use super::*;

    const LOST: ChunkLookup = ChunkLookup {
        standing: ChunkStanding::Lost,
        is_file_known: false,
    };

    pub(in crate::procedures::salvage) fn chunk(counter: u64) -> ChunkId {
        ChunkId {
            volume: VolumeId(0),
            timeline: Timeline(1),
            counter,
        }
    }

    fn replicas(counter: u64, owner: u64, each: &[(Stored, u32)]) -> Replicas {
        let record = |(server, &(state, crc)): (u32, &(Stored, u32))| {
            let record = ReplicaRecord {
                chunk: chunk(counter),
                replica: ReplicaNumber(u64::from(server)),
                state,
                generation: Generation(1),
                owner: Ino(owner),
                file_offset: 0,
                length: 10,
                crc,
                hint: Hint::default(),
            };
            (ServerId(server), record)
        };
        (1..).zip(each).map(record).collect()
    }

    #[test]
    fn only_the_replicas_of_the_majority_are_adopted() {
        let mut found = FoundFiles::new(u64::MAX);
        let each = [
            (Stored::Sealed, 1),
            (Stored::Sealed, 2),
            (Stored::Sealed, 2),
            (Stored::Damaged, 2),
        ];
        found.add(&replicas(1, 5, &each), LOST);
        let file = &found.files[&Ino(5)];
        let adopted = &file.pieces[0].found;
        let servers: Vec<_> = adopted.replicas.iter().map(|(server, _)| server.0).collect();
        assert_eq!((adopted.crc, servers, file.has_disagreement), (2, vec![2, 3], true));
    }

    #[test]
    fn one_sealed_replica_counts_for_more_than_any_number_of_others() {
        let mut found = FoundFiles::new(u64::MAX);
        let each = [(Stored::Unsealed, 0), (Stored::Unsealed, 0), (Stored::Sealed, 2)];
        found.add(&replicas(1, 5, &each), LOST);
        found.add(&replicas(2, 5, &each[..2]), LOST);
        let mut never_sealed = replicas(3, 5, &[(Stored::Damaged, 0)]);
        never_sealed[0].1.length = 0;
        found.add(&never_sealed, LOST);
        let file = &found.files[&Ino(5)];
        assert_eq!((file.pieces.len(), file.unsealed.len()), (1, 1));
        assert_eq!((file.has_damage, file.has_disagreement), (true, false));
    }

    #[test]
    fn quarantined_replicas_are_adopted_if_no_sealed_one_is_left() {
        use Stored::{Damaged, Sealed, Unsealed};
        let adopted = |each: &[(Stored, u32)]| {
            let mut found = FoundFiles::new(u64::MAX);
            found.add(&replicas(1, 5, each), LOST);
            let file = &found.files[&Ino(5)];
            let replicas = file.pieces.iter().flat_map(|piece| &piece.found.replicas);
            (replicas.map(|(server, _)| server.0).collect(), file.has_quarantined)
        };
        assert_eq!(
            adopted(&[(Unsealed, 0), (Unsealed, 0), (Damaged, 2), (Damaged, 2)]),
            (vec![3, 4], true)
        );
        assert_eq!(adopted(&[(Damaged, 2), (Damaged, 2), (Sealed, 2)]), (vec![3], false));
        assert_eq!(adopted(&[(Damaged, 1), (Damaged, 2)]), (vec![1], true));
        assert_eq!(adopted(&[(Unsealed, 0), (Damaged, 2)]), (vec![2], true));
    }

    #[test]
    fn scans_within_a_memory_limit_find_each_file_once_and_whole() {
        let (mut owner_max, mut seen, mut scans) = (Some(Ino(u64::MAX)), Vec::new(), 0);
        while let Some(highest) = owner_max {
            let mut found = FoundFiles::new(5000);
            for (counter, owner) in (0..300).map(|counter| (counter, counter * 7 % 100)) {
                if Ino(owner) <= highest {
                    found.add(&replicas(counter, owner, &[(Stored::Sealed, 1)]), LOST);
                    assert!(found.memory <= 5000);
                }
            }
            seen.extend(found.files.iter().rev().map(|(ino, file)| (ino.0, file.pieces.len())));
            (owner_max, scans) = (found.left_out, scans + 1);
        }
        assert!(scans > 5);
        assert_eq!(seen, (0..100).rev().map(|ino| (ino, 3)).collect::<Vec<_>>());
    }
}
