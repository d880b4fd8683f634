//! Finds out how the block device under a directory behaves.

use std::fs::File;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::time::{Duration, Instant};

use gabion_protocol::StorageClass;
use rustix::fs::{Mode, OFlags};

/// No platter turns faster than this. One rotation at 15,000 rpm takes 4 ms.
const ROTATION_MIN: Duration = Duration::from_millis(3);
/// How often a sector is rewritten. Other work on the machine may delay some of the attempts.
const REWRITES: usize = 16;
/// The least read-ahead that suffices for a virtual disk or a RAID controller, which may have hard disks behind its cache.
const ROTATING_READ_AHEAD_KIB: u64 = 512;
/// The least read-ahead that suffices for an SSD. This is the kernel's default.
const SOLID_STATE_READ_AHEAD_KIB: u64 = 128;

/// The properties of a device that decide how it is scheduled.
#[derive(Debug, Clone, Copy)]
pub(super) struct Device {
    /// Whether it has to seek.
    pub(super) is_hard_disk: bool,
    /// Whether read-ahead can be left to the kernel.
    pub(super) kernel_reads_ahead: bool,
}

impl Device {
    /// Examines the device that holds `dir`, for which the operator may have `configured` a class. It blocks: do not call it on a runtime thread.
    pub(super) fn probe(dir: &Path, configured: Option<StorageClass>) -> Self {
        let rotational = queue_setting(dir, "rotational");
        let is_hard_disk = match configured {
            Some(class) => class == StorageClass::Hdd,
            // Many fast virtual disks claim to rotate.
            None => rotational == Some(1) && !outruns_a_platter(dir).unwrap_or(false),
        };
        let enough_kib = match rotational {
            Some(0) => SOLID_STATE_READ_AHEAD_KIB,
            _ => ROTATING_READ_AHEAD_KIB,
        };
        Self {
            is_hard_disk,
            kernel_reads_ahead: !is_hard_disk && queue_setting(dir, "read_ahead_kb") >= Some(enough_kib),
        }
    }
}

/// Returns a setting of the kernel's queue for the device that holds `dir`.
pub(in crate::storage) fn queue_setting(dir: &Path, name: &str) -> Option<u64> {
    let number = std::fs::metadata(dir).ok()?.dev();
    let (major, minor) = (rustix::fs::major(number), rustix::fs::minor(number));
    let device = Path::new("/sys/dev/block").join(format!("{major}:{minor}"));
    // A partition has the queue of its disk.
    ["queue", "../queue"].into_iter().find_map(|queue| {
        let text = std::fs::read_to_string(device.join(queue).join(name)).ok()?;
        text.trim().parse().ok()
    })
}

/// Returns whether the device can durably rewrite a sector before a platter would have brought it round again.
fn outruns_a_platter(dir: &Path) -> std::io::Result<bool> {
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(dir, flags, Mode::WUSR)?);
    for _ in 0..REWRITES {
        let began = Instant::now();
        file.write_all_at(&[1; 4096], 0)?;
        file.sync_data()?;
        if began.elapsed() < ROTATION_MIN {
            return Ok(true);
        }
    }
    Ok(false)
}
