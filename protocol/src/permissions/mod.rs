//! Owners, modes and POSIX ACLs: the rules that the masters apply, and that mounts predict **[format]**.
//!
//! ACLs are stored as text in two extended attributes, so whatever copies all attributes copies them too. The mode that is stored
//! beside an ACL is [narrowed](Acl::narrowed_mode). A program that ignores or drops the ACL therefore never widens access.

mod acl;
mod asked;
mod check;
mod guards;
mod intent;
mod linux;
mod new_mode;
mod past;
mod team;
#[cfg(test)]
mod tests;
mod text;

pub use acl::{ACCESS_ACL, ACL_ATTRIBUTES, Acl, Class, DEFAULT_ACL};
pub use asked::{AskedMode, NewMode};
pub use check::{Account, READ, SEARCH, WRITE};
pub use guards::{Guard, PastAccess};
pub use intent::{Destination, Intent, Lost, decide};
pub use linux::{LINUX_ACCESS_ACL, LINUX_DEFAULT_ACL};
pub use new_mode::USUAL_UMASK;
pub use text::{ACL_BYTES_MAX, AclError};

use crate::messages::master::{Attributes, Metadata, without_privileges};

/// The attribute in which Samba stores the ACL of Windows. Only Samba applies it, and the mode may allow much more.
pub const WINDOWS_ACL: &str = "security.NTACL";

/// Returns whether programs can use the extended attribute `name` in a mount.
///
/// File servers restrict access with attributes such as [`WINDOWS_ACL`], so they must see them. The attributes that the kernel
/// itself obeys are left out: every client may set them, and they would give privileges on the machine that mounts.
#[must_use]
pub fn is_shown_by_mounts(name: &str) -> bool {
    let is_for_kernel = |name: &str| {
        ["apparmor", "capability", "evm", "ima", "selinux"].contains(&name)
            || name.starts_with("SMACK64")
            || name.starts_with("bpf.")
    };
    name.starts_with(crate::limits::USER_ATTRIBUTE_PREFIX)
        || name.strip_prefix("security.").is_some_and(|name| !is_for_kernel(name))
}

/// The bits of a mode that apply to the owner.
pub const OWNER_BITS: u32 = 0o700;
/// The bits of a mode that allow reading, writing and executing.
pub const ACCESS_BITS: u32 = 0o777;
/// The bit by which a program runs as its owner.
pub const SETUID: u32 = 0o4000;
/// The bit by which a program runs with its group, and by which a directory passes its group on.
pub const SETGID: u32 = 0o2000;
/// The bit of a directory's mode that protects its entries from other users.
pub const STICKY: u32 = 0o1000;

/// The kinds of entries, which inherit in different ways.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NewEntry {
    /// A regular or special file.
    File,
    /// A directory.
    Directory,
    /// A symlink.
    Symlink,
}

/// Everything that decides who may access an entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Permissions {
    /// The owner, as in [`Attributes`].
    pub owner: String,
    /// The group.
    pub group: String,
    /// The ACL that new entries of a directory inherit.
    pub default_acl: Option<Acl>,
    /// The value of the attribute [`WINDOWS_ACL`], if that was read.
    pub windows_acl: Option<Vec<u8>>,
    /// The mode that programs see. With an ACL, its group bits are the mask.
    mode: u32,
    acl: Option<Acl>,
}

impl Permissions {
    /// Reads the permissions of an entry with the stored `mode`. `attribute` returns the value of an extended attribute.
    ///
    /// An ACL is ignored unless the mode belongs to it. Releases before 0.4.0 changed only the mode.
    pub fn read<'a>(mode: u32, (owner, group): (&str, &str), attribute: impl Fn(&str) -> Option<&'a [u8]>) -> Self {
        let acl = |name| Acl::parse(attribute(name)?).ok();
        let mut permissions = Self {
            owner: owner.to_owned(),
            group: group.to_owned(),
            default_acl: acl(DEFAULT_ACL),
            windows_acl: attribute(WINDOWS_ACL).map(<[u8]>::to_vec),
            mode,
            acl: None,
        };
        if let Some(acl) = acl(ACCESS_ACL).filter(|acl| acl.narrowed_mode() == mode & ACCESS_BITS) {
            permissions.set_acl(acl);
        }
        permissions
    }

    /// Returns the permissions of an entry of which only the `mode` is known.
    #[must_use]
    pub fn of_mode(mode: u32) -> Self {
        Self {
            mode,
            ..Self::default()
        }
    }

    /// Does what [`Self::read`] does, for the `attributes` in an answer of the masters.
    #[must_use]
    pub fn with_attributes(mode: u32, attributes: &Attributes) -> Self {
        let attribute = |wanted: &str| {
            let found = attributes.extended.iter().find(|(name, _)| name == wanted);
            found.map(|(_, value)| value.as_slice())
        };
        Self::read(mode, (&attributes.owner, &attributes.group), attribute)
    }

    /// Returns the permissions of `found`, which must have been read with the [`ACL_ATTRIBUTES`].
    #[must_use]
    pub fn of(found: &Metadata) -> Self {
        Self::with_attributes(found.entry.mode, &found.attributes)
    }

    /// Returns the mode that programs see which know of ACLs.
    #[must_use]
    pub fn mode(&self) -> u32 {
        self.mode
    }

    /// Returns the mode that is stored, and that all other programs see.
    #[must_use]
    pub fn stored_mode(&self) -> u32 {
        let narrowed = self.acl.as_ref().map_or(self.mode, Acl::narrowed_mode);
        self.mode & !ACCESS_BITS | narrowed & ACCESS_BITS
    }

    /// Returns the access ACL, unless the mode says everything.
    #[must_use]
    pub fn acl(&self) -> Option<&Acl> {
        self.acl.as_ref()
    }

    /// Returns the [`ACL_ATTRIBUTES`], each with the value that is stored.
    #[must_use]
    pub fn attributes(&self) -> [(&'static str, Option<Vec<u8>>); 2] {
        [(ACCESS_ACL, &self.acl), (DEFAULT_ACL, &self.default_acl)]
            .map(|(name, acl)| (name, acl.as_ref().map(|acl| acl.to_string().into_bytes())))
    }

    /// Gives `found` these permissions.
    pub fn apply_to(&self, found: &mut Metadata) {
        let attributes = &mut found.attributes;
        found.entry.mode = self.stored_mode();
        (attributes.owner, attributes.group) = (self.owner.clone(), self.group.clone());
        attributes
            .extended
            .retain(|(name, _)| !ACL_ATTRIBUTES.contains(&name.as_str()));
        for (name, value) in self.attributes() {
            attributes.extended.extend(value.map(|value| (name.to_owned(), value)));
        }
    }

    /// Changes the mode as `chmod` does. The group bits become the mask of an ACL.
    pub fn set_mode(&mut self, mode: u32) {
        self.mode = mode;
        if let Some(acl) = &mut self.acl {
            acl.set_mode(mode);
        }
    }

    /// Returns the stored mode after a write or a change of the owner. The mask of an ACL decides whether setgid is cleared.
    #[must_use]
    pub fn mode_without_privileges(&self) -> u32 {
        self.stored_mode() & (without_privileges(self.mode) | ACCESS_BITS)
    }

    /// Sets the access ACL, and with it the [`ACCESS_BITS`] of the mode.
    pub fn set_acl(&mut self, acl: Acl) {
        self.mode = self.mode & !ACCESS_BITS | acl.mode();
        self.acl = acl.is_extended().then_some(acl);
    }

    /// Returns the permissions of a new entry in the directory that has these. It has no owner yet. This is a part of [`decide`].
    #[must_use]
    pub fn for_new(&self, kind: NewEntry, asked: NewMode) -> Self {
        let mut new = Self {
            mode: asked.mode,
            ..Self::default()
        };
        if self.mode & SETGID != 0 {
            new.group.clone_from(&self.group);
            new.mode |= if kind == NewEntry::Directory { SETGID } else { 0 };
        }
        if let Some(default) = self.default_acl.as_ref().filter(|_| kind != NewEntry::Symlink) {
            let mut acl = default.clone();
            acl.set_mode(default.mode() & (asked.mode | asked.masked));
            new.set_acl(acl);
            new.default_acl = (kind == NewEntry::Directory).then(|| default.clone());
        }
        new
    }

    /// Returns whether a directory with these permissions may let somebody pass whom its `former` ones kept out.
    #[must_use]
    pub fn admits_more_than(&self, former: &Self) -> bool {
        let (is_open, was_open) = (self.mode & 0o011, former.stored_mode() & 0o011);
        let has_same_entries = (&self.group, &self.acl) == (&former.group, &former.acl);
        is_open != 0 && was_open != 0o011 && (is_open & !former.mode != 0 || !has_same_entries)
    }

    /// Returns whether these permissions may allow someone more than the `former` ones. A change of the owner does not count.
    #[must_use]
    pub fn may_widen(&self, former: &Self) -> bool {
        // The sticky bit is the only one that takes a permission away.
        let gains_bits = (self.mode ^ STICKY) & !(former.mode ^ STICKY) != 0;
        let favours_group = (self.mode >> 3 ^ self.mode) & 0o7 != 0;
        let acls_differ = (&self.acl, &self.default_acl, &self.windows_acl)
            != (&former.acl, &former.default_acl, &former.windows_acl);
        gains_bits || acls_differ || self.group != former.group && favours_group
    }
}
