//! Maps the cluster's names of users and groups to the numbers of this machine, and back.
//!
//! A request first *learns* the names or numbers that it needs, which may wait a short time for a directory service. The mapping
//! itself uses only what is known by then.

mod membership;
mod stand_ins;

use gabion_client::terminal::people::UserNames;
use gabion_client::{AttributeChange, Metadata};
use gabion_protocol::permissions::{Account, Acl, Class, Guard, PastAccess, SETGID};
use nix::unistd::{getegid, geteuid};
use parking_lot::Mutex;

use crate::posix::attributes::UNKNOWN_USER;
use crate::posix::errors::{Errno, Result};
pub(crate) use membership::{Credentials, keeps_setgid};
use stand_ins::StandIns;

/// This name has the number 0 on every machine, even with numeric ids.
const ROOT: &str = "root";
const CLASSES: [Class; 2] = [Class::User, Class::Group];

#[derive(Debug)]
pub(crate) struct Owners {
    names: UserNames,
    /// The numbers of unknown users, and those of unknown groups.
    stand_ins: [Mutex<StandIns>; 2],
    /// The user and group that are shown whatever is stored.
    forced: [Option<u32>; 2],
    /// The user and group of this process, which own what has no owner.
    own: [u32; 2],
}

fn stored_name(metadata: &Metadata, class: Class) -> &str {
    match class {
        Class::User => &metadata.attributes.owner,
        Class::Group => &metadata.attributes.group,
    }
}

/// From names to numbers.
impl Owners {
    pub(crate) fn new(uid: Option<u32>, gid: Option<u32>, is_numeric: bool) -> Self {
        Self {
            names: if is_numeric {
                UserNames::default()
            } else {
                UserNames::here()
            },
            stand_ins: Default::default(),
            forced: [uid, gid],
            own: [geteuid().as_raw(), getegid().as_raw()],
        }
    }

    /// Learns the owners and groups of `files`.
    pub(crate) async fn learn(&self, files: &[Metadata]) {
        let learn = async |class| {
            if self.forced[class as usize].is_none() {
                self.learn_numbers(class, files.iter().map(|file| stored_name(file, class)).collect())
                    .await;
            }
        };
        tokio::join!(learn(Class::User), learn(Class::Group));
    }

    async fn learn_numbers(&self, class: Class, mut names: Vec<&str>) {
        let known = self.names.of(class);
        names.retain(|name| !["", ROOT].contains(name));
        names.dedup();
        known.learn_numbers(&names).await;
        names.retain(|name| known.known_number(name).is_none() && !self.stand_ins[class as usize].lock().has(name));
        known
            .learn_names(&Vec::from_iter(names.into_iter().map(stand_ins::preferred)))
            .await;
    }

    fn number(&self, class: Class, name: &str) -> u32 {
        let known = self.names.of(class);
        let stand_in = || {
            self.stand_ins[class as usize]
                .lock()
                .number(name, |number| known.known_name(number).is_some())
        };
        if name == ROOT {
            0
        } else {
            known.known_number(name).unwrap_or_else(stand_in)
        }
    }

    /// Returns the user and the group that are shown for a file.
    pub(crate) fn of(&self, metadata: &Metadata) -> (u32, u32) {
        CLASSES
            .map(|class| self.shown(class, stored_name(metadata, class)))
            .into()
    }

    /// Returns the number that is shown for a file whose owner or group is `name`.
    fn shown(&self, class: Class, name: &str) -> u32 {
        match (self.forced[class as usize], name) {
            (Some(forced), _) => forced,
            (None, "") => self.own[class as usize],
            (None, name) => self.number(class, name),
        }
    }

    /// Returns those of the names in `past` that stand for the caller with these `credentials`. Fails as [`Self::acl_for_kernel`] does.
    pub(crate) async fn account(&self, credentials: &Credentials, past: &PastAccess) -> Result<Account> {
        let mut own = [Vec::new(), Vec::new()];
        for permissions in past.guards().map(Guard::permissions) {
            if let Some(acl) = permissions.acl() {
                self.acl_for_kernel(acl).await?;
            }
            for (class, owner) in CLASSES.into_iter().zip([&permissions.owner, &permissions.group]) {
                self.learn_numbers(class, vec![owner.as_str()]).await;
                let named = permissions.acl().into_iter().flat_map(|acl| acl.names(class));
                let named = named.map(|name| (name, self.number(class, name)));
                let all = named.chain([(owner.as_str(), self.shown(class, owner))]);
                let matching = all.filter(|(_, number)| credentials.has(class, *number));
                own[class as usize].extend(matching.map(|(name, _)| name.to_owned()));
            }
        }
        let [names, groups] = own;
        Ok(Account { names, groups })
    }

    /// Returns `acl` in the form that the kernel reads. Fails with `EACCES` if it restricts somebody who may exist on this machine, but
    /// whose number is not known.
    pub(crate) async fn acl_for_kernel(&self, acl: &Acl) -> Result<Vec<u8>> {
        let learn = |class| self.learn_numbers(class, acl.names(class).collect());
        tokio::join!(learn(Class::User), learn(Class::Group));
        let is_in_doubt = |(class, name): (Class, &str)| {
            let known = self.names.of(class);
            name != ROOT && known.known_number(name).is_none() && !known.is_known_to_be_missing(name)
        };
        if acl.restricted().any(is_in_doubt) {
            return Err(Errno::EACCES);
        }
        acl.to_linux(|class, name| Ok(self.number(class, name)))
    }
}

/// From numbers to names.
impl Owners {
    async fn learn_names(&self, users: &[u32], groups: &[u32]) {
        tokio::join!(
            self.names.users.learn_names(users),
            self.names.groups.learn_names(groups)
        );
    }

    /// Returns the name of an account or of a stand-in.
    fn known_name(&self, class: Class, number: u32) -> Option<String> {
        let stand_in = self.stand_ins[class as usize].lock().name(number).map(str::to_owned);
        stand_in.or_else(|| self.names.of(class).known_name(number))
    }

    fn name(&self, class: Class, number: u32) -> String {
        self.known_name(class, number).unwrap_or_else(|| number.to_string())
    }

    /// Does what [`Self::name`] does for a number that a program has chosen. Fails with `EINVAL` if that is a stand-in from another
    /// mount, because its name would be lost.
    fn chosen_name(&self, class: Class, number: u32) -> Result<String> {
        let plain = || (!stand_ins::RANGE.contains(&number)).then(|| number.to_string());
        self.known_name(class, number).or_else(plain).ok_or(Errno::EINVAL)
    }

    /// Returns how the audit trail names the user `uid`. The number is included, because names differ between machines.
    pub(crate) async fn describe(&self, uid: u32) -> String {
        if uid == UNKNOWN_USER {
            return "an unknown user".to_owned();
        }
        self.names.users.learn_names(&[uid]).await;
        self.names
            .users
            .known_name(uid)
            .map_or_else(|| format!("uid {uid}"), |name| format!("{name} (uid {uid})"))
    }

    /// Returns the change that sets the given ones of user and group.
    pub(crate) async fn change(&self, uid: Option<u32>, gid: Option<u32>) -> Result<AttributeChange> {
        self.learn_names(uid.as_slice(), gid.as_slice()).await;
        Ok(AttributeChange::Owner {
            owner: uid.map(|uid| self.chosen_name(Class::User, uid)).transpose()?,
            group: gid.map(|gid| self.chosen_name(Class::Group, gid)).transpose()?,
        })
    }

    /// Returns the change that gives a new entry its owner and group. The group is that of `directory`, if that is given and has the
    /// setgid bit.
    pub(crate) async fn for_new(&self, (uid, gid): (u32, u32), directory: Option<&Metadata>) -> AttributeChange {
        self.learn_names(&[uid], &[gid]).await;
        let inherited = directory.filter(|directory| directory.entry.mode & SETGID != 0);
        AttributeChange::Owner {
            owner: Some(self.name(Class::User, uid)),
            group: Some(inherited.map_or_else(|| self.name(Class::Group, gid), |above| above.attributes.group.clone())),
        }
    }

    /// Returns the ACL that the kernel has sent as `value`.
    pub(crate) async fn acl_from_kernel(&self, value: &[u8]) -> Result<Acl> {
        let mut numbers = [Vec::new(), Vec::new()];
        Acl::from_linux(value, |class, number| {
            numbers[class as usize].push(number);
            String::new()
        });
        self.learn_names(&numbers[0], &numbers[1]).await;
        let mut checked = Ok(());
        let acl = Acl::from_linux(value, |class, number| {
            self.chosen_name(class, number)
                .inspect_err(|errno| checked = Err(*errno))
                .unwrap_or_default()
        });
        checked.and_then(|()| acl.ok_or(Errno::EINVAL))
    }
}
