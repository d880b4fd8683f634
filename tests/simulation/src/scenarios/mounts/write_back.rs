//! Other clients see everything that a mount has queued, and see it once.

use std::time::Duration;

use gabion_client::Role;
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_simulated_kernel::Link;
use tokio::time::sleep;

use super::steps::{WAIT, delegate};
use crate::faults::network::set_links;
use crate::mount::Errno;
use crate::scenarios::data::steps::{DEADLINE, form};
use crate::scenarios::masters::schedules::{names, set_schedule, skip_a_day};
use crate::scenarios::masters::steps::{cut, heal};
use crate::workload::path;
use crate::{cluster, run, trace};

pub(super) async fn a_recall_waits_for_the_queue() {
    let chunkservers = form::<3>(&[]).await;
    let (mount, process) = delegate("d").await;
    cut(mount.host, &chunkservers);
    assert_eq!(process.write_file("d/file", b"queued").await, Ok(()));
    let reading = tokio::spawn(async { cluster::admin().read(&path("/d/file")).await });
    sleep(2 * WAIT).await;
    heal().await;
    let read = reading.await.expect("a panic ends the process");
    assert_eq!(read.expect("the file was closed"), b"queued"[..]);
}

pub(super) async fn a_snapshot_that_a_mount_holds_up_is_reported() {
    let chunkservers = form::<3>(&[]).await;
    let is_overdue = async || {
        let overview = cluster::admin()
            .operator()
            .overview()
            .await
            .expect("the leader answers");
        overview
            .findings
            .iter()
            .any(|finding| finding.code == "SNAPSHOT_OVERDUE")
    };
    let (mount, process) = delegate("d/busy").await;
    cut(mount.host, &chunkservers);
    assert_eq!(process.write_file("d/busy/file", b"queued").await, Ok(()));
    set_schedule().await;
    skip_a_day();
    run::until("the snapshot is overdue", DEADLINE, &is_overdue).await;
    assert!(names().await.is_empty(), "the snapshot has not waited for the mount");
    heal().await;
    run::until("the finding ends", DEADLINE, async || !is_overdue().await).await;
    let kept = process
        .read_file(&format!("d/{SNAPSHOT_DIRECTORY}/{}/busy/file", names().await[0]))
        .await;
    assert_eq!(kept, Ok(b"queued".to_vec()));
}

async fn take_snapshot(directory: &str, name: &str) {
    let (admin, directory) = (cluster::admin(), path(directory));
    admin
        .create_dir_all(&directory)
        .await
        .expect("a directory can be created");
    admin.create_snapshot(&directory, name).await.expect("the name is new");
}

/// The mount is busy all the time. It must have its delegation back within five seconds after each snapshot.
pub(super) async fn a_directory_with_snapshots_is_delegated_between_them() {
    let chunkservers = form::<3>(&[]).await;
    take_snapshot("/d", "first").await;
    let (mount, process) = delegate("d").await;
    for round in 1..=3 {
        // Without chunkservers, only a write that is queued can succeed.
        cut(mount.host, &chunkservers);
        assert_eq!(process.write_file(&format!("d/{round}"), b"queued").await, Ok(()));
        heal().await;
        assert_eq!(process.write_file(&format!("d/last-{round}"), b"queued").await, Ok(()));
        take_snapshot("/d", &round.to_string()).await;
        let kept = path(&format!("/d/{SNAPSHOT_DIRECTORY}/{round}/last-{round}"));
        let kept = cluster::admin().read(&kept).await;
        assert_eq!(kept.expect("the file was closed before the snapshot"), b"queued"[..]);
        for _ in 0..50 {
            assert_eq!(process.mkdir("d/temporary", 0o755).await, Ok(()));
            assert_eq!(process.rmdir("d/temporary").await, Ok(()));
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(trace::counted("got a delegation"), round + 1);
        for _ in 0..30 {
            assert_eq!(process.write_file("d/busy", b"").await, Ok(()));
            assert_eq!(process.unlink("d/busy").await, Ok(()));
            sleep(Duration::from_secs(1)).await;
        }
    }
}

pub(super) async fn a_queue_never_removes_a_directory_with_snapshots() {
    form::<3>(&[]).await;
    take_snapshot("/d/kept", "first").await;
    let (_mount, process) = delegate("d").await;
    assert_eq!(process.rmdir("d/kept").await, Err(Errno::NOTEMPTY));
    assert_eq!(process.sync_directory("d").await, Ok(()));
    assert_eq!(process.readdir("d").await, Ok(vec!["kept".to_owned()]));
}

/// The outage outlasts the retries of the client library, so the mount sends the same changes in a new command.
pub(super) async fn a_queue_is_stored_once_although_its_answer_is_lost() {
    form::<3>(&[]).await;
    let (mount, process) = delegate("d").await;
    assert_eq!(process.mkdir("d/new", 0o755).await, Ok(()));
    set_links(
        &cluster::masters(),
        &[mount.host],
        Link {
            is_cut: true,
            ..Link::default()
        },
    );
    sleep(WAIT).await;
    assert!(
        process.sync_directory("").await == Err(Errno::IO),
        "the queue was stored before the outage"
    );
    heal().await;
    let listed = cluster::admin().list_all(&path("/d")).await;
    assert_eq!(listed.expect("the mount returns its delegation").len(), 1);
    assert_eq!(process.sync_directory("d").await, Ok(()));
}

/// A session refuses its own late commands. The director therefore sends the late step, as if from an earlier session of the mount.
pub(super) async fn a_late_return_does_not_end_a_newer_delegation() {
    form::<3>(&[]).await;
    let (_mount, process) = delegate("d").await;
    let directory = cluster::admin()
        .stat(&path("/d"))
        .await
        .expect("the directory exists")
        .ino;
    let holders = cluster::admin()
        .operator()
        .holders(None)
        .await
        .expect("the masters answer");
    let earlier = cluster::connect(cluster::client_config(Role::Client, "writer")).await;
    let returned = earlier
        .write_back(&earlier.adopt_holder(holders[0].id, [0; 3]))
        .give_back(vec![directory])
        .await;
    assert_eq!(process.mkdir("d/new", 0o755).await, Ok(()));
    cluster::admin()
        .stat(&path("/d/new"))
        .await
        .expect("the query recalls the delegation");
    returned.expect_err("a later step has overtaken this one");
}
