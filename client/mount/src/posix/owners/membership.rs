//! Decides whether a file keeps its setgid bit when a program sets its ACL or its owner.
//!
//! Linux clears the bit unless the program is in the file's group or is privileged. The kernel can tell a mount so, but `fuser`
//! refuses such a request, so the mount must find out by itself.

use std::ffi::CString;
use std::time::Duration;

use nix::unistd::{Gid, Uid, User, getgrouplist};
use procfs_core::FromRead as _;
use procfs_core::process::Status;

use crate::kernel::callers::Caller;

const CAP_FSETID: u32 = 4;
/// How long a request waits for a directory service. The bit is cleared after that.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether the bit stays for a `caller` with the group `own_group`, on a file that belongs to `group`.
pub(crate) async fn keeps_setgid(caller: Caller, own_group: Option<u32>, group: u32) -> bool {
    if own_group == Some(group) {
        return true;
    }
    let status = caller
        .thread
        .and_then(|thread| Status::from_file(format!("/proc/{thread}/status")).ok());
    // With ID mapping, the kernel does not name the user.
    let user = own_group.map(|_| caller.user);
    // Anybody can have all capabilities in a user namespace of their own. With ID mapping, the mount is meant for such namespaces.
    let namespace = |process: &str| std::fs::read_link(format!("/proc/{process}/ns/user")).ok();
    let trusts_capabilities = user.is_none_or(|user| user == 0)
        || caller
            .thread
            .is_some_and(|thread| namespace(&thread.to_string()) == namespace("self"));
    if let Some(status) = status.filter(|status| user.is_none_or(|user| user == status.fuid)) {
        let is_privileged = status.capeff & (1 << CAP_FSETID) != 0;
        return is_privileged && trusts_capabilities || status.groups.contains(&group);
    }
    // The kernel's NFS server acts for a user without showing that.
    let by_account = move || {
        let name = CString::new(User::from_uid(Uid::from_raw(caller.user)).ok()??.name).ok()?;
        Some(
            getgrouplist(&name, Gid::from_raw(own_group?))
                .ok()?
                .contains(&Gid::from_raw(group)),
        )
    };
    caller.user == 0
        || matches!(
            tokio::time::timeout(TIMEOUT, tokio::task::spawn_blocking(by_account)).await,
            Ok(Ok(Some(true)))
        )
}
