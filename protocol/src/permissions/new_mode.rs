//! The mode that a command asks for when it creates an entry **[format]**.
//!
//! Released types have one number for it, and cannot grow. From [`crate::Feature::Permissions`] on, the upper bits of that number
//! may say more. Its lowest twelve bits always are a mode that is safe to use on its own.

use super::{ACCESS_BITS, NewEntry};

/// The modes that clients send if their caller has chosen none.
const USUAL_FILE_MODE: u32 = 0o644;
const USUAL_DIRECTORY_MODE: u32 = 0o755;
/// The umask that leads to those modes.
const USUAL_UMASK: u32 = 0o022;

const MODE_BITS: u32 = 0o7777;
const MASKED_SHIFT: u32 = 16;
/// Marks a number that has all fields. The two bits below it are the [`OverFile`].
const ENCODED: u32 = 1 << 30;
const OVER_FILE_SHIFT: u32 = 28;

/// What the mode of a new file means for the file that it replaces. That file's owner, group and ACL stay in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OverFile {
    /// The former mode stays, as with `open`.
    Keep = 0,
    /// The mode is set, unless an ACL decides who has access.
    SetUnlessAcl = 1,
    /// The mode is set, as with `chmod`.
    Set = 2,
}

/// The mode of a new entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewMode {
    /// The mode in a directory without a default ACL.
    pub mode: u32,
    /// The bits that the umask has removed. A default ACL decides on them instead.
    pub masked: u32,
    /// What happens if a file is replaced.
    pub over_file: OverFile,
}

impl NewMode {
    /// Returns what a program asks for that passes `mode` to `open` or `mkdir`, and has this `umask`.
    #[must_use]
    pub fn masked(mode: u32, umask: u32) -> Self {
        let masked = mode & umask & ACCESS_BITS;
        Self {
            mode: mode & !masked,
            masked,
            over_file: OverFile::Keep,
        }
    }

    /// Reads the `number` in a command. A plain mode counts as the caller's choice, unless it is the usual one for the `kind`.
    #[must_use]
    pub fn decode(number: u32, kind: NewEntry) -> Self {
        let usual = match kind {
            NewEntry::Directory => USUAL_DIRECTORY_MODE,
            NewEntry::File | NewEntry::Symlink => USUAL_FILE_MODE,
        };
        if number == usual {
            return Self::masked(usual | USUAL_UMASK, USUAL_UMASK);
        }
        if number & ENCODED == 0 {
            let (mode, masked, over_file) = (number, 0, OverFile::Set);
            return Self {
                mode,
                masked,
                over_file,
            };
        }
        Self {
            mode: number & MODE_BITS,
            masked: number >> MASKED_SHIFT & ACCESS_BITS,
            over_file: match number >> OVER_FILE_SHIFT & 0b11 {
                1 => OverFile::SetUnlessAcl,
                2 => OverFile::Set,
                _ => OverFile::Keep,
            },
        }
    }

    /// Returns the number for a command, at [`crate::Feature::Permissions`] or later.
    #[must_use]
    pub fn encode(self) -> u32 {
        ENCODED | (self.over_file as u32) << OVER_FILE_SHIFT | self.masked << MASKED_SHIFT | self.mode & MODE_BITS
    }
}
