//! A mount never relies on a lock or a delegation that the masters have given to another.

use std::time::Duration;

use gabion_simulated_kernel::{Host, Link};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::steps::delegate;
use crate::faults::network::set_links;
use crate::mount::FlockOperation::{LockExclusive, NonBlockingLockExclusive, Unlock};
use crate::mount::{Errno, File, Mount, OFlags};
use crate::scenarios::data::steps::{DEADLINE, await_leader, form};
use crate::scenarios::masters::steps::{all_hosts, await_successor, cut, heal, make_leader, mkdir};
use crate::workload::path;
use crate::{cluster, run, trace};

/// A delay between the masters that leaves time to act before a command is committed.
const DELAY: Duration = Duration::from_millis(50);
/// More time than a mount needs to answer from its memory, or a master to carry out a decision.
const MOMENT: Duration = Duration::from_secs(1);

async fn lock(mount: Mount) -> File {
    let opened = mount
        .process(0, 0)
        .open("lock", OFlags::RDWR | OFlags::CREATE, 0o644)
        .await;
    let file = opened.expect("the file can be opened");
    assert_eq!(file.flock(LockExclusive).await, Ok(()));
    file
}

/// Returns a mount, a file that is locked there, and a program on another mount that wants the same lock.
async fn contend() -> (Mount, File, JoinHandle<File>) {
    form::<3>(&[]).await;
    let (holder, rival) = (
        Mount::start("holder", "/", |_| ()).await,
        Mount::start("rival", "/", |_| ()).await,
    );
    (holder.clone(), lock(holder).await, tokio::spawn(lock(rival)))
}

/// Hangs `holder` until the leader has decided to evict it. The other masters hear of that after [`DELAY`].
async fn hang_until_condemned(holder: Host) {
    set_links(
        &cluster::masters(),
        &cluster::masters(),
        Link {
            delay: DELAY,
            ..Link::default()
        },
    );
    holder.hang();
    while trace::counted("a request needs the lock of an unresponsive holder") == 0 {
        sleep(DELAY / 10).await;
    }
    holder.resume();
}

/// Waits until `rival` has the lock, and asserts that the mount of `file`, which is cut off, no longer grants it.
async fn assert_taken_over(file: &File, rival: JoinHandle<File>) {
    let _taken = rival.await.expect("a panic ends the process");
    let (again, ()) = tokio::join!(file.flock(NonBlockingLockExclusive), async {
        sleep(MOMENT).await;
        heal().await;
    });
    assert_eq!(again, Err(Errno::IO), "two mounts have granted the same lock");
}

pub(super) async fn a_mount_that_is_cut_off_loses_its_lock_and_its_changes() {
    let (holder, file, rival) = contend().await;
    assert_eq!(file.truncate(1).await.and(file.fsync().await), Ok(()));
    cut(holder.host, &all_hosts());
    let changing = async { file.truncate(2).await.and(file.fsync().await) };
    let (changed, ()) = tokio::join!(changing, assert_taken_over(&file, rival));
    let stored = cluster::admin().stat(&path("/lock")).await.expect("the file exists");
    assert_eq!((changed, stored.length), (Err(Errno::IO), 1));
}

/// The leader's last confirmation waits in the socket while the mount hangs.
pub(super) async fn a_late_answer_does_not_revive_an_evicted_mount() {
    let (holder, file, rival) = contend().await;
    holder.host.hang();
    run::until("the rival has the lock", DEADLINE, async || rival.is_finished()).await;
    cut(holder.host, &all_hosts());
    holder.host.resume();
    sleep(DELAY).await;
    assert_taken_over(&file, rival).await;
}

/// The mount's monotonic clock stands still, so its delegation looks neither idle nor expired.
pub(super) async fn a_suspended_mount_does_not_answer_from_a_lost_delegation() {
    form::<3>(&[]).await;
    let (mount, process) = delegate("d").await;
    let inside = process.chdir("d").await.expect("the directory exists");
    assert_eq!(inside.stat("new").await, Err(Errno::NOENT));
    mount.host.suspend();
    mkdir("/d/new").await;
    cut(mount.host, &all_hosts());
    mount.host.resume();
    sleep(DELAY).await;
    assert_ne!(
        inside.stat("new").await,
        Err(Errno::NOENT),
        "the mount has answered from its memory"
    );
    heal().await;
    inside
        .stat("new")
        .await
        .expect("a mount with an empty queue survives its eviction");
}

pub(super) async fn a_mount_that_has_lost_its_queue_fails_and_stores_nothing() {
    form::<3>(&[]).await;
    let (mount, process) = delegate("d").await;
    cut(mount.host, &all_hosts());
    assert_eq!(process.mkdir("d/queued", 0o755).await, Ok(()));
    mkdir("/d/other").await;
    heal().await;
    run::until("the mount reports its loss", DEADLINE, async || {
        trace::counted("lost queued changes") > 0
    })
    .await;
    assert_eq!(process.stat("d/other").await, Err(Errno::IO));
    cluster::stop(mount.host).await;
    cluster::start(mount.host);
    mount.ready().await;
    assert_eq!(process.readdir("d").await.expect("the new mount works"), ["other"]);
}

pub(super) async fn a_mount_is_not_confirmed_while_it_is_being_evicted() {
    let (holder, file, rival) = contend().await;
    hang_until_condemned(holder.host).await;
    sleep(DELAY).await;
    cut(holder.host, &all_hosts());
    assert_taken_over(&file, rival).await;
}

/// The next leader confirms the mount, so the first one must not carry out its decision when it leads again.
pub(super) async fn an_eviction_does_not_outlast_its_term() {
    let (holder, file, mut rival) = contend().await;
    hang_until_condemned(holder.host).await;
    let first = await_leader().await;
    cut(first, &all_hosts());
    await_successor(first).await;
    assert_eq!(file.flock(NonBlockingLockExclusive).await, Ok(()));
    heal().await;
    make_leader(first).await;
    assert!(
        timeout(3 * MOMENT, &mut rival).await.is_err(),
        "a responsive mount has lost its lock"
    );
    assert_eq!(file.flock(Unlock).await, Ok(()));
    rival.await.expect("a panic ends the process");
}
