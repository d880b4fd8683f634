//! `gabion chmod`, `gabion chown` and `gabion touch`: attributes of files, not their content.

use gabion_client::terminal::{Failure, Tally};
use gabion_client::{AttributeChange, ChangeOptions, Client, CreateOptions, Error, Ino};
use gabion_protocol::messages::master::Entry;
use gabion_protocol::permissions::{SETGID, SETUID};
use gabion_protocol::process::wall_ms;
use gabion_protocol::{ErrorCode, FsPath};

use crate::args::{ChangeMode, ChangeOwner, Ownership, Touch};
use crate::context::Context;
use crate::each::{each_below, finish, for_all};
use crate::namespace::glob;

/// A change that is made to many files.
#[derive(Clone)]
enum Change {
    Mode(u32),
    Owner(Ownership),
    /// Changes the owner of a symlink itself.
    OwnerOfLink(Ownership),
}

impl Change {
    /// Changes `path`. If a walk has found that it `is_link`, the symlink's own owner is changed.
    async fn make(&self, client: &Client, path: &FsPath, is_link: bool) -> Result<Entry, Error> {
        let entry = match self.clone() {
            Self::Mode(mode) => return client.set_attributes(path, Some(mode), None).await,
            Self::Owner(Ownership { owner, group }) if !is_link => {
                let change = AttributeChange::Owner { owner, group };
                client.change_attributes(path, change).await?
            }
            Self::Owner(Ownership { owner, group }) | Self::OwnerOfLink(Ownership { owner, group }) => {
                let mut options = ChangeOptions::default();
                options.attributes.changes.push(AttributeChange::Owner { owner, group });
                client.at(Ino::ROOT).update(path, options).await?.entry
            }
        };
        // Until the upgrade is finished, the masters pass these bits to the new owner. Opening the file clears them.
        if !client.is_upgraded() && entry.is_file() && entry.mode & (SETUID | SETGID) != 0 {
            client.open_file(path).await?;
        }
        Ok(entry)
    }
}

pub(crate) async fn change_mode(context: &Context, change: ChangeMode) -> Result<(), Failure> {
    change_all(context, &change.paths, change.recursive, Change::Mode(change.mode)).await
}

pub(crate) async fn change_owner(context: &Context, change: ChangeOwner) -> Result<(), Failure> {
    let of = match change.no_dereference {
        true => Change::OwnerOfLink(change.owner),
        false => Change::Owner(change.owner),
    };
    change_all(context, &change.paths, change.recursive, of).await
}

async fn change_all(context: &Context, paths: &[FsPath], recursive: bool, change: Change) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let change_below = async |client: &Client, path: &FsPath, entry: &Entry| match (&change, entry.target().is_some()) {
        // As with `chmod -R`, symlinks have no permission bits of their own.
        (Change::Mode(_), true) => Ok(()),
        (_, is_link) => change.make(client, path, is_link).await.map(drop),
    };
    for path in &glob::expand(context, paths, &mut tally).await {
        if tally.is_hopeless() {
            tally.skipped();
            continue;
        }
        match change.make(&context.client, path, false).await {
            Ok(entry) => {
                tally.succeeded();
                if recursive && entry.is_directory() {
                    each_below(context, path, |_| true, &mut tally, &change_below).await;
                }
            }
            Err(error) => tally.failed(path.as_str(), error.into()),
        }
    }
    finish(tally, "path", "changed")
}

pub(crate) async fn touch(context: &Context, touch: Touch) -> Result<(), Failure> {
    let modified_ms = touch.date.unwrap_or_else(wall_ms);
    for_all(&touch.paths, "path", "changed", async |path| {
        touch_one(context, path, modified_ms, &touch).await
    })
    .await
}

async fn touch_one(context: &Context, path: &FsPath, modified_ms: i64, touch: &Touch) -> Result<(), Failure> {
    if touch.no_dereference {
        let mut options = ChangeOptions::default();
        options.attributes.modified_ms = Some(modified_ms);
        return Ok(context.client.at(Ino::ROOT).update(path, options).await.map(drop)?);
    }
    let set = async || context.client.set_attributes(path, None, Some(modified_ms)).await;
    let missing = match set().await {
        Ok(_) => return Ok(()),
        Err(error) if error.code() == ErrorCode::NotFound => error,
        Err(error) => return Err(error.into()),
    };
    if touch.no_create {
        return Ok(());
    }
    let options = CreateOptions::default().modified_ms(modified_ms);
    match context.client.create_if_missing(path, options).await {
        Ok(true) => Ok(()),
        // Another client has created it meanwhile.
        Ok(false) => Ok(set().await.map(drop)?),
        Err(error) if error.code() == ErrorCode::NotFound => Err(missing.into()),
        Err(error) => Err(error.into()),
    }
}
