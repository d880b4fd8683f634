//! Replaces all masters with one that is restored from a backup.

use std::path::{Path, PathBuf};

use clap::Parser;
use gabion_master::recovery::command::{self, RestoreArguments};

use super::configs::master_config;
use super::nodes::masters;
use super::processes::{crash, install_disk, retire, start};
use crate::run::ROOT;

const DISK_BYTES: u64 = 8 << 30;

#[derive(Parser)]
struct Restore {
    #[command(flatten)]
    arguments: RestoreArguments,
}

/// Returns an empty directory for backups.
pub(crate) fn add_backup_disk() -> PathBuf {
    let disk = Path::new(ROOT).join("backups");
    install_disk(&disk, DISK_BYTES);
    disk.join("gabion")
}

pub(crate) async fn restore_masters(backup: &Path) {
    // The first master is a founder, so all hosts know its address.
    let master = masters()[0];
    masters().into_iter().skip(1).for_each(retire);
    crash(master);
    // With --force, the command does not probe the other masters with blocking sockets, which the kernel lacks.
    let restore = Restore::parse_from(["restore", "--apply", "--force", "--from", &backup.to_string_lossy()]);
    let restored = tokio::task::spawn_blocking(move || command::run(&restore.arguments, &master_config(master)));
    restored
        .await
        .expect("a panic ends the process")
        .expect("the backup can be restored");
    start(master);
}
