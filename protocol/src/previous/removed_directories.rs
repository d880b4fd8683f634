//! Translates the answer to `Query::RemovedDirectories`. Release 0.4.0 uses a [`MetadataPage`] for it, in which the name of an entry is
//! its whole path, the modification time is that of its creation, and the change time is that of its removal.

use crate::ids::Ino;
use crate::messages::master::{DirectoryRemoval, Entry, Metadata, MetadataPage, Response};
use crate::path::FsPath;

/// Returns `response` as a client of 0.4.0 expects it.
#[must_use]
pub fn downgrade(response: Response) -> Response {
    let Response::RemovedDirectories { directories, more } = response else {
        return response;
    };
    let entries = directories.into_iter().map(|directory| Metadata {
        changed_ms: directory.removed_ms,
        ..Metadata::new(Entry {
            modified_ms: directory.created_ms,
            ..Entry::directory(directory.path.to_string(), Ino(0), 0)
        })
    });
    let entries = entries.collect();
    Response::MetadataPage(MetadataPage { entries, more })
}

/// Returns the present form of the `response` of any master. A page with an invalid path stays as it is.
#[must_use]
pub fn upgrade(response: Response) -> Response {
    let Response::MetadataPage(MetadataPage { entries, more }) = &response else {
        return response;
    };
    let directories = entries.iter().map(|found| {
        Some(DirectoryRemoval {
            path: FsPath::parse(&found.entry.name).ok()?,
            created_ms: found.entry.modified_ms,
            removed_ms: found.changed_ms,
        })
    });
    match (directories.collect(), *more) {
        (Some(directories), more) => Response::RemovedDirectories { directories, more },
        (None, _) => response,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::encode;

    #[test]
    fn both_forms_of_the_answer_say_the_same() {
        let answer = Response::RemovedDirectories {
            directories: vec![DirectoryRemoval {
                path: FsPath::parse("/p").unwrap(),
                created_ms: 1,
                removed_ms: 2,
            }],
            more: true,
        };
        assert_eq!(encode(&answer), [106, 1, 2, b'/', b'p', 2, 4, 1]);
        let Response::MetadataPage(page) = downgrade(answer.clone()) else {
            panic!("the answer keeps its form");
        };
        let found = &page.entries[0];
        assert_eq!(
            (&*found.entry.name, found.entry.modified_ms, found.changed_ms),
            ("/p", 1, 2)
        );
        assert_eq!(upgrade(Response::MetadataPage(page)), answer);
    }
}
