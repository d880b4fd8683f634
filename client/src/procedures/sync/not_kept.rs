//! Counts what the entries that an ordinary sync transfers will lose. Unchanged entries are not examined, so this costs a second pass
//! nothing.

use std::collections::{HashMap, HashSet};
use std::fmt;

use gabion_protocol::permissions::ACL_ATTRIBUTES;
use gabion_protocol::text::count;

use crate::local::blocking::on_disk_thread;
use crate::procedures::transfer::plan::{Act, Plan};
use crate::procedures::tree::details::{Details, Keep};
use crate::procedures::tree::list_local::Reader;
use crate::procedures::tree::list_remote;
use crate::procedures::tree::metadata::{Namespaces, SELINUX_LABEL};
use crate::procedures::tree::place::Place;
use crate::{Client, FsPath};

/// How many entries lose each kind of metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NotKept {
    /// Names of files that have other names, and become files of their own.
    pub hard_links: u64,
    /// FIFOs, sockets and devices.
    pub special_files: u64,
    /// Entries that belong to another user than the one who syncs.
    pub owners: u64,
    /// Entries with an ACL.
    pub acls: u64,
    /// Entries with extended attributes.
    pub attributes: u64,
}

/// What a sync does keep.
struct Kept {
    /// Whether it preserves owners, ACLs and the attributes of users.
    preserves: bool,
    /// The user who gets the files.
    user: String,
}

impl NotKept {
    /// Examines the sources of `plan`. What cannot be read is not counted, because its transfer reports that.
    pub(super) async fn of(client: &Client, plan: &Plan, preserves: bool) -> Self {
        let (mut local, mut remote) = (Vec::new(), HashMap::<FsPath, HashSet<String>>::new());
        let created = plan
            .steps
            .iter()
            .filter(|step| matches!(step.act, Act::Make | Act::Copy | Act::Link));
        for route in created
            .filter(|step| !step.name.is_empty())
            .filter_map(|step| step.places().ok())
        {
            match route.source {
                Place::Local(path) => local.push(path),
                Place::Cluster(path) => {
                    if let Some((parent, name)) = path.parent_and_name() {
                        remote.entry(parent).or_default().insert(name.to_owned());
                    }
                }
            }
        }
        let counted = on_disk_thread(move || {
            let (mut reader, mut counts) = (Reader::new(Keep::Everything), Self::default());
            reader.namespaces = Namespaces::All;
            let user = reader.people.users.name(rustix::process::geteuid().as_raw());
            let kept = Kept { preserves, user };
            for path in local {
                let Ok(found) = path.symlink_metadata() else { continue };
                let node = reader.node(&path, &found, &mut Vec::new());
                if let Some(details) = node.ok().and_then(|node| node.details) {
                    counts.add(&details, &kept);
                }
            }
            Ok((counts, kept))
        });
        let Ok((mut counts, kept)) = counted.await else {
            return Self::default();
        };
        for (directory, names) in remote {
            let entries = list_remote::entries(client, &directory, Keep::Everything)
                .await
                .unwrap_or_default();
            for mut found in entries.into_iter().filter(|found| names.contains(&found.entry.name)) {
                counts.add(&Details::of_remote(&mut found, Keep::Everything), &kept);
            }
        }
        counts
    }

    fn add(&mut self, details: &Details, kept: &Kept) {
        let attributes = &details.metadata.attributes;
        let has = |is_lost: &dyn Fn(&str) -> bool| u64::from(attributes.extended.iter().any(|(name, _)| is_lost(name)));
        self.hard_links += u64::from(details.has_other_names);
        self.special_files += u64::from(details.special.is_some());
        self.owners += u64::from(!kept.preserves && !attributes.owner.is_empty() && attributes.owner != kept.user);
        self.acls += has(&|name| !kept.preserves && ACL_ATTRIBUTES.contains(&name));
        self.attributes += has(&|name| {
            Namespaces::All.includes(name)
                && name != SELINUX_LABEL
                && !(kept.preserves && Namespaces::User.includes(name))
        });
    }
}

impl fmt::Display for NotKept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = [
            ("", self.hard_links, "hard link"),
            ("", self.special_files, "special file"),
            ("the owner of ", self.owners, "entry"),
            ("the ACL of ", self.acls, "entry"),
            ("extended attributes of ", self.attributes, "entry"),
        ];
        let lost = kinds.iter().filter(|(_, number, _)| *number > 0);
        f.write_str(
            &Vec::from_iter(lost.map(|(what, number, noun)| format!("{what}{}", count(*number, noun)))).join(", "),
        )
    }
}
