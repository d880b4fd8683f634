//! A mount's registration with its keeper. A keeper that restarts has forgotten everything, so the mount registers again.

use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::channel::{Answer, Channel, Kept, Request};
use crate::kernel::device;

/// The pause between two attempts to reach the keeper.
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// No keeper is known to have the mount.
    Alone,
    Kept,
    /// It is kept, and a successor waits for it.
    Wanted,
}

/// Lasts as long as the process. The keeper takes the end of the connection for the end of the process.
#[derive(Debug)]
pub(crate) struct Link {
    mount: String,
    kept: Kept,
    channel: Mutex<Option<Arc<Channel>>>,
    standing: watch::Sender<Standing>,
}

impl Link {
    /// Registers `mount` with the keeper at `socket`. If there is a `channel` already, a crash after this call is survived.
    pub(crate) fn start(socket: PathBuf, channel: Option<Channel>, mount: String, kept: Kept) -> io::Result<Arc<Self>> {
        let link = Arc::new(Self {
            mount,
            kept,
            channel: Mutex::default(),
            standing: watch::Sender::new(Standing::Alone),
        });
        let (this, mut first) = (Arc::clone(&link), channel.map(|channel| link.register(channel)));
        std::thread::Builder::new().name("keeper-link".to_owned()).spawn(move || {
            loop {
                let channel = first.take().unwrap_or_else(|| this.register(Channel::connect(&socket)?));
                let Err(error) = channel.and_then(|channel| this.follow(&channel));
                if this.standing.send_replace(Standing::Alone) != Standing::Alone {
                    tracing::warn!(%error, "lost the keeper; open files will not survive a restart until it is back");
                }
                std::thread::sleep(RETRY_DELAY);
            }
        })?;
        Ok(link)
    }

    fn register(&self, channel: Channel) -> io::Result<Arc<Channel>> {
        let process = File::open("/proc/self")?;
        let descriptors = [self.kept.device.as_fd(), self.kept.journal.as_fd(), process.as_fd()];
        channel.send(&Request::Keep(self.mount.clone()), &descriptors)?;
        Ok(Arc::clone(self.channel.lock().insert(Arc::new(channel))))
    }

    fn follow(&self, channel: &Channel) -> io::Result<Infallible> {
        loop {
            if let (Answer::Kept { is_wanted }, _) = channel.receive()? {
                self.standing
                    .send_replace(if is_wanted { Standing::Wanted } else { Standing::Kept });
            }
        }
    }

    /// Returns whether the mount's connection to the kernel still exists.
    pub(super) fn is_connected(&self) -> bool {
        device::is_connected(&self.kept.device)
    }

    pub(crate) fn standing(&self) -> Standing {
        *self.standing.borrow()
    }

    pub(crate) async fn until(&self, is_reached: impl Fn(Standing) -> bool) {
        drop(
            self.standing
                .subscribe()
                .wait_for(|standing| is_reached(*standing))
                .await,
        );
    }

    /// Lets the connection to the kernel end with this process.
    pub(crate) fn discard(&self) {
        if let Some(channel) = &*self.channel.lock() {
            channel.discard();
        }
    }
}
