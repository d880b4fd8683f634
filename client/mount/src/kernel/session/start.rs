//! Starts a session, on a new connection to the kernel or on that of a predecessor.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;

use fuser::{Config, InitFlags, MountOption, SessionACL};
use gabion_protocol::mounts::SOURCE_PREFIX;
use tokio::runtime::Handle;

use super::dispatch::{Dispatcher, IN_PLACE_MAX};
use super::gate::Gate;
use crate::filesystem::Filesystem;
use crate::kernel::device::{self, Descriptor};
use crate::lifecycle::journal::format::Negotiated;
use crate::options::{KernelFlag, MountOptions};

pub(crate) struct Session {
    /// Serves requests until the connection ends. If `fuser` has mounted, dropping this unmounts the path, so call it without delay.
    pub(crate) run: Box<dyn FnOnce() -> io::Result<()> + Send>,
    /// A duplicate of the FUSE device.
    pub(crate) device: OwnedFd,
    pub(crate) gate: Arc<Gate>,
    /// `None` unless the connection can outlast the session.
    pub(crate) descriptor: Option<Descriptor>,
}

impl Session {
    /// Mounts, unless `device` is the FUSE device of a mount that has just been created.
    pub(crate) fn mount(
        (filesystem, runtime): (&Arc<Filesystem>, &Handle),
        options: &MountOptions,
        device: Option<OwnedFd>,
        has_keeper: bool,
    ) -> io::Result<Self> {
        let (dispatcher, config) = (Dispatcher::new(filesystem, options, runtime), config(options));
        let gate = Arc::clone(&dispatcher.gate);
        let session = match device {
            Some(device) => fuser::Session::from_fd(dispatcher, device, config.acl, config)?,
            None => fuser::Session::new(dispatcher, &options.mountpoint, &config)?,
        };
        let (device, negotiated) = (session.as_fd().try_clone_to_owned()?, gate.negotiated());
        if has_keeper && InitFlags::from_bits_retain(negotiated.capabilities).contains(InitFlags::FUSE_HAS_RESEND) {
            // This session would unmount when it ends.
            let resumed = Self::resume((filesystem, runtime), options, device, negotiated)?;
            std::mem::forget(session);
            return Ok(resumed);
        }
        filesystem.context.kernel.connect(session.notifier());
        Ok(Self {
            run: Box::new(move || session.run()),
            device,
            gate,
            descriptor: None,
        })
    }

    /// Continues the connection of `device`.
    pub(crate) fn resume(
        (filesystem, runtime): (&Arc<Filesystem>, &Handle),
        options: &MountOptions,
        device: OwnedFd,
        negotiated: Negotiated,
    ) -> io::Result<Self> {
        let dispatcher = Dispatcher::new(filesystem, options, runtime);
        let gate = Arc::clone(&dispatcher.gate);
        let (session, descriptor) = device::resume(dispatcher, &device, negotiated, config(options))?;
        filesystem.context.kernel.connect(session.notifier());
        Ok(Self {
            run: Box::new(move || session.run()),
            device,
            gate,
            descriptor: Some(descriptor),
        })
    }
}

fn config(options: &MountOptions) -> Config {
    let mut config = Config::default();
    config.mount_options = vec![
        MountOption::FSName(format!("{SOURCE_PREFIX}{}", options.directory)),
        MountOption::Subtype("gabion".to_owned()),
        MountOption::DefaultPermissions,
        MountOption::NoAtime,
        if options.read_only {
            MountOption::RO
        } else {
            MountOption::RW
        },
    ];
    config.mount_options.extend(options.flags.iter().map(|flag| match flag {
        KernelFlag::Noexec => MountOption::NoExec,
        KernelFlag::Suid => MountOption::Suid,
        KernelFlag::Sync => MountOption::Sync,
    }));
    config.acl = if options.allow_other {
        SessionACL::All
    } else {
        SessionACL::Owner
    };
    config.n_threads = Some(gabion_protocol::process::byte_threads().min(4) + IN_PLACE_MAX);
    config
}
