//! A standby takes the place of a mount's process without serving anything, so that the keeper is not the mount's only holder.
//!
//! It claims the mount and registers with each new keeper exactly as a serving process does, so it works with the keepers of all
//! releases. It reads no request and leaves the journal alone. Its successor therefore finds the mount as the last server left it.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use super::channel::{Answer, Channel, Kept};
use super::link::{Link, Standing};

/// How long the keeper may take to say whether it has the mount.
const ANSWER_WAIT: Duration = Duration::from_secs(30);
/// The time between two checks for a successor or an unmount.
const POLL: Duration = Duration::from_millis(50);

/// Holds `mount` until a successor asks for it, and ends it if none has done so after `wait`. A process that still serves it is
/// asked to hand it over. `announce` is called once that request has been sent. The process must exit afterwards.
///
/// This returns immediately if no keeper at `socket` has the mount.
pub(crate) fn stand_by(socket: &Path, mount: String, wait: Duration, announce: impl FnOnce()) -> io::Result<()> {
    let Some(channel) = Channel::connect_if_running(socket)? else {
        return Ok(());
    };
    if channel.inspect(&mount, ANSWER_WAIT)?.is_none() {
        return Ok(());
    }
    channel.send_claim(&mount)?;
    announce();
    let Some(kept) = Kept::from_descriptors(channel.receive::<Answer>()?.1) else {
        return Ok(());
    };
    let link = Link::start(socket.to_owned(), Some(channel), mount, kept)?;
    let began = Instant::now();
    while link.standing() != Standing::Wanted && link.is_connected() {
        if began.elapsed() >= wait {
            link.discard();
            return Err(io::Error::other("no process has resumed it in time"));
        }
        std::thread::sleep(POLL);
    }
    Ok(())
}
