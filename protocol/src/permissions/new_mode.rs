//! What a command asks for when it creates an entry **[format]**.
//!
//! Released types have one number for it, and cannot grow. From [`crate::Feature::Permissions`] on, the upper bits of that number
//! may say more. Its lowest twelve bits always are a mode that is safe to use on its own.

use super::{ACCESS_BITS, NewEntry, OWNER_BITS, Permissions, STICKY};

/// The umask of a client that states none.
pub const USUAL_UMASK: u32 = 0o022;

const MODE_BITS: u32 = 0o7777;
const MASKED_SHIFT: u32 = 16;
/// Marks a number that has all fields.
const ENCODED: u32 = 1 << 30;
const CHOSEN: u32 = 1 << 29;
/// At feature level 5, this bit makes a mode count as chosen unless the replaced file has an ACL. Later levels ignore it.
const CHOSEN_UNLESS_ACL: u32 = 1 << 28;

/// The mode that a new entry asks for. [`super::decide`] turns it into permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewMode {
    /// The mode in a directory without a default ACL.
    pub mode: u32,
    /// The bits that the umask has removed. A default ACL decides on them instead.
    pub masked: u32,
    /// Whether the user has chosen this mode. Only then does it apply to a file that replaces another.
    pub is_chosen: bool,
}

impl NewMode {
    /// Returns what a program asks for that passes `mode` to `open` or `mkdir`, and has this `umask`.
    #[must_use]
    pub fn masked(mode: u32, umask: u32) -> Self {
        let masked = mode & umask & ACCESS_BITS;
        Self {
            mode: mode & !masked,
            masked,
            is_chosen: false,
        }
    }

    /// Returns the request for an entry that has no source, as with `>` or `mkdir`.
    #[must_use]
    pub fn create(kind: NewEntry, umask: u32) -> Self {
        Self::masked(if kind == NewEntry::Directory { 0o777 } else { 0o666 }, umask)
    }

    /// Returns the request for a copy of `source`, as with `cp`. The copy gets neither its owner nor its ACLs, so it gets no setuid
    /// or setgid bit, and no access that an ACL denies. The owner can always fill the copy of a directory.
    #[must_use]
    pub fn copy(source: &Permissions, kind: NewEntry, umask: u32) -> Self {
        let allowed = if source.windows_acl.is_some() {
            OWNER_BITS
        } else {
            ACCESS_BITS
        };
        let mode = source.stored_mode() & allowed;
        let mut asked = match kind {
            NewEntry::Directory => Self::masked(mode | OWNER_BITS | source.mode & STICKY, umask),
            NewEntry::File | NewEntry::Symlink => Self::masked(mode, umask),
        };
        // A default ACL may allow as much as the source's mask does, unless the source shuts somebody out.
        if source.acl().is_some_and(|acl| acl.restricted().next().is_none()) {
            asked.masked |= source.mode & allowed & !mode;
        }
        asked
    }

    /// Returns the request for a `mode` that the user has named.
    #[must_use]
    pub fn chosen(mode: u32) -> Self {
        Self {
            is_chosen: true,
            ..Self::masked(mode, 0)
        }
    }

    /// Reads the `number` in the command of a client that has the [`USUAL_UMASK`].
    #[must_use]
    pub fn decode(number: u32, kind: NewEntry) -> Self {
        Self::decode_with(number, kind, USUAL_UMASK)
    }

    /// Reads the `number` in a command. The plain modes 644 for a file and 755 for a directory stand for [`Self::create`], and all
    /// other plain modes for [`Self::chosen`].
    #[must_use]
    pub fn decode_with(number: u32, kind: NewEntry, umask: u32) -> Self {
        if number == Self::create(kind, USUAL_UMASK).mode {
            return Self::create(kind, umask);
        }
        if number & ENCODED == 0 {
            return Self::chosen(number);
        }
        Self {
            mode: number & MODE_BITS,
            masked: number >> MASKED_SHIFT & ACCESS_BITS,
            is_chosen: number & (CHOSEN | CHOSEN_UNLESS_ACL) == CHOSEN,
        }
    }

    /// Returns the number for a command, at [`crate::Feature::Permissions`] or later.
    #[must_use]
    pub fn encode(self) -> u32 {
        ENCODED | if self.is_chosen { CHOSEN } else { 0 } | self.masked << MASKED_SHIFT | self.mode & MODE_BITS
    }

    /// Returns the number that a copy of `source` asks for in a log entry of feature level 5.
    #[must_use]
    pub fn copy_at_level_5(source: &Permissions) -> u32 {
        let mode = source.stored_mode();
        match source.acl() {
            Some(_) => ENCODED | CHOSEN_UNLESS_ACL | (source.mode & !mode) << MASKED_SHIFT | mode & MODE_BITS,
            None => mode,
        }
    }

    /// Returns whether `number` sets the mode of a replaced file without an ACL in a log entry of feature level 5.
    #[must_use]
    pub fn is_chosen_at_level_5(number: u32) -> bool {
        number & (ENCODED | CHOSEN | CHOSEN_UNLESS_ACL) == ENCODED | CHOSEN_UNLESS_ACL
    }
}
