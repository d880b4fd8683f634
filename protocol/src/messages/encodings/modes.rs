//! Encodes a [`NewMode`] as the one number that a command has for it. Its lowest twelve bits are always a mode that is safe to use
//! on its own.

use crate::permissions::{ACCESS_BITS, NewEntry, NewMode, Permissions, USUAL_UMASK};

const MODE_BITS: u32 = 0o7777;
const MASKED_SHIFT: u32 = 16;
/// Marks a number that has all fields.
const ENCODED: u32 = 1 << 30;
const CHOSEN: u32 = 1 << 29;
/// At feature level 5, this bit makes a mode count as chosen unless the replaced file has an ACL. Later levels ignore it.
const CHOSEN_UNLESS_ACL: u32 = 1 << 28;

impl NewMode {
    /// Returns the number for a command that creates an entry of this `kind`. `None` means that no mode was chosen.
    #[must_use]
    pub fn number(asked: Option<Self>, kind: NewEntry) -> u32 {
        let unchosen = Self::create(kind, USUAL_UMASK).mode;
        match asked {
            None => unchosen,
            // A plain number keeps all its bits, so the masters refuse an invalid mode.
            Some(asked) if asked == Self::chosen(asked.mode) && asked.mode != unchosen => asked.mode,
            Some(asked) => asked.encode(),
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

    /// Returns the number for a command.
    #[must_use]
    pub fn encode(self) -> u32 {
        ENCODED | if self.is_chosen { CHOSEN } else { 0 } | self.masked << MASKED_SHIFT | self.mode & MODE_BITS
    }

    /// Returns the number that a copy of `source` asks for in a log entry of feature level 5.
    #[must_use]
    pub fn copy_at_level_5(source: &Permissions) -> u32 {
        let mode = source.stored_mode();
        match source.acl() {
            Some(_) => ENCODED | CHOSEN_UNLESS_ACL | (source.mode() & !mode) << MASKED_SHIFT | mode & MODE_BITS,
            None => mode,
        }
    }

    /// Returns whether `number` sets the mode of a replaced file without an ACL in a log entry of feature level 5.
    #[must_use]
    pub fn is_chosen_at_level_5(number: u32) -> bool {
        number & (ENCODED | CHOSEN | CHOSEN_UNLESS_ACL) == ENCODED | CHOSEN_UNLESS_ACL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_mode_counts_as_not_chosen() {
        for (kind, usual) in [(NewEntry::File, 0o644), (NewEntry::Directory, 0o755)] {
            let received = |asked| NewMode::decode_with(NewMode::number(asked, kind), kind, 0o002);
            assert_eq!(NewMode::number(None, kind), usual);
            assert_eq!(received(None), NewMode::create(kind, 0o002));
            for asked in [0o644, 0o755, 0o600, 0o100_644].map(NewMode::chosen) {
                assert_eq!(received(Some(asked)), asked);
            }
            assert_eq!(NewMode::number(Some(usual.into()), kind), 0x6000_0000 | usual);
            assert_eq!(NewMode::number(Some(NewMode::masked(0o666, 0o026)), kind), 0x4016_01a0);
        }
    }
}
