//! Decides whether modes and ACLs let a user remove all that is in a directory, as `rm -r` in a mount would.

use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::permissions::{ACL_ATTRIBUTES, Account, Permissions, READ};

use crate::{AttributeFilter, Client, Error, ErrorCode, FsPath, Metadata};

/// The most entries whose permissions one call checks.
const ENTRIES_MAX: u64 = 200_000;

/// Checks the entries below `top`, which is at `path`. An error names only directories that `account` can see.
///
/// # Errors
/// [`ErrorCode::WrongRole`] if an entry must stay, [`ErrorCode::InvalidArgument`] if there are too many, and any error of reaching
/// the masters ([`Error`]).
pub async fn check(client: &Client, path: &FsPath, top: &Metadata, account: &Account) -> Result<(), Error> {
    let is_filled = |found: &Metadata| found.entry.is_directory() && found.entry.children > 0;
    if !is_filled(top) {
        return Ok(());
    }
    if top.entry.children > ENTRIES_MAX {
        let message = format!("the folder {path} has more than {ENTRIES_MAX} entries, so delete it in parts");
        return Err(Error::refused(
            ErrorCode::InvalidArgument,
            message,
            "a mount has no such limit",
        ));
    }
    let filter = AttributeFilter::computed(&[], ACL_ATTRIBUTES);
    let mut waiting = vec![(path.clone(), top.entry.ino, Permissions::of(top), None::<String>)];
    while let Some((path, ino, directory, after)) = waiting.pop() {
        let (names, itself) = (client.at(ino), FsPath::root());
        let page = names
            .list(&itself, after.as_deref(), LIST_PAGE_MAX as u32, filter.clone())
            .await?;
        let may_remove =
            |entry| directory.allows(account, READ) && directory.allows_removing(account, &Permissions::of(entry));
        if !page.entries.iter().all(may_remove) {
            let message = format!("the permissions of {path} do not allow you to delete what is in it");
            return Err(Error::refused(ErrorCode::WrongRole, message, "ask its owner"));
        }
        if let Some(after) = page.continuation() {
            waiting.push((path.clone(), ino, directory, Some(after)));
        }
        for below in page.entries.iter().filter(|below| is_filled(below)) {
            let entry = &below.entry;
            waiting.push((path.join(&entry.name)?, entry.ino, Permissions::of(below), None));
        }
    }
    Ok(())
}
