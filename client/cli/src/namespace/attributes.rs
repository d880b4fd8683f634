//! `gabion chmod`, `gabion chown` and `gabion touch`: attributes of files, not their content.

use gabion_client::terminal::{Failure, Tally};
use gabion_client::{AttributeChange, CreateOptions, LinkAttributes, Walk};
use gabion_protocol::messages::master::Entry;
use gabion_protocol::process::wall_ms;
use gabion_protocol::{ErrorCode, FsPath};

use crate::args::{ChangeMode, ChangeOwner, Ownership, Touch};
use crate::context::Context;
use crate::each::{each, finish};
use crate::namespace::glob;

/// A change that is made to many files.
enum Change {
    Mode(u32),
    Owner(Ownership),
    /// Changes the owner of a symlink itself.
    OwnerOfLink(Ownership),
}

impl Change {
    async fn make(&self, context: &Context, path: &FsPath) -> Result<Entry, gabion_client::Error> {
        match self {
            Self::Mode(mode) => context.client.set_attributes(path, Some(*mode), None).await,
            Self::Owner(of) => {
                let Ownership { owner, group } = of.clone();
                let change = AttributeChange::Owner { owner, group };
                context.client.change_attributes(path, change).await
            }
            Self::OwnerOfLink(of) => own_link(context, path, of).await,
        }
    }

    /// Makes the change to something that a walk has found, without following symlinks. As with `chmod -R` and
    /// `chown -R`, symlinks have no permission bits of their own, but an owner.
    async fn make_below(&self, context: &Context, path: &FsPath, found: &Entry) -> Result<(), gabion_client::Error> {
        let is_link = found.target().is_some();
        match self {
            Self::Mode(_) if is_link => Ok(()),
            Self::Owner(of) if is_link => own_link(context, path, of).await.map(drop),
            _ => self.make(context, path).await.map(drop),
        }
    }
}

async fn own_link(context: &Context, path: &FsPath, of: &Ownership) -> Result<Entry, gabion_client::Error> {
    let told = LinkAttributes {
        modified_ms: None,
        owner: of.owner.clone(),
        group: of.group.clone(),
    };
    context.client.set_link_attributes(path, told).await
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
    let in_trees = context.without_symlinks();
    for path in &glob::expand(context, paths, &mut tally).await {
        if tally.is_hopeless() {
            tally.skipped();
            continue;
        }
        match change.make(context, path).await {
            Ok(entry) => {
                tally.succeeded();
                if recursive && entry.is_directory() {
                    change_below(&in_trees, path, &change, &mut tally).await;
                }
            }
            Err(error) => tally.failed(path.as_str(), error.into()),
        }
    }
    finish(tally, "path", "changed")
}

async fn change_below(context: &Context, directory: &FsPath, change: &Change, tally: &mut Tally) {
    let mut walk = match context.client.resolve(directory).await {
        Ok((resolved, _)) => Walk::new(context.client.clone(), resolved),
        Err(error) => return tally.failed(directory.as_str(), error.into()),
    };
    while let Some(next) = walk.next().await {
        let (changed, path) = match next {
            Ok((path, entry)) => (change.make_below(context, &path, &entry).await, path),
            Err(error) => (Err(error), directory.clone()),
        };
        match changed {
            Ok(()) => tally.succeeded(),
            // It was removed after its name was read.
            Err(error) if error.code() == ErrorCode::NotFound => {}
            Err(error) => tally.failed(path.as_str(), error.into()),
        }
        if tally.is_hopeless() {
            return;
        }
    }
}

pub(crate) async fn touch(context: &Context, touch: Touch) -> Result<(), Failure> {
    let modified_ms = touch.date.unwrap_or_else(wall_ms);
    let mut tally = Tally::default();
    each(&touch.paths, &mut tally, async |path| {
        touch_one(context, path, modified_ms, &touch).await
    })
    .await;
    finish(tally, "path", "changed")
}

async fn touch_one(context: &Context, path: &FsPath, modified_ms: i64, touch: &Touch) -> Result<(), Failure> {
    if touch.no_dereference {
        let told = LinkAttributes {
            modified_ms: Some(modified_ms),
            ..LinkAttributes::default()
        };
        return Ok(context.client.set_link_attributes(path, told).await.map(drop)?);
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
