//! Keeps a starting mount away from files that lie on the mount which it is going to restart, as they do if that holds `$HOME`.

use std::cell::OnceCell;
use std::path::Path;

use gabion_client::terminal::Failure;
use gabion_protocol::output::note;

use crate::lifecycle::mount_table::{Condition, condition, leads_into};

#[derive(Debug)]
pub(super) struct OwnFiles<'a> {
    mountpoint: &'a Path,
    is_served: OnceCell<bool>,
}

impl<'a> OwnFiles<'a> {
    pub(super) fn new(mountpoint: &'a Path) -> Self {
        Self {
            mountpoint,
            is_served: OnceCell::new(),
        }
    }

    /// Fails if `file` cannot be read before the restart.
    pub(super) fn check_readable(&self, file: &Path) -> Result<(), Failure> {
        if !leads_into(file, self.mountpoint)
            || *self
                .is_served
                .get_or_init(|| condition(self.mountpoint) == Condition::Served)
        {
            return Ok(());
        }
        note(format_args!(
            "warning: skipping {}, because it lies on the mount, which does not answer",
            file.display()
        ));
        Err(self.failure(file))
    }

    /// Fails if `file`, which the process uses for as long as it runs, lies on the mount.
    pub(super) fn check_outside(&self, file: &Path) -> Result<(), Failure> {
        if leads_into(file, self.mountpoint) {
            Err(self.failure(file))
        } else {
            Ok(())
        }
    }

    fn failure(&self, file: &Path) -> Failure {
        let shown = self.mountpoint.display();
        Failure::usage(
            format!(
                "cannot restart the mount at {shown}: {} lies on that mount",
                file.display()
            ),
            format!(
                "keep the key, the log and the keeper's socket elsewhere; to reach the files that the mount hides, run \
                 `gabion umount --lazy {shown}`"
            ),
        )
    }
}
