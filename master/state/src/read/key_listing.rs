//! Lists the files below a directory in the byte order of their keys.
//!
//! Rows are in the order of names, but the keys of the directory `a` begin with `a/`, and so come after `a-b` and `a.b`.
//! [`Children`] corrects that within one directory; [`Walk`] goes down the tree with it and fills a page.
//!
//! A query keeps nothing for the next one: any text is a place to go on from. So a walk can stop wherever it has read
//! enough rows, also among directories that hold no key.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{LIST_PAGE_MAX, NAME_BYTES_MAX};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{
    Computed, KeyPage, KeyQuery, ListedKey, SHORT_NAME_BYTES_MAX, VERSION_SEPARATOR, VERSIONS_DIRECTORY,
};
use gabion_protocol::path::{FsPath, check_name};

use super::{Place, ReadError, metadata, page_limit, resolve};
use crate::history;
use crate::store::key::{self, AttributesKey, Dentry, DentryKey, Key as _, Revision, TotalKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};

/// Most names that are read from a directory at a time.
const SCAN_NAMES_MAX: usize = 256;

/// Most names that are searched for a key in a tree without files, and in one with files. A larger tree is a common prefix unseen:
/// one too many shows as an empty folder, while one too few would hide keys.
const MARKER_SEARCH_MAX: usize = 256;
const FILE_SEARCH_MAX: usize = 10_000;

/// What one query may use. It takes its first step whatever that costs, so that every listing ends.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Directory entries that are read. Each causes a few more reads at most.
    pub names: usize,
    /// Encoded bytes of the page's keys.
    pub bytes: usize,
}

/// Returns a page of the keys below the directory at `path`. Where `budget` ends, the page may be short or empty
/// although more keys follow.
///
/// # Errors
/// As [`resolve`]; [`Refusal::NotDirectory`] if `path` leads to a file.
pub fn list(rows: &dyn Rows, path: &FsPath, query: &KeyQuery, budget: Budget) -> Result<KeyPage, ReadError> {
    let top = resolve(rows, path)?;
    if !top.inode.is_directory() {
        return Err(Refusal::NotDirectory { path: path.clone() }.into());
    }
    let tree = Tree {
        rows,
        at: top.at,
        is_archive: false,
    };
    Ok(list_below(tree, top.ino, query, budget)?)
}

/// As [`list`], for the directory `top` in an archive of versions. Each key is the position of a version, wherever that is stored.
pub(super) fn list_archive(rows: &dyn Rows, top: Ino, query: &KeyQuery, budget: Budget) -> Result<KeyPage, RowsError> {
    list_below(
        Tree {
            rows,
            at: None,
            is_archive: true,
        },
        top,
        query,
        budget,
    )
}

fn list_below(tree: Tree<'_>, top: Ino, query: &KeyQuery, budget: Budget) -> Result<KeyPage, RowsError> {
    let mut walk = Walk {
        tree,
        query,
        limit: page_limit(query.limit, LIST_PAGE_MAX),
        budget,
        keys: Vec::new(),
        position: None,
    };
    let has_stopped = walk.start(top)?.is_break();
    Ok(KeyPage {
        keys: walk.keys,
        next: walk.position.filter(|_| has_stopped),
    })
}

/// The namespace, live or as of a snapshot.
#[derive(Clone, Copy)]
struct Tree<'a> {
    rows: &'a dyn Rows,
    at: Option<Revision>,
    is_archive: bool,
}

/// In a directory of an archive, the names before this one are the versions of the directory's own name.
const AFTER_OWN_VERSIONS: &str = "\u{2}";

impl Tree<'_> {
    /// Returns whether a directory of this `name` holds the versions of a file of the same name, because it is too long for a suffix.
    fn nests_versions(self, name: &str) -> bool {
        self.is_archive && name.len() > SHORT_NAME_BYTES_MAX
    }

    /// Returns whether `directory`, which has this `name`, holds nothing but such versions.
    fn has_only_own_versions(self, directory: Ino, name: &str) -> Result<bool, RowsError> {
        if !self.nests_versions(name) {
            return Ok(false);
        }
        let (from, all) = (
            DentryKey::new(directory, AFTER_OWN_VERSIONS).encode(),
            DentryKey::prefix(directory),
        );
        Ok(self.rows.scan(&from, &key::prefix_end(&all), 1)?.is_empty())
    }

    /// Returns the directory `name` in `parent`; `None` if nothing or something else has that name.
    fn subdirectory(self, parent: Ino, name: &str) -> Result<Option<Ino>, RowsError> {
        // The name is any text of a client. With a NUL byte it would match the history of another name.
        if check_name(name).is_err() || self.hides(parent, name)? {
            return Ok(None);
        }
        let dentry = history::get(self.rows, &DentryKey::new(parent, name), self.at)?;
        Ok(dentry.filter(|dentry| dentry.directory).map(|dentry| dentry.ino))
    }

    fn hides(self, parent: Ino, name: &str) -> Result<bool, RowsError> {
        Ok(name == VERSIONS_DIRECTORY && Place::read(self.rows, parent, self.at)?.inode.hides(name))
    }
}

/// A name in a directory, with a slash if it is that of a directory.
struct Child {
    name: String,
    /// `None` for a name that the snapshot does not have, where a scan has stopped.
    dentry: Option<Dentry>,
}

impl Child {
    fn directory(name: &str, ino: Ino) -> Self {
        Self {
            name: format!("{name}/"),
            dentry: Some(Dentry::directory(ino)),
        }
    }
}

/// The children of a directory in the order of their keys.
struct Children<'a> {
    tree: Tree<'a>,
    /// Where the next scan begins; `None` after the last one.
    from: Option<Vec<u8>>,
    to: Vec<u8>,
    /// In the order of the rows.
    scanned: VecDeque<(String, Option<Dentry>)>,
    /// Directories whose row was passed and whose turn has not come. Each name is a beginning of the next one, so the
    /// last comes first, and there are at most [`NAME_BYTES_MAX`].
    deferred: Vec<Child>,
    /// A long name whose nested versions come next, and the row in its directory after which they continue.
    nested: Option<(String, DentryKey)>,
}

impl<'a> Children<'a> {
    /// Returns the children of `directory` that begin with `prefix` and are greater than `after`.
    fn new(tree: Tree<'a>, directory: Ino, prefix: &str, after: &str) -> Result<Self, RowsError> {
        let first = DentryKey::new(directory, prefix).encode();
        let to = key::prefix_end(&first);
        let mut from = first.max(key::after(&DentryKey::new(directory, after)));
        if tree.is_archive {
            from = from.max(DentryKey::new(directory, AFTER_OWN_VERSIONS).encode());
        }
        let (name, version) = after.split_at(after.find(VERSION_SEPARATOR).unwrap_or(after.len()));
        let nested = match tree.nests_versions(name) && name.starts_with(prefix) && !name.contains('/') {
            true => tree.subdirectory(directory, name)?,
            false => None,
        };
        let nested = nested.map(|ino| (name.to_owned(), DentryKey::new(ino, version)));
        // The directories that a walk from the beginning would hold deferred at `after`.
        let mut deferred = Vec::new();
        for end in 1..=after.len().min(NAME_BYTES_MAX) {
            if let Some((name, rest)) = after.split_at_checked(end)
                && rest < "/"
                && name.starts_with(prefix)
                && !name.contains('/')
                && let Some(ino) = tree.subdirectory(directory, name)?
            {
                deferred.push(Child::directory(name, ino));
            }
        }
        Ok(Self {
            tree,
            from: (from < to).then_some(from),
            to,
            scanned: VecDeque::new(),
            deferred,
            nested,
        })
    }

    /// Returns the next child. It reads up to `wanted` names at a time, and counts them down in `names`.
    fn next(&mut self, wanted: usize, names: &mut usize) -> Result<Option<Child>, RowsError> {
        loop {
            while self.scanned.is_empty() && (self.from.is_some() || self.nested.is_some()) {
                self.scan(wanted, names)?;
            }
            let is_due = |due: &mut Child| self.scanned.front().is_none_or(|(name, _)| due.name < *name);
            if let Some(due) = self.deferred.pop_if(is_due) {
                return Ok(Some(due));
            }
            match self.scanned.pop_front() {
                Some((name, Some(dentry))) if dentry.directory => {
                    self.deferred.push(Child::directory(&name, dentry.ino));
                }
                other => return Ok(other.map(|(name, dentry)| Child { name, dentry })),
            }
        }
    }

    fn scan(&mut self, wanted: usize, names: &mut usize) -> Result<(), RowsError> {
        // Half of the budget at most: the walk stops when all is spent, and what was read ahead is lost then.
        let limit = wanted.min(*names / 2).clamp(1, SCAN_NAMES_MAX);
        if let Some((name, after)) = self.nested.take() {
            let end = DentryKey::new(after.parent, AFTER_OWN_VERSIONS).encode();
            let from = key::after(&after);
            let found = match from < end {
                true => key::scan::<DentryKey>(self.tree.rows, &from, &end, limit)?,
                false => Vec::new(),
            };
            *names = names.saturating_sub(found.len());
            self.scanned.extend(
                found
                    .iter()
                    .map(|(row, dentry)| (format!("{name}{}", row.name), Some(*dentry))),
            );
            self.nested = found.get(limit - 1).map(|(last, _)| (name, last.clone()));
            return Ok(());
        }
        let Some(from) = self.from.take() else {
            return Ok(());
        };
        let page = history::scan_some::<DentryKey>(self.tree.rows, &from, &self.to, limit, self.tree.at, names)?;
        for (row, dentry) in page.found {
            self.scanned.push_back((row.name.clone(), Some(dentry)));
            if dentry.directory && self.tree.nests_versions(&row.name) {
                self.from = Some(key::after(&row));
                self.nested = Some((row.name, DentryKey::new(dentry.ino, "")));
                return Ok(());
            }
        }
        if let Some(last) = page.last {
            let last: DentryKey = key::decode(&last)?;
            self.from = Some(key::after(&last));
            if self.scanned.back().is_none_or(|(name, _)| *name < last.name) {
                self.scanned.push_back((last.name, None));
            }
        }
        Ok(())
    }
}

fn last_name(key: &str) -> &str {
    key.rsplit_terminator('/').next().unwrap_or_default()
}

/// Whether a walk goes on, or has stopped before its end.
type Step = Result<ControlFlow<()>, RowsError>;

const GO_ON: Step = Ok(ControlFlow::Continue(()));
const STOP: Step = Ok(ControlFlow::Break(()));

/// One query on its way through the tree.
struct Walk<'a> {
    tree: Tree<'a>,
    query: &'a KeyQuery,
    limit: usize,
    /// What is left.
    budget: Budget,
    keys: Vec<ListedKey>,
    /// Everything up to and including this is listed; `None` before the first step.
    position: Option<String>,
}

impl Walk<'_> {
    /// Goes down to the deepest directory that the prefix names in full, and lists from there.
    fn start(&mut self, top: Ino) -> Step {
        let query = self.query;
        let (key, name_prefix) = query.prefix.split_at(query.prefix.rfind('/').map_or(0, |at| at + 1));
        let mut directory = top;
        for name in key.split_terminator('/') {
            match self.tree.subdirectory(directory, name)? {
                Some(below) => directory = below,
                None => return GO_ON,
            }
        }
        let after = query.after.as_deref().unwrap_or_default();
        match after.strip_prefix(key) {
            Some(after) => self.children(directory, key, name_prefix, after),
            None if after > key => GO_ON,
            None if name_prefix.is_empty() => self.directory(directory, key),
            None => self.children(directory, key, name_prefix, ""),
        }
    }

    /// Lists the marker of the directory whose key is `key`, and then what it holds.
    fn directory(&mut self, directory: Ino, key: &str) -> Step {
        let marker = match self.is_marked(directory)? {
            true => self.object(Place::read(self.tree.rows, directory, self.tree.at)?, key)?,
            false => None,
        };
        if self.advance(key, marker).is_break() {
            return STOP;
        }
        self.children(directory, key, "", "")
    }

    /// Lists what the directory with the key `key` holds. `prefix` and `after` are relative to it.
    fn children(&mut self, directory: Ino, key: &str, prefix: &str, after: &str) -> Step {
        if self.query.is_recursive
            && let Some((name, after)) = after.split_once('/')
            && name.starts_with(prefix)
            && let Some(begun) = self.tree.subdirectory(directory, name)?
            && self.children(begun, &format!("{key}{name}/"), "", after)?.is_break()
        {
            return STOP;
        }
        let mut children = Children::new(self.tree, directory, prefix, after)?;
        // One more than fits the page tells whether it is the last.
        while let Some(child) = children.next(self.limit - self.keys.len() + 1, &mut self.budget.names)? {
            let is_spent = self.budget.names == 0 && self.position.is_some();
            if is_spent
                || self
                    .child(directory, child.dentry, &format!("{key}{}", child.name))?
                    .is_break()
            {
                return STOP;
            }
        }
        GO_ON
    }

    fn child(&mut self, directory: Ino, dentry: Option<Dentry>, key: &str) -> Step {
        let listed = match dentry {
            Some(dentry) if !dentry.directory => {
                let place = Place::read(self.tree.rows, dentry.ino, self.tree.at)?;
                self.object(place.named(directory, last_name(key)), key)?
            }
            Some(_) if self.tree.hides(directory, last_name(key))? => None,
            Some(dentry) if self.tree.has_only_own_versions(dentry.ino, last_name(key))? => None,
            Some(dentry) if self.query.is_recursive => return self.directory(dentry.ino, key),
            Some(dentry) if self.may_hold_keys(dentry.ino)? => Some(ListedKey {
                key: key.to_owned(),
                metadata: None,
            }),
            _ => None,
        };
        Ok(self.advance(key, listed))
    }

    /// Moves the position to `key` and adds what is `listed` there, or stops if the page has no room for that.
    fn advance(&mut self, key: &str, listed: Option<ListedKey>) -> ControlFlow<()> {
        if let Some(listed) = listed {
            let bytes = encode(&listed).len();
            if self.keys.len() == self.limit || (bytes > self.budget.bytes && !self.keys.is_empty()) {
                return ControlFlow::Break(());
            }
            self.budget.bytes = self.budget.bytes.saturating_sub(bytes);
            self.keys.push(listed);
        }
        key.clone_into(self.position.get_or_insert_default());
        ControlFlow::Continue(())
    }

    /// Returns a file or directory as the key `key`; `None` for a symlink or special file, unless the query asks for those.
    fn object(&self, place: Place, key: &str) -> Result<Option<ListedKey>, RowsError> {
        if place.inode.is_symlink_or_special() && !self.query.attributes.wants(Computed::Symlinks) {
            return Ok(None);
        }
        let (rows, name) = (self.tree.rows, last_name(key));
        Ok(Some(ListedKey {
            key: key.to_owned(),
            metadata: Some(metadata::of_place(rows, name, &place, &self.query.attributes)?),
        }))
    }

    fn is_marked(&self, directory: Ino) -> Result<bool, RowsError> {
        let Some(marker) = &self.query.marker_attribute else {
            return Ok(false);
        };
        let attributes = history::get(self.tree.rows, &AttributesKey(directory), self.tree.at)?;
        Ok(attributes.is_some_and(|attributes| attributes.extended.contains_key(marker)))
    }

    /// Returns whether `directory` is a common prefix. Totals count symlinks and special files too, so it takes a search.
    fn may_hold_keys(&mut self, directory: Ino) -> Result<bool, RowsError> {
        let (Tree { rows, at, .. }, has_markers) = (self.tree, self.query.marker_attribute.is_some());
        let has_files = |directory| history::require(rows, &TotalKey(directory), at).map(|total| total.files > 0);
        // The first file usually ends the search, so a tree with files is read name by name.
        let (most, step) = match has_files(directory)? {
            true if self.query.attributes.wants(Computed::Symlinks) => return Ok(true),
            true => (FILE_SEARCH_MAX, 1),
            false if has_markers => (MARKER_SEARCH_MAX, MARKER_SEARCH_MAX),
            false => return Ok(false),
        };
        // The search has a budget of its own, so that its answer does not depend on where the page began.
        let (mut names, mut may_hold, mut unseen) = (most, false, vec![(directory, None::<Vec<u8>>)]);
        while !may_hold && let Some((directory, resumed)) = unseen.pop() {
            may_hold = resumed.is_none() && self.is_marked(directory)?;
            let all = DentryKey::prefix(directory);
            let (to, from) = (key::prefix_end(&all), resumed.unwrap_or(all));
            let page = history::scan_some::<DentryKey>(rows, &from, &to, step.min(names), at, &mut names)?;
            if let Some(last) = page.last {
                unseen.push((directory, Some(key::after(&key::decode::<DentryKey>(&last)?))));
            }
            for (row, dentry) in page.found {
                if !dentry.directory {
                    may_hold |= !Place::read(rows, dentry.ino, at)?.inode.is_symlink_or_special();
                } else if !self.tree.hides(directory, &row.name)? && (has_markers || has_files(dentry.ino)?) {
                    unseen.push((dentry.ino, None));
                }
            }
            may_hold |= names == 0;
        }
        self.budget.names = self.budget.names.saturating_sub(most - names);
        Ok(may_hold)
    }
}
