//! Decides whether a chunkserver may take over a known name with empty directories.
//!
//! Empty directories are either new disks, or the mount points of disks that are not mounted. The masters cannot tell which.
//! So such a server is *unconfirmed* until an operator removes its predecessor, which says that the old disks are gone.
//!
//! Invariant: no acknowledged chunk is stored on unconfirmed servers alone. This module admits only one of them at a time, and
//! the other planners give it no chunk that has a single replica.
//!
//! Pure: the rows are arguments.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::ServerId;

use gabion_state::key::{Condition, Server};

/// The registered chunkservers that no operator has removed.
#[derive(Debug)]
pub struct Replacements<'a> {
    /// The lowest retired number of each name.
    oldest_retired: BTreeMap<&'a str, ServerId>,
    servers: Vec<(ServerId, &'a Server)>,
}

/// Why a chunkserver with empty directories has to wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The server with this name is unconfirmed too.
    OtherReplacement(String),
    /// There is no other chunkserver to hold a replica.
    OnlyServer,
}

impl<'a> Replacements<'a> {
    /// Creates the view from all rows of chunkservers, sorted by number, and their admin states.
    #[must_use]
    pub fn new(servers: &'a [(ServerId, Server)], conditions: &BTreeMap<ServerId, Condition>) -> Self {
        let is_kept = |id: &ServerId| !matches!(conditions.get(id), Some(Condition::Removing { .. }));
        let kept = servers.iter().filter(|(id, _)| is_kept(id));
        let servers: Vec<_> = kept.map(|(id, row)| (*id, row)).collect();
        let mut oldest_retired = BTreeMap::new();
        for (id, row) in servers.iter().filter(|(_, row)| row.retired) {
            oldest_retired.entry(row.name.as_str()).or_insert(*id);
        }
        Self {
            oldest_retired,
            servers,
        }
    }

    /// Returns the servers that have a name at present.
    fn current(&self) -> impl Iterator<Item = &(ServerId, &'a Server)> {
        self.servers.iter().filter(|(_, row)| !row.retired)
    }

    fn has_predecessor(&self, id: ServerId, row: &Server) -> bool {
        let oldest = self.oldest_retired.get(row.name.as_str());
        oldest.is_some_and(|oldest| *oldest < id)
    }

    /// Returns the unconfirmed servers. If all servers were replaced, as earlier releases allowed, none counts as unconfirmed:
    /// the cluster would have no place for single replicas.
    #[must_use]
    pub fn unconfirmed(&self) -> BTreeSet<ServerId> {
        let replaced = self.current().filter(|(id, row)| self.has_predecessor(*id, row));
        let replaced: BTreeSet<_> = replaced.map(|(id, _)| *id).collect();
        if replaced.len() == self.current().count() {
            return BTreeSet::new();
        }
        replaced
    }

    /// Returns the servers that had `name` before the directory with `number`. A new directory has no number yet.
    #[must_use]
    pub fn predecessors(&self, name: &str, number: Option<ServerId>) -> Vec<ServerId> {
        let is_older = |id: ServerId| number.is_none_or(|number| id < number);
        let older = self
            .servers
            .iter()
            .filter(|(id, row)| row.name == name && is_older(*id));
        older.map(|(id, _)| *id).collect()
    }

    /// Returns why the directory with `number` may not take over `name`; `None` if it may.
    #[must_use]
    pub fn obstacle(&self, name: &str, number: Option<ServerId>) -> Option<Obstacle> {
        // The current directory starts again, or an older one returns because its disks are mounted again.
        let is_returning = |(id, row): &(ServerId, &Server)| row.name == name && number.is_some_and(|own| own <= *id);
        if self.current().any(is_returning) || self.predecessors(name, number).is_empty() {
            return None;
        }
        let mut others = self.current().filter(|(_, row)| row.name != name).peekable();
        if others.peek().is_none() {
            return Some(Obstacle::OnlyServer);
        }
        let (_, other) = others.find(|(id, row)| self.has_predecessor(*id, row))?;
        Some(Obstacle::OtherReplacement(other.name.clone()))
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::Incarnation;
    use proptest::prelude::*;

    use super::*;

    /// The rows of a cluster, changed as registrations change them.
    #[derive(Debug, Default)]
    struct Rows {
        servers: Vec<(ServerId, Server)>,
        conditions: BTreeMap<ServerId, Condition>,
    }

    impl Rows {
        fn of(names: &[&str]) -> Self {
            let mut rows = Self::default();
            for name in names {
                rows.start(name, None).unwrap();
            }
            rows
        }

        fn view(&self) -> Replacements<'_> {
            Replacements::new(&self.servers, &self.conditions)
        }

        fn start(&mut self, name: &str, number: Option<u32>) -> Result<u32, Obstacle> {
            if let Some(obstacle) = self.view().obstacle(name, number.map(ServerId)) {
                return Err(obstacle);
            }
            Ok(self.register(name, number))
        }

        fn register(&mut self, name: &str, number: Option<u32>) -> u32 {
            let number = number.unwrap_or_else(|| {
                let id = ServerId(self.servers.len() as u32 + 1);
                let row = Server {
                    name: name.to_owned(),
                    incarnation: Incarnation([0; 16]),
                    boot: 1,
                    address: String::new(),
                    rack: String::new(),
                    retired: false,
                };
                self.servers.push((id, row));
                id.0
            });
            for (id, row) in self.servers.iter_mut().filter(|(_, row)| row.name == name) {
                row.retired = id.0 != number;
            }
            number
        }

        fn remove(&mut self, number: u32) {
            self.conditions
                .insert(ServerId(number), Condition::Removing { after: None });
        }
    }

    #[test]
    fn a_second_replacement_waits_until_either_predecessor_is_removed() {
        for (removed, unconfirmed) in [(1, 5), (2, 4)] {
            let mut rows = Rows::of(&["a", "b", "c"]);
            assert_eq!(rows.start("a", None), Ok(4));
            assert_eq!(rows.start("b", None), Err(Obstacle::OtherReplacement("a".into())));
            rows.remove(removed);
            assert_eq!(rows.start("b", None), Ok(5));
            assert_eq!(rows.view().unconfirmed(), [ServerId(unconfirmed)].into());
        }
    }

    #[test]
    fn the_only_server_is_not_replaced_without_an_operator() {
        let mut rows = Rows::of(&["a"]);
        assert_eq!(rows.start("a", None), Err(Obstacle::OnlyServer));
        rows.remove(1);
        assert_eq!(rows.start("a", None), Ok(2));
    }

    #[test]
    fn servers_that_an_earlier_release_has_replaced_keep_working() {
        let mut rows = Rows::of(&["a", "b"]);
        let (a, b) = (rows.register("a", None), rows.register("b", None));
        assert_eq!((rows.start("a", Some(a)), rows.start("b", Some(b))), (Ok(a), Ok(b)));
        assert_eq!(rows.view().unconfirmed(), BTreeSet::new());
        assert!(rows.start("a", None).is_err(), "their disks may be missing too");
    }

    proptest! {
        /// Servers start with their disks, with empty directories, or with what they once left beneath a mount point.
        #[test]
        fn at_most_one_server_runs_without_its_disks(starts in proptest::collection::vec((0..3usize, 0..5usize), 0..40)) {
            let names = ["a", "b", "c"];
            let mut rows = Rows::of(&names);
            for (server, directory) in starts {
                let known = rows.view().predecessors(names[server], None);
                let started = rows.start(names[server], known.get(directory).map(|id| id.0));
                prop_assert!(directory > 0 || started.is_ok(), "the real disks are always admitted");
                let without_disks = rows.servers.iter().filter(|(id, row)| !row.retired && id.0 > 3);
                let without_disks: BTreeSet<_> = without_disks.map(|(id, _)| *id).collect();
                prop_assert!(without_disks.len() <= 1);
                prop_assert_eq!(rows.view().unconfirmed(), without_disks);
            }
        }
    }
}
