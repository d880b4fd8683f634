//! A program appends to a file under a lock. A program on the other mount is kept out, and sees the data once it gets the lock.

use rustix::fs::{FlockOperation, OFlags};
use rustix::io::{Errno, Result};

use crate::mount::File;
use crate::tree::doors::Door;
use crate::tree::doors::mounted::{flags, is_outage, write};
use crate::tree::feature::Feature;
use crate::tree::model::call::{Action, new_content};
use crate::tree::state::Tree;

#[derive(Default)]
pub(super) struct FileLocks;

impl Feature for FileLocks {
    const NAME: &'static str = "file locks";

    async fn step(&mut self, tree: &mut Tree) {
        let Some(path) = tree.image.any_file("") else { return };
        let number = fastrand::usize(..2);
        if let Err(errno) = hand_over(tree, &path, number).await {
            assert!(is_outage(errno), "the reader of a locked file has failed: {errno}");
            tree.recover(Door::Mount(number)).await;
        }
    }
}

/// Returns the errors of the reader, which uses the mount with this `number`.
async fn hand_over(tree: &mut Tree, path: &str, number: usize) -> Result<()> {
    let reader = tree.doors.mounts[number].open(path, OFlags::RDONLY).await?;
    // The reader's mount now has the old content in its cache.
    reader.read_at(0, 100).await?;
    let call = Action::Append(new_content()).at(path);
    let mut attempt = tree.begin(Door::Mount(1 - number), &call);
    attempt.is_synced = true;
    let result = match tree.doors.mounts[1 - number].open(path, flags(&call.action)).await {
        Ok(writer) => write_locked(&writer, &call.action, &reader)
            .await
            .and(writer.close().await),
        Err(errno) => Err(errno),
    };
    if tree.conclude(attempt, result.map(|()| true)).await {
        reader.flock(FlockOperation::LockShared).await?;
        let found = reader.read_all().await?;
        assert!(
            Some(&found.into()) == tree.image.content(path),
            "the next holder of the lock reads old content"
        );
        tree.meet(FileLocks::NAME, path);
    }
    reader.close().await
}

async fn write_locked(writer: &File, action: &Action, reader: &File) -> Result<()> {
    writer.flock(FlockOperation::LockExclusive).await?;
    let rival = reader.flock(FlockOperation::NonBlockingLockShared).await;
    write(writer, action).await?;
    writer.fsync().await?;
    // If the writer had been evicted, its write would have failed.
    assert!(
        rival.is_err_and(|errno| errno == Errno::WOULDBLOCK || is_outage(errno)),
        "a rival for the lock got {rival:?}"
    );
    writer.flock(FlockOperation::Unlock).await
}
