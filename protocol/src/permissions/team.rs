//! Lets a group change an entry, without giving anybody else more access.

use super::{Account, Acl, Class, Permissions, READ, SEARCH, WRITE};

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
    pub fn shows_to(&self, group: &str) -> bool {
        self.windows_acl.is_none() && self.allows(&member(group), READ)
    }

    /// Lets `group` read and change the entry. The new entries of a directory inherit that.
    pub fn admit_team(&mut self, group: &str, is_directory: bool) {
        let is_program = self.allows(&member(group), SEARCH);
        let mut acl = self.acl.clone().unwrap_or_else(|| Acl::of_mode(self.mode));
        if is_directory {
            // A default ACL replaces the umask, so it must keep the others from writing, as the usual one does.
            let default = Acl::of_mode(self.stored_mode() & 0o055 | 0o700);
            let default = self.default_acl.get_or_insert(default);
            default.admit(group, READ | WRITE | SEARCH);
        }
        acl.admit(
            group,
            READ | WRITE | if is_directory || is_program { SEARCH } else { 0 },
        );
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
            new.admit_team("lab", number % 2 == 0);
            assert!(new.allows(&member("lab"), READ | WRITE));
            for (account, bit) in others
                .iter()
                .flat_map(|account| [READ, WRITE, SEARCH].map(|bit| (account, bit)))
            {
                assert!(old.allows(account, bit) || !new.allows(account, bit), "{old:?}");
            }
        }
    }
}
