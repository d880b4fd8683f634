//! The answer to the kernel's `INIT` request.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fuser::{InitFlags, KernelConfig};
use gabion_protocol::locks::LockScope;

use crate::context::Context;
use crate::lifecycle::journal::format::Negotiated;

/// The most bytes of a write request. `fuser` divides this by the page size to get the most pages of a request, and each buffer of a
/// `writev` takes a page. So this allows 256 buffers even with pages of 64 KiB. By default, the kernel allows no more than 256 pages.
const WRITE_BYTES_MAX: u32 = 16 << 20;

/// Chooses the capabilities. A successor is offered only those in the result, so it never relies on one that the kernel does not apply.
pub(super) fn negotiate(config: &mut KernelConfig, context: &Context, allows_idmap: bool) -> io::Result<Negotiated> {
    // Not the write-back cache, with which the kernel believes its own length of a file. Listings always bring
    // attributes, which come with the names anyway.
    // Without automatic invalidation the kernel would read without checking the length, and show zeros behind the end
    // of a file that another client has shortened.
    let mut needed = InitFlags::FUSE_DO_READDIRPLUS | InitFlags::FUSE_ATOMIC_O_TRUNC | InitFlags::FUSE_AUTO_INVAL_DATA;
    // Without these, the kernel keeps the locks for this machine.
    let has_locks = context.locks.scope == LockScope::Cluster;
    needed.set(InitFlags::FUSE_POSIX_LOCKS | InitFlags::FUSE_FLOCK_LOCKS, has_locks);
    needed.set(InitFlags::FUSE_ALLOW_IDMAP, allows_idmap);
    let for_acls = InitFlags::FUSE_POSIX_ACL | InitFlags::FUSE_DONT_MASK;
    let has_acls = context.has_acls() && config.capabilities().contains(for_acls);
    context.has_acls.store(has_acls, Ordering::Relaxed);
    needed.set(for_acls, has_acls);
    let welcome = InitFlags::FUSE_EXPORT_SUPPORT
        | InitFlags::FUSE_PARALLEL_DIROPS
        | InitFlags::FUSE_CACHE_SYMLINKS
        | InitFlags::FUSE_HANDLE_KILLPRIV_V2
        | InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP;
    let added = config.add_capabilities(needed | welcome & config.capabilities());
    added.map_err(|missing| {
        io::Error::other(format!("the kernel does not support the FUSE capabilities {missing:?}"))
    })?;
    // With the first, the parts of one direct write would arrive in any order, and an append could be scrambled. The second changes
    // the format of a request, so that the previous release could not take over the connection.
    config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO | InitFlags::FUSE_SETXATTR_EXT);
    config.set_max_write(WRITE_BYTES_MAX).expect("16 MiB are allowed");
    config
        .set_max_background(context.background_max)
        .expect("any number but 0 is allowed");
    config
        .set_time_granularity(Duration::from_nanos(1))
        .expect("a power of ten is allowed");
    // If this process hangs, the kernel aborts the mount. Kernels before 6.15 refuse that, and need `umount -f`.
    // The kernel makes no exception for a wait for a lock, which may rightly take for ever.
    if !has_locks {
        let seconds = context.wait.as_secs().saturating_mul(10).max(1200);
        let _ = config.set_request_timeout(Duration::from_secs(seconds));
    }
    // The kernel has these without being asked.
    let implied = InitFlags::FUSE_INIT_EXT | InitFlags::FUSE_HAS_EXPIRE_ONLY | InitFlags::FUSE_HAS_RESEND;
    Ok(Negotiated {
        version: (config.kernel_abi().0, config.kernel_abi().1),
        capabilities: ((needed | welcome | implied) & config.capabilities()).bits(),
    })
}
