//! Picks the version that each file had at a given time from a listing of all versions.
//!
//! While versioning is suspended, a file becomes a new null version when it is restored, and loses its number in the trash. Only its
//! modification time then shows that it is older. It counts if that lies before the given time, and after that of the numbered version.

use crate::versions::{ListedVersion, VersionId, existed_since_ms};

/// What a key was at the time, and what it is now.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) key: String,
    /// The version at the time; `None` if the key had no file then.
    pub(super) then: Option<VersionId>,
    /// The current version; `None` if the key has no file now.
    pub(super) now: Option<VersionId>,
    /// The modification time of the version `then`.
    pub(super) modified_ms: Option<i64>,
    /// Whether only that time speaks for the version `then`.
    pub(super) is_guess: bool,
    /// Whether the key was changed after the time while versioning was suspended. The trash may then have its file.
    pub(super) was_suspended: bool,
}

/// Turns the pages of a listing into choices. The versions of one key may span pages.
#[derive(Debug)]
pub(super) struct Selection {
    at_ms: i64,
    is_suspended: bool,
    /// The last key of the previous page, and whether its version at the time has been found.
    open: Option<(Choice, bool)>,
}

impl Selection {
    pub(super) fn new(at_ms: i64, is_suspended: bool) -> Self {
        Self {
            at_ms,
            is_suspended,
            open: None,
        }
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
                modified_ms: None,
                is_guess: false,
                was_suspended: false,
            };
            let (choice, is_decided) = self.open.get_or_insert((first, false));
            if *is_decided {
                continue;
            }
            *is_decided = existed_since_ms(&version) <= self.at_ms;
            let is_later_null = self.is_suspended
                && !*is_decided
                && version.version_info().is_some_and(|info| info.id() == VersionId::Null);
            choice.was_suspended |= is_later_null;
            let modified_ms = version.entry.modified_ms;
            if file.is_some()
                && (*is_decided || is_later_null && modified_ms <= self.at_ms)
                && Some(modified_ms) >= choice.modified_ms
            {
                (choice.then, choice.modified_ms, choice.is_guess) = (file, Some(modified_ms), is_later_null);
            }
        }
        complete.extend(self.open.take_if(|_| is_last));
        complete.into_iter().map(|(choice, _)| choice).collect()
    }
}
