//! Lets `gabion umount` wait until a mount with `--write-back` has stored its queue.
//!
//! The kernel does not wait for the process when it unmounts. A call in the mount would not do either, because it would keep a
//! mount that hangs from being unmounted. So the process listens on an abstract socket that is named after the mount.
//!
//! The command connects before it unmounts, and sends a byte afterwards. The process answers with a byte once its queue is
//! stored. It usually ends at that point, but a bind mount or a container can keep it running.

use std::convert::Infallible;
use std::io::{self, Read as _, Write as _};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::Duration;

use rustix::net::sockopt::socket_peercred;
use tokio::io::AsyncReadExt as _;

use super::entries::Entry;

/// The pause after a connection could not be accepted.
const RETRY_DELAY: Duration = Duration::from_secs(1);

fn address(entry: &Entry) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("gabion-mount-{}-{}", entry.id, entry.device))
}

/// The mount's end of the socket.
#[derive(Debug)]
pub(crate) struct Announcer {
    listener: tokio::net::UnixListener,
    owner: Option<u32>,
    /// The connection that is being served.
    waiting: Option<tokio::net::UnixStream>,
}

impl Announcer {
    pub(super) fn new(entry: &Entry) -> io::Result<Self> {
        let listener = UnixListener::bind_addr(&address(entry)?)?;
        listener.set_nonblocking(true)?;
        Ok(Self {
            listener: listener.try_into()?,
            owner: entry.owner,
            waiting: None,
        })
    }

    /// Answers while the mount runs. `store` stores the queue, and returns whether that has succeeded.
    pub(crate) async fn serve(&mut self, store: impl AsyncFn() -> bool) -> Infallible {
        loop {
            let Ok((stream, _)) = self.listener.accept().await else {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            };
            // Only these users can unmount.
            if !stream
                .peer_cred()
                .is_ok_and(|peer| peer.uid() == 0 || Some(peer.uid()) == self.owner)
            {
                continue;
            }
            let is_stored = self.waiting.insert(stream).read_u8().await.is_ok() && store().await;
            if let Some(stream) = self.waiting.take().filter(|_| is_stored) {
                confirm(stream.into_std());
            }
        }
    }

    /// Tells all who wait that everything is stored, because the mount ends.
    pub(crate) fn announce_success(self) {
        if let Some(stream) = self.waiting {
            confirm(stream.into_std());
        }
        if let Ok(listener) = self.listener.into_std() {
            listener.incoming().take_while(Result::is_ok).for_each(confirm);
        }
    }
}

fn confirm(stream: io::Result<UnixStream>) {
    // The command may have given up.
    let _ = stream.and_then(|mut stream| stream.write_all(b"\n"));
}

/// The command's end of the socket.
#[derive(Debug)]
pub(super) struct Outcome(UnixStream);

impl Outcome {
    /// Connects to the process of a mount, if it announces its outcome. Any user could have taken the name.
    pub(super) fn of(entry: &Entry) -> Option<Self> {
        let stream = UnixStream::connect_addr(&address(entry).ok()?).ok()?;
        (Some(socket_peercred(&stream).ok()?.uid.as_raw()) == entry.owner).then_some(Self(stream))
    }

    /// Waits until the process has stored everything. Fails with [`io::ErrorKind::WouldBlock`] if it is still trying after `limit`.
    pub(super) fn wait(mut self, limit: Duration) -> io::Result<()> {
        self.0.set_read_timeout(Some(limit.max(Duration::from_millis(1))))?;
        // The process may have answered and ended already.
        let _ = rustix::net::send(&self.0, b"\n", rustix::net::SendFlags::NOSIGNAL);
        self.0.read_exact(&mut [0])
    }
}
