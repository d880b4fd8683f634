//! Moves what a round must neither delete nor keep in the target to a directory beside it.
//!
//! Only the superuser can enter such a directory, because its files have lost the directories that protected them.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::KEPT_PREFIX;
use gabion_protocol::path::FsPath;

use crate::cluster::events;
use crate::history::lookup;
use crate::migrate::levels::Added;
use crate::namespace::entries;
use crate::store::key::{DentryKey, InodeKey};
use crate::store::reply::Refusal;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

pub(super) const MODE: u32 = 0o700;

/// The place beside a target's directory.
pub(super) struct Kept {
    parent: Ino,
    mirror: String,
    wall_ms: i64,
}

/// Returns `wanted`, or a longer name if `directory` has that one.
pub(super) fn free_name(tx: &Tx<'_>, directory: Ino, mut wanted: String) -> Result<String, RowsError> {
    while tx.get(&DentryKey::new(directory, &wanted))?.is_some() {
        wanted.push('0');
    }
    Ok(wanted)
}

/// Moves the directory `ino` to the free `name` in `parent`.
fn relocate(tx: &mut Tx<'_>, ino: Ino, parent: Ino, name: &str) -> Result<(), ApplyError> {
    // A directory has only one name, so its path is not needed to find that.
    let (inode, weight) = entries::detach(tx, &FsPath::root(), ino)?;
    let above = lookup::parsed_path_of(tx.rows(), parent)?;
    if !above
        .and_then(|above| above.join(name).ok())
        .is_some_and(|path| weight.fits(&path))
    {
        return Err(Refusal::PathsTooLong.into());
    }
    entries::attach(tx, parent, name, ino, inode)?;
    Ok(())
}

impl Kept {
    /// Returns the place beside the directory `root` of `mirror`. There is none beside `/`, or in old logs.
    pub(super) fn beside(tx: &Tx<'_>, root: Ino, mirror: &str, wall_ms: i64) -> Result<Option<Self>, RowsError> {
        if root == Ino::ROOT || tx.predates(Added::MirrorRecovery) {
            return Ok(None);
        }
        let (parent, mirror) = (tx.require(&InodeKey(root))?.parent.ino, mirror.to_owned());
        Ok(Some(Self {
            parent,
            mirror,
            wall_ms,
        }))
    }

    /// Returns a free name for the directory `ino`, and records that it keeps `what`.
    fn announce(&self, tx: &mut Tx<'_>, Ino(ino): Ino, what: &str) -> Result<String, RowsError> {
        let name = free_name(tx, self.parent, format!("{KEPT_PREFIX}{}-{ino}", self.mirror))?;
        let text = format!("moved {what} from the mirror {} to {name} beside it", self.mirror);
        events::record_for_sender(tx, &text, self.wall_ms)?;
        Ok(name)
    }

    /// Takes the emptied directory `ino`, which has snapshots and had this `name`.
    pub(super) fn take_snapshots(&self, tx: &mut Tx<'_>, ino: Ino, name: &str) -> Result<(), ApplyError> {
        let outer = self.announce(tx, ino, "a deleted directory with snapshots")?;
        let outer = entries::make(tx, self.parent, &outer, MODE, self.wall_ms)?;
        relocate(tx, ino, outer, name)
    }

    /// Takes the directory `ino`, which has the copies of retained versions.
    pub(super) fn take_versions(&self, tx: &mut Tx<'_>, ino: Ino) -> Result<(), ApplyError> {
        let name = self.announce(tx, ino, "retained versions")?;
        relocate(tx, ino, self.parent, &name)
    }
}
