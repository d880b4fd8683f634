//! Chooses the mode that a command asks for when it creates an entry.

use super::{ACCESS_BITS, AskedMode, NewEntry, NewMode, OWNER_BITS, Permissions, STICKY};

/// The umask of a client that states none.
pub const USUAL_UMASK: u32 = 0o022;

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

    /// Returns the request for a file that joins the content of two others. It allows only what both requests allow.
    #[must_use]
    pub fn common(self, other: Self) -> Self {
        let most = (self.mode | self.masked) & (other.mode | other.masked);
        Self::masked(most, self.masked | other.masked)
    }

    /// Returns the request for a `mode` that the user has named.
    #[must_use]
    pub fn chosen(mode: u32) -> Self {
        Self {
            is_chosen: true,
            ..Self::masked(mode, 0)
        }
    }
}

impl From<u32> for NewMode {
    /// Does what [`Self::chosen`] does.
    fn from(mode: u32) -> Self {
        Self::chosen(mode)
    }
}

impl AskedMode {
    /// Returns the mode for a command that creates an entry of this `kind`. `None` means that no mode was chosen.
    #[must_use]
    pub fn new(asked: Option<NewMode>, kind: NewEntry) -> Self {
        let unchosen = NewMode::create(kind, USUAL_UMASK).mode;
        match asked {
            None => Self::Plain(unchosen),
            // A plain mode keeps all its bits, so the masters refuse an invalid one.
            Some(asked) if asked == NewMode::chosen(asked.mode) && asked.mode != unchosen => Self::Plain(asked.mode),
            Some(asked) => Self::Full(asked),
        }
    }
}
