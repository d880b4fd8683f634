//! Chooses the permissions of restored entries, so that nobody gains access. This does no I/O.

use std::collections::BTreeMap;

use gabion_protocol::permissions::{
    Intent, NewEntry, Permissions, READ, SETGID, SETUID, WINDOWS_ACL, decide as permissions_for,
};

use super::comparison::{Comparison, Old, Origin, Pair, links};
use super::{Choice, Options};
use crate::{Error, ErrorCode, FsPath, Ino, Metadata};

pub(super) struct Narrowing<'a> {
    /// For each old inode with several names, the files that have those names now.
    names: BTreeMap<Ino, Vec<&'a Metadata>>,
    /// The entries that do not get their old permissions, each with its old and its new mode.
    narrowed: Vec<(&'a FsPath, u32, u32)>,
    /// The refusal for the first entry whose owner has changed. The plan continues as if that kept its new owner.
    new_owner: Option<Error>,
}

impl<'a> Narrowing<'a> {
    pub(super) fn new(of: &'a Comparison<'_>) -> Self {
        let (mut names, narrowed) = (BTreeMap::<Ino, Vec<_>>::new(), Vec::new());
        for pair in of.pairs.values() {
            if let Some(old) = pair.old.as_ref().filter(|old| links(&old.found) > 1) {
                let present = pair.present.as_ref().filter(|present| present.entry.is_file());
                names.entry(old.found.entry.ino).or_default().extend(present);
            }
        }
        Self {
            names,
            narrowed,
            new_owner: None,
        }
    }

    /// Returns `old` with the permissions that it gets.
    pub(super) fn wanted(
        &mut self,
        options: &Options,
        path: &'a FsPath,
        (pair, old): (&Pair, &Old),
        is_exposed: bool,
    ) -> Metadata {
        let (mut wanted, then) = (old.found.clone(), Permissions::of(&old.found));
        if options.permissions == Choice::Old || wanted.entry.target().is_some() {
            return wanted;
        }
        let last = pair.last_permissions().unwrap_or_else(|| then.clone());
        let kind = if wanted.entry.is_directory() {
            NewEntry::Directory
        } else {
            NewEntry::File
        };
        // Another file under its name says nothing about whether it is a program. Whoever may read one can run a copy anyway.
        let relaxed = |mut last: Permissions, is_other: bool| {
            if is_other && kind == NewEntry::File {
                last.set_mode(last.mode() | (last.mode() & 0o444) >> 2);
            }
            last
        };
        let is_other = |found: &Metadata| found.entry.ino != old.found.entry.ino && !pair.is_same;
        let mut sides = vec![relaxed(last, pair.present.as_ref().is_some_and(is_other))];
        let is_stored = matches!(old.origin, Origin::Stored(_));
        if is_stored {
            // The inode may have been closed under another name, and so may the files that have its other names now.
            let names = self.names.get(&old.found.entry.ino).into_iter().flatten().copied();
            let others = old.last.as_deref().into_iter().chain(names);
            sides.extend(others.map(|found| relaxed(Permissions::of(found), is_other(found))));
        }
        // The last permissions of a replaced file are those of the files that have followed it, wherever they are now.
        let has_successors = old.was_replaced && kind == NewEntry::File && pair.present.is_none();
        if is_stored || has_successors {
            // A file that already has the old content reveals nothing new, and neither does a directory that has stayed.
            let has_stayed = pair
                .present
                .as_ref()
                .is_some_and(|found| found.entry.ino == old.found.entry.ino);
            let past = old
                .found
                .past
                .iter()
                .filter(|_| !pair.is_same || kind == NewEntry::Directory && !has_stayed);
            for guard in past.flat_map(|past| &past.entries) {
                let mut last = relaxed(guard.permissions(), pair.present.is_some() || has_successors);
                (last.default_acl, last.windows_acl) = (sides[0].default_acl.clone(), sides[0].windows_acl.clone());
                sides.push(last);
            }
        }
        let mut both = then.clone();
        // The first side decides on the owner and the group, so it comes last.
        for last in sides.iter().rev() {
            both = permissions_for(
                Intent::Restore {
                    old: &both,
                    last,
                    is_exposed,
                },
                kind,
            );
        }
        // An entry without an owner belongs to root in root's mount. Elsewhere, giving it back to root only takes access away.
        if both.owner.is_empty() && matches!(then.owner.as_str(), "root" | "0") {
            both.owner.clone_from(&then.owner);
        }
        // The new owner of an entry that had none gains nothing if everybody could read it.
        let is_given = then.owner.is_empty() && then.mode() & READ != 0;
        let has_other_owner = both.owner != then.owner && !is_given;
        if has_other_owner && options.permissions == Choice::OldOwner {
            both.owner.clone_from(&then.owner);
        } else if has_other_owner && options.permissions == Choice::Narrow && self.new_owner.is_none() {
            let [from, to] =
                [&then.owner, &both.owner].map(|name| if name.is_empty() { "none" } else { name.as_str() });
            let message = format!("cannot restore {path}: its owner has changed from {from} to {to}");
            let help = "use --old-permissions to bring back the old owners and permissions, or --keep-owner to keep the new owners";
            self.new_owner = Some(Error::refused(ErrorCode::Conflict, message, help));
        }
        if kind == NewEntry::File
            && options
                .account
                .as_ref()
                .is_some_and(|account| !account.names.contains(&both.owner))
        {
            both.set_mode(both.mode() & !(SETUID | SETGID));
        }
        // Only the readers matter for the old content. If those differ, the check refuses the restore.
        if kind == NewEntry::File
            && let Some(kept) = pair.present.as_ref().and_then(|present| imposed(options, present))
        {
            both.set_mode((both.mode() & 0o444) | (kept.mode() & !0o444));
        }
        if both != then {
            // An entry that had no owner loses nothing by keeping its present one.
            let is_ownerless = then.owner.is_empty() && then.group.is_empty();
            let unowned = |mut permissions: Permissions| {
                (permissions.owner, permissions.group) = Default::default();
                permissions
            };
            if !is_ownerless || unowned(both.clone()) != then {
                self.narrowed.push((path, then.mode(), both.mode()));
            }
            set_permissions(&mut wanted, &both);
        }
        wanted
    }

    /// Refuses the restore if the user must choose an owner. Otherwise it names the first entry that was narrowed.
    pub(super) fn conclude(self, of: &Comparison<'_>) -> Result<(), Error> {
        if let Some(refusal) = self.new_owner {
            return Err(refusal);
        }
        if let Some((path, old, new)) = self.narrowed.first() {
            let more = and_more(self.narrowed.len());
            let modes = if old == new {
                String::new()
            } else {
                format!(" (mode {new:03o} instead of {old:03o})")
            };
            of.warn(&format!(
                "the old permissions of {path}{modes}{more} might reopen access; to get them, use --old-permissions"
            ));
        }
        Ok(())
    }
}

/// Returns what follows the first of `count` paths in a message.
pub(super) fn and_more(count: usize) -> String {
    match count {
        0 | 1 => String::new(),
        _ => format!(" and {} more", count - 1),
    }
}

/// Returns the permissions that the file `present` must keep, if the restore acts for somebody other than its owner.
pub(super) fn imposed(options: &Options, present: &Metadata) -> Option<Permissions> {
    let (account, mut kept) = (options.account.as_ref()?, Permissions::of(present));
    kept.set_mode(kept.mode() & !(SETUID | SETGID));
    let is_foreign = !kept.owner.is_empty() && !account.names.contains(&kept.owner);
    (is_foreign && present.entry.is_file()).then_some(kept)
}

pub(super) fn set_permissions(found: &mut Metadata, permissions: &Permissions) {
    permissions.apply_to(found);
    let extended = &mut found.attributes.extended;
    extended.retain(|(name, _)| name != WINDOWS_ACL);
    extended.extend(permissions.windows_acl.clone().map(|acl| (WINDOWS_ACL.to_owned(), acl)));
    extended.sort();
}
