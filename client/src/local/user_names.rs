//! The users and groups of this machine: their names, which the cluster stores, and their numbers.

use std::collections::BTreeMap;

/// Names and numbers of the users or groups of this machine.
#[derive(Debug, Default)]
pub struct Names {
    by_number: BTreeMap<u32, String>,
    by_name: BTreeMap<String, u32>,
}

impl Names {
    /// Reads `/etc/passwd` or `/etc/group`: in both, the fields are a name, something else, and a number.
    fn read(file: &str) -> Self {
        // A full name in Latin-1 must not hide all users.
        Self::parse(&String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()))
    }

    fn parse(text: &str) -> Self {
        let mut names = Self::default();
        for line in text.lines() {
            let mut fields = line.split(':');
            let (Some(name), Some(number)) = (fields.next(), fields.nth(1)) else {
                continue;
            };
            if let Ok(number) = number.parse() {
                names.by_number.entry(number).or_insert_with(|| name.to_owned());
                names.by_name.entry(name.to_owned()).or_insert(number);
            }
        }
        names
    }

    /// Returns the name of `number`, or the number as text if it has none.
    pub fn name(&self, number: u32) -> String {
        let name = self.by_number.get(&number).cloned();
        name.unwrap_or_else(|| number.to_string())
    }

    /// Returns the number of `name`, which may itself be a number.
    pub fn number(&self, name: &str) -> Option<u32> {
        self.by_name.get(name).copied().or_else(|| name.parse().ok())
    }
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
    /// Reads the local files of users and groups. One that cannot be read counts as empty.
    pub fn here() -> Self {
        Self {
            users: Names::read("/etc/passwd"),
            groups: Names::read("/etc/group"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_name_may_have_any_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"rene:x:7:7:Ren\xe9:/:\n").unwrap();
        assert_eq!(Names::read(file.path().to_str().unwrap()).number("rene"), Some(7));
    }

    #[test]
    fn names_have_numbers_and_numbers_names() {
        let names = Names::parse("root:x:0:0::/:/bin/sh\nann:x:1000:1000::/:\nbroken\ntoor:x:0:\n");
        assert_eq!((names.number("ann"), names.number("77")), (Some(1000), Some(77)));
        assert_eq!(names.number("nobody of that name"), None);
        assert_eq!((names.name(0), names.name(5)), ("root".to_owned(), "5".to_owned()));
    }
}
