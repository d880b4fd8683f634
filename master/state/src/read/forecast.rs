//! Predicts whether a write will be accepted, for clients that would otherwise buffer it and learn of its failure too late.
//!
//! The prediction applies the real rules to a transaction that is then dropped, so it knows every reason for a refusal.

use gabion_protocol::ids::Ino;
use gabion_protocol::path::FsPath;

use crate::features::wiring::load_context;
use crate::history::version_index;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::{names, quotas};
use crate::store::invocation::Purpose;
use crate::store::key::{self, InodeKey};
use crate::store::rows::Rows;
use crate::store::tx::{ApplyError, LogAt, Tx, if_allowed};

/// How much later the write is assumed to arrive. A draft may become permanent while a mount buffers the write.
const DELAY_MS: u64 = 15_000;

/// Returns by how many bytes the file at `path` may grow after a write has kept its old version, or `None` if that would fail.
/// There is no limit for a write that `overwrites` existing bytes and keeps no version.
pub(crate) fn growth_left(rows: &dyn Rows, path: &FsPath, overwrites: bool) -> Result<Option<u64>, ApplyError> {
    let left = quotas::growth_left(rows, path)?;
    let left = if overwrites { u64::MAX } else { left };
    if !version_index::contains_versioned(rows, Ino::ROOT)? {
        return Ok(Some(left));
    }
    let (resolved, _) = symlinks::walk_visible(rows, path, FinalSymlink::Follow)?;
    let file = names::find(rows, &resolved.path)?.ino;
    let content = key::require(rows, &InodeKey(file))?.file();
    let Some((content, mut world)) = content.zip(load_context(rows, LogAt::default())?) else {
        return Ok(Some(left));
    };
    world.now = world.now.plus(DELAY_MS);
    let mut trial = Tx::new(world, rows);
    trial.command.purpose = Purpose::Forecast;
    let replaced = overwrites.then_some((0, content.length));
    match if_allowed(trial.hooks().before_write(&mut trial, file, replaced.as_slice()))? {
        Some(false) => Ok(Some(left)),
        Some(true) if if_allowed(quotas::check(&trial))?.is_some() => quotas::growth_left(trial.rows(), path).map(Some),
        Some(true) | None => Ok(None),
    }
}
