//! What a restart needs from the FUSE device, and `fuser` does not offer. `docs/design/handover.md` gives the reasons.

#![allow(clippy::host_endian_bytes, reason = "FUSE uses the byte order of the machine")]

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, RawFd};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use fuser::{Config, Filesystem, Notifier, Session};
use nix::errno::Errno;
use nix::libc;
use procfs_core::FromRead as _;
use procfs_core::process::Status;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::signal::unix::{SignalKind, signal};

use crate::lifecycle::journal::format::Negotiated;

/// The bit by which the kernel marks the id of a request that it has sent before.
pub(crate) const RESENT: u64 = 1 << 63;

const FUSE_INIT: u32 = 26;
const FUSE_NOTIFY_RESEND: u32 = 7;
/// The kernel refuses a read into a buffer that is too small for the largest write, of 16 MiB, and its headers.
const REQUEST_BYTES_MAX: usize = 17 << 20;
/// The pause before the threads that are still reading get another signal.
const SIGNAL_PAUSE: Duration = Duration::from_millis(10);

/// Returns whether the connection of `device` still exists.
pub(crate) fn is_connected(device: impl AsFd) -> bool {
    // The device reports an error if and only if its connection has ended.
    let mut device = [PollFd::new(&device, PollFlags::empty())];
    rustix::io::retry_on_intr(|| poll(&mut device, Some(&Timespec::default()))) == Ok(0)
}

/// Makes the kernel queue all unanswered requests again. No process may be serving the connection.
pub(crate) fn resend(device: impl AsFd) -> io::Result<()> {
    // A `fuse_out_header`: the length, the kind of notice, and no request id.
    let notice = [16, FUSE_NOTIFY_RESEND, 0, 0].map(u32::to_ne_bytes);
    Ok(rustix::io::write(device, notice.as_flattened()).map(drop)?)
}

/// Fails every request with `ENOTCONN`, until the peer of `socket` has closed it. No process may serve the connection again.
pub(crate) fn fail_requests(device: impl AsFd, socket: impl AsFd) -> io::Result<()> {
    rustix::io::ioctl_fionbio(&device, true)?;
    let mut request = vec![0_u8; REQUEST_BYTES_MAX];
    let header = [16, -libc::ENOTCONN].map(i32::to_ne_bytes);
    loop {
        let mut sources = [
            PollFd::new(&device, PollFlags::IN),
            PollFd::new(&socket, PollFlags::empty()),
        ];
        rustix::io::retry_on_intr(|| poll(&mut sources, None))?;
        if !sources[1].revents().is_empty() {
            return Ok(());
        }
        match rustix::io::read(&device, request.as_mut_slice()) {
            // The answer repeats the id of the request. The kernel refuses it if that request needs none.
            Ok(_) => _ = rustix::io::write(&device, &[header.as_flattened(), &request[8..16]].concat()),
            Err(rustix::io::Errno::AGAIN) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
}

/// Returns a session on a connection that has been initialised before. `fuser` insists on an `INIT` request, so it gets one from a
/// socket, which is then replaced with `device`.
pub(crate) fn resume<F: Filesystem>(
    filesystem: F,
    device: impl AsFd,
    negotiated: Negotiated,
    config: Config,
) -> io::Result<(Session<F>, Descriptor)> {
    let (major, minor) = negotiated.version;
    // `fuser` never reports this flag, but ignores the upper 32 flags without it.
    let flags = negotiated.capabilities | fuser::InitFlags::FUSE_INIT_EXT.bits();
    // A `fuse_in_header` of 10 words, and a `fuse_init_in` of 16.
    let mut request = [0; 26];
    request[..2].copy_from_slice(&[26 * 4, FUSE_INIT]);
    request[10..15].copy_from_slice(&[major, minor, 0, flags as u32, (flags >> 32) as u32]);
    let (kernel, stand_in) = UnixDatagram::pair()?;
    kernel.send(request.map(u32::to_ne_bytes).as_flattened())?;
    let session = Session::from_fd(filesystem, stand_in.into(), config.acl, config)?;
    let descriptor = Descriptor {
        number: session.as_fd().as_raw_fd(),
        _owner: session.notifier(),
    };
    descriptor.redirect(device)?;
    Ok((session, descriptor))
}

/// The descriptor through which a session reads requests and writes answers.
#[derive(Debug)]
pub(crate) struct Descriptor {
    number: RawFd,
    _owner: Notifier,
}

#[expect(
    unsafe_code,
    reason = "no safe call replaces a borrowed descriptor, or signals one thread"
)]
impl Descriptor {
    fn redirect(&self, to: impl AsFd) -> io::Result<()> {
        // SAFETY: `_owner` keeps the number from being closed and reused, and `dup3` replaces its file atomically.
        Errno::result(unsafe { libc::dup3(to.as_fd().as_raw_fd(), self.number, libc::O_CLOEXEC) })?;
        Ok(())
    }

    /// Ends the session without ending the connection, and waits until it has `ended`. Later answers are discarded.
    ///
    /// Exiting would not be enough. If a thread is killed while the kernel copies a request to it, that request can fail with `EIO`.
    pub(crate) async fn disconnect(&self, ended: impl Future) -> io::Result<()> {
        // Every further read fails. A signal makes the threads that are waiting in a read begin it again.
        self.redirect(File::options().write(true).open("/dev/null")?)?;
        let (_handler, mut ended) = (signal(SignalKind::from_raw(libc::SIGURG))?, pin!(ended));
        loop {
            for thread in readers(Path::new("/proc/self"))? {
                // SAFETY: the call takes no pointers, and the signal has a handler.
                unsafe { libc::syscall(libc::SYS_tgkill, std::process::id(), thread, libc::SIGURG) };
            }
            if tokio::time::timeout(SIGNAL_PAUSE, &mut ended).await.is_ok() {
                return Ok(());
            }
        }
    }
}

/// Returns whether a mount has been killed, and reads no more requests. `process` is its directory in `/proc`.
///
/// Its files may still be open. A thread that invalidates the kernel's cache cannot die until a successor has answered the requests
/// that it waits for.
pub(crate) fn is_killed(process: impl AsFd) -> bool {
    let process = Path::new("/proc/self/fd").join(process.as_fd().as_raw_fd().to_string());
    Status::from_file(process.join("status")).is_ok_and(|status| status.state.starts_with('Z'))
        && readers(&process).is_ok_and(|readers| readers.is_empty())
}

/// Returns the ids of the threads of `process` that read requests.
fn readers(process: &Path) -> io::Result<Vec<u32>> {
    let threads = process.join("task").read_dir()?;
    let readers = threads.filter_map(|thread| {
        let status = Status::from_file(thread.ok()?.path().join("status")).ok()?;
        let id = status.nspid.and_then(|mut ids| ids.pop()).unwrap_or(status.pid);
        status.name.starts_with("fuser-").then(|| id.cast_unsigned())
    });
    Ok(readers.collect())
}
