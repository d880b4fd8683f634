//! Keeps one process running for each staged volume.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use rustix::process::Signal;
use tokio::process::Command;

use super::binds;
use super::process::MountProcess;
use super::records::{Records, Staged};
use crate::busy::{Busy, Turn};
use crate::status::{Code, Status, cannot};

/// A mount that keeps failing is started at most this often.
const RESTART_PERIOD: Duration = Duration::from_secs(2);
/// A volume's own options follow these, and override them.
const OPTIONS: [&str; 4] = ["--foreground", "--allow-other", "--numeric-ids", "--memory=256MiB"];

pub(super) struct Mounts {
    program: PathBuf,
    keeper: PathBuf,
    records: Records,
    busy: Busy,
    /// The processes by their mount points; `None` once the service stops.
    processes: Mutex<Option<BTreeMap<PathBuf, Arc<MountProcess>>>>,
}

impl Mounts {
    pub(super) fn new(program: PathBuf, keeper: PathBuf, records: Records) -> Self {
        Self {
            program,
            keeper,
            records,
            busy: Busy::default(),
            processes: Mutex::new(Some(BTreeMap::new())),
        }
    }

    fn turn(&self, mount_point: &Path) -> Result<Turn<'_>, Status> {
        self.busy.enter(&mount_point.to_string_lossy())
    }

    pub(super) async fn stage(&self, staged: &Staged, key: &str) -> Result<(), Status> {
        let point = &staged.mount_point;
        let _turn = self.turn(point)?;
        if binds::mounted_at(point)?.is_none() {
            std::fs::create_dir_all(point).map_err(cannot("create", point))?;
        } else if self.records.load(point)?.is_some_and(|other| other != *staged) {
            let message = format!(
                "{} is already mounted with another directory or other options",
                point.display()
            );
            return Err(Code::AlreadyExists.because(message));
        }
        self.records.store(staged, key)?;
        self.process(staged, Duration::ZERO)?.serving().await
    }

    /// Returns the volume that is staged at `point`, once a process serves it.
    pub(super) async fn staged(&self, point: &Path) -> Result<Staged, Status> {
        let missing = || Code::FailedPrecondition.because(format!("no volume is staged at {}", point.display()));
        let staged = self.records.load(point)?.ok_or_else(missing)?;
        self.process(&staged, Duration::ZERO)?.serving().await?;
        // Otherwise the pod would write to the node's own disk.
        binds::mounted_at(point)?.map(|_| staged).ok_or_else(missing)
    }

    pub(super) async fn unstage(&self, point: &Path) -> Result<(), Status> {
        let _turn = self.turn(point)?;
        let process = self.processes.lock().as_ref().and_then(|all| all.get(point).cloned());
        match process {
            // Unlike a plain unmount, this fails if changes have not been stored yet.
            Some(process) if process.is_serving() => {
                let output = Command::new(&self.program).arg("--unmount").arg(point).output().await;
                let output = output.map_err(cannot("run", &self.program))?;
                if !output.status.success() && binds::mounted_at(point)?.is_some() {
                    return Err(Code::Unavailable.because(String::from_utf8_lossy(&output.stderr)));
                }
            }
            Some(process) => process.end(Signal::KILL).await,
            None => {}
        }
        binds::unmount(point)?;
        if let Some(all) = self.processes.lock().as_mut() {
            all.remove(point);
        }
        self.records.remove(point)
    }

    /// Starts a process for each staged mount that this service does not serve, and returns whether it now serves them all. The
    /// new process takes over from a predecessor, whether that is running, has stopped or has crashed.
    pub(super) fn adopt(&self) -> Result<bool, Status> {
        let mut serves_all = true;
        for (point, _) in binds::table()? {
            let Ok(_turn) = self.turn(&point) else { continue };
            let served = self.records.load(&point).and_then(|staged| match staged {
                Some(staged) => Ok(self.process(&staged, RESTART_PERIOD)?.is_serving()),
                None => Ok(true),
            });
            let warn = |error: &Status| tracing::warn!(%error, "cannot resume a mount");
            serves_all &= served.inspect_err(warn).unwrap_or(false);
        }
        Ok(serves_all)
    }

    /// Makes each process store its changes, leave its mount with the keeper, and exit.
    pub(super) async fn park(&self) {
        let processes = self.processes.lock().take().unwrap_or_default();
        join_all(processes.values().map(|process| async move {
            if process.serving().await.is_ok() {
                process.end(Signal::USR1).await;
            }
        }))
        .await;
    }

    /// Returns the process for `staged`. One that has ended is replaced, unless it started less than `period` ago.
    fn process(&self, staged: &Staged, period: Duration) -> Result<Arc<MountProcess>, Status> {
        let mut processes = self.processes.lock();
        let processes = processes
            .as_mut()
            .ok_or_else(|| Code::Unavailable.because("the driver is stopping"))?;
        let point = &staged.mount_point;
        if let Some(process) = processes.get(point)
            && (!process.has_ended() || process.started.elapsed() < period)
        {
            return Ok(Arc::clone(process));
        }
        let mut command = Command::new(&self.program);
        command
            .args(OPTIONS)
            .args(&staged.options)
            .arg("--keeper")
            .arg(&self.keeper);
        command
            .arg("--key-file")
            .arg(self.records.key_file(point))
            .arg(&staged.directory)
            .arg(point);
        let process = MountProcess::start(&mut command, staged.directory.escape_debug().to_string());
        let process = Arc::new(process.map_err(cannot("run", &self.program))?);
        processes.insert(point.clone(), Arc::clone(&process));
        Ok(process)
    }
}
