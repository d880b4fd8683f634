//! What the leases of healthy and of silent mounts cost other clients.

use std::time::Duration;

use gabion_client::{ChangeOptions, DirOptions, Ino, Role};
use tokio::time::{Instant, sleep};

use super::steps::WAIT;
use crate::metadata::leases::{lease_channel, walk};
use crate::mount::{Errno, Mount};
use crate::run::{self, Phase};
use crate::scenarios::data::steps::{DEADLINE, await_leader, form};
use crate::scenarios::masters::steps::{all_hosts, cut, heal, mkdir};
use crate::workload::path;
use crate::{cluster, metadata};

/// Longer than a command takes, and much shorter than a lease.
pub(super) const PROMPT: Duration = Duration::from_millis(300);
const DELAY_MAX: Duration = Duration::from_secs(3);

/// Starts a mount, and makes it take the leases of `directories`.
pub(super) async fn mount(name: &str, directories: &[&str]) -> Mount {
    let mount = Mount::start(name, "/", |options| {
        (options.config.wait, options.cache) = (WAIT, DEADLINE)
    })
    .await;
    for directory in directories {
        assert!(denies(&mount, &format!("{directory}/missing")).await);
    }
    mount
}

/// Returns a mount that has the leases of `directories`, and is cut off.
async fn silent_mount(directories: &[&str]) -> Mount {
    let mount = mount("silent", directories).await;
    cut(mount.host, &all_hosts());
    for directory in directories {
        assert!(
            denies(&mount, &format!("{directory}/missing")).await,
            "{directory} is not leased"
        );
    }
    mount
}

pub(super) async fn denies(mount: &Mount, path: &str) -> bool {
    mount.process(0, 0).stat(path).await == Err(Errno::NOENT)
}

pub(super) async fn timed_mkdir(directory: &str) -> Duration {
    let began = Instant::now();
    mkdir(directory).await;
    began.elapsed()
}

pub(super) async fn a_mounted_directory_opens_at_once_without_a_notice() {
    form::<3>(&[]).await;
    let (admin, top) = (cluster::admin(), path("/top"));
    mkdir("/top").await;
    admin
        .set_attributes(&top, Some(0o700), None)
        .await
        .expect("the masters answer");
    // A mount with such a long cache time gets no notices.
    let mount = Mount::start("reader", "/top", |options| options.cache = Duration::from_hours(1)).await;
    let user = mount.process(1001, 1001);
    assert_eq!(user.stat("missing").await.err(), Some(Errno::ACCESS));
    admin
        .set_attributes(&top, Some(0o755), None)
        .await
        .expect("the masters answer");
    assert_eq!(user.stat("missing").await.err(), Some(Errno::NOENT));
}

pub(super) async fn a_silent_mount_delays_only_its_directories_and_only_once() {
    form::<3>(&[]).await;
    for directory in ["/a", "/b", "/c", "/c/unread"] {
        mkdir(directory).await;
    }
    let mount = silent_mount(&["a", "b"]).await;
    let other = cluster::connect(cluster::client_config(Role::Client, "other")).await;
    let new = path("/a/new");
    let meanwhile = async {
        sleep(PROMPT).await;
        let began = Instant::now();
        other
            .create_dir_all(&path("/c/unread/new"))
            .await
            .expect("the masters answer");
        assert!(began.elapsed() < PROMPT, "a directory without leases had to wait");
        // Neither a query nor a refusal may reveal the change while the mount denies it.
        let query = async {
            other.stat(&new).await.expect("the directory has been created");
            assert!(!denies(&mount, "a/new").await, "a query has overtaken a recall");
        };
        let refusal = async {
            let again = other
                .at(Ino::ROOT)
                .create_dir(&new, DirOptions::default(), ChangeOptions::default())
                .await;
            assert!(again.is_err(), "the directory has been created");
            assert!(!denies(&mount, "a/new").await, "a refusal has overtaken a recall");
        };
        tokio::join!(query, refusal);
    };
    let (delay, ()) = tokio::join!(timed_mkdir("/a/new"), Box::pin(meanwhile));
    assert!(
        (PROMPT..DELAY_MAX).contains(&delay),
        "the first writer waited for {delay:?}"
    );
    assert!(timed_mkdir("/b/new").await < PROMPT, "the second writer had to wait");
}

/// A mount writes data through a sibling of its client. Without renewals, a wait for an acknowledgement would last a whole lease.
pub(super) async fn a_mount_never_waits_for_its_own_leases() {
    form::<3>(&[]).await;
    mkdir("/a").await;
    let client = cluster::connect(cluster::client_config(Role::Client, "mount")).await;
    let (leases, channel) = (client.leases(), lease_channel(&client, 1 << 20));
    let exists = async |names: &str| walk(&leases, Ino::ROOT, names).await.expect("the masters answer");
    let leasing = async {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(exists("a/missing").await, None);
        assert!(
            exists("a")
                .await
                .is_some_and(|found| leases.known(found.entry.ino).is_some()),
            "the directory is not leased"
        );
    };
    tokio::select! {
        () = leasing => {}
        never = channel.run(&drop) => match never {},
    }
    for (writer, name) in [(client.clone(), "a/own"), (client.sibling(), "a/sibling")] {
        let began = Instant::now();
        let created = writer.create_dir(&path(&format!("/{name}"))).await;
        created.expect("the masters answer");
        assert!(began.elapsed() < PROMPT, "{name} had to wait");
        assert!(exists(name).await.is_some(), "a lease hides {name}");
    }
}

pub(super) async fn a_new_leader_honours_the_leases_of_a_silent_mount() {
    form::<3>(&[]).await;
    mkdir("/a").await;
    let mount = silent_mount(&["a"]).await;
    cluster::crash(await_leader().await);
    mkdir("/a/new").await;
    assert!(!denies(&mount, "a/new").await, "a lease has outlasted its leader");
}

pub(super) async fn healthy_mounts_delay_neither_a_writer_nor_a_failover() {
    form::<3>(&[]).await;
    mkdir("/a").await;
    let mut mounts = Vec::new();
    for round in 0..6 {
        mounts.push(mount(&format!("mount{round}"), &["a"]).await);
        let old = await_leader().await;
        match round % 3 {
            0 => {}
            1 => cluster::crash(old),
            _ => cut(old, &all_hosts()),
        }
        // This request finds the new leader as any other does, but waits for no mount.
        cluster::admin().rights().await.expect("the masters elect a leader");
        let delay = timed_mkdir(&format!("/a/{round}")).await;
        tracing::info!(round, ?delay, "a writer has waited for healthy mounts");
        assert!(
            delay < PROMPT,
            "healthy mounts delayed a writer by {delay:?} in round {round}"
        );
        for mount in &mounts {
            mount
                .process(0, 0)
                .stat(&format!("a/{round}"))
                .await
                .expect("no lease hides the directory");
        }
        heal().await;
        sleep(DELAY_MAX).await;
    }
}

pub(super) async fn leases_hide_no_change_while_mounts_hang_and_leaders_crash() {
    form::<3>(&[]).await;
    let check = metadata::leases::start().await;
    for name in ["leases0", "leases1", "leases2"] {
        sleep(DELAY_MAX).await;
        let host = cluster::host(name);
        host.hang();
        sleep(DELAY_MAX).await;
        host.resume();
        sleep(PROMPT).await;
        cluster::crash(await_leader().await);
        heal().await;
    }
    sleep(DELAY_MAX).await;
    run::enter(Phase::Checks);
    check.await;
}
