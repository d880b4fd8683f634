//! Lets a group read or change an entry, without giving anybody else more access.

use super::{Account, Acl, Class, OWNER_BITS, Permissions, READ, SEARCH, WRITE};

impl Acl {
    /// Adds an entry for `group`. The old mask is applied to the other entries first, because the new one may be wider.
    fn admit(&mut self, group: &str, bits: u32) {
        let mask = self.mask.unwrap_or(self.group);
        self.group &= mask;
        self.named.values_mut().for_each(|others| *others &= mask);
        self.named.insert((Class::Group, group.to_owned()), bits);
        self.mask = Some(mask | bits);
    }
}

impl Permissions {
    /// Returns whether membership of `group` is enough to read the entry. Only Samba can tell that for a Windows ACL.
    #[must_use]
    pub fn shows_to(&self, group: &str, is_directory: bool) -> bool {
        self.windows_acl.is_none() && self.allows(&member(group), if is_directory { READ | SEARCH } else { READ })
    }

    /// Lets `group` read the entry, and change it if the group `writes`. The new entries of a directory inherit that.
    pub fn admit_team(&mut self, group: &str, is_directory: bool, writes: bool) {
        let wanted = READ | SEARCH | if writes { WRITE } else { 0 };
        let mut bits = wanted;
        if is_directory {
            // A default ACL replaces the umask, so it must not open anything that the strictest one would keep private.
            let default = self.default_acl.get_or_insert_with(|| Acl::of_mode(OWNER_BITS));
            default.admit(group, wanted);
        } else {
            // A file stays read-only, and does not become a program.
            bits &= READ | self.mode >> 6 & WRITE | if self.allows(&member(group), SEARCH) { SEARCH } else { 0 };
        }
        let mut acl = self.acl.clone().unwrap_or_else(|| Acl::of_mode(self.mode));
        acl.admit(group, bits);
        self.set_acl(acl);
    }
}

fn member(group: &str) -> Account {
    Account {
        names: Vec::new(),
        groups: vec![group.to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_team_can_write_and_nobody_else_gains() {
        let others = [("bob", "staff"), ("eve", "art"), ("guest", "none")].map(|(name, group)| Account {
            names: vec![name.to_owned()],
            ..member(group)
        });
        for number in 0..1 << 15 {
            let [group, user, named, mask, other] = [0, 3, 6, 9, 12].map(|shift| number >> shift & 0o7);
            let mut old = Permissions::read(0, ("ann", "staff"), |_| None);
            let names = [
                ((Class::User, "bob".to_owned()), user),
                ((Class::Group, "art".to_owned()), named),
            ];
            old.set_acl(Acl {
                named: names.into(),
                mask: Some(mask),
                ..Acl::of_mode(0o700 | group << 3 | other)
            });
            let mut new = old.clone();
            new.admit_team("lab", number % 2 == 0, true);
            assert!(new.allows(&member("lab"), READ | WRITE));
            assert!(
                new.default_acl
                    .iter()
                    .all(|default| default.narrowed_mode() == OWNER_BITS)
            );
            for (account, bit) in others
                .iter()
                .flat_map(|account| [READ, WRITE, SEARCH].map(|bit| (account, bit)))
            {
                assert!(old.allows(account, bit) || !new.allows(account, bit), "{old:?}");
            }
        }
    }
}
