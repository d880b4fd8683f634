//! The life of a mount: connect, mount, serve until it is unmounted or told to stop, and store what is left.

use std::fs::File;
use std::sync::Arc;

use futures_util::FutureExt as _;
use gabion_client::ErrorCode;
use gabion_client::terminal::{Failure, text};
use gabion_protocol::{process, service};

use crate::args::Arguments;
use crate::context::Context;
use crate::filesystem::Filesystem;
use crate::{background, mount_table, session};

/// Mounts, and returns when the mount has ended. Fails if it cannot begin, or buffered writes are lost at its end.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    process::abort_on_panic();
    process::raise_file_limit();
    let directory = arguments.directory()?;
    let mountpoint = mount_table::prepare(arguments.mountpoint())?;
    let log = arguments.log.as_ref().map(|path| {
        let opened = File::options().append(true).create(true).open(path);
        opened.map_err(|error| Failure::local("open", path.display(), &error))
    });
    let log = log.transpose()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(process::byte_threads())
        .enable_all()
        .build()
        .map_err(|error| Failure::local("start", "the runtime", &error))?;
    let context = Arc::new(runtime.block_on(Context::connect(arguments, &directory))?);
    let filesystem = Arc::new(Filesystem::new(Arc::clone(&context)));
    runtime.spawn(Arc::clone(&filesystem).sweep());

    // The first poll installs the handlers: from then on a signal leaves no dead mount behind.
    let mut stop = Box::pin(process::stop_requested());
    if runtime.block_on(async { (&mut stop).now_or_never() }).is_some() {
        return Err(Failure::interrupted());
    }
    let mounted = session::mount(&filesystem, arguments, &mountpoint, runtime.handle()).map_err(|error| {
        Failure::code(
            ErrorCode::LocalFile,
            format!("cannot mount at {}: {}", mountpoint.display(), error.to_string().trim()),
            "a mount needs /dev/fuse; users other than root also need the package fuse3 and a directory of their own",
        )
    })?;
    mount_table::widen_read_ahead(&mountpoint);
    if !arguments.quiet {
        let how = if context.is_read_only { ", read-only" } else { "" };
        eprintln!(
            "mounted {} at {}{how}",
            text::printable(directory.as_str()),
            mountpoint.display()
        );
    }
    background::detach(log).map_err(|error| Failure::local("leave", "the terminal", &error))?;
    process::init_logging();

    let ended = runtime.block_on(async {
        let served = tokio::task::spawn_blocking(mounted);
        service::notify_ready();
        let served = tokio::select! {
            served = served => Some(served.unwrap_or_else(|error| Err(error.into()))),
            _ = stop => None,
        };
        // The mount stays until all is stored, or programs would write into the local directory below it meanwhile.
        let stored = filesystem.finish().await;
        let unmounted = match served {
            Some(served) => served.map_err(|error| Failure::local("serve", mountpoint.display(), &error)),
            None => mount_table::unmount(&mountpoint, true),
        };
        stored.map_err(|errno| Failure::local("store", "what was written last", &errno.into()))?;
        unmounted
    });
    // The session lasts as long as any program has a file open.
    runtime.shutdown_background();
    ended
}
