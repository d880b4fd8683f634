//! The life of a mount: connect, mount, serve until it is unmounted or told to stop, and store what is left.

use std::fs::File;
use std::sync::Arc;

use futures_util::future::OptionFuture;
use gabion_client::ErrorCode;
use gabion_client::terminal::{Failure, text};
use gabion_protocol::output::note;
use gabion_protocol::{process, service};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::context::Context;
use crate::filesystem::Filesystem;
use crate::mount_table::{self, Claim, Options};
use crate::program::args::Arguments;
use crate::program::background;
use crate::session;

/// The variable by which the systemd unit says that `SIGINT` announces a restart. The mount then stores its buffers and
/// ends without unmounting, so that the local directory stays hidden until its successor has mounted.
const RESTART_ON_SIGINT: &str = "GABION_MOUNT_RESTART_ON_SIGINT";

/// Mounts, and returns when the mount has ended. Fails if it cannot begin, or buffered writes are lost at its end.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    process::abort_on_panic();
    process::raise_file_limit();
    let directory = arguments.directory()?;
    let mountpoint = mount_table::check(arguments.mountpoint())?;
    let log = arguments.log.as_ref().map(|path| {
        let opened = File::options().append(true).create(true).open(path);
        opened.map_err(|error| Failure::local("open", path.display(), &error))
    });
    let log = log.transpose()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(process::byte_threads())
        .enable_all()
        .build()
        .map_err(|error| Failure::local("start", "the async runtime", &error))?;
    let context = Arc::new(runtime.block_on(Context::connect(arguments, &directory))?);
    let filesystem = Arc::new(Filesystem::new(Arc::clone(&context)));
    runtime.spawn(Arc::clone(&filesystem).sweep());
    runtime.spawn(Arc::clone(&filesystem).refresh_memory_maps());
    runtime.spawn(Arc::clone(&filesystem).follow_notices(arguments.cache.0));
    if let Some(write_back) = context.write_back.clone() {
        // The leader sends no notices about what the mount has learnt from a delegation.
        let filesystem = Arc::clone(&filesystem);
        runtime.spawn(async move { write_back.send(&|| filesystem.assume_all_changed()).await });
    }

    let listen = |kind| {
        let _entered = runtime.enter();
        signal(kind).map_err(|error| Failure::local("listen for", "signals", &error))
    };
    let mut claim = Claim::new(&mountpoint)?;
    // From here on, a signal no longer kills the process, so it leaves no dead mount behind.
    let (mut terminate, mut interrupt) = (listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?);
    let device = claim.replace_dead(&Options {
        directory: directory.as_str(),
        is_read_only: context.is_read_only,
        allow_other: arguments.allow_other,
        flags: &arguments.flags,
    })?;
    let mounted = session::mount(&filesystem, arguments, &mountpoint, device, runtime.handle());
    let (serve, device) = mounted.map_err(|error| {
        Failure::code(
            ErrorCode::LocalFile,
            format!("cannot mount at {}: {}", mountpoint.display(), error.to_string().trim()),
            "mounting requires /dev/fuse; users other than root also need the fuse3 package and must own the mount \
             point",
        )
    })?;
    let mount = claim.into_mount(device);
    mount.widen_read_ahead();
    let mut announcer = context.write_back.as_ref().and_then(|_| {
        let _entered = runtime.enter();
        mount.announcer()
    });
    if !arguments.quiet {
        let (shown, how) = (
            mountpoint.display(),
            if context.is_read_only { ", read-only" } else { "" },
        );
        note(format_args!(
            "mounted {} at {shown}{how}",
            text::printable(directory.as_str())
        ));
        if mount.hides_files {
            note(format_args!(
                "warning: the local directory {shown} is not empty; its files are hidden until you unmount"
            ));
        }
    }
    background::detach(log).map_err(|error| Failure::local("leave", "the terminal", &error))?;
    process::init_logging();

    let unmounted = CancellationToken::new();
    let serving = async {
        let at_end = unmounted.clone().drop_guard();
        let served = tokio::task::spawn_blocking(move || {
            let _at_end = at_end;
            serve()
        });
        service::notify_ready();
        let (served, is_restart) = tokio::select! {
            served = served => (served.unwrap_or_else(|error| Err(error.into())), false),
            _ = terminate.recv() => (Ok(()), false),
            _ = interrupt.recv() => (Ok(()), std::env::var_os(RESTART_ON_SIGINT).is_some()),
        };
        let stopped_again = async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        };
        // The mount stays until all is stored, or programs would write into the local directory below it meanwhile.
        (served, is_restart, filesystem.finish(stopped_again).await)
    };
    let ended = runtime.block_on(async {
        let announcing = announcer
            .as_mut()
            .zip(context.write_back.as_ref())
            .map(|(announcer, write_back)| announcer.serve(async || write_back.sync_patiently().await, &unmounted));
        let (served, is_restart, stored) = tokio::select! {
            Some(never) = OptionFuture::from(announcing) => match never {},
            ended = serving => ended,
        };
        // A failure leaves a dead mount, as a crash does: a supervisor restarts the mount after both.
        stored.map_err(|errno| Failure::local("store", "the remaining buffered writes", &errno.into()))?;
        if let Some(announcer) = announcer {
            announcer.announce_success();
        }
        served.map_err(|error| Failure::local("serve", mountpoint.display(), &error))?;
        if is_restart { Ok(()) } else { mount.unmount() }
    });
    // The session lasts as long as any program has a file open.
    runtime.shutdown_background();
    ended
}
