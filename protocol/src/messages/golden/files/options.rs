//! Located files.

use crate::messages::golden::*;

pub(crate) fn options() -> Vec<String> {
    use master::{FileHandle, Located, Response};
    let located = Located {
        entry: entry(),
        extents: vec![],
        servers: vec![],
        more: true,
    };
    let handle = FileHandle {
        base: Ino(300),
        path: path(),
    };
    lines("master response", &[Response::LocatedFile { located, handle }])
}
