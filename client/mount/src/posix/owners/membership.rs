//! Finds the groups and the capabilities of a caller, which the kernel does not send with a request.

use std::ffi::CString;
use std::time::Duration;

use gabion_protocol::permissions::Class;
use nix::unistd::{Gid, Uid, User, getgrouplist};
use procfs_core::process::Status;

use crate::kernel::callers::{Caller, parse_proc};

const CAP_DAC_OVERRIDE: u32 = 1;
const CAP_DAC_READ_SEARCH: u32 = 2;
const CAP_FSETID: u32 = 4;
/// How long a request waits for a directory service.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Who a caller is.
#[derive(Debug)]
pub(crate) struct Credentials {
    user: u32,
    groups: Vec<u32>,
    /// The effective capabilities in the caller's own user namespace.
    capabilities: u64,
    /// Whether those apply outside it. Anybody can have all capabilities in a user namespace of their own.
    is_trusted: bool,
}

impl Credentials {
    /// Asks the kernel about the caller's thread, or else the user database. Returns `None` if that database does not answer.
    pub(crate) async fn of(caller: Caller) -> Option<Self> {
        let status = parse_proc::<Status>(caller.thread, "status").await;
        // With ID mapping, the kernel names neither the user nor the group.
        if let Some(status) = status.filter(|status| caller.group.is_none() || caller.user == status.fuid) {
            let namespace = |process: &str| std::fs::read_link(format!("/proc/{process}/ns/user")).ok();
            let is_local = |thread: u32| namespace(&thread.to_string()) == namespace("self");
            return Some(Self {
                user: status.fuid,
                groups: status.groups.into_iter().chain([status.fgid]).collect(),
                capabilities: status.capeff,
                is_trusted: status.capeff != 0 && (caller.user == 0 || caller.thread.is_some_and(is_local)),
            });
        }
        // The kernel's NFS server acts for a user without showing that.
        let by_account = move || {
            let (Some(account), Some(group)) = (User::from_uid(Uid::from_raw(caller.user)).ok()?, caller.group) else {
                return Some(Vec::from_iter(caller.group));
            };
            let groups = getgrouplist(&CString::new(account.name).ok()?, Gid::from_raw(group)).ok()?;
            Some(groups.into_iter().map(Gid::as_raw).collect())
        };
        let groups = match caller.user {
            0 => Vec::new(),
            _ => tokio::time::timeout(TIMEOUT, tokio::task::spawn_blocking(by_account))
                .await
                .ok()?
                .ok()??,
        };
        Some(Self {
            user: caller.user,
            groups,
            capabilities: if caller.user == 0 { u64::MAX } else { 0 },
            is_trusted: true,
        })
    }

    /// Returns whether the caller is the user `number`, or is in the group `number`.
    pub(super) fn has(&self, class: Class, number: u32) -> bool {
        match class {
            Class::User => self.user == number,
            Class::Group => self.groups.contains(&number),
        }
    }

    /// Returns whether the caller may read any file, as a backup program may.
    pub(crate) fn reads_everything(&self) -> bool {
        self.is_trusted && self.capabilities & (1 << CAP_DAC_OVERRIDE | 1 << CAP_DAC_READ_SEARCH) != 0
    }
}

/// Returns whether a file that belongs to `group` keeps its setgid bit when `caller` changes its ACL, its owner or its content.
///
/// Linux clears the bit unless the program is in the file's group or is privileged. The kernel says so only in a longer format of
/// requests, which the previous release could not take over, so the mount must find out by itself.
pub(crate) async fn keeps_setgid(caller: Caller, group: u32) -> bool {
    // A mount with ID mapping is meant for other user namespaces.
    let is_privileged =
        |own: &Credentials| own.capabilities & (1 << CAP_FSETID) != 0 && (own.is_trusted || caller.group.is_none());
    caller.group == Some(group)
        || Credentials::of(caller)
            .await
            .is_some_and(|own| is_privileged(&own) || own.groups.contains(&group))
}
