//! Decides which names of the target must share an inode, so that they are linked exactly as in the source.
//!
//! The first name of an inode carries its content. Each later one is right if it leads to the same inode as the first name will.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};

use super::Direction;
use crate::procedures::compare::{Difference, Pair};
use crate::procedures::tree::details::InodeId;

/// Tells each later name of an inode in the source its first name. Call this before the contents are compared.
pub(super) fn find(pairs: &mut [Pair], direction: Direction) {
    let mut first_names = HashMap::<InodeId, Box<str>>::new();
    for Pair {
        name, local, remote, ..
    } in pairs
    {
        let (source, _) = direction.in_order(local, remote);
        let details = source.as_mut().and_then(|node| node.details.as_mut());
        if let Some(details) = details.filter(|details| details.has_other_names) {
            match first_names.entry(details.inode) {
                Entry::Occupied(first) => details.first_name = Some(first.get().clone()),
                Entry::Vacant(first) => _ = first.insert(name.as_str().into()),
            }
        }
    }
}

/// Marks the names as different that must be linked, or must get an inode of their own. Call this after the contents are compared.
pub(super) fn settle(pairs: &mut [Pair], direction: Direction) {
    // The inodes of the target that stay, by those of the source that they are copies of.
    let (mut staying, mut taken) = (HashMap::<InodeId, InodeId>::new(), HashSet::new());
    for pair in pairs {
        let (Some(source), Some(target)) = direction.in_order(&pair.local, &pair.remote) else {
            continue;
        };
        let (Some(wanted), Some(found), Ok(None)) = (&source.details, &target.details, &pair.verdict) else {
            continue;
        };
        let why = match wanted.first_name {
            Some(_) if staying.get(&wanted.inode) == Some(&found.inode) => continue,
            Some(_) => "not linked",
            None if found.has_other_names && !taken.insert(found.inode) => "linked to another file",
            None => {
                staying.extend(wanted.has_other_names.then_some((wanted.inode, found.inode)));
                continue;
            }
        };
        pair.verdict = Ok(Some((Difference::Content, why.to_owned())));
    }
}
