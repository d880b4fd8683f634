//! An operator mirrors a directory, interrupts rounds, and changes the direction. Both ends are in the one simulated cluster.
//!
//! Invariants: a target refuses writes, and has its source's files after an update. A promoted target has the files of a complete
//! round. A failback keeps the changes of both ends.

use std::time::Duration;

use gabion_client::procedures::Control;
use gabion_client::procedures::mirror::{self, End, Goal};
use gabion_client::{Client, Error, ErrorCode, FsPath, snapshot_path};
use parking_lot::Mutex;

use super::snapshots::{Files, change, verify};
use crate::trace;
use crate::workload::{below, is_accepted, next_number, pause, put};

/// The targets whose update has begun but not ended, with the files that they must get.
static INTERRUPTED: Mutex<Vec<(FsPath, Files)>> = Mutex::new(Vec::new());

pub(crate) async fn round(client: &Client, directory: FsPath) -> Result<(), Error> {
    let (first, second, control) = (below(&directory, "first"), below(&directory, "second"), Control::new());
    client.create_dir_all(&first).await?;
    client.create_dir_all(&second).await?;
    let name = next_number().to_string();
    let mut target = mirror::create(&name, (client, &first), (client, &second), Duration::from_secs(1 << 20)).await?;
    let (mut source, mut files) = (target.peer(client).await?, Files::new());
    for _ in 0..2 {
        change(client, &first, &mut files).await?;
        INTERRUPTED.lock().push((second.clone(), files.clone()));
        mirror::update(&mut source, &mut target, &control).await?;
        INTERRUPTED.lock().pop();
        verify(client, &second, &files).await?;
    }
    assert!(!is_accepted(
        client.create_dir_all(&below(&second, "new")).await,
        ErrorCode::ReadOnly
    )?);

    let (mut later, received) = (files.clone(), target.info().state.received.clone());
    change(client, &first, &mut later).await?;
    tokio::select! {
        biased;
        updated = mirror::update(&mut source, &mut target, &control) => updated.map(drop)?,
        () = pause(100) => trace::count("operators: a round of a mirror was interrupted"),
    }
    // A request of the interrupted update may still arrive, and take the mirror over.
    while !is_accepted(mirror::promote(&mut target, &control).await, ErrorCode::HolderEnded)? {}
    if target.info().state.received != received {
        files.clone_from(&later);
    }
    change(client, &second, &mut files).await?;
    put(client, &below(&first, "late"), b"late").await?;
    later.insert("late".to_owned(), b"late".to_vec());

    tokio::select! {
        biased;
        done = fail_back(client, &source, &target) => done?,
        () = pause(500) => trace::count("operators: a failback was interrupted"),
    }
    // A late request may also change a role, so that the plan no longer fits.
    while !is_accepted(fail_back(client, &source, &target).await, ErrorCode::Conflict)? {
        pause(1000).await;
    }
    let diverged = source.diverged_snapshots().await?.pop();
    let diverged = diverged.expect("the first directory has a change of its own");
    verify(client, &first, &files).await?;
    verify(client, &snapshot_path(&first, &diverged)?, &later).await?;
    trace::count("operators: a mirror has failed back");
    source.remove().await?;
    target.remove().await
}

async fn fail_back(client: &Client, former: &End, promoted: &End) -> Result<(), Error> {
    let (local, peer) = (promoted.peer(client).await?, former.peer(client).await?);
    let plan = mirror::plan_switch(local, peer, Goal::Failback)?;
    plan.apply(&Control::new()).await.map(drop)
}

pub(super) async fn check(client: &Client) -> Result<(), Error> {
    let interrupted = std::mem::take(&mut *INTERRUPTED.lock());
    for (directory, files) in interrupted {
        let is_target = |end: &End| end.info().path == directory;
        let mut target = mirror::list(client)
            .await?
            .into_iter()
            .find(is_target)
            .expect("the mirror exists");
        let (mut source, control) = (target.peer(client).await?, Control::new());
        while !is_accepted(
            mirror::update(&mut source, &mut target, &control).await,
            ErrorCode::HolderEnded,
        )? {}
        verify(client, &directory, &files).await?;
    }
    Ok(())
}
