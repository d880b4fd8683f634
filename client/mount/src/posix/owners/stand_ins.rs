//! The numbers that stand for names which this machine does not know.
//!
//! Each name has its own, which is no account's. A program that copies an owner or edits an ACL therefore stores the same name
//! again, and nobody gains access meanwhile. The number is derived from the name, so that it is the same after a restart.

use std::collections::HashMap;
use std::ops::Range;

use gabion_protocol::checksum;

/// These numbers lie above those that SSSD assigns, and below those that systemd reserves or that look negative to old programs.
pub(super) const RANGE: Range<u32> = 2_010_000_000..2_147_000_000;

/// Returns the number that `name` gets unless that is taken.
pub(super) fn preferred(name: &str) -> u32 {
    RANGE.start + checksum::crc(name.as_bytes()) % (RANGE.end - RANGE.start)
}

#[derive(Debug, Default)]
pub(super) struct StandIns {
    numbers: HashMap<String, u32>,
    names: HashMap<u32, String>,
}

impl StandIns {
    pub(super) fn has(&self, name: &str) -> bool {
        self.numbers.contains_key(name)
    }

    pub(super) fn name(&self, number: u32) -> Option<&str> {
        self.names.get(&number).map(String::as_str)
    }

    /// Returns the number of `name`, and chooses one if it has none yet.
    pub(super) fn number(&mut self, name: &str, is_account: impl Fn(u32) -> bool) -> u32 {
        if let Some(number) = self.numbers.get(name) {
            return *number;
        }
        let mut candidates = (preferred(name)..RANGE.end).chain(RANGE);
        let free = candidates.find(|number| !self.names.contains_key(number) && !is_account(*number));
        let number = free.expect("so many names would not fit into memory");
        self.numbers.insert(name.to_owned(), number);
        self.names.insert(number, name.to_owned());
        number
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_number_is_shared_with_an_account_or_another_name() {
        let (mut stand_ins, first) = (StandIns::default(), preferred("plumless"));
        assert_eq!(preferred("buckeroo"), first, "these words have the same CRC");
        let numbers = ["plumless", "buckeroo", "plumless"].map(|name| stand_ins.number(name, |number| number == first));
        assert_eq!(numbers, [first + 1, first + 2, first + 1]);
        assert_eq!(
            [first, first + 2].map(|number| stand_ins.name(number)),
            [None, Some("buckeroo")]
        );
    }
}
