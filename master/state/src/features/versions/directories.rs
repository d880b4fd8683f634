//! Keeps the permissions of removed directories, so that old versions come back into directories that are as private as before.
//!
//! The archive repeats each directory that has old versions below it. When the real directory is removed or renamed, this *twin*
//! gets its mode, its owner and its attributes. They thus last exactly as long as the versions do, and mirrors copy them.

use std::collections::BTreeMap;

use gabion_protocol::hello::LEVEL_MAX;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{ATTRIBUTES_BYTES_MAX, BATCH_ROWS_MAX};
use gabion_protocol::messages::{decode, encode};
use gabion_protocol::path::FsPath;

use crate::history::lookup;
use crate::history::slot::Slot;
use crate::migrate::levels::Added;
use crate::namespace::entries;
use crate::store::key::{self, Attributes, AttributesKey, DentryKey, Inode, InodeKey, Key as _};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// The attribute of a twin that says until when each directory had its path **[format]**. Its fields end with a zero byte. The first
/// is the time at which the last directory left. Each earlier one follows with its time, its mode, its owner and its group. Times are
/// in milliseconds since 1970, and all numbers are decimal.
const PERIODS: &str = "gabion.periods";
/// The attribute of a twin with the extended attributes of the earlier directories, such as their ACLs **[format]**. It is a list of
/// maps in postcard, in the order of [`PERIODS`].
const EXTENDED: &str = "gabion.periods.extended";
/// The most earlier directories that a twin tells apart.
const EARLIER_MAX: usize = 16;
/// The bit of a directory's mode that protects its entries from other users.
const STICKY: u32 = 0o1000;
/// The most entries of a departing tree that are searched for directories.
const ENTRIES_MAX: usize = 10 * BATCH_ROWS_MAX;

/// The permissions that a path had before those of its last directory.
struct Earlier {
    until_ms: i64,
    mode: u32,
    owner: String,
    group: String,
    extended: BTreeMap<String, Vec<u8>>,
}

impl Earlier {
    /// Extends these permissions back over an `older` period, and withdraws all access that this did not give.
    fn absorb(&mut self, older: &Self) {
        self.mode = ((self.mode ^ STICKY) & (older.mode ^ STICKY)) ^ STICKY;
        if (&self.owner, &self.group, &self.extended) != (&older.owner, &older.group, &older.extended) {
            self.mode &= 0o700;
            self.extended.clear();
            self.group.clear();
        }
        if self.owner != older.owner {
            self.owner.clear();
        }
    }
}

/// What a twin knows about the directories at its path.
pub(crate) struct Remembered {
    mode: u32,
    attributes: Attributes,
    /// When the last directory left the path.
    pub(crate) until_ms: i64,
    /// The oldest comes first.
    earlier: Vec<Earlier>,
}

impl Remembered {
    /// Returns what is known about the directory that was at `slot`.
    pub(crate) fn at(rows: &dyn Rows, slot: &Slot) -> Result<Option<Self>, RowsError> {
        slot.archive_directory(rows)?
            .map_or(Ok(None), |twin| Self::of(rows, twin))
    }

    fn of(rows: &dyn Rows, twin: Ino) -> Result<Option<Self>, RowsError> {
        let mut attributes = key::get(rows, &AttributesKey(twin))?.unwrap_or_default();
        let periods = attributes.extended.remove(PERIODS).and_then(|periods| {
            let fields = Vec::from_iter(str::from_utf8(&periods).ok()?.split_terminator('\0'));
            let (until, rest) = fields.split_first()?;
            let earlier = rest
                .as_chunks()
                .0
                .iter()
                .map(|[until, mode, owner, group]: &[&str; 4]| {
                    Some(Earlier {
                        until_ms: until.parse().ok()?,
                        mode: mode.parse::<u32>().ok()? & 0o7777,
                        owner: (*owner).to_owned(),
                        group: (*group).to_owned(),
                        extended: BTreeMap::new(),
                    })
                });
            Some((
                until.parse().ok()?,
                earlier.take(EARLIER_MAX).collect::<Option<Vec<_>>>()?,
            ))
        });
        let Some((until_ms, mut earlier)) = periods else {
            return Ok(None);
        };
        if lookup::level(rows)? >= LEVEL_MAX
            && let Some(bytes) = attributes.extended.remove(EXTENDED)
        {
            for (one, extended) in earlier.iter_mut().zip(decode::<Vec<_>>(&bytes).unwrap_or_default()) {
                one.extended = extended;
            }
        }
        let mode = key::require(rows, &InodeKey(twin))?.mode;
        Ok(Some(Self {
            mode,
            attributes,
            until_ms,
            earlier,
        }))
    }

    /// Returns the mode and the attributes of the first directory that left the path at `at_ms` or later, or else of the last one.
    pub(crate) fn permissions_at(self, at_ms: i64) -> (u32, Attributes) {
        match self.earlier.into_iter().find(|earlier| earlier.until_ms >= at_ms) {
            Some(Earlier {
                mode,
                owner,
                group,
                extended,
                ..
            }) => (
                mode,
                Attributes {
                    owner,
                    group,
                    extended,
                    ..Attributes::default()
                },
            ),
            None => (self.mode, self.attributes),
        }
    }
}

/// Remembers `inode`, which has just lost the name `path`, and the directories below it. Does nothing unless it is a directory with
/// old versions.
pub(crate) fn remember(tx: &mut Tx<'_>, path: &FsPath, ino: Ino, inode: &Inode) -> Result<(), RowsError> {
    if !inode.is_directory() || tx.command.is_mirror_round() || tx.predates(Added::TreeRestores) {
        return Ok(());
    }
    let Some(slot) = Slot::of(tx.rows(), path)? else {
        return Ok(());
    };
    let mut pending = Vec::from_iter(slot.archive_directory(tx.rows())?.map(|twin| (ino, twin)));
    let mut budget = ENTRIES_MAX;
    while let Some((directory, twin)) = pending.pop() {
        stamp(tx, directory, twin)?;
        let below = key::scan_prefix::<DentryKey>(tx.rows(), &DentryKey::prefix(directory), budget)?;
        budget -= below.len();
        for (row, dentry) in below.into_iter().filter(|(_, dentry)| dentry.directory) {
            let twin = tx.get(&DentryKey::new(twin, &row.name))?.filter(|twin| twin.directory);
            pending.extend(twin.map(|twin| (dentry.ino, twin.ino)));
        }
    }
    Ok(())
}

fn stamp(tx: &mut Tx<'_>, directory: Ino, twin: Ino) -> Result<(), RowsError> {
    let mode = tx.require(&InodeKey(directory))?.mode;
    let mut attributes = tx.get(&AttributesKey(directory))?.unwrap_or_default().without_s3();
    let mut earlier = Vec::new();
    if let Some(old) = Remembered::of(tx.rows(), twin)? {
        let Attributes {
            owner, group, extended, ..
        } = old.attributes;
        let has_others = tx.is_upgraded() && extended != attributes.extended;
        earlier = old.earlier;
        if has_others || (old.mode, &owner, &group) != (mode, &attributes.owner, &attributes.group) {
            earlier.push(Earlier {
                until_ms: old.until_ms,
                mode: old.mode,
                owner,
                group,
                extended: if tx.is_upgraded() { extended } else { BTreeMap::new() },
            });
        }
    }
    if earlier.len() > EARLIER_MAX {
        let oldest = earlier.remove(0);
        earlier[0].absorb(&oldest);
    }
    let fields = earlier
        .iter()
        .map(|one| format!("{}\0{}\0{}\0{}\0", one.until_ms, one.mode, one.owner, one.group));
    let periods = format!("{}\0{}", tx.client_clocks().wall_ms, String::from_iter(fields));
    if attributes.bytes() + PERIODS.len() + periods.len() > ATTRIBUTES_BYTES_MAX {
        attributes.extended.clear();
    }
    attributes.extended.insert(PERIODS.to_owned(), periods.into_bytes());
    if earlier.iter().any(|one| !one.extended.is_empty()) {
        let bytes = encode(&Vec::from_iter(earlier.iter().map(|one| &one.extended)));
        if attributes.bytes() + EXTENDED.len() + bytes.len() <= ATTRIBUTES_BYTES_MAX {
            attributes.extended.insert(EXTENDED.to_owned(), bytes);
        }
    }
    set(tx, twin, mode, attributes)
}

fn set(tx: &mut Tx<'_>, directory: Ino, mode: u32, attributes: Attributes) -> Result<(), RowsError> {
    let mut inode = tx.require(&InodeKey(directory))?;
    inode.mode = mode;
    tx.put_changed(directory, &mut inode);
    if !attributes.is_empty() {
        tx.put_attributes(directory, attributes);
    }
    Ok(())
}

/// Creates the missing directories above `slot` as they were at the time `at_ms`. Stops at an entry that is in the way.
pub(super) fn recreate_above(tx: &mut Tx<'_>, slot: &Slot, at_ms: i64) -> Result<(), ApplyError> {
    let Some((above, _)) = slot
        .path
        .parent_and_name()
        .filter(|_| !tx.predates(Added::TreeRestores))
    else {
        return Ok(());
    };
    let (mut parent, wall_ms) = (Ino::ROOT, tx.client_clocks().wall_ms);
    for (depth, name) in (1..).zip(above.names()) {
        parent = match tx.get(&DentryKey::new(parent, name))? {
            Some(dentry) if dentry.directory => dentry.ino,
            Some(_) => break,
            None => {
                let path = entries::prefix(&above, depth);
                let directory = entries::directory(tx, &path, true, wall_ms)?;
                if let Some(slot) = Slot::of(tx.rows(), &path)?
                    && let Some(former) = Remembered::at(tx.rows(), &slot)?
                {
                    let (mode, attributes) = former.permissions_at(at_ms);
                    set(tx, directory, mode, attributes)?;
                }
                directory
            }
        };
    }
    Ok(())
}
