//! Keeps a short list of the files or directories that have left a name, so that a later one cannot reopen what an earlier one has closed.

use gabion_protocol::ids::Ino;

use super::trail;
use crate::store::key::{self, DentryKey, Departure, Holders, InodeKey, Key as _, LastHolder, Revision};
use crate::store::rows::{Rows, RowsError};

/// The most holders that are kept for a name.
const HOLDERS_MAX: usize = 8;
/// The most entries below a directory that are examined before it is forgotten.
const EXAMINED_MAX: usize = 64;
/// The bits that let everybody read a file.
const READ_BITS: u32 = 0o444;

impl Departure {
    /// Returns whether the file was moved aside for a new state of `name`, which then takes over from it.
    pub(super) fn is_backup_of(&self, name: &str) -> bool {
        let place = self.seen.place.as_ref();
        place.is_some_and(|(_, own)| own.strip_suffix('~') == Some(name))
    }
}

impl Holders {
    /// Adds a `departure` from a name in the directory `home`.
    pub(super) fn add(&mut self, rows: &dyn Rows, home: Ino, departure: Departure) -> Result<(), RowsError> {
        self.departures.retain(|other| other.holder.ino != departure.holder.ino);
        if let Some(last) = self.departures.last_mut()
            && let Some(inode) = key::get(rows, &InodeKey(last.holder.ino))?
        {
            last.seen = trail::state_of(rows, last.holder.ino, &inode)?;
        }
        self.departures.push(departure);
        if self.departures.len() <= HOLDERS_MAX {
            return Ok(());
        }
        for index in 0..HOLDERS_MAX {
            if !restricts(rows, home, &self.departures[index], &self.departures[index + 1..])? {
                self.departures.remove(index);
                return Ok(());
            }
        }
        self.dropped = self.dropped.max(Some(self.departures.remove(0).at));
        Ok(())
    }

    /// Leaves out the last holder if it is a backup of `name`.
    pub(crate) fn without_backup(mut self, name: &str) -> Self {
        self.departures.pop_if(|last| last.is_backup_of(name));
        self
    }

    /// Returns the holders that have left from the revision `from` on, or `None` if a closed one of them is forgotten.
    ///
    /// A holder that has vanished elsewhere counts as it was last seen. Only the last holder of a name that `is_free` counts as unknown.
    pub(crate) fn since(self, from: Revision, is_free: bool) -> Option<Vec<LastHolder>> {
        if self.dropped.is_some_and(|dropped| dropped >= from) {
            return None;
        }
        let (count, mut found) = (self.departures.len(), Vec::new());
        for (
            index,
            Departure {
                at, mut holder, seen, ..
            },
        ) in self.departures.into_iter().enumerate()
        {
            if !is_free || index + 1 < count {
                holder.removed = Some(seen);
            }
            found.extend((at >= from).then_some(holder));
        }
        Some(found)
    }

    /// Returns the last holder.
    pub(crate) fn into_last(mut self) -> Option<LastHolder> {
        self.departures.pop().map(|last| last.holder)
    }
}

/// Returns whether a `departure` from the directory `home` may keep out somebody whom the `later` ones admit.
fn restricts(rows: &dyn Rows, home: Ino, departure: &Departure, later: &[Departure]) -> Result<bool, RowsError> {
    let ino = departure.holder.ino;
    let state = match key::get(rows, &InodeKey(ino))? {
        Some(inode) if inode.is_directory() && has_closed_entry(rows, ino)? => return Ok(true),
        Some(inode) => trail::state_of(rows, ino, &inode)?,
        None => departure.seen.clone(),
    };
    if later.iter().any(|other| other.seen == state) {
        return Ok(false);
    }
    if is_closed(state.guard.mode, departure.is_directory) {
        return Ok(true);
    }
    let Some((directory, _)) = state.place.filter(|(directory, _)| *directory != home) else {
        return Ok(false);
    };
    let shared = trail::closed_from(rows, home, None)?.unwrap_or_default();
    let above = trail::closed_from(rows, directory, None)?.unwrap_or_default();
    Ok(above
        .iter()
        .any(|(_, guard)| shared.iter().all(|(_, other)| other != guard)))
}

fn is_closed(mode: u32, is_directory: bool) -> bool {
    match is_directory {
        true => trail::is_closed(mode),
        false => mode & READ_BITS != READ_BITS,
    }
}

/// Returns whether one of the first entries below `top` is closed.
fn has_closed_entry(rows: &dyn Rows, top: Ino) -> Result<bool, RowsError> {
    let (mut unvisited, mut left) = (vec![top], EXAMINED_MAX);
    while let Some(directory) = unvisited.pop().filter(|_| left > 0) {
        for (_, entry) in key::scan_prefix::<DentryKey>(rows, &DentryKey::prefix(directory), left)? {
            if is_closed(key::require(rows, &InodeKey(entry.ino))?.mode, entry.directory) {
                return Ok(true);
            }
            unvisited.extend(entry.directory.then_some(entry.ino));
            left -= 1;
        }
    }
    Ok(false)
}
