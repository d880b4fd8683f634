//! What is known about the leased directories. Every method that returns `None` leaves the question to the masters.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use gabion_protocol::Ino;
use gabion_protocol::messages::master::{
    LeaseChange, LeaseEvent, Leased, Metadata, MetadataPage, MetadataQuery, MetadataRead, Notices, VERSIONS_DIRECTORY,
};
use gabion_protocol::messages::{decode, encode};

/// Approximate bytes of memory for a directory without its entries.
const DIRECTORY_BYTES: usize = 1024;
/// The same for an entry without its name and metadata.
const ENTRY_BYTES: usize = 192;
/// One of this many unanswered lookups in a directory reads its next page.
const MISSES_PER_PAGE: u32 = 8;
/// Lookups read no further page of a directory of which this many entries are known.
const ENTRIES_AHEAD_MAX: usize = 20_000;
/// The most inodes in [`Directories::dropped`].
const DROPPED_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct Directories {
    directories: HashMap<Ino, Directory>,
    /// One name of each file and symlink in those directories.
    names: HashMap<Ino, (Ino, Box<str>)>,
    /// The directories in the order of their last use.
    uses: BTreeMap<u64, Ino>,
    bytes: usize,
    pub(crate) bytes_max: usize,
    /// The inodes that were known, and no longer are.
    pub(crate) dropped: Notices,
}

#[derive(Debug)]
struct Directory {
    own: Metadata,
    entries: BTreeMap<Box<str>, Slot>,
    listed: Listed,
    misses: u32,
    last_use: u64,
}

#[derive(Debug)]
enum Slot {
    Missing,
    /// Its attributes change with its entries, so they belong to its own lease.
    Directory(Ino),
    /// The metadata is encoded, because that takes a fraction of the memory.
    File(Ino, Box<[u8]>),
}

/// The names among which every existing one has a slot.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Listed {
    Nothing,
    UpTo(String),
    All,
}

impl Listed {
    fn covers(&self, name: &str) -> bool {
        match self {
            Self::Nothing => false,
            Self::UpTo(last) => name <= last.as_str(),
            Self::All => true,
        }
    }
}

impl Slot {
    fn of(found: &Metadata) -> Self {
        match found.entry.is_directory() {
            true => Self::Directory(found.entry.ino),
            false => Self::File(found.entry.ino, Box::from(&encode(found)[..])),
        }
    }

    fn bytes(&self, name: &str) -> usize {
        let metadata = if let Self::File(_, encoded) = self {
            encoded.len()
        } else {
            0
        };
        ENTRY_BYTES + 2 * name.len() + metadata
    }
}

/// Questions.
impl Directories {
    pub(crate) fn inode(&self, ino: Ino) -> Option<Metadata> {
        if let Some(directory) = self.directories.get(&ino) {
            return Some(directory.own.clone());
        }
        let (directory, name) = self.names.get(&ino)?;
        self.resolve(self.directories.get(directory)?.entries.get(name)?)?
    }

    /// Returns `Some(None)` if `name` is known not to exist.
    pub(crate) fn entry(&mut self, directory: Ino, name: &str) -> Option<Option<Metadata>> {
        self.touch(directory);
        let known = self.directories.get(&directory)?;
        match known.entries.get(name) {
            Some(slot) => self.resolve(slot),
            // Listings can leave this name out.
            None if name == VERSIONS_DIRECTORY => None,
            None => known.listed.covers(name).then_some(None),
        }
    }

    pub(crate) fn page(&mut self, directory: Ino, after: Option<&str>, limit: usize) -> Option<MetadataPage> {
        self.touch(directory);
        let known = self.directories.get(&directory)?;
        let following = known
            .entries
            .range::<str, _>((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let mut entries = Vec::new();
        for (_, slot) in following.take_while(|(name, _)| known.listed.covers(name)) {
            if entries.len() == limit {
                return Some(MetadataPage { entries, more: true });
            }
            entries.extend(self.resolve(slot)?);
        }
        let more = known.listed != Listed::All;
        (!more || !entries.is_empty()).then_some(MetadataPage { entries, more })
    }

    /// Records that a lookup of `name` could not be answered. If a listing is the better query, returns the name before its page.
    pub(crate) fn page_after_miss(&mut self, directory: Ino, name: &str) -> Option<Option<String>> {
        let known = self.directories.get_mut(&directory)?;
        if known.entries.contains_key(name) || known.entries.len() >= ENTRIES_AHEAD_MAX {
            return None;
        }
        known.misses = (known.misses + 1) % MISSES_PER_PAGE;
        // In a nearly full cache, the misses come before the page. Otherwise random lookups in a large tree would each read one.
        let has_room = self.bytes <= self.bytes_max / 4 * 3;
        let is_due = known.misses == u32::from(has_room);
        match &known.listed {
            Listed::Nothing if is_due => Some(None),
            Listed::UpTo(last) if is_due => Some(Some(last.clone())),
            Listed::Nothing | Listed::UpTo(_) | Listed::All => None,
        }
    }

    fn resolve(&self, slot: &Slot) -> Option<Option<Metadata>> {
        Some(match slot {
            Slot::Missing => None,
            Slot::Directory(ino) => Some(self.directories.get(ino)?.own.clone()),
            Slot::File(_, encoded) => Some(decode(encoded).ok()?),
        })
    }

    fn touch(&mut self, directory: Ino) {
        if let Some(known) = self.directories.get_mut(&directory) {
            self.uses.remove(&known.last_use);
            known.last_use = self.uses.last_key_value().map_or(1, |(last, _)| last + 1);
            self.uses.insert(known.last_use, directory);
        }
    }
}

/// Changes.
impl Directories {
    pub(crate) fn fill(
        &mut self,
        query: &MetadataQuery,
        Leased {
            page,
            directory,
            subdirectories,
        }: &Leased,
    ) {
        for found in &page.entries {
            if found.entry.is_directory() && subdirectories.contains(&found.entry.ino) {
                self.add(found, Listed::Nothing);
            }
        }
        let Some(directory) = directory
            .as_ref()
            .filter(|_| query.path.name() != Some(VERSIONS_DIRECTORY))
        else {
            return;
        };
        let is_listed = |name: &str| {
            self.directories
                .get(&query.base)
                .is_some_and(|known| known.listed.covers(name))
        };
        let continues =
            matches!(&query.read, MetadataRead::List { after, .. } if after.as_deref().is_none_or(is_listed));
        let listed = match page.entries.last() {
            _ if continues && !page.more => Listed::All,
            Some(last) if continues => Listed::UpTo(last.entry.name.clone()),
            Some(_) | None => Listed::Nothing,
        };
        self.add(directory, listed);
        for found in &page.entries {
            self.set(query.base, &found.entry.name, Slot::of(found));
        }
        if let Some(name) = query.path.name().filter(|_| page.entries.is_empty()) {
            self.set(query.base, name, Slot::Missing);
        }
    }

    pub(crate) fn apply(&mut self, &LeaseEvent { directory, ref change }: &LeaseEvent) {
        match change {
            LeaseChange::Created(own) => self.add(own, Listed::All),
            _ if !self.directories.contains_key(&directory) => {}
            LeaseChange::Recalled => self.remove(directory),
            LeaseChange::Attributes(own) => self.add(own, Listed::Nothing),
            LeaseChange::Entry(found) => self.set(directory, &found.entry.name, Slot::of(found)),
            LeaseChange::Removed(name) => self.set(directory, name, Slot::Missing),
        }
    }

    /// Drops the directories that were used least recently, until the rest fits into the memory.
    pub(crate) fn trim(&mut self) {
        while self.bytes > self.bytes_max
            && let Some((_, oldest)) = self.uses.pop_first()
        {
            self.remove(oldest);
        }
    }

    pub(crate) fn clear(&mut self) {
        while let Some((_, directory)) = self.uses.pop_first() {
            self.remove(directory);
        }
    }

    /// Sets the attributes of a leased directory, and extends what is `listed` of it.
    fn add(&mut self, own: &Metadata, listed: Listed) {
        if let Some(known) = self.directories.get_mut(&own.entry.ino) {
            (known.own, known.listed) = (own.clone(), listed.max(known.listed.clone()));
        } else {
            let new = Directory {
                own: own.clone(),
                entries: BTreeMap::new(),
                listed,
                misses: 0,
                last_use: 0,
            };
            self.directories.insert(own.entry.ino, new);
            self.bytes += DIRECTORY_BYTES;
        }
        self.touch(own.entry.ino);
    }

    fn set(&mut self, directory: Ino, name: &str, slot: Slot) {
        if let Some(old) = self
            .directories
            .get_mut(&directory)
            .and_then(|known| known.entries.remove(name))
        {
            self.release(directory, name, &old);
        }
        let Some(known) = self.directories.get_mut(&directory) else {
            return;
        };
        if let Slot::File(ino, _) = slot {
            self.names.insert(ino, (directory, name.into()));
        }
        if !matches!(slot, Slot::Missing) || !known.listed.covers(name) {
            self.bytes += slot.bytes(name);
            known.entries.insert(name.into(), slot);
        }
    }

    /// Accounts for a slot that has been removed.
    fn release(&mut self, directory: Ino, name: &str, slot: &Slot) {
        self.bytes -= slot.bytes(name);
        if let Slot::File(ino, _) = slot
            && self
                .names
                .get(ino)
                .is_some_and(|known| known.0 == directory && *known.1 == *name)
        {
            self.names.remove(ino);
        }
    }

    fn remove(&mut self, directory: Ino) {
        let Some(known) = self.directories.remove(&directory) else {
            return;
        };
        self.uses.remove(&known.last_use);
        self.bytes -= DIRECTORY_BYTES;
        self.dropped.inodes.push(directory);
        for (name, slot) in known.entries {
            self.release(directory, &name, &slot);
            if let Slot::File(ino, _) = slot {
                self.dropped.inodes.push(ino);
            }
        }
        if self.dropped.inodes.len() > DROPPED_MAX {
            self.dropped = Notices {
                inodes: Vec::new(),
                is_incomplete: true,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::master::Entry;

    use super::*;

    fn directory(ino: Ino) -> Metadata {
        Metadata::new(Entry::directory("d".to_owned(), ino, 0o755))
    }

    #[test]
    fn a_full_cache_reads_a_page_only_after_several_misses() {
        let mut known = Directories {
            bytes_max: 2 * DIRECTORY_BYTES,
            ..Directories::default()
        };
        for (ino, expected) in [(Ino(2), 1), (Ino(3), MISSES_PER_PAGE)] {
            known.add(&directory(ino), Listed::Nothing);
            let misses = (1..100).find(|_| known.page_after_miss(ino, "name").is_some());
            assert_eq!(misses, Some(expected));
        }
    }
}
