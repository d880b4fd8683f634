//! The messages between mounts and their keeper, which may be of different releases **[format]**.
//!
//! A mount is named by its device number, such as `0:53`. Unlike its path, that is the same in all namespaces.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use gabion_protocol::messages::{decode, encode};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use rustix::io::retry_on_intr;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketAddrUnix, SocketFlags, SocketType, connect, recvmsg, sendmsg, socket_with,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// How long a successor waits before it says why.
const SILENT_WAIT_MAX: Duration = Duration::from_secs(3);
const MESSAGE_BYTES_MAX: usize = 256;
const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(3));

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks for [`Answer::Found`].
    Inspect(String),
    /// Asks for the same once no other process serves the mount. It carries the sender's directory in `/proc`.
    Claim(String),
    /// Says that the sender serves the mount. It carries the device, the journal and the sender's directory in `/proc`.
    Keep(String),
    /// Says that the mount which the sender serves must not be resumed.
    Discard,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    /// Carries the device and the journal, if the keeper has them.
    Found { is_served: bool },
    /// Confirms [`Request::Keep`]. It is sent again whenever a successor begins or ceases to wait.
    Kept { is_wanted: bool },
}

/// What a keeper holds for one mount.
#[derive(Debug)]
pub(crate) struct Kept {
    pub(crate) device: OwnedFd,
    pub(crate) journal: File,
}

impl Kept {
    pub(super) fn from_descriptors(descriptors: Vec<OwnedFd>) -> Option<Self> {
        let [device, journal] = <[OwnedFd; 2]>::try_from(descriptors).ok()?;
        let journal = journal.into();
        Some(Self { device, journal })
    }
}

/// A connection between a mount and a keeper.
#[derive(Debug)]
pub(crate) struct Channel(OwnedFd);

pub(super) fn socket() -> io::Result<OwnedFd> {
    Ok(socket_with(
        AddressFamily::UNIX,
        SocketType::SEQPACKET,
        SocketFlags::CLOEXEC,
        None,
    )?)
}

impl Channel {
    /// Refuses another user's process, because the device gives control over everything that programs read and write.
    pub(super) fn new(socket: OwnedFd) -> io::Result<Self> {
        // The call in rustix fails for a peer in another PID namespace, whose process id is 0.
        match getsockopt(&socket, PeerCredentials)?.uid() == rustix::process::geteuid().as_raw() {
            true => Ok(Self(socket)),
            false => Err(io::Error::other("the keeper and the mount run as different users")),
        }
    }

    pub(crate) fn connect(path: &Path) -> io::Result<Self> {
        let socket = socket()?;
        connect(&socket, &SocketAddrUnix::new(path)?)?;
        Self::new(socket)
    }

    /// Returns `None` if no keeper listens at `path`.
    pub(crate) fn connect_if_running(path: &Path) -> io::Result<Option<Self>> {
        match Self::connect(path) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
                Ok(None)
            }
            connected => connected.map(Some),
        }
    }

    /// Returns the journal of `mount` and whether a process serves it, if the keeper has that mount.
    pub(crate) fn inspect(&self, mount: &str, wait: Duration) -> io::Result<Option<(File, bool)>> {
        self.send(&Request::Inspect(mount.to_owned()), &[])?;
        let (answer, descriptors) = self.receive_within(wait)?;
        let is_served = matches!(answer, Answer::Found { is_served: true });
        Ok(Kept::from_descriptors(descriptors).map(|kept| (kept.journal, is_served)))
    }

    /// Waits until this process is the only one that may serve `mount`. Returns `None` if the mount has ended. Calls `explain` if
    /// the wait is long.
    pub(crate) fn claim(&self, mount: &str, wait: Duration, explain: impl FnOnce()) -> io::Result<Option<Kept>> {
        self.send_claim(mount)?;
        let answer = match self.receive_within(wait.min(SILENT_WAIT_MAX)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                explain();
                self.receive_within(wait.saturating_sub(SILENT_WAIT_MAX))
            }
            answer => answer,
        };
        Ok(Kept::from_descriptors(answer?.1))
    }

    /// Joins the processes that wait for `mount`. The keeper answers when it is this one's turn.
    pub(super) fn send_claim(&self, mount: &str) -> io::Result<()> {
        self.send(&Request::Claim(mount.to_owned()), &[File::open("/proc/self")?.as_fd()])
    }

    /// Makes the keeper close the device of the mount that this process has claimed or serves.
    pub(crate) fn discard(&self) {
        // A keeper that has ended holds nothing.
        let _ = self.send(&Request::Discard, &[]);
    }

    /// Never waits, so that a process which hangs cannot hold up the keeper.
    pub(super) fn send(&self, message: &impl Serialize, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = SendAncillaryBuffer::new(&mut space);
        assert!(control.push(SendAncillaryMessage::ScmRights(descriptors)));
        let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
        sendmsg(&self.0, &[IoSlice::new(&encode(message))], &mut control, flags)?;
        Ok(())
    }

    pub(super) fn receive<T: DeserializeOwned>(&self) -> io::Result<(T, Vec<OwnedFd>)> {
        let (mut bytes, mut space) = ([0; MESSAGE_BYTES_MAX], [MaybeUninit::uninit(); CONTROL_BYTES]);
        let (mut control, flags) = (RecvAncillaryBuffer::new(&mut space), RecvFlags::CMSG_CLOEXEC);
        let received = retry_on_intr(|| recvmsg(&self.0, &mut [IoSliceMut::new(&mut bytes)], &mut control, flags))?;
        let descriptors = match control.drain().next() {
            Some(RecvAncillaryMessage::ScmRights(descriptors)) => descriptors.collect(),
            _ => Vec::new(),
        };
        if received.bytes == 0 || received.flags.contains(ReturnFlags::CTRUNC) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok((decode(&bytes[..received.bytes]).map_err(io::Error::other)?, descriptors))
    }

    /// Fails with [`io::ErrorKind::WouldBlock`] after `wait`.
    fn receive_within(&self, wait: Duration) -> io::Result<(Answer, Vec<OwnedFd>)> {
        set_socket_timeout(&self.0, Timeout::Recv, Some(wait.max(Duration::from_secs(1))))?;
        let received = self.receive();
        set_socket_timeout(&self.0, Timeout::Recv, None)?;
        received
    }
}

impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_does_not_change() {
        let requests = [Request::Inspect, Request::Claim, Request::Keep].map(|request| request("m".to_owned()));
        let answers = [Answer::Found { is_served: true }, Answer::Kept { is_wanted: false }];
        assert_eq!(
            encode(&(requests, Request::Discard, answers)),
            b"\x00\x01m\x01\x01m\x02\x01m\x03\x00\x01\x01\x00"
        );
    }
}
