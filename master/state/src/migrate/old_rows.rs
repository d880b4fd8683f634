//! The older encodings of inodes and totals **[format]**.
//!
//! Until the upgrade is finished, a row is written in the oldest version that can hold it. Nothing rewrites such a row until it
//! changes, so the decoders must stay.
//!
//! | version | what it adds to an inode | what it adds to a total |
//! |---|---|---|
//! | 2 | the change time | the revision |
//! | 3 | the bytes in holes | the reserved entries |
//! | 4 | [`PosixFields`] | the modification time |
//! | 5 | the part in versioning | nanoseconds, and the number of subdirectories |

use crate::store::key::{
    Body, ChangeCount, Inode, PosixFields, Revision, Total, Upload, Value as _, decode_postcard, unknown_version,
    versioned,
};

pub(crate) fn encode_inode(inode: &Inode) -> Vec<u8> {
    match (inode.holes(), inode.changed_ms) {
        (holes, changed_ms) if inode.versions.is_some() => {
            versioned(5, &(inode, changed_ms, holes, &inode.posix, &inode.versions))
        }
        (holes, changed_ms) if inode.posix != PosixFields::default() => {
            versioned(4, &(inode, changed_ms, holes, &inode.posix))
        }
        (0, None) => versioned(1, inode),
        (0, Some(changed_ms)) => versioned(2, &(inode, changed_ms)),
        (holes, changed_ms) => versioned(3, &(inode, changed_ms, holes)),
    }
}

pub(crate) fn decode_inode(bytes: &[u8]) -> Result<Inode, String> {
    match bytes.split_first() {
        Some((format @ (4 | 5), rest)) => {
            let ((mut inode, changed_ms, holes, posix), versions): ((Inode, _, _, _), _) = match format {
                4 => (decode_postcard(rest)?, None),
                _ => decode_postcard(rest)?,
            };
            if let Body::File(content) = &mut inode.body {
                content.holes = holes;
            }
            (inode.changed_ms, inode.posix, inode.versions) = (changed_ms, posix, versions);
            Ok(inode)
        }
        Some((3, rest)) => {
            let (mut inode, changed_ms, holes): (Inode, _, _) = decode_postcard(rest)?;
            let (Body::File(content) | Body::Upload(Upload { content, .. })) = &mut inode.body else {
                return Err("an inode without content has a hole count".to_owned());
            };
            content.holes = holes;
            Ok(Inode { changed_ms, ..inode })
        }
        Some((2, rest)) => decode_postcard(rest).map(|(inode, ms)| Inode {
            changed_ms: Some(ms),
            ..inode
        }),
        Some((1, rest)) => decode_postcard(rest),
        _ => Err(unknown_version(bytes)),
    }
}

/// The fields of a total in version 1, from `files` to `longest`.
type Sums = (u64, u64, u64, u64, u16, u16);

pub(crate) fn encode_total(total: &Total) -> Vec<u8> {
    let sums: Sums = (
        total.files,
        total.directories,
        total.bytes,
        total.reserved,
        total.deepest,
        total.longest,
    );
    if total.changes != ChangeCount::default() {
        total.encode()
    } else if total.modified_nanos != 0 || total.counted_subdirectories.is_some() {
        versioned(5, &(total, total.modified(), total.counted_subdirectories))
    } else if let Some(modified_ms) = total.modified_ms {
        versioned(4, &(total, modified_ms))
    } else if total.reserved_entries != 0 {
        versioned(3, total)
    } else if total.since != Revision::default() {
        versioned(2, &(sums, total.since))
    } else {
        versioned(1, &sums)
    }
}

pub(crate) fn decode_total(bytes: &[u8]) -> Result<Total, String> {
    let from_sums = |(files, directories, bytes, reserved, deepest, longest): Sums, since| Total {
        files,
        directories,
        bytes,
        reserved,
        deepest,
        longest,
        since,
        ..Total::default()
    };
    match bytes.split_first() {
        Some((5, rest)) => decode_postcard(rest).map(|(mut total, modified, counted): (Total, _, _)| {
            total.set_modified(modified);
            total.counted_subdirectories = counted;
            total
        }),
        Some((4, rest)) => decode_postcard(rest).map(|(total, ms)| Total {
            modified_ms: Some(ms),
            ..total
        }),
        Some((3, rest)) => decode_postcard(rest),
        Some((2, rest)) => decode_postcard(rest).map(|(sums, since)| from_sums(sums, since)),
        Some((1, rest)) => decode_postcard(rest).map(|sums| from_sums(sums, Revision::default())),
        _ => Err(unknown_version(bytes)),
    }
}
