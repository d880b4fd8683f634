//! Predicts whether a write will be accepted, for clients that would otherwise buffer it and learn of its failure too late.
//!
//! The prediction applies the real rules to a transaction that is then dropped, so it knows every reason for a refusal.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{LinkQuota, LinkQuotas};
use gabion_protocol::path::FsPath;

use crate::access::inodes;
use crate::features::wiring::load_context;
use crate::files::refills;
use crate::history::version_index;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::{names, quotas};
use crate::store::hooks::WHOLE_FILE;
use crate::store::invocation::Purpose;
use crate::store::key::{self, InodeKey, QuotaKey};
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

/// Returns the quotas that contain the names of `file`, and what a `refill` with a former content would add to them.
///
/// # Errors
/// A denial unless the key may write the file, or the reason why versioning would refuse the refill.
pub fn link_quotas(rows: &dyn Rows, file: Ino, refill: Option<(Ino, Ino)>) -> Result<LinkQuotas, ApplyError> {
    inodes::require(rows, file, Right::Write)?;
    let mut found = LinkQuotas {
        is_refilled: refill.map_or(Ok(false), |refill| refills::is_possible(rows, file, refill))?,
        ..LinkQuotas::default()
    };
    let Some(world) = load_context(rows, LogAt::default())? else {
        return Ok(found);
    };
    let mut trial = Tx::new(world, rows);
    trial.command.purpose = Purpose::Forecast;
    if found.is_refilled {
        trial.hooks().before_write(&mut trial, file, &[WHOLE_FILE])?;
    }
    for (directory, names) in quotas::names_below(rows, file)? {
        if let Some(limits) = key::get(rows, &QuotaKey(directory))? {
            let usage = quotas::usage(0, limits, &quotas::counted(rows, directory)?);
            let after = quotas::usage(0, limits, &quotas::counted(trial.rows(), directory)?);
            let kept = [
                after.bytes.saturating_sub(usage.bytes),
                after.entries.saturating_sub(usage.entries),
            ];
            found.quotas.insert(directory, LinkQuota { usage, names, kept });
        }
    }
    Ok(found)
}
