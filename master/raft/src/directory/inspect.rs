//! Reads the membership and the rows in a master's directory, whether or not the master runs. It takes no lock and writes nothing.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;
use openraft::EntryPayload;

use crate::log::scan::ReadOnlyLog;
use crate::store::memory::{Memory, MemoryLimits};
use crate::store::state_db::{StateDb, View};
use crate::store::states;
use crate::types::MasterNode;
use crate::{LOG_DIR, STATE_DIR};

/// What a master's directory holds.
#[derive(Debug)]
pub struct Inspected {
    /// The newest membership.
    pub members: BTreeMap<u64, MasterNode>,
    /// The rows on disk. Those of a running master lag behind its log.
    pub rows: View,
    /// The selected commands that are in the log but not yet in `rows`.
    pub commands: Vec<Bytes>,
}

/// Reads the directory `dir`. `select` chooses the commands to return. Returns `None` if no master has used the directory.
///
/// # Errors
/// If the directory cannot be read. That also happens if a running master replaces a file just then.
pub fn inspect(dir: &Path, mut select: impl FnMut(&[u8]) -> bool) -> anyhow::Result<Option<Inspected>> {
    let root = dir.join(STATE_DIR);
    let Some(number) = states::current_number(&root)? else {
        return Ok(None);
    };
    let memory = Memory::new(MemoryLimits::default());
    let state = Arc::new(StateDb::open_read_only(&root.join(number.to_string()), &memory)?);
    let applied = state.applied()?;
    let from = applied.last.map_or(0, |id| id.index + 1);
    let mut membership = applied.membership.membership().clone();

    let log = ReadOnlyLog::open(&dir.join(LOG_DIR)).context("cannot open the raft log")?;
    let mut commands = Vec::new();
    // The scan skips older entries only if its first one exists, which the last applied one does unless it was purged.
    log.scan(from.saturating_sub(1), &mut |entry| match &entry.payload {
        _ if entry.log_id.index < from => {}
        EntryPayload::Membership(newer) => membership = newer.clone(),
        EntryPayload::Normal(command) if select(&command.0) => commands.push(command.0.clone()),
        EntryPayload::Normal(_) | EntryPayload::Blank => {}
    })?;
    Ok(Some(Inspected {
        members: membership.nodes().map(|(id, node)| (*id, node.clone())).collect(),
        rows: state.view(),
        commands,
    }))
}
