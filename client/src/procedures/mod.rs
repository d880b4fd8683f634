//! Jobs that take many steps. The `gabion` command runs the same functions.
//!
//! | module | job |
//! |---|---|
//! | [`upload`], [`download`] | copy files and trees between this machine and the cluster |
//! | [`sync`] | make one tree like another, and transfer only the differences |
//! | [`compare`] | find the differences between a local tree and one on the cluster |
//! | [`history`] | list the earlier states of a path, and the commands that restore them |
//! | [`snapshot`] | list the changes since a snapshot |
//! | [`restore`] | bring back an earlier state from a snapshot, the trash or versions |
//! | [`mirror`] | keep a directory up to date with one in another cluster |
//! | [`backup`] | back up the masters' metadata |
//! | [`salvage`] | rebuild files from chunks that the masters have lost |
//!
//! A procedure that changes files has two parts. Planning changes nothing, and returns a plan that you can inspect.
//! Applying the plan makes the changes, continues when single files fail, and reports those in an [`Outcome`].
//!
//! ```no_run
//! use gabion_client::procedures::{Control, Event, sync};
//!
//! # async fn example(client: gabion_client::Client) -> Result<(), gabion_client::Error> {
//! let control = Control::new().on_event(|event| {
//!     if let Event::FileStarted { name, .. } = event {
//!         eprintln!("{name}");
//!     }
//! });
//! let options = sync::Options::default().delete(true);
//! let plan = sync::plan(&client, sync::Direction::Up, "photos".as_ref(), &"/photos".parse()?, &options, &control).await?;
//! eprintln!("{} changes", plan.steps().count());
//! plan.apply(&control).await?.outcome.into_result()
//! # }
//! ```
//!
//! Procedures print nothing and handle no signals. A [`Control`] receives their progress and cancels them. To stop a
//! procedure, cancel it and wait for it to return: if you only drop its future, work in progress may continue.
//!
//! All futures are `Send`. Long work on local disks runs on threads that may block, but short calls for single files, such
//! as `stat`, do not. The advice in errors names the flags of the `gabion` command.

pub mod backup;
pub mod compare;
mod control;
pub mod download;
mod filter;
pub mod history;
pub mod mirror;
mod outcome;
#[doc(hidden)]
pub mod removable;
pub mod restore;
pub mod salvage;
pub mod snapshot;
#[doc(hidden)]
pub mod stored_files;
pub mod sync;
pub mod transfer;
mod tree;
pub mod upload;

pub use control::{Control, Event};
pub use filter::Filter;
pub use outcome::Outcome;
pub use tree::listing::Selection;
pub use tree::place::{Place, Route};

/// Parts that the `gabion` command also uses for its other verbs. They are no part of the stable API.
#[doc(hidden)]
pub mod parts {
    pub use super::transfer::apply::with_advice;
    pub use super::transfer::fetch::not_resumable;
    pub use super::transfer::targets::Targets;
    pub use super::tree::listing::kind_name;
    pub use super::tree::lookup::{find, find_or_nothing, is_absent};
    pub use super::tree::remote_root::RemoteRoot;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Client, Error, FsPath};

    /// Fails to compile if the future of any procedure is not `Send`.
    #[expect(dead_code, reason = "it only has to compile")]
    fn every_future_is_send(client: &Client, path: &FsPath, control: &Control) -> impl Future + Send {
        async move {
            let local = std::path::Path::new("");
            upload::plan(client, &[], path, &Default::default(), control).await?;
            download::plan(client, &[], local, &Default::default(), control).await?;
            let transfer = sync::plan(client, sync::Direction::Up, local, path, &Default::default(), control).await?;
            drop(transfer.apply(control).await?);
            compare::trees(client, local, path, &Default::default(), control).await?;
            history::list(client, path, &Default::default()).await?;
            snapshot::diff(client, path, path, control, |_| Ok::<_, Error>(())).await?;
            let source = restore::Source::Version {
                path: path.clone(),
                id: None,
            };
            drop(
                restore::plan(client, &source, &Default::default(), control)
                    .await?
                    .apply(control)
                    .await?,
            );
            drop(backup::create(client, local, None, control).await?);
            let salvage = salvage::plan(client, path, &Default::default()).await?;
            drop(salvage.preview(control, |_| Ok::<_, Error>(())).await?);
            drop(salvage.apply(control, |_| Ok::<_, Error>(())).await?);
            salvage::count_lost_stripes(client, &Default::default(), control).await?;
            let mut end = mirror::create("", (client, path), (client, path), Default::default()).await?;
            mirror::update(&mut end.peer(client).await?, &mut end, control).await?;
            mirror::plan_switch(end.clone(), end, mirror::Goal::Switch)?
                .apply(control)
                .await
                .map(drop)
        }
    }
}
