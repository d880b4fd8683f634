//! Carries the fields of the trash that release 0.4.0 lacks. They travel beside the page or the entry, whose bytes stay the same.

use crate::messages::master::{Response, TrashEntry, TrashPage};

/// Returns `response` as it is sent to a client of this release.
#[must_use]
pub fn pack(response: Response) -> Response {
    match response {
        Response::Trash(mut page) => {
            let origins = page.entries.iter_mut().map(|entry| entry.origin.take()).collect();
            let given_up = std::mem::take(&mut page.given_up);
            Response::TrashInFull(page, origins, given_up)
        }
        Response::TrashEntry(mut entry) => {
            let origin = entry.origin.take().map(Box::new);
            Response::TrashEntryInFull(entry, origin)
        }
        response => response,
    }
}

/// Undoes [`pack`]. The answer of a master of 0.4.0 stays as it is.
#[must_use]
pub fn unpack(response: Response) -> Response {
    match response {
        Response::TrashInFull(mut page, origins, given_up) => {
            for (entry, origin) in page.entries.iter_mut().zip(origins) {
                entry.origin = origin;
            }
            Response::Trash(TrashPage { given_up, ..page })
        }
        Response::TrashEntryInFull(entry, origin) => {
            let origin = origin.map(|origin| *origin);
            Response::TrashEntry(TrashEntry { origin, ..entry })
        }
        response => response,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Ino, StateTime};
    use crate::messages::master::{Entry, FileVersion, TrashCause, TrashId, TrashLoss, TrashOrigin, TrashTotals};
    use crate::messages::{decode, encode};
    use crate::path::FsPath;

    #[test]
    fn the_new_fields_survive_the_wire() {
        let origin = TrashOrigin {
            directory: Ino(2),
            cause: TrashCause::Truncated,
            revision: 3,
            key: None,
            user: Some("u".to_owned()),
            uid: Some(4),
            operation: 5,
            original: Some(FileVersion {
                ino: Ino(6),
                generation: 7,
            }),
            lived_ms: Some(8),
            directory_modified: None,
            is_mirrored: true,
        };
        assert_eq!(encode(&origin), [2, 2, 3, 0, 1, 1, b'u', 1, 4, 5, 1, 6, 7, 1, 8, 0, 1]);
        let loss = TrashLoss {
            directory: FsPath::root(),
            entries: 1,
            bytes: 2,
            first_removed_ms: 3,
            last_removed_ms: 4,
            goes: StateTime(5),
        };
        assert_eq!(encode(&loss), [1, b'/', 1, 2, 6, 8, 5]);
        let entry = |origin| TrashEntry {
            id: TrashId {
                ino: Ino(9),
                removed: 3,
            },
            path: FsPath::root(),
            entry: Entry::directory("d".to_owned(), Ino(9), 0),
            removed_ms: 1,
            goes: StateTime(2),
            origin,
        };
        let page = TrashPage {
            entries: vec![entry(None), entry(Some(origin.clone()))],
            more: true,
            now: StateTime(1),
            keep_ms: 1,
            totals: TrashTotals::default(),
            given_up: vec![loss],
        };
        for answer in [Response::Trash(page), Response::TrashEntry(entry(Some(origin)))] {
            assert_eq!(decode(&encode(&pack(answer.clone()))).map(unpack), Ok(answer));
        }
    }
}
