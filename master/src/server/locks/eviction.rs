//! Ends holders that have fallen silent.
//!
//! A silent holder keeps its locks until another holder needs one of them, so an outage without contention is only a pause.

use std::collections::BTreeSet;
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::HolderId;
use gabion_protocol::keys::Identity;
use gabion_protocol::process::monotonic;
use gabion_protocol::text::{count, printable};

use super::memory::Holders;
use crate::server::operators::events::note_event;
use crate::server::shared::{Master, read_many, read_view};
use crate::server::workers::worker::{Pace, Round, Worker};
use gabion_state::Command;
use gabion_state::key::{self, LockHolderKey};
use gabion_state::locks::{LockCommand, holders};

/// The interval at which the clock of the holders' memory advances. A gap of more than twice this is a pause of this process.
const PERIOD: Duration = Duration::from_millis(250);
/// The interval at which all holders are checked.
const SWEEP_PERIOD: Duration = Duration::from_secs(10);
/// The silence after which a holder is evicted although nobody needs its locks.
const SILENCE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// The same for a holder without grants or delegations, which loses nothing.
const IDLE_SILENCE_MAX: Duration = Duration::from_secs(60);

/// Advances the clock that measures the silence of holders.
pub(in crate::server) struct SilenceClock {
    term: u64,
    /// The monotonic time of the last round.
    last: Duration,
}

impl SilenceClock {
    pub(in crate::server) fn new(term: u64) -> Self {
        Self {
            term,
            last: monotonic(),
        }
    }
}

impl Worker for SilenceClock {
    const NAME: &str = "lock holder clock";
    const PACE: Pace = Pace::Every(PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let now = monotonic();
        let passed = now.saturating_sub(std::mem::replace(&mut self.last, now));
        // Without a majority this master answers no holder, so their silence says nothing.
        if master.epoch().is_some()
            && let Some(memory) = master.memory.holders.lock().of_term(self.term)
        {
            memory.advance(passed.min(2 * PERIOD));
        }
        Ok(())
    }
}

/// Evicts the holders that have been silent for too long.
pub(in crate::server) struct Evictor {
    pub(in crate::server) term: u64,
}

impl Worker for Evictor {
    const NAME: &str = "lock eviction";
    const PACE: Pace = Pace::Every(SWEEP_PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        let term = self.term;
        let all = read_many(master.view().await?, |view| Ok(holders::page(view, None, usize::MAX)?)).await?;
        let ids: BTreeSet<_> = all.iter().map(|(id, _)| *id).collect();
        master.with_holders(term, |memory| memory.forget(|id| !ids.contains(&id)))?;
        for (id, holder) in all {
            let limit = if holder.is_idle() {
                IDLE_SILENCE_MAX
            } else {
                SILENCE_MAX
            };
            if master.with_holders(term, |memory| memory.condemn(id, limit))? {
                master.evict(term, id, None).await?;
            }
        }
        Ok(())
    }
}

impl Master {
    /// Calls `work` with the memory of `term`. Fails with a redirect if a later term has begun.
    pub(in crate::server) fn with_holders<T>(
        &self,
        term: u64,
        work: impl FnOnce(&mut Holders) -> T,
    ) -> Result<T, WireError> {
        let done = self.memory.holders.lock().of_term(term).map(work);
        done.ok_or_else(|| self.not_leader())
    }

    /// Ends the holder `id`, either for `operator` or because it is silent. The command is bound to `term`, because a later
    /// leader may have heard from the holder.
    pub(in crate::server) async fn evict(
        &self,
        term: u64,
        id: HolderId,
        operator: Option<&Identity>,
    ) -> Result<(), WireError> {
        let holder = read_view(self.view().await?, move |view| Ok(key::get(view, &LockHolderKey(id))?)).await?;
        if let Some(holder) = holder {
            let queued = match holder.write_back.delegations {
                0 => String::new(),
                delegations => format!(" and {}", count(delegations, "delegation")),
            };
            let text = format!(
                "evicted {}holder {id} with {}{queued}: {} on {}",
                if operator.is_some() { "" } else { "the unresponsive " },
                count(holder.grants, "lock"),
                holder.key,
                printable(&holder.description)
            );
            let event =
                (operator.is_some() || !holder.is_idle()).then(|| note_event("HOLDER_EVICTED", &text, operator));
            self.propose_in_term(term, &Command::Locks(LockCommand::Evict { holder: id, event }))
                .await?;
            tracing::info!("{text}");
        }
        self.with_holders(term, |memory| memory.forget(|other| other == id))
    }
}
