//! The row and the command of storage policies.

use gabion_protocol::StorageClass;

use super::*;

pub(super) fn all(golden: &mut Golden) {
    let (directory, ageing) = (Ino(2), StoragePolicy::Age { after_ms: 300 });
    golden.row("storage_policy", &StoragePolicyKey(directory), &ageing);
    let policy = Some(StoragePolicy::Keep(StorageClass::Ssd));
    golden.command("set_storage_policy", &Command::SetStoragePolicy { directory, policy });
}
