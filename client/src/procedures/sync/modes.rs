//! Decides on the modes of files that have an ACL on either side, so that a sync neither widens access nor undoes an ACL.

use std::path::Path;

use futures_util::{StreamExt as _, stream};
use gabion_protocol::permissions::ACCESS_ACL;

use crate::local::acls;
use crate::local::blocking::on_disk_thread;
use crate::procedures::compare::Pair;
use crate::{AttributeFilter, Client, EntryKind, FsPath, Ino};

/// The number of files that are examined at the same time.
const AT_ONCE: usize = 32;

/// Replaces the mode of each local file with the one that its copy on the cluster should have, where the two differ. Unless the
/// sync `preserves` ACLs, a copy that has one keeps its mode.
pub(super) async fn settle(client: &Client, (local, remote): (&Path, &FsPath), pairs: &mut [Pair], preserves: bool) {
    let mut differing = Vec::new();
    for Pair {
        name,
        local: here,
        remote: there,
        ..
    } in pairs
    {
        if let (Some(here), Some(there)) = (here, there)
            && (&here.kind, &there.kind) == (&EntryKind::File, &EntryKind::File)
            && here.mode != there.mode
        {
            let paths = (
                local.join(&*name),
                FsPath::parse(&format!("{}/{name}", remote.as_str().trim_end_matches('/'))),
            );
            differing.push(async move {
                here.mode = match paths.1 {
                    Ok(path) if !preserves && has_acl(client, &path).await => there.mode,
                    _ => {
                        let mode = here.mode;
                        let narrowed =
                            move || Ok(std::fs::File::open(paths.0).map(|file| acls::narrowed_mode(file, mode)));
                        // A file that cannot be read is not changed.
                        on_disk_thread(narrowed)
                            .await
                            .ok()
                            .and_then(Result::ok)
                            .unwrap_or(there.mode)
                    }
                };
            });
        }
    }
    stream::iter(differing)
        .buffer_unordered(AT_ONCE)
        .boxed()
        .collect::<()>()
        .await;
}

async fn has_acl(client: &Client, path: &FsPath) -> bool {
    let found = client
        .at(Ino::ROOT)
        .stat(path, AttributeFilter::Named(vec![ACCESS_ACL.to_owned()]))
        .await;
    found.is_ok_and(|found| found.attribute(ACCESS_ACL).is_some())
}
