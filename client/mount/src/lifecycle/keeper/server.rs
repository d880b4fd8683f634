//! The keeper itself. One thread waits for all its sockets.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::fs::{self, Permissions};
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{SocketAddrUnix, SocketFlags, accept_with, bind, listen};

use super::channel::{Answer, Channel, Kept, Request, socket};
use crate::kernel::device;

/// The longest time between two checks for mounts that were killed or abandoned.
const TICK: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
/// The pause after a connection could not be accepted, for example for lack of descriptors.
const RETRY_DELAY: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct Keeper {
    listener: OwnedFd,
    /// How long programs wait for a successor.
    wait: Duration,
    peers: BTreeMap<u64, Channel>,
    last_peer: u64,
    mounts: BTreeMap<String, Mount>,
}

#[derive(Debug)]
struct Mount {
    kept: Kept,
    server: Option<Process>,
    /// What the server was last told about whether a successor waits.
    told: Option<bool>,
    successors: VecDeque<Process>,
    /// The former servers that were killed, but cannot end until some requests are answered. They still have the device open.
    lingering: Vec<u64>,
    last_served: Instant,
}

#[derive(Debug)]
struct Process {
    peer: u64,
    /// Its directory in `/proc`.
    directory: OwnedFd,
}

impl Keeper {
    /// Listens at `path`, in place of the socket of a keeper that has ended.
    pub(crate) fn listen(path: &Path, wait: Duration) -> io::Result<Self> {
        let is_socket = path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket());
        if is_socket && Channel::connect(path).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            fs::remove_file(path)?;
        }
        let listener = socket()?;
        bind(&listener, &SocketAddrUnix::new(path)?)?;
        fs::set_permissions(path, Permissions::from_mode(0o600))?;
        listen(&listener, 1024)?;
        Ok(Self {
            listener,
            wait,
            peers: BTreeMap::new(),
            last_peer: 0,
            mounts: BTreeMap::new(),
        })
    }

    pub(crate) fn run(mut self) -> io::Result<Infallible> {
        loop {
            let (has_new_peer, ready) = self.select()?;
            // The kernel reuses the number of a mount that has ended, so this comes before the requests.
            self.remove(|mount| !device::is_connected(&mount.kept.device));
            for peer in ready {
                if self.answer(peer).is_err() {
                    self.peers.remove(&peer);
                }
            }
            if has_new_peer && let Err(error) = self.accept() {
                tracing::warn!(%error, "refused a connection");
                std::thread::sleep(RETRY_DELAY);
            }
            for (name, mount) in &mut self.mounts {
                mount.advance(name, &self.peers);
            }
            let wait = self.wait;
            self.remove(|mount| mount.server.is_none() && mount.last_served.elapsed() >= wait);
        }
    }

    /// Waits for any event. Returns whether a peer is connecting, and the peers that have sent something or ended.
    fn select(&self) -> io::Result<(bool, Vec<u64>)> {
        let mut sources = vec![PollFd::new(&self.listener, PollFlags::IN)];
        sources.extend(self.peers.values().map(|peer| PollFd::new(peer, PollFlags::IN)));
        // The devices are left out. Their wait queues would wake this thread for every request.
        rustix::io::retry_on_intr(|| poll(&mut sources, Some(&TICK)))?;
        let is_ready = |source: &PollFd<'_>| !source.revents().is_empty();
        let ready = self
            .peers
            .keys()
            .zip(&sources[1..])
            .filter(|(_, source)| is_ready(source));
        Ok((is_ready(&sources[0]), ready.map(|(peer, _)| *peer).collect()))
    }

    fn accept(&mut self) -> io::Result<()> {
        let channel = Channel::new(accept_with(&self.listener, SocketFlags::CLOEXEC)?)?;
        self.last_peer += 1;
        self.peers.insert(self.last_peer, channel);
        Ok(())
    }

    fn answer(&mut self, peer: u64) -> io::Result<()> {
        let channel = self.peers.get(&peer).ok_or(io::ErrorKind::NotConnected)?;
        let (request, mut descriptors) = channel.receive()?;
        let process = descriptors.pop().map(|directory| Process { peer, directory });
        let process = process.ok_or(io::ErrorKind::InvalidData);
        match request {
            Request::Inspect(name) => tell_found(channel, self.mounts.get(&name)),
            Request::Claim(name) => match self.mounts.get_mut(&name) {
                Some(mount) => mount.successors.push_back(process?),
                None => tell_found(channel, None),
            },
            Request::Keep(name) => {
                let kept = Kept::from_descriptors(descriptors).ok_or(io::ErrorKind::InvalidData)?;
                if device::is_connected(&kept.device) {
                    tracing::info!(mount = name, "keeping a mount");
                    let old = self.mounts.remove(&name).map(|old| (old.successors, old.lingering));
                    let (successors, lingering) = old.unwrap_or_default();
                    let mount = Mount {
                        kept,
                        server: Some(process?),
                        told: None,
                        successors,
                        lingering,
                        last_served: Instant::now(),
                    };
                    self.mounts.insert(name, mount);
                }
            }
            Request::Discard => self.remove(|mount| mount.server.as_ref().is_some_and(|server| server.peer == peer)),
        }
        Ok(())
    }

    /// Closes the devices of the mounts that `has_ended` selects. Unless a process serves them, their calls then fail.
    fn remove(&mut self, has_ended: impl Fn(&Mount) -> bool) {
        self.mounts.retain(|name, mount| {
            if !has_ended(mount) {
                return true;
            }
            tracing::info!(mount = name, "released a mount that has ended, or has no successor");
            let waiting = mount
                .successors
                .iter()
                .filter_map(|successor| self.peers.get(&successor.peer));
            waiting.for_each(|channel| tell_found(channel, None));
            for channel in mount.lingering.iter().filter_map(|peer| self.peers.remove(peer)) {
                if let Err(error) = let_end(&mount.kept.device, channel) {
                    tracing::warn!(mount = name, %error, "cannot end a killed mount; run `umount -f`");
                }
            }
            false
        });
    }
}

impl Mount {
    /// Passes the mount on if its server has ended, and otherwise tells the server whether a successor waits.
    fn advance(&mut self, name: &str, peers: &BTreeMap<u64, Channel>) {
        self.successors.retain(|successor| peers.contains_key(&successor.peer));
        let has_ended =
            |server: &mut Process| !peers.contains_key(&server.peer) || device::is_killed(&server.directory);
        self.lingering.retain(|peer| peers.contains_key(peer));
        if let Some(server) = self.server.take_if(has_ended) {
            self.lingering.push(server.peer);
            tracing::info!(mount = name, "the process of a mount has ended");
            self.last_served = Instant::now();
            // This does not wait for a successor, because a program can be killed only while its request is in the queue.
            if let Err(error) = device::resend(&self.kept.device) {
                tracing::warn!(mount = name, %error, "cannot queue the unanswered requests again");
            }
        }
        let is_wanted = !self.successors.is_empty();
        if let Some(server) = &self.server {
            if self.told != Some(is_wanted) && peers[&server.peer].send(&Answer::Kept { is_wanted }, &[]).is_ok() {
                self.told = Some(is_wanted);
            }
        } else if let Some(successor) = self.successors.pop_front() {
            tell_found(&peers[&successor.peer], Some(self));
            self.server = Some(successor);
        }
    }
}

/// Fails the requests that the lingering process at `channel` waits for. It then ends, and the connection ends with it.
fn let_end(device: &OwnedFd, channel: Channel) -> io::Result<()> {
    let device = device.try_clone()?;
    std::thread::Builder::new().spawn(move || device::fail_requests(device, channel))?;
    Ok(())
}

fn tell_found(channel: &Channel, mount: Option<&Mount>) {
    let is_served = mount.is_some_and(|mount| mount.server.is_some());
    let descriptors = mount.map(|mount| [mount.kept.device.as_fd(), mount.kept.journal.as_fd()]);
    // If the peer has ended, the next round notices that.
    let _ = channel.send(&Answer::Found { is_served }, descriptors.as_slice().as_flattened());
}
