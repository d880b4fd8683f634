//! Copying whole directories by reference: many entries with one command.
//!
//! A copy shows its source as of one revision, which a snapshot reference keeps whatever is written meanwhile. It is
//! built under no name, and the last step gives it its name. An upload of its own keeps its lease, and is renewed,
//! given up and expires like any other: when the client dies, ticks delete what was built, and remove the snapshot
//! reference. A copy cannot be resumed: a revision kept for a client that may never come back would hold on to all that
//! changes meanwhile, and starting again moves no bytes.
//!
//! Names that lead to one file in the source lead to one new file in the copy.
//!
//! Invariants: a copy in progress has a snapshot reference; what is built has no name until it is complete; a directory's
//! total is that of the original from the beginning, so that a step writes no more than what it copies. Old versions
//! are subtracted when the copy reaches and skips them.

use gabion_protocol::ids::{Ino, SessionId, UploadGeneration};
use gabion_protocol::limits::{BATCH_ROWS_MAX, COPY_EXTENTS_MAX, HARD_LINKS_MAX};
use gabion_protocol::messages::master::{SizeHint, TreeCopy as Step, TreeProgress, UploadOptions, VERSIONS_DIRECTORY};
use gabion_protocol::path::FsPath;

use super::uploads::{self, NO_OPTIONS, Owner};
use crate::access::paths::Need;
use crate::access::{inodes, room, s3_buckets};
use crate::chunks;
use crate::history::pins::{self, Origin};
use crate::history::slot::Slot;
use crate::history::{self, lookup, version_index};
use crate::migrate::levels::Added;
use crate::namespace::snapshots::{self, Place, ResolvedEntry};
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::totals::{self, Weight};
use crate::namespace::{arrival, names, quotas, reclaim, targets, unlinked};
use crate::store::hooks::Intent;
use crate::store::invocation::Purpose;
use crate::store::key::{
    self, Attributes, AttributesKey, Body, Content, CopiedLink, CopiedLinkKey, Dentry, DentryKey, Extent, ExtentKey,
    Frame, HistoryKey, Inode, InodeKey, Key, Parent, PartFile, Revision, SnapshotRef, Total, TotalKey, TreeCopy,
    TreeCopyKey,
};
use crate::store::reply::{Outcome, Refusal, VersionRefusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// Directories that one page of entries may add to those still to be copied. It bounds the row that holds these.
const DIRECTORIES_MAX: usize = 100;

/// Begins a copy, or continues one.
pub(crate) fn run(tx: &mut Tx<'_>, session: SessionId, step: &Step, wall_ms: i64) -> Result<Outcome, ApplyError> {
    match step {
        Step::Begin {
            source,
            to,
            parents,
            keep_times,
        } => {
            let options = UploadOptions {
                parents: *parents,
                ..NO_OPTIONS
            };
            begin(tx, session, (source, to), &options, (*keep_times, wall_ms))
        }
        Step::GoOn {
            copy,
            generation,
            limit,
        } => {
            let limit = usize::try_from(*limit).unwrap_or(BATCH_ROWS_MAX);
            let owner = Owner::new(session, *copy, *generation);
            go_on(tx, owner, limit.clamp(1, BATCH_ROWS_MAX), wall_ms)
        }
    }
}

/// Begins to copy the directory `source` to `to`: creates its root without a name, and the upload that keeps the lease.
fn begin(
    tx: &mut Tx<'_>,
    session: SessionId,
    (source, to): (&FsPath, &FsPath),
    options: &UploadOptions,
    (keep_times, wall_ms): (bool, i64),
) -> Result<Outcome, ApplyError> {
    let source = &symlinks::walk(tx.rows(), source, FinalSymlink::Follow)?.path;
    let way = symlinks::walk_writable(tx.rows(), to, FinalSymlink::Keep, Need::Name)?;
    tx.hooks().may_change(tx, Intent::BeginWrite(way.nearest()))?;
    let to = &way.path;
    let original = match snapshots::resolve(tx.rows(), source, FinalSymlink::Follow)? {
        ResolvedEntry::Entry(place) if place.inode.is_directory() => place,
        _ => return Err(Refusal::NotDirectory { path: source.clone() }.into()),
    };
    if source.holds(to) {
        return Err(Refusal::IntoItself.into());
    }
    check_free(tx, to, options.parents)?;
    room::require_for_copy(tx)?;
    let pin = pins::add(tx, original.ino, original.at, Origin::Copy)?;
    let total = history::require(tx.rows(), &TotalKey(original.ino), Some(pin.moment))?;
    if !Weight::of_directory(&total).fits(to) {
        return Err(Refusal::PathsTooLong.into());
    }
    // The last step might refuse this, because it would have to give each file a version.
    if total.files > 0 && Slot::of(tx.rows(), to)?.is_some() {
        return Err(VersionRefusal::WholeTree.into());
    }
    let content = Content {
        chunk_bytes: 0,
        ..uploads::empty(tx.world.cluster.settings, options)?
    };
    let upload = uploads::begin(tx, session, to, options, content);
    let copy = tx.next_ino()?;
    let (mut length, mut entries) = (total.bytes, total.files.saturating_add(total.directories));
    if !tx.predates(Added::OrdinaryVersions) {
        // For a snapshot, the present archives are only an estimate. The last step checks the real size.
        for (_, archive) in version_index::archives_within(tx.rows(), original.ino)? {
            length = length.saturating_sub(archive.bytes);
            entries = entries.saturating_sub(archive.files + archive.directories + 1);
        }
    }
    if tx.is_upgraded() {
        // A quota counts a file with hard links once, but only the steps find out how much that saves.
        quotas::open(tx, copy, &upload, SizeHint::Whole { length: 0 }, entries)?;
        quotas::estimate(tx, copy, &upload, (0, length))?;
    } else {
        quotas::open(tx, copy, &upload, SizeHint::Whole { length }, entries)?;
    }
    uploads::insert_upload(tx, copy, options.mode.into(), upload, Vec::new())?;
    let mut row = TreeCopy {
        root: Ino::ROOT,
        pin,
        keep_times,
        todo: Vec::new(),
        part: None,
        files: 0,
        directories: 0,
        bytes: 0,
        linked_bytes: 0,
    };
    let parent = Parent::nowhere(tx.moment());
    row.root = copy_inode(tx, &mut row, &original, parent, wall_ms)?;
    copy_attributes(tx, original.ino, row.root, pin.moment, true)?;
    s3_buckets::distinguish_copy(tx, row.root)?;
    tx.put(&TreeCopyKey(copy), &row);
    let progress = progress(copy, UploadGeneration(1), &row, &total);
    Ok(Outcome::TreeCopied(progress))
}

/// Refuses a copy if a directory could not appear at the path as the tree is.
fn check_free(tx: &Tx<'_>, path: &FsPath, parents: bool) -> Result<(), ApplyError> {
    match targets::occupant(tx, path, parents)? {
        Some(_) => Err(Refusal::Exists { path: path.clone() }.into()),
        None => Ok(()),
    }
}

/// Returns the progress that the client is told.
fn progress(copy: Ino, generation: UploadGeneration, row: &TreeCopy, total: &Total) -> TreeProgress {
    TreeProgress {
        copy,
        generation,
        files: row.files,
        directories: row.directories,
        bytes: row.bytes,
        files_total: total.files,
        directories_total: total.directories,
        bytes_total: total.bytes,
        entry: None,
    }
}

/// Rows that one step reads at most. Names and extents that are newer than the copy's revision are skipped, and there
/// may be millions of them.
pub const LOOKS_MAX: usize = 10 * BATCH_ROWS_MAX;

/// What is left of the limits of one step.
struct Left {
    entries: usize,
    extents: usize,
    looks: usize,
    /// Whether history holds any attributes. Usually it does not, and then files need no search there.
    attributes_have_past: bool,
}

/// Copies about `limit` more entries, and gives the copy its name when it is complete.
fn go_on(tx: &mut Tx<'_>, owner: Owner, limit: usize, wall_ms: i64) -> Result<Outcome, ApplyError> {
    let copy = owner.upload;
    let (inode, upload) = owner.claim_tree_copy(tx)?;
    let mut row = tx.require(&TreeCopyKey(copy))?;
    let past_attributes = [HistoryKey::ALL, AttributesKey::ALL].concat();
    let mut left = Left {
        entries: limit,
        extents: COPY_EXTENTS_MAX,
        looks: LOOKS_MAX,
        attributes_have_past: key::any(tx.rows(), &past_attributes)?,
    };
    while left.entries > 0 && left.extents > 0 && left.looks > 0 {
        if let Some(part) = row.part.take() {
            row.part = go_on_with_file(tx, part, row.pin.moment, &mut left)?;
        } else if !row.todo.is_empty() {
            go_on_with_directory(tx, copy, &mut row, &mut left, wall_ms)?;
        } else {
            break;
        }
    }
    let total = tx.require(&TotalKey(row.root))?;
    let mut progress = progress(copy, upload.generation, &row, &total);
    if row.part.is_some() || !row.todo.is_empty() {
        if tx.is_upgraded() {
            let counted = |bytes: u64| bytes.saturating_sub(row.linked_bytes);
            quotas::estimate(tx, copy, &upload, (counted(row.bytes), counted(total.bytes)))?;
        }
        tx.put(&TreeCopyKey(copy), &row);
        uploads::save(tx, owner, inode, upload)?;
        return Ok(Outcome::TreeCopied(progress));
    }
    quotas::release(tx, copy)?;
    forget(tx, copy, row.pin)?;
    tx.delete(&InodeKey(copy));
    // An existing directory is neither replaced nor merged with the copy.
    let path = &symlinks::resolve_writable(tx.rows(), &upload.path, FinalSymlink::Keep, Need::Name)?;
    check_free(tx, path, upload.parents)?;
    // A symlink that was created meanwhile may lead deeper than the path led at the beginning.
    if !Weight::of_directory(&total).fits(path) {
        return Err(Refusal::PathsTooLong.into());
    }
    let place = targets::Place::of(path, upload.parents, false);
    let (parent, path) = targets::prepare_target(tx, place, wall_ms)?;
    let name = path.name().unwrap_or_default();
    let root = tx.require(&InodeKey(row.root))?;
    let root = names::link(tx, parent, name, row.root, root)?;
    if row.linked_bytes > 0 {
        // The quotas have no credit for these links yet, and a large tree gets it only from later ticks.
        quotas::check_except(tx, &|_, is_bytes, excess| Ok(is_bytes && excess <= row.linked_bytes))?;
        tx.command.purpose = Purpose::LinkedCopy;
    }
    progress.entry = Some(lookup::entry(tx.rows(), name, row.root, &root)?);
    Ok(Outcome::TreeCopied(progress))
}

/// Copies a page of entries of the last directory in `todo`. Directories among them are created, and their own entries
/// are copied next.
fn go_on_with_directory(
    tx: &mut Tx<'_>,
    copy: Ino,
    row: &mut TreeCopy,
    left: &mut Left,
    wall_ms: i64,
) -> Result<(), RowsError> {
    let Some(mut frame) = row.todo.pop() else {
        return Ok(());
    };
    let at = Some(row.pin.moment);
    let (from, end) = DentryKey::range_after(frame.source, &frame.last);
    let page = history::scan_some::<DentryKey>(tx.rows(), &from, &end, left.entries, at, &mut left.looks)?;
    let mut looked_at = page.last.map(|last| key::decode::<DentryKey>(&last)).transpose()?;
    let mut is_last = looked_at.is_none();
    let waiting = row.todo.len();
    for (DentryKey { name, .. }, dentry) in page.found {
        if left.extents == 0 || row.todo.len() - waiting >= DIRECTORIES_MAX || row.part.is_some() {
            (is_last, looked_at) = (false, None);
            break;
        }
        left.entries = left.entries.saturating_sub(1);
        if name == VERSIONS_DIRECTORY
            && !tx.predates(Added::OrdinaryVersions)
            && Place::read(tx.rows(), frame.source, at)?.inode.hides(&name)
        {
            let archive = history::require(tx.rows(), &TotalKey(dentry.ino), at)?;
            totals::leave_out(tx, frame.target, Weight::of_directory(&archive))?;
            frame.last = name;
            continue;
        }
        let original = Place::read(tx.rows(), dentry.ino, at)?;
        let since = tx.moment();
        let parent = Parent {
            ino: frame.target,
            name: name.clone(),
            since,
        };
        let source = original.ino;
        let link = (original.inode.has_several_names() && tx.is_upgraded()).then_some(CopiedLinkKey { copy, source });
        let ino = if let Some((ino, mut inode)) = earlier_copy(tx, link.as_ref())? {
            let bytes = Weight::of_file(&inode).bytes;
            (row.bytes, row.linked_bytes) = (row.bytes.saturating_add(bytes), row.linked_bytes.saturating_add(bytes));
            left.extents = left
                .extents
                .saturating_sub(inode.posix.other_names.len() / reclaim::NAMES_PER_ROW);
            inode.add_name(parent);
            tx.put(&InodeKey(ino), &Inode { since, ..inode });
            ino
        } else {
            let ino = copy_inode(tx, row, &original, parent, wall_ms)?;
            copy_attributes(tx, source, ino, row.pin.moment, left.attributes_have_past)?;
            if dentry.directory {
                s3_buckets::distinguish_copy(tx, ino)?;
            }
            if let Some(link) = &link {
                tx.put(link, &CopiedLink(ino));
            }
            ino
        };
        if let Some(part) = row.part {
            row.part = go_on_with_file(tx, part, row.pin.moment, left)?;
        }
        row.directories += u64::from(dentry.directory);
        row.files += u64::from(!dentry.directory);
        tx.put(&DentryKey::new(frame.target, &name), &Dentry { ino, since, ..dentry });
        frame.last = name;
    }
    if let Some(DentryKey { name, .. }) = looked_at {
        frame.last = name;
    }
    if !is_last {
        row.todo.insert(waiting, frame);
    }
    Ok(())
}

/// Returns the copy that another name of a file has led to, if that can have one more name.
fn earlier_copy(tx: &Tx<'_>, link: Option<&CopiedLinkKey>) -> Result<Option<(Ino, Inode)>, RowsError> {
    let Some(CopiedLink(ino)) = link.map(|link| tx.get(link)).transpose()?.flatten() else {
        return Ok(None);
    };
    let inode = tx.require(&InodeKey(ino))?;
    Ok((inode.names().count() < HARD_LINKS_MAX).then_some((ino, inode)))
}

/// Creates the copy of a file, directory or symlink and returns its number. Its bytes are counted in `row`, and its
/// extents or entries are left there to be copied next.
fn copy_inode(
    tx: &mut Tx<'_>,
    row: &mut TreeCopy,
    original: &Place,
    parent: Parent,
    wall_ms: i64,
) -> Result<Ino, RowsError> {
    let (source, target) = (original.ino, tx.next_ino()?);
    let mut body = original.inode.body.clone();
    match &mut body {
        Body::Directory => {
            let total = history::require(tx.rows(), &TotalKey(source), Some(row.pin.moment))?;
            let mut total = Total {
                reserved: 0,
                reserved_entries: 0,
                since: Revision::default(),
                changes: key::ChangeCount::default(),
                ..total
            };
            total.set_modified(total.modified().filter(|_| row.keep_times));
            tx.put(&TotalKey(target), &total);
            row.todo.push(Frame {
                source,
                target,
                last: String::new(),
            });
        }
        Body::File(content) => {
            content.degraded = 0;
            row.bytes = row.bytes.saturating_add(content.length);
            row.part = (content.extents > 0).then_some(PartFile {
                source,
                target,
                next: 0,
            });
        }
        Body::Link { target } => row.bytes = row.bytes.saturating_add(target.len() as u64),
        Body::Upload(_) => {
            return Err(key::corrupt(
                &InodeKey(source).encode(),
                "a directory entry refers to an unfinished upload",
            ));
        }
    }
    let mut copy = Inode::new(body, original.inode.mode, wall_ms, tx.moment());
    (copy.born, copy.posix.special) = (arrival::now(tx), original.inode.posix.special);
    if tx.is_upgraded() {
        // The generation tells a gateway whether the copied ETag and metadata still describe the content.
        copy.generation = original.inode.generation;
    }
    if row.keep_times {
        copy.set_modified(original.inode.modified());
        copy.posix.accessed = original.inode.posix.accessed;
    }
    tx.put(&InodeKey(target), &Inode { parent, ..copy });
    Ok(target)
}

/// Gives `target` the attributes that `source` had at the revision `at`. History is searched only if `have_past`.
pub(crate) fn copy_attributes(
    tx: &mut Tx<'_>,
    source: Ino,
    target: Ino,
    at: Revision,
    have_past: bool,
) -> Result<(), RowsError> {
    let found = history::get(tx.rows(), &AttributesKey(source), have_past.then_some(at))?;
    // If attributes were set after the copy's revision and history has none, there were none then: they would have been
    // kept.
    if let Some(attributes) = found.filter(|found| found.since <= at) {
        let mut attributes = attributes.without_hidden();
        if tx.is_upgraded() {
            attributes.void_unrecorded_acl();
        }
        let (attributes, since) = (inodes::without_secrets(tx.rows(), source, attributes)?, tx.moment());
        if !attributes.is_empty() {
            tx.put(&AttributesKey(target), &Attributes { since, ..attributes });
        }
    }
    Ok(())
}

/// Copies more extents of a file. Returns what is left of it, or `None` if it is complete.
fn go_on_with_file(
    tx: &mut Tx<'_>,
    mut part: PartFile,
    at: Revision,
    left: &mut Left,
) -> Result<Option<PartFile>, RowsError> {
    // An inode is written whenever its extents change. So if the inode is as it was, its extents are too, and need no
    // search in history.
    let live = tx.get(&InodeKey(part.source))?;
    let at = live.is_none_or(|inode| inode.since > at).then_some(at);
    let (from, end) = ExtentKey::range_from(part.source, part.next);
    let page = history::scan_some::<ExtentKey>(tx.rows(), &from, &end, left.extents, at, &mut left.looks)?;
    left.extents = left.extents.saturating_sub(page.found.len());
    for (row, extent) in page.found {
        chunks::add_reference(tx, extent.chunk)?;
        let since = tx.moment();
        tx.put(&ExtentKey::at(part.target, row.offset), &Extent { since, ..extent });
    }
    let Some(last) = page.last else {
        return Ok(None);
    };
    part.next = key::decode::<ExtentKey>(&last)?.offset.saturating_add(1);
    Ok(Some(part))
}

fn forget(tx: &mut Tx<'_>, copy: Ino, pin: SnapshotRef) -> Result<(), RowsError> {
    tx.delete(&TreeCopyKey(copy));
    pins::remove(tx, pin, Origin::Copy)
}

/// Deletes at most `limit` rows about the hard links of copies that have ended. Returns whether more may be left.
pub(crate) fn forget_links(tx: &mut Tx<'_>, limit: usize) -> Result<bool, RowsError> {
    let (mut from, end) = (CopiedLinkKey::ALL.to_vec(), key::prefix_end(CopiedLinkKey::ALL));
    while let Some((CopiedLinkKey { copy, .. }, _)) = key::scan::<CopiedLinkKey>(tx.rows(), &from, &end, 1)?.pop() {
        let prefix = CopiedLinkKey::prefix(copy);
        if tx.get(&TreeCopyKey(copy))?.is_none() {
            for (row, _) in key::scan_prefix::<CopiedLinkKey>(tx.rows(), &prefix, limit)? {
                tx.delete(&row);
            }
            return Ok(true);
        }
        from = key::prefix_end(&prefix);
    }
    Ok(false)
}

/// Gives up a copy that never got its name: what was built of it is reclaimed.
pub(crate) fn end(tx: &mut Tx<'_>, copy: Ino) -> Result<(), RowsError> {
    let row = tx.require(&TreeCopyKey(copy))?;
    forget(tx, copy, row.pin)?;
    let root = tx.require(&InodeKey(row.root))?;
    let deadline = tx.now();
    unlinked::put(tx, row.root, root, deadline);
    Ok(())
}
