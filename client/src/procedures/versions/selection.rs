//! Picks the version that each file had at a given time from a listing of all versions.

use crate::versions::{ListedVersion, VersionId, existed_since_ms};

/// What a key was at the time, and what it is now.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) key: String,
    /// The version at the time; `None` if the key had no file then.
    pub(super) then: Option<VersionId>,
    /// The current version; `None` if the key has no file now.
    pub(super) now: Option<VersionId>,
}

/// Turns the pages of a listing into choices. The versions of one key may span pages.
#[derive(Debug)]
pub(super) struct Selection {
    at_ms: i64,
    /// The last key of the previous page, and whether its version at the time has been found.
    open: Option<(Choice, bool)>,
}

impl Selection {
    pub(super) fn new(at_ms: i64) -> Self {
        Self { at_ms, open: None }
    }

    /// Returns the choices that are complete after `page`.
    pub(super) fn add(&mut self, page: Vec<ListedVersion>, is_last: bool) -> Vec<Choice> {
        let mut complete = Vec::new();
        for listed in page {
            let id = VersionId::Number(listed.number());
            let Some(version) = listed.metadata else { continue };
            let file = (!version.version_info().is_some_and(|info| info.is_marker)).then_some(id);
            complete.extend(self.open.take_if(|(choice, _)| choice.key != listed.key));
            let first = Choice {
                key: listed.key,
                then: None,
                now: file,
            };
            let (choice, is_decided) = self.open.get_or_insert((first, false));
            if !*is_decided && existed_since_ms(&version) <= self.at_ms {
                (choice.then, *is_decided) = (file, true);
            }
        }
        complete.extend(self.open.take_if(|_| is_last));
        complete.into_iter().map(|(choice, _)| choice).collect()
    }
}
