//! What can be uncertain about a salvaged file.

use std::collections::BTreeSet;

/// One reason why a salvaged file may differ from the original. A file without notes has exactly the bytes of an upload, but
/// may still be outdated: a truncation or a removal leaves no chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Note {
    /// It is a concatenation of chunks whose positions are unknown.
    Extra,
    /// Its end was not found.
    Incomplete,
    /// A chunk was left out because its replicas are damaged.
    Damaged,
    /// A chunk has only damaged replicas, whose intact blocks are combined.
    Quarantined,
    /// Some ranges read as zeros.
    Gaps,
    /// The positions of some chunks were guessed.
    Guessed,
    /// Overlapping writes were ordered by their times.
    Edited,
    /// Appended records may be out of order or appear twice.
    Appended,
    /// It includes data from an earlier version.
    FromBackup,
    /// Its original length was not recorded.
    EndUnknown,
    /// The replicas of a chunk differ.
    ReplicasDiffer,
    /// Another file was written to the same path later.
    Superseded,
    /// The times of the writes and the masters' inode numbers disagree on which file of its path is the newest.
    OrderUnknown,
}

pub(super) type Notes = BTreeSet<Note>;

impl Note {
    /// Returns the word for the note in lists, in JSON and in the file's attribute.
    #[must_use]
    pub fn word(self) -> &'static str {
        self.texts().0
    }

    /// Returns a sentence that explains the note.
    #[must_use]
    pub fn meaning(self) -> &'static str {
        self.texts().1
    }

    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::Extra => (
                "extra",
                "the file is a concatenation of chunks whose original positions are unknown",
            ),
            Self::Incomplete => (
                "incomplete",
                "the file's end was not found: it was a hole, the write did not finish, or the last chunks are missing",
            ),
            Self::Damaged => (
                "damaged",
                "a chunk was left out because it has no usable replica and too few shards",
            ),
            Self::Quarantined => (
                "quarantined",
                "all replicas of a chunk are damaged, so reads combine their intact blocks, and fail if a block is lost in all",
            ),
            Self::Gaps => (
                "gaps",
                "some ranges read as zeros, because they were holes or their data is lost",
            ),
            Self::Guessed => (
                "guessed",
                "some chunks may be misplaced, because their positions were not recorded and had to be guessed",
            ),
            Self::Edited => ("edited", "overlapping writes were applied in timestamp order"),
            Self::Appended => ("appended", "appended records may be out of order or appear twice"),
            Self::FromBackup => (
                "from-backup",
                "the file includes data from an earlier version that the masters still know about",
            ),
            Self::EndUnknown => (
                "end-unknown",
                "the original length was not recorded, so the file may have been longer or shorter",
            ),
            Self::ReplicasDiffer => (
                "replicas-differ",
                "the replicas of a chunk differ, so the majority version was used",
            ),
            Self::Superseded => ("superseded", "another file was written to the same path later"),
            Self::OrderUnknown => (
                "order-unknown",
                "times and inode numbers disagree, so any file of this path that has this note may be the newest",
            ),
        }
    }
}

/// Returns the words for `notes`, separated by commas.
pub(super) fn joined(notes: &Notes) -> String {
    notes.iter().map(|note| note.word()).collect::<Vec<_>>().join(",")
}
