//! The users and groups of this machine: their names, which the cluster stores, and their numbers. The C library is asked, so
//! they may come from a directory service such as LDAP.

mod groups;
mod lookups;

use std::sync::Arc;

use gabion_protocol::permissions::Class;
use nix::unistd::{Uid, User};

use lookups::{Answer, Lookups};

/// Names and numbers of the users or groups of this machine. The default knows no names.
#[derive(Debug, Default)]
pub struct Names(Option<Tables>);

#[derive(Debug)]
struct Tables {
    names: Arc<Lookups<u32, String>>,
    numbers: Arc<Lookups<String, u32>>,
}

fn answer<T, V>(result: nix::Result<Option<T>>, value: impl FnOnce(T) -> Option<V>) -> Answer<V> {
    match result {
        Ok(found) => found.and_then(value).map_or(Answer::Missing, Answer::Found),
        // Even `ENOENT` may mean that a service is not running.
        Err(_) => Answer::Failed,
    }
}

/// Precedes the stored name of an account that is named like a number **[format]**.
const ESCAPE: char = '=';

fn is_like_number(name: &str) -> bool {
    name.trim_start_matches(ESCAPE).parse::<u32>().is_ok()
}

/// Returns how the cluster stores the account `name`. A plain number always stands for that uid or gid, so the account `1000` is stored
/// as `=1000`.
#[must_use]
pub fn stored_name(name: &str) -> String {
    match is_like_number(name) {
        true => format!("{ESCAPE}{name}"),
        false => name.to_owned(),
    }
}

/// Undoes [`stored_name`], and has `look_up` find that account. A plain number is no account.
fn find_account(stored: &str, look_up: fn(&str) -> Answer<u32>) -> Answer<u32> {
    match is_like_number(stored) {
        true => stored.strip_prefix(ESCAPE).map_or(Answer::Missing, look_up),
        false => look_up(stored),
    }
}

/// Returns the stored form of `name` unless it is not UTF-8, in which case it would not lead back to its number.
fn intact(name: &str) -> Option<String> {
    (!name.contains(char::REPLACEMENT_CHARACTER)).then(|| stored_name(name))
}

impl Names {
    /// Returns the names that the two functions find. `file` is `/etc/passwd` or `/etc/group`, and answers until they do.
    fn new(file: &str, name_of: fn(&u32) -> Answer<String>, number_of: fn(&String) -> Answer<u32>) -> Self {
        // A full name in Latin-1 must not hide all users.
        let local = local_accounts(&String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()));
        Self(Some(Tables {
            names: Lookups::new(name_of, local.iter().map(|(name, number)| (*number, name.clone()))),
            numbers: Lookups::new(number_of, local),
        }))
    }

    /// Returns the name of `number`, or the number as text if it has none. This may wait for a directory service.
    pub fn name(&self, number: u32) -> String {
        self.0.iter().for_each(|tables| tables.names.refresh_in_place(&number));
        self.known_name(number).unwrap_or_else(|| number.to_string())
    }

    /// Returns the number of `name`, which may itself be a number. This may wait for a directory service.
    pub fn number(&self, name: &str) -> Option<u32> {
        self.0.iter().for_each(|tables| tables.numbers.refresh_in_place(name));
        self.known_number(name)
    }

    /// Returns the name that `number` had when it was last looked up.
    pub fn known_name(&self, number: u32) -> Option<String> {
        self.0.as_ref()?.names.known(&number)
    }

    /// Returns the number that `name` had when it was last looked up, or that it spells.
    pub fn known_number(&self, name: &str) -> Option<u32> {
        let known = self.0.as_ref().and_then(|tables| tables.numbers.known(name));
        // The highest number means "no change" to the kernel.
        known.or_else(|| name.parse().ok().filter(|number| *number != u32::MAX))
    }

    /// Returns whether the system has said that `name` does not exist, rather than failed to answer.
    pub fn is_known_to_be_missing(&self, name: &str) -> bool {
        self.0.as_ref().is_some_and(|tables| tables.numbers.is_missing(name))
    }

    /// Looks up the names of `numbers` for [`Self::known_name`], and waits a short time at most.
    pub async fn learn_names(&self, numbers: &[u32]) {
        if let Some(tables) = &self.0 {
            tables.names.refresh(Vec::from_iter(numbers).as_slice()).await;
            // A new user must own the first file that they create.
            let names = numbers.iter().filter_map(|number| tables.names.known(number));
            names.for_each(|name| tables.numbers.doubt_absence(&name));
        }
    }

    /// Looks up the numbers of `names` for [`Self::known_number`], and waits a short time at most.
    pub async fn learn_numbers(&self, names: &[&str]) {
        if let Some(tables) = &self.0 {
            tables.numbers.refresh(names).await;
        }
    }
}

/// Parses `/etc/passwd` or `/etc/group`. In both, the fields are a name, something else, and a number.
fn local_accounts(text: &str) -> Vec<(String, u32)> {
    let account = |line: &str| {
        let mut fields = line.split(':');
        Some((intact(fields.next()?)?, fields.nth(1)?.trim().parse().ok()?))
    };
    text.lines().filter_map(account).collect()
}

/// The users and groups of this machine.
#[derive(Debug, Default)]
pub struct UserNames {
    /// The users.
    pub users: Names,
    /// The groups.
    pub groups: Names,
}

impl UserNames {
    /// Returns the names and numbers of the user `name` and of all their groups, or `None` if this machine has no such user. This
    /// may wait for a directory service.
    ///
    /// # Errors
    /// If that service fails.
    pub fn account(&self, name: &str) -> std::io::Result<Option<gabion_protocol::permissions::Account>> {
        let found = self.users.0.as_ref().map(|_| User::from_name(name));
        let Some(user) = found.transpose()?.flatten() else {
            return Ok(None);
        };
        let numbers = nix::unistd::getgrouplist(&std::ffi::CString::new(name)?, user.gid)?;
        // The primary group comes first.
        let groups = [user.gid]
            .into_iter()
            .chain(numbers)
            .flat_map(|gid| [self.groups.name(gid.as_raw()), gid.to_string()]);
        Ok(Some(gabion_protocol::permissions::Account {
            names: vec![stored_name(&user.name), user.uid.to_string()],
            groups: groups.collect(),
        }))
    }

    /// Returns the users and groups that this machine knows, now or later.
    pub fn here() -> Self {
        Self {
            users: Names::new(
                "/etc/passwd",
                |uid| answer(User::from_uid(Uid::from_raw(*uid)), |user| intact(&user.name)),
                |stored| {
                    find_account(stored, |name| {
                        answer(User::from_name(name), |user| Some(user.uid.as_raw()))
                    })
                },
            ),
            groups: Names::new(
                "/etc/group",
                |gid| answer(groups::by_number(*gid), |group| intact(&group.name)),
                |stored| find_account(stored, |name| answer(groups::by_name(name), |group| Some(group.number))),
            ),
        }
    }

    /// Returns the users or the groups.
    pub fn of(&self, class: Class) -> &Names {
        match class {
            Class::User => &self.users,
            Class::Group => &self.groups,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_local_file_answers_while_the_system_does_not() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            &file,
            b"root:x:0:0::/:/bin/sh\nrene:x:7:7:Ren\xe9:/:\nbroken\ntoor:x:0:\n",
        )
        .unwrap();
        let names = Names::new(file.path().to_str().unwrap(), |_| Answer::Failed, |_| Answer::Failed);
        assert_eq!(
            ["rene", "77", "ann"].map(|name| names.number(name)),
            [Some(7), Some(77), None]
        );
        assert_eq!([0, 5].map(|number| names.name(number)), ["root", "5"]);
    }

    #[test]
    fn an_account_that_is_named_like_a_number_is_not_that_uid() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "56004:x:56003:\n=56004:x:56002:\n").unwrap();
        let names = Names::new(
            file.path().to_str().unwrap(),
            |_| Answer::Failed,
            |stored| {
                find_account(stored, |name| {
                    if name == "56004" {
                        Answer::Found(56003)
                    } else {
                        Answer::Failed
                    }
                })
            },
        );
        let numbers = [56002, 56003, 56004];
        let stored = numbers.map(|number| names.name(number));
        assert_eq!(stored, ["==56004", "=56004", "56004"]);
        assert_eq!(stored.map(|name| names.number(&name)), numbers.map(Some));
    }
}
