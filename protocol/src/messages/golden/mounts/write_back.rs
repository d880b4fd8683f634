//! Write-back and notices. The bytes of each step are frozen with the masters' log.

use crate::messages::golden::*;

#[rustfmt::skip]
pub(crate) fn write_back() -> Vec<String> {
    use master::{Defaults, Delegated, Notices, Op, Response, WriteBack};
    let defaults = Defaults { replicas: 3, chunk_bytes: 64 << 20 };
    let responses = [
        Response::Delegated(Box::new(Delegated { path: FsPath::parse("/a").unwrap(), above: vec![Ino::ROOT], defaults })),
        Response::Inodes(7..8),
        Response::Notices(Notices { inodes: vec![Ino(4)], is_incomplete: true }),
    ];
    let mut all = lines("op", &[Op::WriteBack(WriteBack::Reserve { version: 7 })]);
    all.extend(lines("master response", &responses));
    all
}

#[rustfmt::skip]
pub(crate) fn snapshots() -> Vec<String> {
    use master::{Defaults, Delegated, Response};
    let defaults = Defaults { replicas: 3, chunk_bytes: 64 << 20 };
    let delegated = Delegated { path: FsPath::parse("/a").unwrap(), above: vec![Ino::ROOT], defaults };
    lines("master response", &[Response::DelegatedAboveSnapshots(Box::new(delegated))])
}
