//! What the leases of healthy and of silent mounts cost other clients.

use std::time::Duration;

use gabion_client::{ChangeOptions, Client, DirOptions, Ino, Leases, Role};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::steps::{all_hosts, cut, heal, mkdir};
use crate::metadata::leases::walk;
use crate::run::{self, Phase};
use crate::scenarios::data::steps::{await_leader, form};
use crate::workload::path;
use crate::{cluster, metadata};

/// Longer than a command takes, and much shorter than a lease.
const PROMPT: Duration = Duration::from_millis(300);
const DELAY_MAX: Duration = Duration::from_secs(3);

/// Returns a mount that has listed `directories`, and the task that renews its leases.
async fn mount(directories: &[&str]) -> (Leases, JoinHandle<()>) {
    let client = cluster::connect(cluster::client_config(Role::Client, "mount")).await;
    lease(&client, directories).await
}

async fn lease(client: &Client, directories: &[&str]) -> (Leases, JoinHandle<()>) {
    let leases = client.leases();
    let renewing = leases.clone();
    let task = tokio::spawn(async move { renewing.keep(1 << 20).await });
    sleep(Duration::from_secs(1)).await;
    for directory in directories {
        let found = leases
            .stat(Ino::ROOT, &path(&format!("/{directory}")))
            .await
            .expect("the directory exists");
        assert!(!sees(&leases, &format!("{directory}/missing")).await);
        assert!(leases.known(found.entry.ino).is_some(), "{directory} is leased");
    }
    (leases, task)
}

async fn sees(leases: &Leases, names: &str) -> bool {
    walk(leases, Ino::ROOT, names)
        .await
        .expect("the masters answer")
        .is_some()
}

async fn timed_mkdir(directory: &str) -> Duration {
    let began = Instant::now();
    mkdir(directory).await;
    began.elapsed()
}

pub(super) async fn a_silent_mount_delays_only_its_directories_and_only_once() {
    form::<3>(&[]).await;
    for directory in ["/a", "/b", "/c", "/c/unread"] {
        mkdir(directory).await;
    }
    let (leases, renewals) = mount(&["a", "b"]).await;
    let other = cluster::connect(cluster::client_config(Role::Client, "other")).await;
    renewals.abort();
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
            assert!(sees(&leases, "a/new").await, "a query has overtaken a recall");
        };
        let refusal = async {
            let again = other
                .at(Ino::ROOT)
                .create_dir(&new, DirOptions::default(), ChangeOptions::default())
                .await;
            assert!(again.is_err(), "the directory has been created");
            assert!(sees(&leases, "a/new").await, "a refusal has overtaken a recall");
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
    let (leases, renewals) = lease(&client, &["a"]).await;
    renewals.abort();
    for (writer, name) in [(client.clone(), "a/own"), (client.sibling(), "a/sibling")] {
        let began = Instant::now();
        let created = writer.create_dir(&path(&format!("/{name}"))).await;
        created.expect("the masters answer");
        assert!(began.elapsed() < PROMPT, "{name} had to wait");
        assert!(sees(&leases, name).await, "a lease hides {name}");
    }
}

pub(super) async fn a_new_leader_honours_the_leases_of_a_silent_mount() {
    form::<3>(&[]).await;
    mkdir("/a").await;
    let (leases, renewals) = mount(&["a"]).await;
    renewals.abort();
    cluster::crash(await_leader().await);
    mkdir("/a/new").await;
    assert!(sees(&leases, "a/new").await, "a lease has outlasted its leader");
}

pub(super) async fn healthy_mounts_delay_neither_a_writer_nor_a_failover() {
    form::<3>(&[]).await;
    mkdir("/a").await;
    let mut mounts = Vec::new();
    for round in 0..6 {
        mounts.push(mount(&["a"]).await.0);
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
        for leases in &mounts {
            assert!(sees(leases, &format!("a/{round}")).await);
        }
        heal().await;
        sleep(DELAY_MAX).await;
    }
}

pub(super) async fn leases_hide_no_change_while_mounts_hang_and_leaders_crash() {
    form::<3>(&[]).await;
    let check = metadata::leases::start().await;
    for name in ["leases0", "leases1"] {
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
