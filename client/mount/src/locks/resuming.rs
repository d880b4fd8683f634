//! The locks across a restart of the mount. After a planned one, the successor is the same holder, and the masters notice nothing.

use std::sync::Arc;
use std::time::Instant;

use gabion_client::Ino;
use gabion_protocol::HolderId;
use gabion_protocol::limits::LOCK_RANGES_MAX;

use super::grants::close;
use super::losses::Losses;
use super::state::{Locks, State, TargetLocks};
use super::table::Table;
use crate::lifecycle::journal::format::{ONLY_SHARED, ParkedLocks, ParkedTarget, Record};

impl Locks {
    /// Records in the journal which of `handles` have no lock on `file`, and which have only shared ones.
    pub(super) fn record_weaker_locks(&self, state: &State, file: Ino, handles: &[u64]) {
        for &handle in handles.iter().filter(|handle| !state.losses.has_handle(**handle)) {
            match state.strongest_through(file, handle) {
                None => self.journal.record(|| Record::Unlocked(handle)),
                Some(false) => self.journal.record(|| Record::Locked(handle, [ONLY_SHARED; 2])),
                Some(true) => {}
            }
        }
    }

    /// Returns the state for a successor. No lock call may be running.
    pub(crate) async fn park(&self) -> ParkedLocks {
        let _not_registering = self.registering.lock().await;
        let mut state = self.state.lock();
        state.is_ending = true;
        let targets = state.targets.iter().map(|(target, locks)| {
            // A recall may still shrink the grant to the ranges in use.
            let in_use =
                Some(locks.needed()).filter(|ranges| !locks.is_local && ranges.as_slice().len() <= LOCK_RANGES_MAX);
            ParkedTarget {
                target: *target,
                granted: in_use.unwrap_or_else(|| locks.granted.clone()),
                is_shared: locks.is_shared,
                is_local: locks.is_local,
                is_index: locks.is_index,
                held: locks.table.park(),
            }
        });
        let holder = state.registration.as_ref().map(|current| &current.holder);
        ParkedLocks {
            holder: holder.map(|holder| (holder.id(), holder.counters())),
            targets: targets.collect(),
            lost: state.losses.park(),
        }
    }

    /// `opener` returns the user who has opened a handle, and its file.
    pub(crate) fn resume(self: &Arc<Self>, parked: ParkedLocks, opener: impl Fn(u64) -> Option<(u32, Ino)>) {
        let state = &mut *self.state.lock();
        state.losses = Losses::resume(parked.lost, opener);
        for saved in parked.targets {
            // The masters may have granted more, and the predecessor may have promised to report the next unlock.
            let may_have_grant = parked.holder.is_some() && !saved.is_local;
            *state.target(saved.target) = TargetLocks {
                table: Table::resume(saved.held, Instant::now()),
                granted: saved.granted,
                version: (!may_have_grant).then_some(0),
                is_wanted: may_have_grant,
                is_shared: saved.is_shared,
                is_local: saved.is_local,
                is_index: saved.is_index,
                ..TargetLocks::default()
            };
        }
        if let Some((id, counters)) = parked.holder {
            self.begin_registration(state, self.unfenced.names.adopt_holder(id, counters));
        }
    }

    /// Ends the holder of a predecessor that has crashed. Its grants and delegations would otherwise block even this mount.
    pub(crate) async fn close_orphan(&self, holder: HolderId) {
        close(&self.unfenced.names.adopt_holder(holder, [0; 3])).await;
    }
}
