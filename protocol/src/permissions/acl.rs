//! A POSIX access control list, and how it relates to the mode.

use std::collections::BTreeMap;

/// The attribute that holds the ACL which decides who may access an entry.
pub const ACCESS_ACL: &str = "gabion.acl";
/// The attribute that holds the ACL which new entries of a directory inherit.
pub const DEFAULT_ACL: &str = "gabion.acl.default";
/// The names of both attributes.
pub const ACL_ATTRIBUTES: [&str; 2] = [ACCESS_ACL, DEFAULT_ACL];

/// Whether a name in an ACL is that of a user or of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// A user.
    User,
    /// A group.
    Group,
}

/// A POSIX ACL that names users and groups. Each entry has the three bits for reading, writing and executing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acl {
    pub(super) owner: u32,
    pub(super) group: u32,
    pub(super) other: u32,
    pub(super) named: BTreeMap<(Class, String), u32>,
    /// Limits `group` and `named`. An ACL with named entries always has it.
    pub(super) mask: Option<u32>,
}

impl Acl {
    /// Returns the ACL that says the same as `mode`.
    #[must_use]
    pub fn of_mode(mode: u32) -> Self {
        let (owner, group, other) = (mode >> 6 & 0o7, mode >> 3 & 0o7, mode & 0o7);
        Self {
            owner,
            group,
            other,
            named: BTreeMap::new(),
            mask: None,
        }
    }

    /// Returns whether the ACL says more than a mode can.
    #[must_use]
    pub fn is_extended(&self) -> bool {
        self.mask.is_some()
    }

    /// Returns the users or groups that the ACL names.
    pub fn names(&self, wanted: Class) -> impl Iterator<Item = &str> {
        let of_class = self.named.keys().filter(move |(class, _)| *class == wanted);
        of_class.map(|(_, name)| name.as_str())
    }

    /// Returns the users and groups that might be allowed more without their entries.
    pub fn restricted(&self) -> impl Iterator<Item = (Class, &str)> {
        let mask = self.mask.unwrap_or(0o7);
        let of_groups = self.named.iter().filter(|((class, _), _)| *class == Class::Group);
        let as_member = of_groups.fold(self.group, |all, (_, bits)| all | bits) & mask;
        self.named.iter().filter_map(move |((class, name), bits)| {
            let otherwise = self.other | if *class == Class::User { as_member } else { 0 };
            (otherwise & !(bits & mask) != 0).then_some((*class, name.as_str()))
        })
    }

    /// Returns the mode that goes with the ACL on Linux.
    #[must_use]
    pub fn mode(&self) -> u32 {
        self.owner << 6 | self.mask.unwrap_or(self.group) << 3 | self.other
    }

    /// Returns the widest mode that allows nobody more than the ACL does.
    #[must_use]
    pub fn narrowed_mode(&self) -> u32 {
        let mask = self.mask.unwrap_or(0o7);
        let (mut group, mut other) = (self.group & mask, self.other);
        for ((class, _), bits) in &self.named {
            other &= bits & mask;
            // A named user may be in the owning group. A named group takes nothing from the members of that group.
            if *class == Class::User {
                group &= bits;
            }
        }
        self.owner << 6 | group << 3 | other
    }

    /// Returns the ACL that allows nobody more than this one if the entry gets another owning group.
    pub(super) fn for_other_group(mut self) -> Self {
        let of_groups = self.named.iter().filter(|((class, _), _)| *class == Class::Group);
        let group = of_groups.fold(self.group & self.other, |all, (_, bits)| all & bits);
        self.other &= self.group & self.mask.unwrap_or(0o7);
        self.group = group;
        self
    }

    /// Returns an ACL with named entries that allows nobody more than this one or `other` does, if it finds one.
    pub(super) fn common(&self, other: &Self) -> Option<Self> {
        let shared = self
            .named
            .iter()
            .filter_map(|(who, bits)| Some((who.clone(), bits & other.named.get(who)?)));
        let common = Self {
            owner: self.owner & other.owner,
            group: self.group & other.group,
            other: self.other & other.other,
            named: shared.collect(),
            mask: Some(self.mask? & other.mask?),
        };
        let keeps = |(class, name): (Class, &str)| common.named.contains_key(&(class, name.to_owned()));
        // Linux ignores an ACL whose mask is empty.
        let applies_alike = common.mask != Some(0) || self.mask == other.mask;
        let denies_alike = applies_alike && self.restricted().chain(other.restricted()).all(keeps);
        (self == other || denies_alike).then_some(common)
    }

    /// Changes the entries that [`Self::mode`] shows.
    pub(super) fn set_mode(&mut self, mode: u32) {
        (self.owner, self.other) = (mode >> 6 & 0o7, mode & 0o7);
        *self.mask.as_mut().unwrap_or(&mut self.group) = mode >> 3 & 0o7;
    }
}

/// Whom an entry is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tag {
    Owner,
    User(String),
    OwningGroup,
    Group(String),
    Mask,
    Other,
}

impl Acl {
    /// Returns the ACL with these entries, or `None` if one of the three that a mode has is missing. A missing mask allows what
    /// the entries do, as with `setfacl`.
    pub(super) fn of_entries(entries: BTreeMap<Tag, u32>) -> Option<Self> {
        let mut acl = Self {
            owner: *entries.get(&Tag::Owner)?,
            group: *entries.get(&Tag::OwningGroup)?,
            other: *entries.get(&Tag::Other)?,
            mask: entries.get(&Tag::Mask).copied(),
            named: BTreeMap::new(),
        };
        for (tag, bits) in entries {
            match tag {
                Tag::User(name) => acl.named.insert((Class::User, name), bits),
                Tag::Group(name) => acl.named.insert((Class::Group, name), bits),
                Tag::Owner | Tag::OwningGroup | Tag::Mask | Tag::Other => None,
            };
        }
        if acl.mask.is_none() && !acl.named.is_empty() {
            acl.mask = Some(acl.named.values().fold(acl.group, |all, bits| all | bits));
        }
        Some(acl)
    }

    /// Returns the entries in the usual order.
    pub(super) fn entries(&self) -> BTreeMap<Tag, u32> {
        let named = self.named.iter().map(|((class, name), bits)| match class {
            Class::User => (Tag::User(name.clone()), *bits),
            Class::Group => (Tag::Group(name.clone()), *bits),
        });
        let basic = [
            (Tag::Owner, self.owner),
            (Tag::OwningGroup, self.group),
            (Tag::Other, self.other),
        ];
        named
            .chain(basic)
            .chain(self.mask.map(|mask| (Tag::Mask, mask)))
            .collect()
    }
}
