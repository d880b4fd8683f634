//! Character devices that a test implements, such as `/dev/fuse`.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::os::fd::{FromRawFd as _, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard};

use rustix::io::Result;

use crate::kernel::{obey_signals, with};
use crate::overrides::fail;

/// A device that exchanges whole messages. Its methods run on the thread that makes the system call, and may block.
pub trait Device: Send + Sync {
    /// Handles `read`, and returns the length of the message.
    fn read(&self, buffer: &mut [u8]) -> Result<usize>;

    /// Handles `writev`.
    fn write(&self, message: &[u8]) -> Result<()>;
}

fn devices() -> MutexGuard<'static, BTreeMap<c_int, Arc<dyn Device>>> {
    static DEVICES: Mutex<BTreeMap<c_int, Arc<dyn Device>>> = Mutex::new(BTreeMap::new());
    DEVICES.try_lock().expect("only one thread runs")
}

/// Returns a descriptor for `device`. Closing it has no effect.
#[must_use]
pub fn open_device(device: Arc<dyn Device>) -> OwnedFd {
    let fd = with(|kernel| kernel.network.new_descriptor());
    devices().insert(fd, device);
    // SAFETY: The descriptor is new.
    unsafe { OwnedFd::from_raw_fd(fd) }
}

/// Returns the result of `call` as the C library would, or `None` if `fd` is not a device.
pub(crate) fn call(fd: c_int, call: impl FnOnce(&dyn Device) -> Result<usize>) -> Option<isize> {
    let device = Arc::clone(devices().get(&fd)?);
    obey_signals();
    Some(call(&*device).map_or_else(|errno| fail(errno.raw_os_error()), |length| length as isize))
}
