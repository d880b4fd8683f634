//! Recognises the stand-in of a directory that is being moved in several commands.

use gabion_protocol::ids::Ino;

use super::{is_ordinary, rules};
use crate::commands::reply::{Refusal, VersionRefusal};
use crate::key::{Attributes, AttributesKey, DentryKey};
use crate::rows::RowsError;
use crate::tx::{ApplyError, Tx};

/// The attribute of a stand-in **[format]**. It has the source's inode number in eight big-endian bytes, and then the name that was
/// moved last. Clients cannot set it.
pub(super) const MARK: &str = "\0hidden:move";

/// Refuses a plain rename of the directory `source` to `name` in `parent` if that should finish an interrupted move instead. When
/// `mv` is repeated, it finds the stand-in and would put the rest of the directory below it.
pub(crate) fn refuse_unfinished(tx: &Tx<'_>, source: Ino, (parent, name): (Ino, &str)) -> Result<(), ApplyError> {
    if !is_ordinary(tx) || !rules::apply(tx)? {
        return Ok(());
    }
    if last_moved(tx, source, parent)?.is_some() {
        return Err(VersionRefusal::UnfinishedMove.into());
    }
    match tx.get(&DentryKey::new(parent, name))? {
        Some(target) if last_moved(tx, source, target.ino)?.is_some() => Err(VersionRefusal::WholeTree.into()),
        Some(_) | None => Ok(()),
    }
}

/// Refuses a client's change after which `ino` would have these `attributes`, if that sets the mark of a stand-in.
pub(crate) fn refuse_forgery(tx: &Tx<'_>, ino: Ino, attributes: &Attributes) -> Result<(), ApplyError> {
    if let Some(mark) = attributes.extended.get(MARK)
        && is_ordinary(tx)
        && !tx.is_verbatim
        && tx.get(&AttributesKey(ino))?.unwrap_or_default().extended.get(MARK) != Some(mark)
    {
        return Err(Refusal::AttributeName.into());
    }
    Ok(())
}

/// Returns the name that was moved last, if `directory` is the stand-in for `source`.
pub(super) fn last_moved(tx: &Tx<'_>, source: Ino, directory: Ino) -> Result<Option<String>, RowsError> {
    let attributes = tx.get(&AttributesKey(directory))?.unwrap_or_default();
    let name = attributes
        .extended
        .get(MARK)
        .and_then(|mark| mark.strip_prefix(&source.0.to_be_bytes()));
    Ok(name.map(|name| String::from_utf8_lossy(name).into_owned()))
}
