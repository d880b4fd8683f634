//! The targets of a command. Each is used for one source only: a second one would replace what was just written.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use crate::{Error, ErrorCode};

/// Paths that are used as targets already, here or on the cluster.
#[derive(Debug, Default)]
pub struct Targets(BTreeSet<PathBuf>);

impl Targets {
    /// Reserves `target` for `source`. `verb` says in the failure what the user wants to do.
    pub fn take(&mut self, verb: &str, source: impl Display, target: impl AsRef<Path>) -> Result<(), Error> {
        let target = target.as_ref();
        if self.0.insert(target.to_owned()) {
            return Ok(());
        }
        Err(Error::refused(
            ErrorCode::InvalidArgument,
            format!(
                "cannot {verb} {source}: another source has the same destination, {}",
                target.display()
            ),
            format!("{verb} them to different directories"),
        ))
    }
}
