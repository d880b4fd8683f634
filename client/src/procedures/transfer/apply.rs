//! Carries out the steps of a plan that move no bytes.

use std::path::Path;

use super::conditional::Current;
use super::exact;
use super::plan::{Act, Step};
use crate::local::pinned_path::PinnedPath;
use crate::procedures::tree::local;
use crate::{AttributeUpdate, Client, DirOptions, EntryKind, Error, ErrorCode, FsPath, LinkOptions};

/// Changes `path`, which is on the cluster. `parents` says whether a directory is created with those above it, `links`
/// what may be done for a symlink.
///
/// # Errors
/// Any error of the masters.
pub(crate) async fn change_remote(
    client: &Client,
    path: &FsPath,
    step: &Step,
    parents: bool,
    links: LinkOptions,
) -> Result<(), Error> {
    let Step { act, node, .. } = step;
    match act {
        Act::Clear | Act::Remove => drop(client.move_all_to_trash(path).await?),
        Act::Special | Act::HardLink => exact::create_remote(client, path, step).await?,
        Act::Make => drop(
            client
                .create_dir_with(path, DirOptions::default().parents(parents))
                .await?,
        ),
        Act::Copy | Act::Touch => {
            let update = AttributeUpdate {
                // Setting the same mode again would change the mask of an ACL.
                mode: Some(node.mode).filter(|mode| step.found.as_ref().is_none_or(|found| found.mode != *mode)),
                modified_ms: node.modified_ms,
                changes: Vec::new(),
            };
            let seen = step.found.as_ref().unwrap_or(node);
            Current::read(client, path, seen).await?.update(update, None).await?;
        }
        Act::Link => {
            let target = node.target().unwrap_or_default();
            let options = LinkOptions {
                modified_ms: node.modified_ms,
                ..links
            };
            let made = client.link(target, path, options).await;
            // A symlink with the same target is no error: the command may have run before.
            let is_there = match &made {
                Err(error) if error.code() == ErrorCode::Exists => {
                    client.read_link(path).await.is_ok_and(|there| there == target)
                }
                _ => false,
            };
            if !is_there {
                made.map_err(with_advice)?;
            }
        }
    }
    Ok(())
}

/// Adds advice to errors that options of a command can cure.
#[must_use]
pub fn with_advice(error: Error) -> Error {
    error
        .advise(ErrorCode::Exists, "use --force to replace it, or choose another name")
        .advise(
            ErrorCode::NotFound,
            "use --parents to create missing parent directories",
        )
}

/// Changes the local `path`, which is `root` or lies below it, but creates no directory. `replace` says whether a symlink may replace
/// a file.
///
/// # Errors
/// [`Error`] if the file system refuses it, if a symlink has come between `root` and `path`, or if what is to be
/// removed has changed since it was listed.
pub(crate) fn change_local(root: &Path, path: &Path, step: &Step, replace: bool) -> Result<(), Error> {
    let path = &PinnedPath::below(root, path)?;
    match step.act {
        Act::Clear | Act::Remove => remove(path, step),
        Act::Special | Act::HardLink => exact::create_local(root, path, step),
        Act::Make | Act::Copy | Act::Link | Act::Touch => {
            if step.act == Act::Link {
                local::make_link(path, step.node.local_target(), replace)?;
            }
            if let Some(modified_ms) = step.node.modified_ms {
                local::set_modified(path, modified_ms);
            }
            Ok(())
        }
    }
}

/// Removes a local file or symlink if it is still as it was listed, or a directory that is empty by now.
fn remove(path: &PinnedPath, step: &Step) -> Result<(), Error> {
    let cannot = |error: std::io::Error| Error::file("remove", path.display(), &error);
    let found = path.symlink_metadata().map_err(cannot)?;
    let is_alike = match &step.node.kind {
        EntryKind::Directory => return std::fs::remove_dir(path).map_err(cannot),
        EntryKind::Link { .. } => {
            found.is_symlink() && path.read_link().map_err(cannot)?.as_os_str() == step.node.local_target()
        }
        EntryKind::File if step.node.special().is_some() => !found.is_file() && !found.is_symlink(),
        EntryKind::File => found.is_file() && found.len() == step.node.length,
    };
    if !is_alike || local::modified_ms(&found) != step.node.modified_ms {
        return Err(Error::refused(
            ErrorCode::Conflict,
            format!(
                "{} was not removed, because it changed after it was listed",
                path.display()
            ),
            "run the same command again",
        ));
    }
    std::fs::remove_file(path).map_err(cannot)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::procedures::tree::listing::Node;
    use crate::procedures::tree::place::{Place, Route};

    #[test]
    fn what_changed_since_it_was_listed_is_not_removed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "12").unwrap();
        let place = Place::Local(file.path().to_owned());
        let mut step = Step {
            act: Act::Remove,
            name: String::new(),
            roots: Arc::new(Route {
                source: place.clone(),
                target: place,
                names: Default::default(),
            }),
            node: Node::from(&file.path().metadata().unwrap()),
            found: None,
            why: "only there".into(),
        };
        let remove = |step: &Step| change_local(file.path(), file.path(), step, false);
        step.node.length = 1;
        assert_eq!(remove(&step).unwrap_err().exit_code(), 4);
        assert!(file.path().exists());
        step.node.length = 2;
        remove(&step).unwrap();
        assert!(!file.path().exists());
    }
}
