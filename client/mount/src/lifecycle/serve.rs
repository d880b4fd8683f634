//! The life of a mount: connect, mount, serve until it is unmounted or stopped, and store what is left.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::{fmt, io};

use futures_util::future::OptionFuture;
use futures_util::{Stream, StreamExt as _, stream};
use gabion_client::ErrorCode;
use gabion_client::terminal::Failure;
use gabion_protocol::config::Size;
use gabion_protocol::process;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::context::Context;
use crate::filesystem::Filesystem;
use crate::kernel::session::Session;
use crate::lifecycle::handover::{Inheritance, Parking, Succession};
use crate::lifecycle::journal::format::{Origin, SavedPlace};
use crate::lifecycle::keeper::Link;
use crate::lifecycle::mount_table::{self, AbortSwitch, Announcer, Claim, OwnMount};
use crate::lifecycle::nfs_delegations;
use crate::lifecycle::watcher::Watcher;
use crate::options::{MEMORY_BYTES_MIN, MountOptions};

/// Mounts a directory of the cluster, in place of a dead mount if there is one. Programs that use the mount wait until you call
/// [`Mount::serve`].
///
/// A mount has an async runtime of its own. Both functions block, so do not call them from an async task.
///
/// The program `gabion-mount` should be in `PATH`. It runs as a small child process, which ends the mount if this process is killed.
/// Without it, programs that use the mount may then hang until you mount or unmount again.
///
/// # Errors
/// If the cluster cannot be reached, the directory does not exist, Gabion is already mounted there, or the kernel refuses.
pub fn mount(options: MountOptions) -> Result<Mount, Failure> {
    let mut mount = Connected::new(options, None)?.mount()?;
    let (session, switch) = (mount.session, mount.switch.clone());
    mount.session = Box::new(move || {
        let watcher = Watcher::start("gabion-mount", switch.as_deref());
        let ended = session();
        if let Some(watcher) = watcher {
            watcher.stop();
        }
        ended
    });
    Ok(mount)
}

/// Serves the FUSE connection of `device` until `stop` is cancelled, and then stores the buffered writes. It ignores the mount point.
///
/// This is for the simulation, which plays the kernel's part. It is not part of the stable interface.
#[doc(hidden)]
pub fn serve_device(options: MountOptions, device: OwnedFd, stop: &CancellationToken) -> Result<(), Failure> {
    let Connected {
        options,
        filesystem,
        runtime,
        ..
    } = Connected::start(options, None)?;
    let session = Session::mount((&filesystem, runtime.handle()), &options, Some(device), false)
        .map_err(|error| Failure::local("serve", "the FUSE device", &error))?;
    runtime.spawn_blocking(session.run);
    runtime.block_on(stop.cancelled());
    let stored = runtime.block_on(filesystem.finish(std::future::pending()));
    runtime.shutdown_background();
    stored.map_err(|errno| Failure::local("store", "the remaining buffered writes", &errno.into()))
}

/// A request to end a mount. The mount stores its buffered writes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// Unmounts.
    Unmount,
    /// Leaves a dead mount behind when the process exits. It hides the local directory until the next mount replaces it.
    Restart,
}

/// A file system that is connected to its cluster, and not mounted yet.
pub(crate) struct Connected {
    options: MountOptions,
    filesystem: Arc<Filesystem>,
    succession: Option<Succession>,
    inheritance: Option<Inheritance>,
    pub(crate) runtime: Runtime,
}

impl Connected {
    /// Connects. If the keeper at the socket `keeper` has a mount at the same place, this then stops the process that serves it.
    pub(crate) fn new(options: MountOptions, keeper: Option<&Path>) -> Result<Self, Failure> {
        let Some(socket) = keeper else {
            return Self::connect(options, None);
        };
        let succession = Succession::new(socket, &options)?;
        let mut heir = None;
        if let Some(origin) = succession.origin()? {
            // Whatever can fail or take long comes first, while the predecessor still serves.
            let mut connected = Self::connect(options.clone(), Some(&origin))?;
            if SavedPlace::from(connected.filesystem.context.nodes.root()) == origin.root {
                connected.inheritance = succession.claim(origin)?;
            } else {
                succession.end_mount("its directory was removed, and another one has taken that path")?;
            }
            heir = connected.inheritance.is_some().then_some(connected);
        }
        let mut connected = heir.map_or_else(|| Self::connect(options, None), Ok)?;
        connected.succession = Some(succession);
        Ok(connected)
    }

    pub(crate) fn is_successor(&self) -> bool {
        self.inheritance.is_some()
    }

    fn connect(mut options: MountOptions, origin: Option<&Origin>) -> Result<Self, Failure> {
        if options.memory_bytes < MEMORY_BYTES_MIN {
            let help = format!("allow it at least {}", Size(MEMORY_BYTES_MIN));
            return Err(Failure::usage("cannot mount: the memory limit is too low", help));
        }
        options.mountpoint = match origin {
            Some(_) => mount_table::resolve(&options.mountpoint)
                .map_err(|error| Failure::local("mount at", options.mountpoint.display(), &error))?,
            None => mount_table::check(&options.mountpoint)?,
        };
        Self::start(options, origin)
    }

    /// Connects to the cluster, and starts the background tasks.
    fn start(mut options: MountOptions, origin: Option<&Origin>) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(process::byte_threads())
            .enable_all()
            .build()
            .map_err(|error| Failure::local("start", "the async runtime", &error))?;
        let filesystem = Arc::new(Filesystem::new(Arc::new(
            runtime.block_on(Context::connect(&options, origin))?,
        )));
        options.read_only = filesystem.context.is_read_only;
        // A successor must not touch the path, which may lead through the mount that it is about to serve.
        if let Some(cache) = filesystem.context.client.disk_cache().filter(|_| origin.is_none())
            && let Err(error) = runtime.block_on(cache.check())
        {
            gabion_protocol::output::note(format_args!("warning: {error}"));
        }
        runtime.spawn(Arc::clone(&filesystem).sweep());
        runtime.spawn(Arc::clone(&filesystem).refresh_memory_maps());
        runtime.block_on(filesystem.context.channel.subscribe());
        runtime.spawn(Arc::clone(&filesystem).run_channel());
        if let Some(write_back) = filesystem.context.write_back.clone() {
            // The leader sends no notices about what the mount has learnt from a delegation.
            let filesystem = Arc::clone(&filesystem);
            runtime.spawn(async move { write_back.send(&|| filesystem.assume_all_changed()).await });
        }
        Ok(Self {
            options,
            filesystem,
            succession: None,
            inheritance: None,
            runtime,
        })
    }

    /// Resumes the inherited connection, or else mounts.
    fn start_session(&self) -> Result<(Session, OwnMount), Failure> {
        let (options, server) = (&self.options, (&self.filesystem, self.runtime.handle()));
        let cannot = |error| Failure::local("serve", options.mountpoint.display(), &error);
        if let Some(Inheritance {
            mount, origin, kept, ..
        }) = &self.inheritance
        {
            let device = || kept.device.try_clone().map_err(cannot);
            let session = Session::resume(server, options, device()?, origin.negotiated).map_err(cannot)?;
            return Ok((session, OwnMount::inherit(&options.mountpoint, mount, device()?)));
        }
        let mut claim = Claim::new(&options.mountpoint)?;
        let device = claim.replace_dead(options)?;
        let mounted = Session::mount(server, options, device, self.succession.is_some());
        let session = mounted.map_err(|error| {
            let shown = options.mountpoint.display();
            Failure::code(
                ErrorCode::LocalFile,
                format!("cannot mount at {shown}: {}", error.to_string().trim()),
                "mounting requires /dev/fuse; users other than root also need the fuse3 package and must own the \
                 mount point",
            )
        })?;
        let own = claim.into_mount(session.device.try_clone().map_err(cannot)?);
        own.widen_read_ahead();
        Ok((session, own))
    }

    pub(crate) fn mount(self) -> Result<Mount, Failure> {
        let (mut session, own) = self.start_session()?;
        let client = self.filesystem.context.client.clone();
        self.runtime.spawn(client.report_clock_periodically());
        let number = self.inheritance.as_ref().map(|inherited| inherited.mount.clone());
        let number = number.or_else(|| own.device_number());
        let switch = number.as_deref().and_then(|number| AbortSwitch::open(number).ok());
        if let Some(number) = &number {
            self.filesystem.context.nested_mounts.attach(number);
            self.runtime.spawn(nfs_delegations::report(number.clone()));
        }
        let parking = match self.succession.zip(number) {
            Some((succession, number)) => succession
                .complete(
                    (&self.filesystem, &self.runtime),
                    (&mut session, number),
                    self.inheritance,
                )
                .map_err(|error| Failure::local("write", "the journal of the mount", &error))?,
            None => None,
        };
        let announcer = self.filesystem.context.write_back.as_ref().and_then(|_| {
            let _entered = self.runtime.enter();
            own.announcer()
        });
        Ok(Mount {
            session: session.run,
            parking,
            own,
            switch: switch.map(Arc::new),
            announcer,
            path: self.options.mountpoint,
            filesystem: self.filesystem,
            runtime: self.runtime,
        })
    }
}

/// A mounted directory, as [`mount`] returns it.
#[must_use = "programs that use the mount wait until it is served"]
pub struct Mount {
    /// Answers the kernel's requests until the connection ends.
    session: Box<dyn FnOnce() -> io::Result<()> + Send>,
    /// `None` without a keeper.
    parking: Option<Parking>,
    own: OwnMount,
    /// By this open file, other processes recognise the one that serves the mount.
    pub(crate) switch: Option<Arc<AbortSwitch>>,
    announcer: Option<Announcer>,
    path: PathBuf,
    filesystem: Arc<Filesystem>,
    runtime: Runtime,
}

impl fmt::Debug for Mount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mount")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl Mount {
    pub(crate) fn keeper_link(&self) -> Option<Arc<Link>> {
        self.parking.as_ref().map(|parking| Arc::clone(&parking.link))
    }

    /// Returns the absolute path of the mount point.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the mount refuses changes. A mount of a snapshot always does.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.filesystem.context.is_read_only
    }

    /// Returns whether the local directory has entries, which the mount hides.
    #[must_use]
    pub fn hides_files(&self) -> bool {
        self.own.hides_files
    }

    /// Serves the mount until it is unmounted, or until `stops` yields a request. If the write-back queue cannot be stored at
    /// that point, the mount keeps trying until a further request makes it give up.
    ///
    /// The connection to the kernel lasts until programs have closed their files in the mount, or until this process exits.
    ///
    /// # Errors
    /// If buffered writes are lost, or the connection to the kernel fails. The mount then stays in place, as it does after a crash.
    pub fn serve(self, stops: impl Stream<Item = Stop>) -> Result<(), Failure> {
        let Self {
            session,
            parking,
            own,
            switch: _switch,
            mut announcer,
            path,
            filesystem,
            runtime,
        } = self;
        let unmounted = CancellationToken::new();
        let serving = async {
            let mut stops = pin!(stops.chain(stream::pending()));
            let at_end = unmounted.clone().drop_guard();
            let mut served = tokio::task::spawn_blocking(move || {
                let _at_end = at_end;
                session()
            });
            let (result, (stop, handing_over)) = tokio::select! {
                result = &mut served => (result.unwrap_or_else(|error| Err(error.into())), (None, None)),
                stop = next_stop(&mut stops, parking.as_ref()) => (Ok(()), stop),
            };
            let stopped_again = async {
                stops.next().await;
            };
            if let Some(parking) = handing_over {
                let parked = parking.park(served, stopped_again).await;
                if !own.is_connected() {
                    filesystem.context.locks.finish().await;
                }
                return (result, stop, parked);
            }
            // The mount stays until all is stored, or programs would write into the local directory below it meanwhile.
            let stored = filesystem.finish(stopped_again).await;
            parking.iter().for_each(Parking::abandon);
            (
                result,
                stop,
                stored.map_err(|errno| Failure::local("store", "the remaining buffered writes", &errno.into())),
            )
        };
        let ended = runtime.block_on(async {
            let announcing =
                announcer
                    .as_mut()
                    .zip(filesystem.context.write_back.as_ref())
                    .map(|(announcer, write_back)| {
                        announcer.serve(async || write_back.sync_patiently(None).await, &unmounted)
                    });
            let (served, stop, stored) = tokio::select! {
                Some(never) = OptionFuture::from(announcing) => match never {},
                ended = serving => ended,
            };
            stored?;
            if let Some(announcer) = announcer {
                announcer.announce_success();
            }
            served.map_err(|error| Failure::local("serve", path.display(), &error))?;
            match stop {
                Some(Stop::Restart) => Ok(()),
                Some(Stop::Unmount) | None => own.unmount(),
            }
        });
        match parking {
            // The process exits next. Dropping its tasks would release the removed files that the successor needs, and log a failure for
            // each request that is left to it.
            Some(parking) => std::mem::forget((parking, runtime)),
            // The session lasts as long as any program has a file open.
            None => runtime.shutdown_background(),
        }
        ended
    }
}

/// Waits for the next of `stops`, or for a successor. Also returns `parking` if the mount is ready to be handed over.
async fn next_stop<'a>(
    stops: &mut (impl Stream<Item = Stop> + Unpin),
    parking: Option<&'a Parking>,
) -> (Option<Stop>, Option<&'a Parking>) {
    let Some(parking) = parking else {
        return (stops.next().await, None);
    };
    let mut stop = tokio::select! {
        stop = stops.next() => stop,
        is_ready = parking.wanted() => return (Some(Stop::Restart), is_ready.then_some(parking)),
    };
    while stop == Some(Stop::Restart) {
        stop = tokio::select! {
            next = stops.next() => next,
            is_ready = parking.prepare() => return (stop, is_ready.then_some(parking)),
        };
    }
    (stop, None)
}
