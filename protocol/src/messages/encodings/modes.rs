//! Encodes an [`AskedMode`] as the one number that a command or an unfinished upload has for it. Its lowest twelve bits are always a
//! mode that is safe to use on its own.

use crate::permissions::{ACCESS_BITS, AskedMode, NewEntry, NewMode, Permissions, USUAL_UMASK};

const MODE_BITS: u32 = 0o7777;
const MASKED_SHIFT: u32 = 16;
/// Marks a number that has all fields.
const ENCODED: u32 = 1 << 30;
const CHOSEN: u32 = 1 << 29;
/// At feature level 5, this bit makes a mode count as chosen unless the replaced file has an ACL. Later levels ignore it.
const CHOSEN_UNLESS_ACL: u32 = 1 << 28;

impl From<AskedMode> for u32 {
    fn from(asked: AskedMode) -> Self {
        match asked {
            AskedMode::Plain(number) => number,
            AskedMode::Full(NewMode {
                mode,
                masked,
                is_chosen,
            }) => ENCODED | if is_chosen { CHOSEN } else { 0 } | masked << MASKED_SHIFT | mode & MODE_BITS,
        }
    }
}

impl From<u32> for AskedMode {
    /// A number stays plain unless the fields describe it exactly, because all masters must store the same number.
    fn from(number: u32) -> Self {
        let full = Self::Full(fields(number));
        if u32::from(full) == number {
            full
        } else {
            Self::Plain(number)
        }
    }
}

fn fields(number: u32) -> NewMode {
    NewMode {
        mode: number & MODE_BITS,
        masked: number >> MASKED_SHIFT & ACCESS_BITS,
        is_chosen: number & (CHOSEN | CHOSEN_UNLESS_ACL) == CHOSEN,
    }
}

impl AskedMode {
    /// Returns what this asks for an entry of this `kind`, if the sender has this `umask`.
    #[must_use]
    pub fn resolve(self, kind: NewEntry, umask: u32) -> NewMode {
        match u32::from(self) {
            number if number == NewMode::create(kind, USUAL_UMASK).mode => NewMode::create(kind, umask),
            number if number & ENCODED == 0 => NewMode::chosen(number),
            number => fields(number),
        }
    }
}

impl NewMode {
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
            let number = |asked| u32::from(AskedMode::new(asked, kind));
            let received = |asked| AskedMode::from(number(asked)).resolve(kind, 0o002);
            assert_eq!(number(None), usual);
            assert_eq!(received(None), NewMode::create(kind, 0o002));
            for asked in [0o644, 0o755, 0o600, 0o100_644].map(NewMode::chosen) {
                assert_eq!(received(Some(asked)), asked);
            }
            assert_eq!(number(Some(usual.into())), 0x6000_0000 | usual);
            assert_eq!(number(Some(NewMode::masked(0o666, 0o026))), 0x4016_01a0);
        }
    }

    proptest::proptest! {
        #[test]
        fn every_number_survives(number: u32, is_tidy: bool) {
            let number = if is_tidy { number & 0x71ff_0fff } else { number };
            assert_eq!(u32::from(AskedMode::from(number)), number);
        }
    }
}
