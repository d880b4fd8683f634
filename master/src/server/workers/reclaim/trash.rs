//! Gives up entries of the trash when space is lacking. [`gabion_plan::trash`] chooses them.

use std::time::Duration;

use gabion_plan::trash::{INODES_MIN, Pressure, plan};
use gabion_protocol::error::WireError;
use gabion_protocol::process::monotonic;
use gabion_raft::store::state_db::View;
use gabion_state::key::TrashTotal;
use gabion_state::{Command, TICK_ROWS_MAX, read, trash_space};

use super::server_spaces;
use crate::server::shared::{Master, read_many};

/// The most entries that one round examines.
const SURVEYED_MAX: usize = 100_000;
/// The least time between two surveys, unless the cluster is full.
const REST_MIN: Duration = Duration::from_secs(5);

/// Returns the pressure on the trash and its totals, if it may have to give something up.
async fn pressure(master: &Master) -> Result<Option<(Pressure, TrashTotal)>, WireError> {
    let found = master.read_stale(|view| {
        let Some(total) = trash_space::expendable(view)? else {
            return Ok(None);
        };
        let live = read::totals(view)?;
        Ok(read::cluster(view)?.map(|cluster| (total, cluster.settings, live.files + live.directories)))
    });
    let Some((total, settings, live)) = found.await? else {
        return Ok(None);
    };
    let inodes_max = if master.check_not_full("").is_err() {
        0
    } else {
        live.max(INODES_MIN)
    };
    let (layout, reclaims) = ((settings.chunk_bytes, settings.replicas), &master.memory.reclaims);
    let servers = server_spaces(master).await?;
    let mut pressure = Pressure::of(&servers, layout, reclaims.largest_awaited_chunk(), inodes_max);
    if *reclaims.useless_trash.lock() == Some(total) {
        pressure.lacking = 0;
    }
    Ok(pressure.concerns(&total).then_some((pressure, total)))
}

/// Returns whether the cluster is full, and the trash is about to make room.
pub(super) async fn will_make_room(master: &Master) -> Result<bool, WireError> {
    Ok(pressure(master)
        .await?
        .is_some_and(|(pressure, _)| pressure.lacking > 0))
}

/// Keeps the trash within the room that the cluster has for it.
#[derive(Debug, Default)]
pub(in crate::server::workers) struct Trimmer {
    /// The monotonic time before which only a full cluster causes a survey.
    rests_until: Duration,
}

impl Trimmer {
    /// Gives up what is necessary. While other removed data `may_suffice`, the cluster does not count as full.
    pub(super) async fn trim(&mut self, master: &Master, term: u64, may_suffice: bool) -> Result<(), WireError> {
        let Some((mut pressure, total)) = pressure(master).await? else {
            return Ok(());
        };
        if may_suffice {
            pressure.lacking = 0;
        }
        let began = monotonic();
        if pressure.lacking == 0 && began < self.rests_until {
            return Ok(());
        }
        let choose = move |view: &View| Ok(plan(&trash_space::survey(view, SURVEYED_MAX)?, pressure));
        let chosen = read_many(master.raft.stale_view().await, choose).await?;
        self.rests_until = monotonic() + REST_MIN.max(4 * monotonic().saturating_sub(began));
        if !chosen.is_empty() {
            tracing::info!(
                entries = chosen.len(),
                "space is lacking; giving up entries of the trash"
            );
        } else if pressure.lacking > 0 {
            *master.memory.reclaims.useless_trash.lock() = Some(total);
        }
        for entries in chosen.chunks(TICK_ROWS_MAX).map(<[_]>::to_vec) {
            master.propose_in_term(term, &Command::GiveUpTrash { entries }).await?;
        }
        Ok(())
    }
}
