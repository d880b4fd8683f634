//! The cost of a mount's channel to the leader, and what an idle mount must still notice.

use std::time::Duration;

use rustix::fs::{FlockOperation, OFlags};
use tokio::time::{Instant, sleep};

use super::leases::{PROMPT, denies, mount, timed_mkdir};
use crate::mount::{Errno, File, Mount};
use crate::scenarios::data::steps::{await_leader, form};
use crate::scenarios::masters::steps::{all_hosts, cut, heal, mkdir};
use crate::{cluster, run, trace};

/// After this long without a call, a mount is idle and has learnt of an upgrade.
const IDLE: Duration = Duration::from_secs(70);

async fn polls_in_ten_seconds() -> u64 {
    let before = trace::counted("polling the leader");
    sleep(Duration::from_secs(10)).await;
    trace::counted("polling the leader") - before
}

/// Opens the file `f`, and tries to lock it. That must not wait for the end of any poll.
async fn lock(mount: &Mount) -> Result<File, Errno> {
    let file = mount
        .process(0, 0)
        .open("f", OFlags::RDWR | OFlags::CREATE, 0o644)
        .await?;
    let began = Instant::now();
    let locked = file.flock(FlockOperation::NonBlockingLockExclusive).await;
    assert!(began.elapsed() < PROMPT, "the lock took {:?}", began.elapsed());
    locked.map(|()| file)
}

/// Makes an idle mount busy, and checks that it gets leases again. The mount is cut off afterwards.
async fn check_leases_return(mount: &Mount) {
    for _ in 0..40 {
        assert!(denies(mount, "missing").await);
        sleep(PROMPT / 10).await;
    }
    cut(mount.host, &all_hosts());
    assert!(denies(mount, "missing").await, "the mount has no lease");
    mkdir("/missing").await;
    assert!(!denies(mount, "missing").await, "a lease hides the directory");
}

pub(super) async fn an_idle_mount_polls_rarely_and_resumes_at_once() {
    form::<3>(&[]).await;
    let idle = mount("idle", &[]).await;
    assert_eq!(lock(&idle).await.expect("the lock is free").close().await, Ok(()));
    sleep(IDLE).await;
    assert!(denies(&idle, "probe").await);
    assert!(polls_in_ten_seconds().await <= 2);

    // A new leader has no reason to wait for an idle mount.
    idle.host.hang();
    cluster::crash(await_leader().await);
    cluster::admin().rights().await.expect("the masters elect a leader");
    assert!(timed_mkdir("/a").await < PROMPT);
    idle.host.resume();
    heal().await;
    sleep(Duration::from_secs(7)).await;

    let _locked = lock(&idle).await.expect("the lock is free");
    check_leases_return(&idle).await;
}

pub(super) async fn an_idle_mount_keeps_its_lock_and_hears_of_changes() {
    form::<3>(&[]).await;
    let idle = mount("idle", &[]).await;
    let file = lock(&idle).await.expect("the lock is free");
    sleep(IDLE).await;
    assert!((9..=10).contains(&polls_in_ten_seconds().await));
    check_recall_and_notice(&file, "other").await;
}

/// Starts a mount called `name`, which asks for the lock on `file` and then writes to it.
async fn check_recall_and_notice(file: &File, name: &str) {
    let other = mount(name, &[]).await;
    assert_eq!(lock(&other).await.err(), Some(Errno::AGAIN));
    file.read_all().await.expect("the lock is valid");
    assert_eq!(other.process(0, 0).write_file("f", name.as_bytes()).await, Ok(()));
    sleep(PROMPT).await;
    assert_eq!(file.read_all().await, Ok(name.as_bytes().to_vec()));
    cluster::stop(other.host).await;
}

pub(super) async fn a_mount_gets_new_leases_although_it_could_not_return_the_old_ones() {
    form::<3>(&[]).await;
    let idle = mount("idle", &[]).await;
    sleep(Duration::from_secs(58)).await;
    cut(idle.host, &all_hosts());
    run::until("the mount is idle", IDLE, async || {
        trace::counted("returning the leases of an idle mount") > 0
    })
    .await;
    sleep(Duration::from_secs(3)).await;
    heal().await;
    check_leases_return(&idle).await;
}
