//! What can be uncertain about a salvaged file. `docs/salvage.md` explains each note.

use std::collections::BTreeSet;

/// One reason why a salvaged file may differ from the original. A file without notes has exactly the bytes of an upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Note {
    Extra,
    Incomplete,
    Damaged,
    Gaps,
    Guessed,
    Edited,
    Appended,
    FromBackup,
    EndUnknown,
    ReplicasDiffer,
    Superseded,
}

pub(super) type Notes = BTreeSet<Note>;

impl Note {
    /// Returns the word for the note in lists, in JSON and in the file's attribute.
    pub(super) fn word(self) -> &'static str {
        self.texts().0
    }

    pub(super) fn meaning(self) -> &'static str {
        self.texts().1
    }

    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::Extra => ("extra", "it holds chunks whose place is unknown, one after the other"),
            Self::Incomplete => ("incomplete", "the write was not finished, or its last chunks are lost"),
            Self::Damaged => ("damaged", "a chunk is left out because all its replicas are damaged"),
            Self::Gaps => ("gaps", "some ranges read as zeros; they were holes, or they are lost"),
            Self::Guessed => (
                "guessed",
                "chunks without hints competed for a place, so some may be misplaced",
            ),
            Self::Edited => (
                "edited",
                "writes overlap; they were applied in the order of the writers' clocks",
            ),
            Self::Appended => ("appended", "appended records may be out of order or appear twice"),
            Self::FromBackup => (
                "from-backup",
                "it includes bytes of the file that the masters still know",
            ),
            Self::EndUnknown => (
                "end-unknown",
                "nothing records its length, so it may have been longer or shorter",
            ),
            Self::ReplicasDiffer => (
                "replicas-differ",
                "the replicas of a chunk differ; the majority was taken",
            ),
            Self::Superseded => ("superseded", "a newer file was written to the same path"),
        }
    }
}

/// Returns the words for `notes`, separated by commas.
pub(super) fn joined(notes: &Notes) -> String {
    notes.iter().map(|note| note.word()).collect::<Vec<_>>().join(",")
}
