//! Recognises the stand-in of a directory that is being moved in several commands.

use gabion_protocol::ids::Ino;

use super::{is_ordinary, rules};
use crate::store::key::{Attributes, AttributesKey, DentryKey};
use crate::store::reply::{Refusal, VersionRefusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// The attribute of a stand-in, which holds its [`Progress`]. Clients cannot set it.
pub(super) const MARK: &str = "\0hidden:move";

/// How far the move into a stand-in has come **[format]**. It is stored as the source's inode number in eight big-endian bytes, a
/// byte for each flag, and the name.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) source: u64,
    /// Whether the stand-in existed before. It then keeps its inode and its attributes.
    pub(super) is_merge: bool,
    /// Whether a directory up to `last` has had to stay in the source.
    pub(super) has_leftovers: bool,
    /// The name that was moved last.
    pub(super) last: String,
}

impl Progress {
    /// Returns the progress of the move for which `directory` is the stand-in.
    pub(super) fn of(tx: &Tx<'_>, directory: Ino) -> Result<Option<Self>, RowsError> {
        let attributes = tx.get(&AttributesKey(directory))?.unwrap_or_default();
        Ok(attributes.extended.get(MARK).and_then(|mark| {
            let (source, rest) = mark.split_first_chunk()?;
            let ([is_merge, has_leftovers], last) = rest.split_first_chunk()?;
            Some(Self {
                source: u64::from_be_bytes(*source),
                is_merge: *is_merge != 0,
                has_leftovers: *has_leftovers != 0,
                last: String::from_utf8_lossy(last).into_owned(),
            })
        }))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let flags = [self.is_merge, self.has_leftovers].map(u8::from);
        [&self.source.to_be_bytes()[..], &flags, self.last.as_bytes()].concat()
    }
}

/// Refuses a plain rename of the directory `source` to `name` in `parent` if that should finish an interrupted move instead. When
/// `mv` is repeated, it finds the stand-in and would put the rest of the directory below it.
pub(crate) fn refuse_unfinished(tx: &Tx<'_>, source: Ino, (parent, name): (Ino, &str)) -> Result<(), ApplyError> {
    if !is_ordinary(tx) || !rules::apply(tx)? {
        return Ok(());
    }
    if stands_in_for(tx, parent, source)? {
        return Err(VersionRefusal::UnfinishedMove.into());
    }
    match tx.get(&DentryKey::new(parent, name))? {
        Some(target) if stands_in_for(tx, target.ino, source)? => Err(VersionRefusal::WholeTree.into()),
        Some(_) | None => Ok(()),
    }
}

/// Refuses a client's change after which `ino` would have these `attributes`, if that sets the mark of a stand-in.
pub(crate) fn refuse_forgery(tx: &Tx<'_>, ino: Ino, attributes: &Attributes) -> Result<(), ApplyError> {
    if let Some(mark) = attributes.extended.get(MARK)
        && is_ordinary(tx)
        && !tx.command.is_mirror_round()
        && tx.get(&AttributesKey(ino))?.unwrap_or_default().extended.get(MARK) != Some(mark)
    {
        return Err(Refusal::AttributeName.into());
    }
    Ok(())
}

fn stands_in_for(tx: &Tx<'_>, directory: Ino, source: Ino) -> Result<bool, RowsError> {
    Ok(Progress::of(tx, directory)?.is_some_and(|progress| progress.source == source.0))
}
