//! The process in which a test is simulated.

use std::path::Path;
use std::time::Duration;

use rustix::process::{Resource, Signal, getrlimit, set_parent_process_death_signal, setrlimit};

use super::{PASSED, REAL_SECONDS_MAX, ROOT};
use crate::{Host, boot, disk, halt, outside};

const VIRTUAL_TIME_MAX: Duration = Duration::from_secs(600);
/// The size of the disk that holds temporary files.
const DISK_BYTES: u64 = 8 << 30;

pub(super) fn simulate(seed: u64, body: fn()) -> ! {
    set_parent_process_death_signal(Some(Signal::KILL)).expect("the signal is valid");
    // SAFETY: The function has no preconditions.
    unsafe { libc::alarm(REAL_SECONDS_MAX) };
    // A removed file stays open until its directory is synced.
    let mut open_files = getrlimit(Resource::Nofile);
    open_files.current = open_files.maximum;
    setrlimit(Resource::Nofile, open_files).expect("a soft limit can be raised");
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        outside(|| report(panic));
        halt(1)
    }));
    let slot = std::process::id() as usize;
    boot(seed, "watchdog", slot, || panic!("the process aborted"));
    disk::mount(Path::new(ROOT), DISK_BYTES);
    // The test needs a new thread, because this one has already seeded its hash maps from the real kernel.
    Host::new("test").spawn(move || {
        fastrand::seed(seed);
        body();
        halt(PASSED)
    });
    std::thread::sleep(VIRTUAL_TIME_MAX);
    panic!("the test is still running after {VIRTUAL_TIME_MAX:?} of virtual time")
}
