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

use gabion_protocol::mounts::Mount;
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use tokio::io::AsyncReadExt as _;
use tokio_util::sync::CancellationToken;

/// The pause after the name was still taken, or a connection could not be accepted.
const RETRY_DELAY: Duration = Duration::from_secs(1);

fn address(entry: &Mount) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("gabion-mount-{}-{}", entry.id, entry.device))
}

/// The mount's end of the socket.
#[derive(Debug)]
pub(crate) struct Announcer {
    entry: Mount,
    listener: Option<tokio::net::UnixListener>,
    /// The connections that have not been answered.
    waiting: Vec<tokio::net::UnixStream>,
}

fn listen(entry: &Mount) -> io::Result<tokio::net::UnixListener> {
    let listener = UnixListener::bind_addr(&address(entry)?)?;
    listener.set_nonblocking(true)?;
    listener.try_into()
}

impl Announcer {
    pub(super) fn new(entry: &Mount) -> Self {
        Self {
            entry: entry.clone(),
            listener: listen(entry).ok(),
            waiting: Vec::new(),
        }
    }

    /// Answers until the mount is `unmounted`. `store` stores the queue, and returns whether that has succeeded.
    pub(crate) async fn serve(&mut self, store: impl AsyncFn() -> bool, unmounted: &CancellationToken) -> Infallible {
        let answering = async {
            loop {
                if let Err(error) = self.answer_next(&store).await {
                    tracing::warn!(%error, "`gabion umount` cannot wait for the queued changes at the moment");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        };
        unmounted.run_until_cancelled(answering).await;
        // The kernel gives the numbers in the socket's name to the next mount, while this process may still be storing.
        self.stop_listening();
        std::future::pending().await
    }

    async fn answer_next(&mut self, store: impl AsyncFn() -> bool) -> io::Result<()> {
        let listener = self.listener.take().map_or_else(|| listen(&self.entry), Ok)?;
        let (stream, _) = self.listener.insert(listener).accept().await?;
        // Only these users can unmount.
        if [Some(0), self.entry.owner].contains(&Some(stream.peer_cred()?.uid())) {
            self.waiting = vec![stream];
            let is_stored = self.waiting[0].read_u8().await.is_ok() && store().await;
            self.waiting.drain(..).filter(|_| is_stored).for_each(confirm);
        }
        Ok(())
    }

    fn stop_listening(&mut self) {
        let Some(Ok(listener)) = self.listener.take().map(tokio::net::UnixListener::into_std) else {
            return;
        };
        let register = |stream: UnixStream| stream.set_nonblocking(true).and_then(|()| stream.try_into()).ok();
        self.waiting
            .extend(listener.incoming().map_while(Result::ok).filter_map(register));
    }

    /// Tells all who wait that everything is stored, because the mount ends.
    pub(crate) fn announce_success(mut self) {
        self.stop_listening();
        self.waiting.into_iter().for_each(confirm);
    }
}

fn confirm(stream: tokio::net::UnixStream) {
    // The command may have given up.
    let _ = stream.into_std().and_then(|mut stream| stream.write_all(b"\n"));
}

/// The command's end of the socket.
#[derive(Debug)]
pub(super) struct Outcome(UnixStream);

impl Outcome {
    /// Connects to the process of a mount, if it announces its outcome. Any user could have taken the name.
    pub(super) fn of(entry: &Mount) -> Option<Self> {
        let stream = UnixStream::connect_addr(&address(entry).ok()?).ok()?;
        (Some(getsockopt(&stream, PeerCredentials).ok()?.uid()) == entry.owner).then_some(Self(stream))
    }

    /// Waits until the process has stored everything. Fails with [`io::ErrorKind::WouldBlock`] if it is still trying after `limit`.
    pub(super) fn wait(mut self, limit: Duration) -> io::Result<()> {
        self.0.set_read_timeout(Some(limit.max(Duration::from_millis(1))))?;
        // The process may have answered and ended already.
        let _ = rustix::net::send(&self.0, b"\n", rustix::net::SendFlags::NOSIGNAL);
        self.0.read_exact(&mut [0])
    }
}
