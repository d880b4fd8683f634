//! Chooses the permissions that a transfer asks for, and warns where a copy may not have those that the user expects.

use gabion_protocol::permissions::{Intent, Lost, NewEntry, NewMode, OWNER_BITS, Permissions, decide};
use gabion_protocol::text::count;

use crate::procedures::{Control, Event};

/// Returns what the copy of an entry with this `mode` asks for. If the transfer `preserves` permissions, it sets them at its end. Until
/// then the copy has neither the group nor the ACLs of its source, and a directory is private.
pub(super) fn for_copy((mode, has_foreign_acl): (u32, bool), kind: NewEntry, preserves: bool, umask: u32) -> NewMode {
    let lost = Lost {
        owner: true,
        group: preserves,
        foreign_acl: has_foreign_acl,
    };
    let source = decide(Intent::Preserve(&Permissions::of_mode(mode), lost), kind);
    match (preserves, kind) {
        (false, _) => NewMode::copy(&source, kind, umask),
        (true, NewEntry::Directory) => NewMode::chosen(OWNER_BITS),
        (true, NewEntry::File | NewEntry::Symlink) => NewMode::chosen(source.mode()),
    }
}

/// The entries whose permissions the user should know about.
#[derive(Debug, Default)]
pub(crate) struct Cautions {
    more_open: Examples,
    foreign_acls: Examples,
}

#[derive(Debug, Default)]
struct Examples {
    count: u64,
    first: String,
}

impl Examples {
    fn add(&mut self, name: impl FnOnce() -> String) {
        self.count += 1;
        if self.count == 1 {
            self.first = name();
        }
    }

    fn describe(&self) -> Option<String> {
        match self.count {
            0 => None,
            1 => Some(self.first.clone()),
            number => Some(format!("{} and {}", self.first, count(number - 1, "other entry"))),
        }
    }
}

impl Cautions {
    /// Compares the mode of a `source` with the one that its existing `target` keeps.
    pub(super) fn compare(&mut self, (source, target): (u32, u32), name: impl FnOnce() -> String) {
        if target & !source & 0o044 != 0 {
            self.more_open.add(name);
        }
    }

    /// Records that the entry `name` has an ACL of Windows or NFS 4, which its copy does not get.
    pub(super) fn add_foreign_acl(&mut self, name: impl FnOnce() -> String) {
        self.foreign_acls.add(name);
    }

    pub(super) fn warn(&self, control: &Control) {
        if let Some(entries) = self.more_open.describe() {
            control.emit(Event::Warning(&format!(
                "more users can read {entries} than the source, because existing entries keep their permissions; \
                 use --preserve to copy the permissions too"
            )));
        }
        if let Some(entries) = self.foreign_acls.describe() {
            control.emit(Event::Warning(&format!(
                "the Windows or NFS 4 ACL of {entries} was not copied, so only the owner has access to new copies; \
                 `gabion sync --archive` keeps Windows ACLs if you run it as root"
            )));
        }
    }
}
