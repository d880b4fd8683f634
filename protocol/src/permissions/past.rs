//! The one function that decides who may read the past.
//!
//! A person may read an earlier state only if they could read it then, and can read that inode now. This includes the directories
//! above it, and whatever has taken its path. For a deleted inode, its last permissions and its last place count. If those are unknown,
//! only the owner may read.

use super::{ACCESS_ACL, Account, Guard, OWNER_BITS, PastAccess, Permissions, SEARCH};

impl Guard {
    /// Returns the guard that admits only `owner`.
    #[must_use]
    pub fn only(owner: &str) -> Self {
        Self {
            mode: OWNER_BITS,
            owner: owner.to_owned(),
            group: String::new(),
            acl: None,
        }
    }

    /// Returns what stands for directories whose permissions were not recorded. It admits only `owner`, and has bits that tell it from
    /// a private directory.
    #[must_use]
    pub fn unknown(owner: &str) -> Self {
        let mode = 0o7700;
        Self {
            mode,
            ..Self::only(owner)
        }
    }

    /// Returns the permissions that this guard stands for.
    #[must_use]
    pub fn permissions(&self) -> Permissions {
        let attribute = |name: &str| self.acl.as_deref().filter(|_| name == ACCESS_ACL);
        Permissions::read(self.mode, (&self.owner, &self.group), attribute)
    }
}

impl PastAccess {
    /// Returns whether `account` may use the earlier state in a way that needs the `wanted` bits.
    #[must_use]
    pub fn allows(&self, account: &Account, wanted: u32) -> bool {
        let all = |guards: &[Guard], bits| guards.iter().all(|guard| guard.permissions().allows(account, bits));
        all(&self.entries, wanted) && all(&self.then, SEARCH) && all(&self.now, SEARCH)
    }

    /// Returns whether no guard applies to a use that needs the `wanted` bits.
    #[must_use]
    pub fn is_open(&self, wanted: u32) -> bool {
        (wanted == 0 || self.entries.is_empty()) && self.then.is_empty() && self.now.is_empty()
    }

    /// Returns all guards.
    pub fn guards(&self) -> impl Iterator<Item = &Guard> {
        self.entries.iter().chain(&self.then).chain(&self.now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permissions::READ;

    #[test]
    fn every_guard_must_admit_the_reader() {
        let account = |name: &str, group: &str| Account {
            names: vec![name.to_owned()],
            groups: vec![group.to_owned()],
        };
        let people = [account("ann", "lab"), account("bob", "lab"), account("eve", "art")];
        let guard = |mode, acl: Option<&str>| Guard {
            mode,
            group: "lab".to_owned(),
            acl: acl.map(Vec::from),
            ..Guard::only("ann")
        };
        let readers = |entries, then, now, wanted| {
            let access = PastAccess {
                entries,
                then,
                now,
                ..PastAccess::default()
            };
            people.each_ref().map(|person| access.allows(person, wanted))
        };
        let (none, private) = (Vec::new, || vec![guard(0o600, None)]);
        assert_eq!(readers(none(), none(), none(), READ), [true; 3]);
        assert_eq!(readers(private(), none(), none(), READ), [true, false, false]);
        assert_eq!(readers(private(), none(), none(), 0), [true; 3]);
        assert_eq!(
            readers(none(), vec![guard(0o710, None)], none(), READ),
            [true, true, false]
        );
        assert_eq!(
            readers(none(), none(), vec![Guard::only("bob")], 0),
            [false, true, false]
        );
        let for_eve = guard(0o700, Some("u::rwx,u:eve:x,g::-,m::x,o::-"));
        assert_eq!(readers(none(), none(), vec![for_eve], READ), [true, false, true]);
        assert_eq!(readers(none(), none(), vec![Guard::only("")], READ), [false; 3]);
    }
}
