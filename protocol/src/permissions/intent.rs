//! The one function that chooses the permissions of an entry that a tool writes.
//!
//! Nobody gains access unless the user has asked for it, and naming a destination asks for what `cp` would give there.

use super::{ACCESS_BITS, NewEntry, NewMode, OWNER_BITS, Permissions, SETGID, SETUID, STICKY};

/// What the user wants for the permissions of an entry.
#[derive(Debug, Clone, Copy)]
pub enum Intent<'a> {
    /// The entry is [created](NewMode::create) or [copied](NewMode::copy) at this destination.
    New(NewMode, Destination<'a>),
    /// The entry gets the permissions of this source, and inherits nothing.
    Preserve(&'a Permissions, Lost),
    /// An earlier state of the entry comes back. It allows only what both its `old` and its `last` permissions allow.
    Restore {
        /// The permissions of that state.
        old: &'a Permissions,
        /// The permissions that the entry has now, or had when it was removed.
        last: &'a Permissions,
        /// Whether a directory above it [has opened](Permissions::admits_more_than) since.
        is_exposed: bool,
    },
}

/// Where an entry appears.
#[derive(Debug, Clone, Copy)]
pub enum Destination<'a> {
    /// Under a free name in the directory that has these permissions.
    In(&'a Permissions),
    /// In place of the regular file that has these permissions.
    Over(&'a Permissions),
}

/// The parts of a source's permissions that its copy does not have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lost {
    /// The copy has another owner.
    pub owner: bool,
    /// The copy has another group.
    pub group: bool,
    /// The copy lacks an ACL of Windows or NFS 4 that the source has.
    pub foreign_acl: bool,
}

/// Returns the permissions of an entry of this `kind`.
#[must_use]
pub fn decide(intent: Intent<'_>, kind: NewEntry) -> Permissions {
    match intent {
        Intent::New(asked, Destination::In(directory)) => directory.for_new(kind, asked),
        Intent::New(asked, Destination::Over(replaced)) => replacement(replaced.clone(), asked),
        Intent::Preserve(source, lost) => preserved(source.clone(), kind, lost),
        Intent::Restore { old, last, is_exposed } => restored(old, last, kind, is_exposed),
    }
}

fn restored(old: &Permissions, last: &Permissions, kind: NewEntry, is_exposed: bool) -> Permissions {
    let group = if last.group.is_empty() { &old.group } else { &last.group }.clone();
    // An upload creates missing directories without an owner. One that is open to all hides nothing from the old owner.
    let is_stand_in = kind == NewEntry::Directory && last.owner.is_empty() && last.stored_mode() & 0o055 == 0o055;
    let [one, other] = [old, last].map(|side| {
        let lost = Lost {
            group: side.group != group,
            ..Lost::default()
        };
        preserved(side.clone(), NewEntry::Directory, lost)
    });
    let mut both = Permissions {
        owner: if is_stand_in { &old.owner } else { &last.owner }.clone(),
        group,
        default_acl: last.default_acl.clone(),
        windows_acl: last.windows_acl.clone().or_else(|| old.windows_acl.clone()),
        // The sticky bit is the only one that takes a permission away.
        ..Permissions::of_mode(one.stored_mode() & other.stored_mode() | (old.mode | last.mode) & STICKY)
    };
    if let Some(acl) = one.acl().zip(other.acl()).and_then(|(one, other)| one.common(other)) {
        both.set_acl(acl);
    }
    if old.owner != last.owner {
        both.mode &= !SETUID;
    }
    let has_two_windows_acls = old.windows_acl.is_some() && old.windows_acl != both.windows_acl;
    if is_exposed || has_two_windows_acls {
        both.set_mode(both.mode & (OWNER_BITS | !ACCESS_BITS));
    }
    both
}

fn replacement(mut kept: Permissions, asked: NewMode) -> Permissions {
    kept.mode &= ACCESS_BITS;
    if asked.is_chosen {
        // The new content must not run with the rights of the former owner.
        let has_owner = !kept.owner.is_empty() || !kept.group.is_empty();
        kept.set_mode(asked.mode & !if has_owner { SETUID | SETGID } else { 0 });
    }
    kept
}

fn preserved(mut copy: Permissions, kind: NewEntry, lost: Lost) -> Permissions {
    let is_program = kind != NewEntry::Directory;
    // An entry without an owner belongs to whoever copies it.
    if is_program && (lost.owner || lost.group || copy.owner.is_empty()) {
        copy.mode &= !SETUID;
    }
    if lost.group || is_program && (lost.owner || copy.group.is_empty()) {
        copy.mode &= !SETGID;
    }
    if lost.group {
        // Anybody may be in the new group, and the members of the former one count as others.
        match copy.acl.take() {
            Some(acl) => copy.set_acl(acl.for_other_group()),
            None => {
                let common = copy.mode >> 3 & copy.mode & 0o7;
                copy.mode = copy.mode & !0o077 | common << 3 | common;
            }
        }
        copy.default_acl = copy.default_acl.map(super::Acl::for_other_group);
    }
    if lost.foreign_acl {
        copy.set_mode(copy.mode & (OWNER_BITS | !ACCESS_BITS));
    }
    copy
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permissions::{Acl, WINDOWS_ACL};

    fn owned(mode: u32) -> Permissions {
        Permissions::read(mode, ("ann", "lab"), |_| None)
    }

    fn with_acl(text: &str) -> Permissions {
        let mut permissions = owned(0);
        permissions.set_acl(Acl::parse(text.as_bytes()).unwrap());
        permissions
    }

    #[test]
    fn a_copy_allows_no_more_than_its_source() {
        let (plain, mut team) = (owned(0o755), owned(0o755));
        team.default_acl = Some(Acl::parse(b"u::rwx,g::rwx,g:art:rwx,o::r").unwrap());
        let windows = Permissions::read(0o666, ("", ""), |name| (name == WINDOWS_ACL).then_some(&b"x"[..]));
        for (source, kind, umask, expected) in [
            (owned(0o644), NewEntry::File, 0o022, [0o644, 0o644]),
            (owned(0o664), NewEntry::File, 0o077, [0o600, 0o664]),
            (owned(0o6755), NewEntry::File, 0o022, [0o755, 0o754]),
            (owned(0o700), NewEntry::Directory, 0, [0o700, 0o700]),
            (owned(0o3555), NewEntry::Directory, 0o022, [0o1755, 0o1754]),
            (with_acl("u::rw,u:eve:-,g::r,o::r"), NewEntry::File, 0, [0o600, 0o600]),
            (with_acl("u::rw,g:art:rw,g::r,o::-"), NewEntry::File, 0, [0o640, 0o660]),
            (windows, NewEntry::File, 0, [0o600, 0o600]),
        ] {
            let asked = NewMode::copy(&source, kind, umask);
            let found = [&plain, &team].map(|above| decide(Intent::New(asked, Destination::In(above)), kind).mode());
            assert_eq!(found, expected, "{source:?}");
        }
    }

    #[test]
    fn a_replaced_file_keeps_its_permissions_unless_the_user_chooses_a_mode() {
        let over = |asked| decide(Intent::New(asked, Destination::Over(&owned(0o4700))), NewEntry::File);
        assert_eq!(over(NewMode::create(NewEntry::File, 0)), owned(0o700));
        assert_eq!(over(NewMode::copy(&owned(0o664), NewEntry::File, 0)), owned(0o700));
        assert_eq!(over(NewMode::chosen(0o4644)), owned(0o644));
    }

    #[test]
    fn a_restore_allows_nobody_more_than_either_state() {
        let acls = [
            "u::rw,g::r,o::r",
            "u::rwx,g::-,o::r",
            "u::rw,g::rw,o::-",
            "u::rw,u:eve:-,g::r,o::r",
            "u::rw,u:eve:rw,g::r,o::-",
            "u::rw,u:eve:w,g::w,m::w,o::r",
            "u::rw,u:eve:r,g::r,m::r,o::r",
            "u::rw,u:eve:r,g::-,g:art:rw,o::-",
            "u::rw,g::r,g:art:-,o::r",
            "u::rw,u:eve:rw,g::r,m::-,o::-",
            "u::rwx,u:eve:-,g::r,m::-,o::r",
        ];
        let in_group = |group: &str| {
            acls.map(|acl| Permissions {
                group: group.to_owned(),
                ..with_acl(acl)
            })
        };
        let all = [in_group("lab"), in_group("art")].concat();
        let mut accounts = Vec::new();
        for name in ["ann", "eve", "bob"] {
            for groups in ["", "lab", "art", "lab art"] {
                let groups = groups.split_whitespace().map(str::to_owned).collect();
                accounts.push(crate::permissions::Account {
                    names: vec![name.to_owned()],
                    groups,
                });
            }
        }
        for (old, last) in all.iter().flat_map(|old| all.iter().map(move |last| (old, last))) {
            let restore = |is_exposed| decide(Intent::Restore { old, last, is_exposed }, NewEntry::File);
            let both = restore(false);
            assert!(old != last || both == *old, "{old:?} became {both:?}");
            assert_eq!(restore(true).mode() & 0o077, 0);
            for (account, bit) in accounts.iter().flat_map(|account| [1, 2, 4].map(|bit| (account, bit))) {
                let is_allowed = old.allows(account, bit) && last.allows(account, bit);
                assert!(
                    is_allowed || !both.allows(account, bit),
                    "{account:?} {bit} {old:?} {last:?}"
                );
            }
        }
    }

    #[test]
    fn a_private_file_comes_back_with_its_acl() {
        let [old, last] = &["rw", "rwx"].map(|own| with_acl(&format!("u::{own},u:eve:rw,g::r,m::-,o::-")));
        let is_exposed = false;
        assert_eq!(decide(Intent::Restore { old, last, is_exposed }, NewEntry::File), *old);
    }

    #[test]
    fn the_old_owner_regains_only_an_open_directory_that_has_no_owner() {
        for (kind, mode, owner) in [
            (NewEntry::File, 0o755, ""),
            (NewEntry::Directory, 0o700, ""),
            (NewEntry::Directory, 0o755, "ann"),
        ] {
            let (old, last, is_exposed) = (&owned(0o755), &Permissions::of_mode(mode), false);
            assert_eq!(decide(Intent::Restore { old, last, is_exposed }, kind).owner, owner);
        }
    }

    #[test]
    fn what_cannot_be_preserved_narrows_the_copy() {
        let lost = |owner, group, foreign_acl| Lost {
            owner,
            group,
            foreign_acl,
        };
        let copy = |source: &Permissions, lost| decide(Intent::Preserve(source, lost), NewEntry::File);
        for (mode, lost, expected) in [
            (0o6750, Lost::default(), 0o6750),
            (0o6750, lost(true, false, false), 0o750),
            (0o2664, lost(false, true, false), 0o644),
            (0o604, lost(false, true, false), 0o600),
            (0o666, lost(false, false, true), 0o600),
        ] {
            assert_eq!(copy(&owned(mode), lost).mode(), expected, "{mode:o} {lost:?}");
        }
        assert_eq!(copy(&Permissions::of_mode(0o6755), Lost::default()).mode(), 0o755);
        assert_eq!(
            copy(&with_acl("u::rw,u:bob:rw,g::rw,g:art:-,o::r"), lost(false, true, false)),
            with_acl("u::rw,u:bob:rw,g::-,g:art:-,o::r")
        );
    }
}
