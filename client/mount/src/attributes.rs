//! What `stat` shows of a file, and how the cluster's owners, which are names, map to the numbers of this machine.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gabion_client::terminal::people::{Names, UserNames};
use gabion_client::{AttributeChange, AttributeFilter, Attributes, Metadata};
use gabion_protocol::messages::master::HOLES_ATTRIBUTE;
use nix::unistd::{getegid, geteuid};

use crate::nodes::Node;

pub(crate) const SETUID: u32 = 0o4000;
pub(crate) const SETGID: u32 = 0o2000;
const GROUP_EXECUTES: u32 = 0o010;
/// The user and group of names that this machine does not know, as on NFS.
const NOBODY: u32 = 65534;

/// The answer to a question about a node.
#[derive(Debug, Clone)]
pub(crate) struct Stat {
    pub(crate) node: Node,
    pub(crate) metadata: Metadata,
    /// How long the kernel may use it.
    pub(crate) lifetime: Duration,
    /// Whether it is a file that has lost its name.
    pub(crate) is_removed: bool,
    /// Bytes of a file that are known to be in holes.
    pub(crate) hole_bytes: u64,
}

impl Stat {
    /// Returns the answer about a node that is not open.
    pub(crate) fn new(node: Node, metadata: Metadata, lifetime: Duration) -> Self {
        Self {
            node,
            lifetime,
            is_removed: false,
            hole_bytes: metadata.hole_bytes(),
            metadata,
        }
    }

    /// Returns how many bytes of a file are stored, at most. Programs look for holes if that is less than its length.
    pub(crate) fn allocated_bytes(&self) -> u64 {
        let entry = &self.metadata.entry;
        // This limit also holds for older holes, which the masters have not counted.
        let in_extents = entry.children.max(1).saturating_mul(entry.chunk_bytes);
        entry.length.saturating_sub(self.hole_bytes).min(in_extents)
    }
}

/// Returns the filter for the attributes that a [`Stat`] needs.
pub(crate) fn stat_filter() -> AttributeFilter {
    AttributeFilter::Named(vec![HOLES_ATTRIBUTE.to_owned()])
}

/// Maps owners and groups.
#[derive(Debug)]
pub(crate) struct Owners {
    names: UserNames,
    /// The user and group that are shown whatever is stored.
    forced: (Option<u32>, Option<u32>),
    /// The user and group of this process, which own what has no owner.
    own: (u32, u32),
}

impl Owners {
    pub(crate) fn new(uid: Option<u32>, gid: Option<u32>) -> Self {
        Self {
            names: UserNames::here(),
            forced: (uid, gid),
            own: (geteuid().as_raw(), getegid().as_raw()),
        }
    }

    /// Returns the user and the group that are shown for a file.
    pub(crate) fn of(&self, metadata: &Metadata) -> (u32, u32) {
        let number = |forced: Option<u32>, names: &Names, name: &str, own| match (forced, name) {
            (Some(forced), _) => forced,
            (None, "") => own,
            (None, name) => names.number(name).unwrap_or(NOBODY),
        };
        let Attributes { owner, group, .. } = &metadata.attributes;
        let uid = number(self.forced.0, &self.names.users, owner, self.own.0);
        let gid = number(self.forced.1, &self.names.groups, group, self.own.1);
        (uid, gid)
    }

    /// Returns how the audit trail names the user `uid`. The number is included, because names differ between machines.
    pub(crate) fn describe(&self, uid: u32) -> String {
        match self.names.users.name(uid) {
            name if name == uid.to_string() => format!("uid {uid}"),
            name => format!("{name} (uid {uid})"),
        }
    }

    /// Returns the change that sets the given ones of user and group.
    pub(crate) fn change(&self, uid: Option<u32>, gid: Option<u32>) -> AttributeChange {
        AttributeChange::Owner {
            owner: uid.map(|uid| self.names.users.name(uid)),
            group: gid.map(|gid| self.names.groups.name(gid)),
        }
    }

    /// Returns the change that gives a new entry of `directory` its owner and group.
    pub(crate) fn for_new(&self, (uid, gid): (u32, u32), directory: &Metadata) -> AttributeChange {
        let group = match directory.entry.mode & SETGID {
            0 => self.names.groups.name(gid),
            _ => directory.attributes.group.clone(),
        };
        AttributeChange::Owner {
            owner: Some(self.names.users.name(uid)),
            group: Some(group),
        }
    }
}

/// Returns `mode` without the bits that a write or a change of owner clears, or `None` if it has none of them.
pub(crate) fn without_privileges(mode: u32) -> Option<u32> {
    let bits = if mode & GROUP_EXECUTES == 0 {
        SETUID
    } else {
        SETUID | SETGID
    };
    (mode & bits != 0).then_some(mode & !bits)
}

/// Returns `time` in milliseconds since 1970, rounded down.
pub(crate) fn to_millis(time: SystemTime) -> i64 {
    match time.duration_since(UNIX_EPOCH) {
        Ok(after) => i64::try_from(after.as_millis()).unwrap_or(i64::MAX),
        Err(before) => -i64::try_from(before.duration().as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX),
    }
}

/// Returns the time that lies `millis` milliseconds after the beginning of 1970.
pub(crate) fn from_millis(millis: i64) -> SystemTime {
    let span = Duration::from_millis(millis.unsigned_abs());
    if millis < 0 {
        UNIX_EPOCH - span
    } else {
        UNIX_EPOCH + span
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_on_both_sides_of_1970_are_kept() {
        for millis in [-i64::MAX, -1001, 0, 1, i64::MAX] {
            assert_eq!(to_millis(from_millis(millis)), millis);
        }
        assert_eq!(to_millis(UNIX_EPOCH - Duration::from_nanos(1)), -1);
    }
}
