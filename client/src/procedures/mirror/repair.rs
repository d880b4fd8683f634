//! Fetches the data that one end has lost from the other. Both have the snapshot of the last complete round, so a path and an offset
//! identify the same bytes in each.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use gabion_protocol::hint::{FileName, Origin, Position};
use gabion_protocol::messages::master::mirrors::{
    DamagedRange, LostExtent, MirrorAction, MirrorAnswer, MirrorQuery, MirrorSnapshot, NewFile, REPAIRED_COPIES_MAX,
    Replacement,
};
use gabion_protocol::text::count;

use super::end::{End, unexpected};
use super::paths::{below, in_snapshot, scratch};
use super::switch::{RESYNCHRONISE, has_followed};
use super::window::READ_BYTES;
use crate::data::write::LooseChunk;
use crate::procedures::Control;
use crate::{Error, ErrorCode, FsPath, Ino};

/// The most extents that are fetched at a time, and the most reads for each. An extent is buffered whole.
const EXTENTS_MAX: usize = 4;
const READS_MAX: usize = 4;
/// How often a repair begins again because its snapshot is gone.
const RETRIES: usize = 5;

/// The damaged files of one end. All paths begin at the mirror's directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repairs {
    /// The files whose lost data the other end has supplied.
    pub repaired: BTreeSet<FsPath>,
    /// The files that cannot be repaired while a chunkserver is down, at either site.
    pub waiting: BTreeSet<FsPath>,
    /// The files that have lost the same data at both sites.
    pub lost: BTreeSet<FsPath>,
    /// The number of files that only the other end cannot read.
    pub damaged_at_peer: u64,
}

/// Describes `files` by their number and the first path.
fn some_of(files: &BTreeSet<FsPath>) -> Option<String> {
    Some(format!(
        "{}, such as {}",
        count(files.len() as u64, "file"),
        files.first()?
    ))
}

impl Repairs {
    /// Checks that no damage is left.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if files wait for a chunkserver, and [`ErrorCode::Missing`] if both sites have lost data.
    pub fn check(&self) -> Result<(), Error> {
        self.check_waiting()?;
        some_of(&self.lost).map_or(Ok(()), |files| {
            let help = "restore or delete the files at the source";
            Err(Error::refused(
                ErrorCode::Missing,
                format!("both sites have lost data of {files}"),
                help,
            ))
        })
    }

    pub(super) fn check_waiting(&self) -> Result<(), Error> {
        some_of(&self.waiting).map_or(Ok(()), |files| {
            Err(Error::refused(
                ErrorCode::Unreachable,
                format!("this site cannot read {files}, and cannot repair that while chunkservers are down"),
                "start the chunkservers at both sites; if one has lost its disks, start it on empty ones",
            ))
        })
    }
}

async fn damage(end: &End, snapshot: &MirrorSnapshot) -> Result<Vec<DamagedRange>, Error> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let query = MirrorQuery::Damage {
            end: end.info.end,
            snapshot: snapshot.clone(),
            after,
        };
        let MirrorAnswer::Damage(page) = end.ask(query).await? else {
            return Err(unexpected());
        };
        all.extend(page.ranges);
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    Ok(all)
}

/// The lost extents of an end. Its files share chunks with their old versions and their copies, which the peer may not have yet.
#[derive(Default)]
struct Lost {
    by_chunk: BTreeSet<LostExtent>,
    by_file: BTreeMap<(Ino, u64), Vec<LostExtent>>,
}

impl Lost {
    async fn of(end: &End) -> Result<Self, Error> {
        let (mut lost, mut after) = (Self::default(), None);
        loop {
            let query = MirrorQuery::LostExtents {
                end: end.info.end,
                after,
            };
            let MirrorAnswer::LostExtents(page, next) = end.ask(query).await? else {
                return Err(unexpected());
            };
            for extent in page {
                lost.by_chunk.insert(extent);
                lost.by_file
                    .entry((extent.file, extent.offset))
                    .or_default()
                    .push(extent);
            }
            after = next;
            if after.is_none() {
                return Ok(lost);
            }
        }
    }

    /// Returns the files and the offsets of the extents that share the data of `range`.
    fn copies(&self, range: &DamagedRange) -> Vec<(Ino, u64)> {
        let own = self.by_file.get(&(range.file, range.offset)).into_iter().flatten();
        let sharing = own.flat_map(|own| {
            let at = |chunk_offset| LostExtent {
                chunk_offset,
                file: Ino(0),
                offset: 0,
                ..*own
            };
            self.by_chunk
                .range(at(own.chunk_offset)..at(own.chunk_offset + range.length))
        });
        let copies = BTreeSet::from_iter(sharing.map(|copy| (copy.file, copy.offset)));
        let others = copies.into_iter().filter(|copy| *copy != (range.file, range.offset));
        others.take(REPAIRED_COPIES_MAX).collect()
    }
}

/// Returns the files of the last complete round that `end` cannot read. The paths begin at the mirror's directory.
///
/// # Errors
/// Any error of reaching the masters.
pub async fn damaged_files(end: &End) -> Result<BTreeSet<FsPath>, Error> {
    let ranges = damage(end, &end.info.state.base).await?;
    Ok(ranges.into_iter().map(|range| range.path).collect())
}

/// What a repair of one end will do.
pub(super) struct Plan {
    /// The common snapshot at the damaged end, and at its peer.
    snapshots: [MirrorSnapshot; 2],
    ranges: Vec<DamagedRange>,
    pub(super) outcome: Repairs,
}

/// Compares the damage of `end` with that of `peer`. Returns `None` if they have not completed a round.
pub(super) async fn plan(end: &End, peer: &End) -> Result<Option<Plan>, Error> {
    let (own, other) = (&end.info.state, &peer.info.state);
    let snapshots = match (&own.received, &other.received) {
        (Some(received), _) if has_followed(own, other) => [own.base.clone(), received.clone()],
        (_, Some(received)) if has_followed(other, own) => [received.clone(), other.base.clone()],
        (None, None) => return Ok(None),
        _ => {
            return Err(Error::refused(
                ErrorCode::Conflict,
                "cannot compare the two sites",
                RESYNCHRONISE,
            ));
        }
    };
    let (own, other) = (damage(end, &snapshots[0]).await?, damage(peer, &snapshots[1]).await?);
    let (ranges, outcome) = classify(own, &other);
    Ok(Some(Plan {
        snapshots,
        ranges,
        outcome,
    }))
}

/// Returns the ranges of `own` that the peer with the damage `other` can supply, and the outcome of fetching them.
fn classify(mut own: Vec<DamagedRange>, other: &[DamagedRange]) -> (Vec<DamagedRange>, Repairs) {
    let mut at_peer = BTreeMap::<&FsPath, Vec<&DamagedRange>>::new();
    for range in other {
        at_peer.entry(&range.path).or_default().push(range);
    }
    let mut outcome = Repairs::default();
    own.retain(|range| {
        let overlaps = |other: &&&DamagedRange| {
            other.offset < range.offset + range.length && range.offset < other.offset + other.length
        };
        let obstacles = Vec::from_iter(at_peer.get(&range.path).into_iter().flatten().filter(overlaps));
        let files = match range.is_lost {
            true if obstacles.is_empty() => &mut outcome.repaired,
            true if obstacles.iter().any(|other| other.is_lost) => &mut outcome.lost,
            _ => &mut outcome.waiting,
        };
        files.insert(range.path.clone());
        range.is_lost && obstacles.is_empty()
    });
    let is_readable = |path: &FsPath| !outcome.lost.contains(path) && !outcome.waiting.contains(path);
    let damaged_at_peer = at_peer.keys().filter(|path| is_readable(path)).count() as u64;
    (
        own,
        Repairs {
            damaged_at_peer,
            ..outcome
        },
    )
}

/// Replaces the data that `end` has lost with that of `peer`. Either one may be the source. This covers the files of the last complete
/// round, and repairs them in all snapshots, old versions and copies below the directory that share their data.
///
/// # Errors
/// [`ErrorCode::Conflict`] if the ends have no snapshot in common, and any error of reading from the peer or writing to the cluster.
pub async fn repair(end: &End, peer: &End, control: &Control) -> Result<Repairs, Error> {
    control.until_cancelled(Box::pin(run(end, peer))).await
}

/// Repairs `end`. A running service may release the common snapshot meanwhile, and this then continues with the next one.
pub(super) async fn run(end: &End, peer: &End) -> Result<Repairs, Error> {
    let (mut end, mut peer) = (end.clone(), peer.clone());
    for _ in 0..RETRIES {
        match Box::pin(attempt(&end, &peer)).await {
            Err(error) if error.is_not_found() || error.code() == ErrorCode::Conflict => {}
            result => return result,
        }
        end.refresh().await?;
        peer.refresh().await?;
    }
    Box::pin(attempt(&end, &peer)).await
}

async fn attempt(end: &End, peer: &End) -> Result<Repairs, Error> {
    let Some(plan) = plan(end, peer).await? else {
        return Ok(Repairs::default());
    };
    let lost = match !plan.ranges.is_empty() && end.client.is_upgraded() {
        true => Lost::of(end).await?,
        false => Lost::default(),
    };
    for ranges in plan.ranges.chunks(EXTENTS_MAX) {
        let all = Vec::from_iter(
            ranges
                .iter()
                .map(|range| replace(end, peer, &plan.snapshots, range, lost.copies(range))),
        );
        try_join_all(all).await?;
    }
    Ok(plan.outcome)
}

async fn replace(
    end: &End,
    peer: &End,
    [own, other]: &[MirrorSnapshot; 2],
    range: &DamagedRange,
    copies: Vec<(Ino, u64)>,
) -> Result<(), Error> {
    let copy = below(&peer.info.path, in_snapshot(other, &range.path)?.as_str())?;
    let opened = peer.client.open(&copy).await;
    let reader = opened.map_err(|error| peer.blame(error))?.without_disk_cache();
    let (mut parts, limit) = (Vec::new(), range.offset + range.length);
    let offsets = Vec::from_iter((range.offset..limit).step_by(READ_BYTES as usize));
    for offsets in offsets.chunks(READS_MAX) {
        let reads = Vec::from_iter(
            offsets
                .iter()
                .map(|offset| reader.read_at(*offset, READ_BYTES.min(limit - offset))),
        );
        parts.extend(try_join_all(reads).await.map_err(|error| peer.blame(error))?);
    }

    let path = below(&end.info.path, range.path.as_str())?;
    let file = NewFile {
        ino: range.file,
        replicas: range.replicas,
        chunk_bytes: range.chunk_bytes,
    };
    let origin = Origin {
        // Salvage must prefer the writes since the snapshot.
        written_us: u64::try_from(own.created_ms).unwrap_or(0).saturating_mul(1000),
        replicas: range.replicas,
        position: Position::Compaction,
        name: Some(FileName::absolute(path.clone())),
    };
    let scratch = scratch(end)?;
    let (loose, chunk) = Box::pin(LooseChunk::seal(
        &end.client.state,
        (file, range.offset),
        origin,
        parts,
        &scratch,
    ))
    .await?;
    let replacement = Replacement {
        snapshot: own.clone(),
        file: range.file,
        offset: range.offset,
        chunk,
    };
    let action = match copies.is_empty() {
        true => MirrorAction::Repair(Box::new(replacement)),
        false => MirrorAction::RepairWithCopies(Box::new(replacement), copies),
    };
    match end.send(action).await {
        Ok(_) => loose.used(),
        // Another process has repaired the extent, or a replica has returned.
        Err(error) if error.code() == ErrorCode::PreconditionFailed => {}
        Err(error) => return Err(error.context(format!("cannot repair {path}"))),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lost_ranges_that_the_peer_can_read_are_fetched() {
        let range = |path: &str, offset, is_lost| DamagedRange {
            path: FsPath::parse(path).unwrap(),
            file: Ino(2),
            offset,
            length: 10,
            replicas: 1,
            chunk_bytes: 10,
            is_lost,
        };
        let own = [
            ("/apart", true),
            ("/both", true),
            ("/down", false),
            ("/peer-down", true),
        ];
        let other = [
            range("/apart", 10, true),
            range("/both", 9, true),
            range("/peer-down", 0, false),
        ];
        let (ranges, outcome) = classify(own.map(|(path, is_lost)| range(path, 0, is_lost)).into(), &other);
        assert_eq!(ranges, [range("/apart", 0, true)]);
        let paths = |files: &BTreeSet<FsPath>| Vec::from_iter(files.iter().map(FsPath::to_string));
        assert_eq!(paths(&outcome.lost), ["/both"]);
        assert_eq!(paths(&outcome.waiting), ["/down", "/peer-down"]);
        assert_eq!(outcome.damaged_at_peer, 1);
    }
}
