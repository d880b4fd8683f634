//! Frees space early: while chunkservers lack space, removed data that waits for its readers is deleted before its time.
//!
//! `plan::room` computes how much is lacking, [`gabion_state::unlinked`] chooses what is deleted. Files that clients are known
//! to read go last, and only while an upload waits for space and nothing else is left to delete. Before that, the trash gives up entries.

pub(in crate::server) mod memory;
mod trash;

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::process::monotonic;
use tokio::sync::Notify;

use super::worker::{Pace, Round, Worker};
use crate::server::memory::Memory;
use crate::server::requests::placement::candidate;
use crate::server::shared::Master;
use gabion_plan::room::{ServerSpace, shortage};
use gabion_state::reply::Outcome;
use gabion_state::unlinked::{self, Waiting};
use gabion_state::{Command, read};

/// Interval at which free space is checked: chunkservers report it as often.
pub(in crate::server) const INTERVAL: Duration = Duration::from_millis(500);
/// Most commands in one round: the next round knows what they have freed.
const COMMANDS_MAX: usize = 20;

/// Returns whether chunkservers may soon have more free space than they report: because space is being freed, because
/// removed data waits that no client reads, because the trash has to make room, or, `with_readers`, also data that clients read.
///
/// # Errors
/// If the rows cannot be read.
pub(in crate::server) async fn is_room_coming(master: &Master, with_readers: bool) -> Result<bool, WireError> {
    if master.memory.reclaims.has_effect_to_come() {
        return Ok(true);
    }
    let Waiting { unread, read } = master.read_stale(|view| unlinked::waiting(view)).await?;
    Ok(unread || read && with_readers || trash::will_make_room(master).await?)
}

/// Deletes removed data ahead of schedule while chunkservers are short of space.
pub(super) struct Reclaimer {
    term: u64,
    trimmer: trash::Trimmer,
    /// Whether the previous round has freed space early.
    has_reclaimed: bool,
}

impl Reclaimer {
    pub(super) fn new(term: u64) -> Self {
        Self {
            term,
            trimmer: trash::Trimmer::default(),
            has_reclaimed: false,
        }
    }
}

impl Worker for Reclaimer {
    const NAME: &str = "space reclamation";
    const PACE: Pace = Pace::Every(INTERVAL);

    fn wake(memory: &Memory) -> Option<&Notify> {
        Some(&memory.reclaims.changed)
    }

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        if master.memory.reclaims.has_effect_to_come() {
            return Ok(());
        }
        // Data that cannot be restored anyway gets one round to make room.
        let is_first = !std::mem::take(&mut self.has_reclaimed);
        let may_suffice = is_first && master.read_stale(|view| unlinked::waiting(view)).await?.unread;
        self.trimmer.trim(master, self.term, may_suffice).await?;
        let wanted = master.memory.reclaims.largest_awaited_chunk();
        let found = master.read_stale(|view| Ok((read::cluster(view)?, unlinked::waiting(view)?)));
        let (Some(cluster), waiting) = found.await? else {
            return Ok(());
        };
        let with_readers = !waiting.unread && waiting.read && wanted.is_some();
        if !waiting.unread && !with_readers {
            return Ok(());
        }
        let chunk_bytes = cluster.settings.chunk_bytes.max(wanted.unwrap_or(0));
        let bytes = shortage(&server_spaces(master).await?, chunk_bytes, cluster.settings.replicas);
        if bytes == 0 {
            return Ok(());
        }
        tracing::info!(
            bytes,
            with_readers,
            "chunkservers are low on space; reclaiming space from deleted files ahead of schedule"
        );
        for _ in 0..COMMANDS_MAX {
            let command = Command::ReclaimEarly { bytes, with_readers };
            let Outcome::Ticked { more: true, .. } = master.propose_in_term(self.term, &command).await? else {
                break;
            };
        }
        *master.memory.reclaims.ordered.lock() = Some(monotonic());
        self.has_reclaimed = true;
        // This tick reclaims the files at once, so that the next one, which may be a second away, finds their chunks.
        master
            .propose_in_term(self.term, &Command::Tick { advance_ms: 0 })
            .await?;
        Ok(())
    }
}

/// Returns the free space and the size of the disks of each chunkserver.
async fn server_spaces(master: &Master) -> Result<Vec<ServerSpace>, WireError> {
    let (rows, at) = (master.server_rows().await?, master.fleet_now());
    let spaces = rows.list.iter().map(|entry @ (id, row)| {
        let seen = at.fleet.seen(*id, row.incarnation);
        ServerSpace {
            candidate: candidate(&at.fleet, entry, &rows, at.now),
            bytes_total: seen.map_or(0, |seen| seen.load.bytes_total),
        }
    });
    Ok(spaces.collect())
}
