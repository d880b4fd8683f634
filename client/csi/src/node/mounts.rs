//! Keeps one process running for each staged volume.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use gabion_client::{Client, Config, FsPath, Settings};
use gabion_protocol::config::Span;
use parking_lot::Mutex;
use rustix::process::Signal;
use tokio::process::Command;

use super::binds;
use super::process::MountProcess;
use super::records::{Records, Staged};
use crate::busy::{Busy, Turn};
use crate::reservation::{Owner, Reservation};
use crate::status::{Code, Status, cannot};

/// A mount that keeps failing is started at most this often.
const RESTART_PERIOD: Duration = Duration::from_secs(2);
/// A volume's own options follow these, and override them.
const OPTIONS: [&str; 4] = ["--foreground", "--allow-other", "--numeric-ids", "--memory=256MiB"];
const REMOUNT_ADVICE: &str = "stop all pods that use it on this node, and then start them again";

/// How far this service has come with taking a mount over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Adoption {
    Served,
    Starting,
    /// The new process works, but the previous one does not hand the mount over.
    Waiting,
    /// No service could serve it, because its key, its directory or its record is unusable.
    Broken,
    /// Its journal or its options do not suit the new process, which replaces it once no other process holds it.
    Incompatible,
    /// It has no process yet, or its process has ended for another reason.
    Stopped,
}

pub(super) struct Mounts {
    pub(super) owner: Owner,
    program: PathBuf,
    keeper: PathBuf,
    pub(super) records: Records,
    busy: Busy,
    /// The processes by their mount points; `None` once the service stops.
    processes: Mutex<Option<BTreeMap<PathBuf, Arc<MountProcess>>>>,
}

impl Mounts {
    pub(super) fn new(owner: Owner, program: PathBuf, keeper: PathBuf, records: Records) -> Self {
        Self {
            owner,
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

    /// Returns whether a volume is mounted at `point` without a reservation. It stays like that until it is unstaged.
    pub(super) fn is_unreserved(&self, point: &Path) -> Result<bool, Status> {
        let is_unreserved = |staged: Staged| staged.reservation.is_none();
        Ok(binds::mounted_at(point)?.is_some() && self.records.load(point)?.is_some_and(is_unreserved))
    }

    pub(super) async fn stage(&self, mut staged: Staged, key: &str) -> Result<(), Status> {
        let point = &staged.mount_point;
        let _turn = self.turn(point)?;
        if binds::mounted_at(point)?.is_none() {
            std::fs::create_dir_all(point).map_err(cannot("create", point))?;
        } else if let Some(old) = self.records.load(point)? {
            if (&old.directory, &old.options) != (&staged.directory, &staged.options) {
                let message = format!(
                    "{} is already mounted with another directory or other options",
                    point.display()
                );
                return Err(Code::AlreadyExists.because(message));
            }
            // A fenced mount must never get the new key, because its programs would continue from an outdated state.
            // A mount without a reservation must not get one either, because it would look fenced if another node has it.
            if old.reservation != staged.reservation {
                let message = "the volume's key or access mode has changed since this node mounted it";
                return Err(Code::FailedPrecondition.because(format!("{message}; {REMOUNT_ADVICE}")));
            }
            staged.only_reads = old.only_reads;
        }
        self.records.store(&staged, key)?;
        let started = self.start(&staged).await;
        // The kubelet does not unstage a volume after every failure.
        if started.is_err() && binds::mounted_at(point)?.is_none() {
            self.forget(point, self.reservation(&staged).await?).await?;
        }
        started
    }

    async fn start(&self, staged: &Staged) -> Result<(), Status> {
        if !staged.only_reads
            && let Some(reservation) = self.reservation(staged).await?
        {
            reservation.take(&self.owner).await?;
        }
        self.process(staged, Duration::ZERO)?.serving().await
    }

    /// Reserves a volume that this node has only read so far.
    pub(super) async fn become_writer(&self, mut staged: Staged) -> Result<(), Status> {
        let _turn = self.turn(&staged.mount_point)?;
        staged.only_reads = false;
        self.start(&staged).await?;
        self.records.update(&staged)
    }

    /// Returns the reservation that `staged` needs, as seen with the key that it was staged with.
    async fn reservation(&self, staged: &Staged) -> Result<Option<Reservation>, Status> {
        let Some(id) = staged.reservation.clone() else {
            return Ok(None);
        };
        let key_file = Some(self.records.key_file(&staged.mount_point));
        let config = Config::with_settings(Settings {
            key_file,
            ..Settings::default()
        })?;
        let (client, directory) = (Client::connect_lazily(config).await?, FsPath::parse(&staged.directory)?);
        Ok(Some(Reservation { client, directory, id }))
    }

    async fn has_lost(&self, reservation: Option<&Reservation>, only_reads: bool) -> Result<bool, Status> {
        match reservation {
            Some(reservation) if only_reads => {
                Ok(reservation.read().await.is_err_and(|status| status.is_out_of_reach()))
            }
            Some(reservation) => Ok(!reservation.is_held_by(&self.owner).await?),
            None => Ok(false),
        }
    }

    /// Returns the volume that is staged at `point`, once a process serves it.
    pub(super) async fn staged(&self, point: &Path) -> Result<Staged, Status> {
        let missing = || Code::FailedPrecondition.because(format!("no volume is staged at {}", point.display()));
        let staged = self.records.load(point)?.ok_or_else(missing)?;
        let reservation = self.reservation(&staged).await?;
        if self.has_lost(reservation.as_ref(), staged.only_reads).await? {
            return Err(Code::FailedPrecondition.because(format!("this node has lost the volume; {REMOUNT_ADVICE}")));
        }
        self.process(&staged, Duration::ZERO)?.serving().await?;
        // Otherwise the pod would write to the node's own disk.
        binds::mounted_at(point)?.map(|_| staged).ok_or_else(missing)
    }

    pub(super) async fn unstage(&self, point: &Path) -> Result<(), Status> {
        let _turn = self.turn(point)?;
        // An unreadable record must not keep the volume mounted.
        let (reservation, only_reads) = match self.records.load(point) {
            Ok(Some(staged)) => (self.reservation(&staged).await?, staged.only_reads),
            Ok(None) | Err(_) => (None, false),
        };
        let is_fenced = self.has_lost(reservation.as_ref(), only_reads).await?;
        match self.last_process(point) {
            // Unlike a plain unmount, this fails if changes have not been stored yet.
            Some(process) if process.is_serving() && !is_fenced => {
                let output = Command::new(&self.program).arg("--unmount").arg(point).output().await;
                let output = output.map_err(cannot("run", &self.program))?;
                if !output.status.success() && binds::mounted_at(point)?.is_some() {
                    return Err(Code::Unavailable.because(String::from_utf8_lossy(&output.stderr)));
                }
                // A copy of the mount in another namespace would keep the process serving.
                if reservation.is_some() {
                    process.end(Signal::TERM).await;
                }
            }
            Some(process) => process.end(Signal::KILL).await,
            None => {}
        }
        let owned = point.to_owned();
        let unmounted = tokio::task::spawn_blocking(move || binds::unmount(&owned)).await;
        unmounted.map_err(|error| Code::Internal.because(error))??;
        self.forget(point, reservation).await
    }

    /// Releases a volume that is no longer mounted.
    async fn forget(&self, point: &Path, reservation: Option<Reservation>) -> Result<(), Status> {
        if let Some(reservation) = reservation {
            reservation.release(&self.owner).await?;
        }
        if let Some(all) = self.processes.lock().as_mut() {
            all.remove(point);
        }
        self.records.remove(point)
    }

    /// Returns the state of each staged mount.
    pub(super) fn survey(&self) -> Result<BTreeMap<PathBuf, Adoption>, Status> {
        let with_state = |(point, _): (PathBuf, String)| self.adoption(&point).map(|state| (point, state));
        Ok(binds::table()?.into_iter().filter_map(with_state).collect())
    }

    fn adoption(&self, point: &Path) -> Option<Adoption> {
        let record = self.records.load(point).transpose()?;
        Some(match self.last_process(point) {
            Some(process) if process.is_serving() => Adoption::Served,
            Some(process) if process.is_waiting() => Adoption::Waiting,
            Some(process) if !process.has_ended() => Adoption::Starting,
            Some(process) if process.was_refused() => Adoption::Broken,
            _ if record.is_err() => Adoption::Broken,
            Some(process) if process.was_incompatible() => Adoption::Incompatible,
            _ => Adoption::Stopped,
        })
    }

    /// Starts a process for the mount at `point`, unless a call is changing that mount. The new process takes over from a
    /// predecessor, whether that is running, has stopped or has crashed.
    pub(super) fn resume(&self, point: &Path) -> Result<(), Status> {
        if let Ok(_turn) = self.turn(point)
            && binds::mounted_at(point)?.is_some()
            && let Some(staged) = self.records.load(point)?
        {
            self.process(&staged, RESTART_PERIOD)?;
        }
        Ok(())
    }

    /// Starts a process that holds the mount at `point` for at most `wait`, without serving it. Dropping the process kills it.
    pub(super) fn start_standby(&self, point: &Path, wait: Span) -> Result<MountProcess, Status> {
        let mut command = Command::new(&self.program);
        command.arg("--stand-by").arg(&self.keeper).arg(point);
        command.arg(format!("--wait={wait}")).kill_on_drop(true);
        MountProcess::start(&mut command, "standby".to_owned()).map_err(cannot("run", &self.program))
    }

    fn last_process(&self, point: &Path) -> Option<Arc<MountProcess>> {
        self.processes.lock().as_ref()?.get(point).cloned()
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
