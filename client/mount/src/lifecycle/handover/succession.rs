//! Takes a connection over from the keeper, or gives it a new one.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use gabion_client::ErrorCode;
use gabion_client::terminal::Failure;
use gabion_protocol::locks::LockScope;
use gabion_protocol::output::note;
use tokio::runtime::Runtime;

use super::parking::Parking;
use crate::filesystem::Filesystem;
use crate::kernel::session::Session;
use crate::lifecycle::journal::format::{Origin, Saved};
use crate::lifecycle::keeper::{Channel, Kept, Link};
use crate::lifecycle::{journal, mount_table};
use crate::options::MountOptions;

/// The dealings of a starting mount with its keeper.
#[derive(Debug)]
pub(crate) struct Succession {
    socket: PathBuf,
    /// `None` if the keeper is not running.
    channel: Option<Channel>,
    /// The options as they were given.
    options: MountOptions,
    /// The device number of the mount that is there already.
    existing: Option<String>,
}

/// What a predecessor has left.
#[derive(Debug)]
pub(crate) struct Inheritance {
    /// The device number.
    pub(crate) mount: String,
    pub(crate) origin: Origin,
    pub(crate) kept: Kept,
    saved: Saved,
}

impl Succession {
    /// Connects to the keeper at `socket`, if it is running.
    pub(crate) fn new(socket: &Path, options: &MountOptions) -> Result<Self, Failure> {
        let cannot = |error| Failure::local("connect to the keeper at", socket.display(), &error);
        let socket = std::path::absolute(socket).map_err(cannot)?;
        let channel = Channel::connect_if_running(&socket).map_err(cannot)?;
        if channel.is_none() {
            let shown = socket.display();
            note(format_args!(
                "warning: no keeper is running; open files will not survive a restart until you run `gabion mount --keep {shown}`"
            ));
        }
        Ok(Self {
            socket,
            channel,
            options: options.clone(),
            existing: mount_table::device_number(&options.mountpoint),
        })
    }

    /// Returns the origin of the existing mount, if this process can resume it. Otherwise this ends that mount, or fails if a process
    /// still serves it.
    pub(crate) fn origin(&self) -> Result<Option<Origin>, Failure> {
        let (Some(channel), Some(mount)) = (&self.channel, &self.existing) else {
            return Ok(None);
        };
        let found = channel.inspect(mount, self.options.config.wait);
        let Some((journal, is_served)) = found.map_err(|error| self.failure(&error))? else {
            return Ok(None);
        };
        let obstacle = match journal::origin(&journal) {
            Err(error) => format!("its journal cannot be read: {error}"),
            Ok(origin) if origin.cluster != self.options.config.key.cluster => "it shows another cluster".to_owned(),
            Ok(origin) if origin.fixed_options == self.options.fixed(origin.negotiated.has_acls()) => {
                return Ok(Some(origin));
            }
            Ok(origin) => format!(
                "it was mounted with {:?}, not {:?}",
                origin.fixed_options,
                self.options.fixed(origin.negotiated.has_acls())
            ),
        };
        if is_served {
            let shown = self.options.mountpoint.display();
            return Err(Failure::code(
                ErrorCode::Exists,
                format!("cannot take over the mount at {shown}: {obstacle}"),
                format!("unmount it first with `gabion umount {shown}`"),
            ));
        }
        self.end_mount(&obstacle).map(|()| None)
    }

    /// Stops the predecessor and ends its mount, which cannot be resumed because of `obstacle`.
    pub(crate) fn end_mount(&self, obstacle: &str) -> Result<(), Failure> {
        self.wait_for_turn()?;
        self.discard(obstacle);
        Ok(())
    }

    /// Makes the predecessor stop, if it is still running. Returns `None` if the mount has ended, or cannot be resumed.
    pub(crate) fn claim(&self, origin: Origin) -> Result<Option<Inheritance>, Failure> {
        let Some((kept, mount)) = self.wait_for_turn()?.zip(self.existing.clone()) else {
            return Ok(None);
        };
        if journal::origin(&kept.journal).is_ok_and(|current| current != origin) {
            return Err(self.failure(&io::Error::other("another mount has replaced it")));
        }
        match journal::read(&kept.journal) {
            // Whatever the mount showed from now on could contradict what programs have seen.
            Ok(saved) if saved.has_queue => self.discard("its write-back queue was lost"),
            Ok(saved) => {
                return Ok(Some(Inheritance {
                    mount,
                    origin,
                    kept,
                    saved,
                }));
            }
            Err(error) => self.discard(&format!("its journal cannot be read: {error}")),
        }
        Ok(None)
    }

    fn wait_for_turn(&self) -> Result<Option<Kept>, Failure> {
        let (Some(channel), Some(mount)) = (&self.channel, &self.existing) else {
            return Ok(None);
        };
        let explain = || {
            note(format_args!(
                "waiting for the running mount to store its writes; if it hangs, `kill -9` ends the wait and loses those writes"
            ));
        };
        channel
            .claim(mount, self.options.config.wait, explain)
            .map_err(|error| self.failure(&error))
    }

    fn discard(&self, why: &str) {
        note(format_args!(
            "warning: replacing the previous mount, because {why}; restart the programs that used it"
        ));
        if let (Some(channel), Some(mount)) = (&self.channel, &self.existing) {
            channel.discard();
            // Once the keeper has answered or ended, it has closed the device.
            drop(channel.inspect(mount, self.options.config.wait));
        }
    }

    fn failure(&self, error: &io::Error) -> Failure {
        let shown = self.options.mountpoint.display();
        match error.kind() {
            io::ErrorKind::WouldBlock => Failure::code(
                ErrorCode::Timeout,
                format!("cannot take over the mount at {shown}: it was not handed over in time"),
                "check the logs of the running mount and of the keeper, and try again",
            ),
            _ => Failure::local("take over the mount at", shown, error),
        }
    }

    /// Begins the journal of a `session` that has not served anything yet, and registers it as `mount`. Returns `None` if it cannot be
    /// resumed.
    pub(crate) fn complete(
        self,
        (filesystem, runtime): (&Arc<Filesystem>, &Runtime),
        (session, mount): (&mut Session, String),
        inheritance: Option<Inheritance>,
    ) -> io::Result<Option<Parking>> {
        let Some(descriptor) = session.descriptor.take() else {
            note(format_args!(
                "warning: open files will not survive a restart, because that needs Linux 6.9 or later"
            ));
            return Ok(None);
        };
        let kept = match inheritance {
            Some(inheritance) => runtime.block_on(inheritance.restore(filesystem, session))?,
            None => self.begin(filesystem, session)?,
        };
        Ok(Some(Parking {
            filesystem: Arc::clone(filesystem),
            gate: Arc::clone(&session.gate),
            descriptor,
            link: Link::start(self.socket, self.channel, mount, kept)?,
        }))
    }

    fn begin(&self, filesystem: &Filesystem, session: &Session) -> io::Result<Kept> {
        let context = &filesystem.context;
        let journal = journal::create(&Origin {
            cluster: self.options.config.key.cluster,
            fixed_options: self.options.fixed(session.gate.negotiated().has_acls()),
            root: context.nodes.root().into(),
            client_number: context.client.number(),
            has_cluster_locks: context.locks.scope == LockScope::Cluster,
            negotiated: session.gate.negotiated(),
        })?;
        context.journal.attach(&journal, Saved::default())?;
        let device = session.device.try_clone()?;
        Ok(Kept { device, journal })
    }
}

impl Inheritance {
    async fn restore(self, filesystem: &Filesystem, session: &Session) -> io::Result<Kept> {
        let (mut saved, context) = (self.saved, &filesystem.context);
        let parked = saved.parked.take();
        if parked.is_none() {
            note(format_args!(
                "warning: the previous mount process has crashed; files that were locked or had buffered writes report errors"
            ));
            for (handle, users) in &saved.lockers {
                let name = saved.handles.get(handle).map_or("", |handle| &handle.file.entry.name);
                let effect = match users.is_empty() {
                    true => "its user cannot change that file".to_owned(),
                    false => format!("the uids {users:?} can change nothing"),
                };
                note(format_args!(
                    "warning: the lock on {name:?} is lost; {effect} until it is closed"
                ));
            }
            saved.last_doubtful_change = saved.last_change;
        }
        session.gate.doubt_changes_up_to(saved.last_doubtful_change);
        // From here on, an end of this process counts as a crash.
        context.journal.attach(&self.kept.journal, saved.clone())?;
        if let Some(orphan) = filesystem.resume(saved, parked)? {
            context.locks.close_orphan(orphan).await;
        }
        Ok(self.kept)
    }
}
