//! Keys compete for the leader's time. Computing takes no virtual time, so these scenarios count work, and slow the disks down.

use std::cell::{Cell, RefCell};
use std::num::NonZeroU32;
use std::time::Duration;

use futures_util::future::join_all;
use gabion_client::{Client, CopyOptions, CreateOptions, Role, TreeCopier};
use gabion_protocol::Ino;
use gabion_protocol::messages::master::{AttributeFilter, Computed, KeyLimit, TopRow};
use gabion_simulated_kernel::{self as kernel, disk};
use tokio::time::sleep;

use super::steps::{await_successor, metrics, mkdir};
use crate::cluster::{self, Machine};
use crate::data::content::{self, MIB};
use crate::scenarios::data::steps::{await_leader, form};
use crate::scenarios::operations::steps::form_small;
use crate::workload::{next_number, path};

/// The timeout of the clients.
const WAIT: Duration = Duration::from_secs(4);

async fn connect(key: &str) -> Client {
    let mut config = cluster::client_config(Role::Client, key);
    config.wait = WAIT;
    cluster::connect(config).await
}

/// Creates the directory `/set`, whose copy takes one step of the largest size.
async fn create_set() {
    let admin = cluster::admin();
    for directory in ["/ten", "/hundred", "/set"] {
        mkdir(directory).await;
    }
    for number in 0..10 {
        let file = path(&format!("/ten/{number}"));
        admin
            .create_empty(&file, CreateOptions::default())
            .await
            .expect("the name is free");
    }
    for (source, target, copies) in [("/ten", "/hundred", 9), ("/hundred", "/set", 9)] {
        for number in 0..copies {
            let (source, to) = (path(source), path(&format!("{target}/{number}")));
            admin
                .copy_tree(&source, &to, CopyOptions::default())
                .await
                .expect("the name is free");
        }
    }
}

pub(super) async fn small_changes_overtake_the_copies_of_a_greedy_key() {
    const COPIES: usize = 32;
    const SYNC_TIME: Duration = Duration::from_millis(5);
    form_small::<1>(&[]).await;
    create_set().await;
    // Each process sends its copies in batches.
    let processes = join_all((0..4).map(|_| connect("greedy"))).await;
    let mut copiers = Vec::new();
    for (number, process) in processes.iter().cycle().take(COPIES).enumerate() {
        let (source, to) = (path("/set"), path(&format!("/copy{number}")));
        let begun = process.begin_tree_copy(&source, &to, CopyOptions::default()).await;
        copiers.push(begun.expect("the name is free"));
    }
    let (other, same) = (connect("other").await, connect("greedy").await);
    disk::set_sync_time(SYNC_TIME);

    let copy_all = join_all(
        copiers
            .into_iter()
            .map(|mut copier| async move { while copier.step().await.expect("no copy fails").is_none() {} }),
    );
    let is_over = Cell::new(false);
    // Returns the position in the log at which each entry of the root has appeared, if its name begins with `prefix`.
    let positions = async |prefix: &str| {
        let (root, filter) = (
            cluster::admin().at(Ino::ROOT),
            AttributeFilter::computed::<&str>(&[Computed::Revision], []),
        );
        let page = root
            .list(&path("/"), None, 1000, filter)
            .await
            .expect("the root can be listed");
        let named = page
            .entries
            .into_iter()
            .filter(|found| found.entry.name.starts_with(prefix));
        Vec::from_iter(named.map(|found| found.revision.expect("it was asked for").changed))
    };
    let most_copies_during_a_change = async |client: &Client| {
        let mut most = 0;
        while !is_over.get() {
            let asked = kernel::now();
            let (before, name) = (positions("copy").await.len(), format!("change-{}-", next_number()));
            // The simulation postpones threads. A late listing lacks copies that ended before the change was sent.
            if kernel::now() - asked > SYNC_TIME {
                continue;
            }
            client
                .create_dir(&path(&format!("/{name}")))
                .await
                .expect("the name is free");
            // Copies that follow the change in the log have not delayed it, however late this listing is answered.
            let (change, copies) = (positions(&name).await[0], positions("copy").await);
            most = most.max(copies.iter().filter(|copy| **copy < change).count() - before);
        }
        most
    };
    let ((), of_other, of_same) = tokio::join!(
        Box::pin(async {
            copy_all.await;
            is_over.set(true);
        }),
        Box::pin(most_copies_during_a_change(&other)),
        Box::pin(most_copies_during_a_change(&same)),
    );
    tracing::info!(of_other, of_same, "the copies have ended");
    assert_eq!(positions("copy").await.len(), COPIES);
    // Two batches of two copies are in the log when a change arrives, and as many can share its sync.
    assert!(
        (1..=8).contains(&of_other) && (1..=8).contains(&of_same),
        "changes waited for {of_other} and {of_same} copies"
    );
}

/// Lets each client create a directory at the same moment. Returns how many have failed, and how long the last one has taken.
async fn rush(clients: &[Client]) -> (usize, Duration) {
    let began = kernel::now();
    let create = async |client: &Client| client.create_dir(&path(&format!("/{}", next_number()))).await;
    let results = join_all(clients.iter().map(create)).await;
    let errors = results.into_iter().filter_map(Result::err);
    let errors = errors.inspect(|error| tracing::info!(%error, "a change has failed"));
    (errors.count(), kernel::now() - began)
}

/// A copy of `/set`, with its key and its process.
type Copier = (&'static str, TreeCopier, Client);

/// Begins a copy for each of `keys`, in a process of its own.
async fn begin_copies(keys: &[&'static str]) -> Vec<Copier> {
    let mut copiers = Vec::new();
    for key in keys {
        let (client, source, to) = (connect(key).await, path("/set"), path(&format!("/{}", next_number())));
        let begun = client.begin_tree_copy(&source, &to, CopyOptions::default()).await;
        copiers.push((*key, begun.expect("the name is free"), client));
    }
    copiers
}

/// Runs all copies at once, and returns their keys in the order in which they have finished.
async fn finish_copies(copiers: &mut [Copier]) -> Vec<&'static str> {
    let order = &RefCell::new(Vec::new());
    let copy_all = join_all(copiers.iter_mut().map(|(key, copier, _)| async move {
        while copier.step().await.expect("no copy fails").is_none() {}
        order.borrow_mut().push(*key);
    }));
    copy_all.await;
    order.take()
}

pub(super) async fn overload_outlasts_the_timeout_and_fails_nothing() {
    form::<3>(&[]).await;
    create_set().await;
    let leader = await_leader().await;
    let term = metrics(leader).term;
    let mut copiers = begin_copies(&["greedy"; 64]).await;
    let began = kernel::now();
    // The disks slow down under the load, so that the leader starts only a few copies for each sync.
    disk::set_sync_time(Duration::from_millis(5));
    let slow_down = async {
        sleep(Duration::from_millis(15)).await;
        disk::set_sync_time(Duration::from_millis(500));
    };
    tokio::join!(Box::pin(finish_copies(&mut copiers)), slow_down);
    let took = kernel::now() - began;
    assert!(took > WAIT, "the copies took only {took:?}");

    disk::set_sync_time(Duration::ZERO);
    let (failed, took) = rush(&Vec::from_iter(copiers.into_iter().map(|(_, _, client)| client))).await;
    assert!(
        failed == 0 && took < WAIT / 2,
        "{failed} changes have failed in {took:?}"
    );
    assert_eq!((cluster::leader(), metrics(leader).term), (Some(leader), term));
    let overview = cluster::admin()
        .operator()
        .overview()
        .await
        .expect("the leader answers");
    assert!(
        overview
            .findings
            .iter()
            .all(|finding| !finding.code.ends_with("_FAILING"))
    );
}

pub(super) async fn a_hung_log_is_not_taken_for_overload() {
    form_small::<1>(&[]).await;
    let clients = join_all((0..30).map(async |number| connect(&format!("team{number}")).await)).await;
    disk::set_sync_time(5 * WAIT);
    let (failed, took) = rush(&clients).await;
    assert!(
        failed == clients.len() && took < 2 * WAIT,
        "{failed} changes have failed in {took:?}"
    );
    disk::set_sync_time(Duration::ZERO);
}

pub(super) async fn top_shows_who_has_done_what_and_where() {
    form_small::<3>(&[]).await;
    let (ann, bob) = (Machine::start("ann").await, Machine::start("bob").await);
    ann.run(async |client| {
        let (file, bytes) = (path("/teams/a/data/raw/file"), content::random(3 * MIB));
        content::upload(&client, &file, &bytes, MIB)
            .await
            .expect("no upload fails");
    })
    .await;
    bob.run(async |client| {
        client
            .read(&path("/teams/a/data/raw/file"))
            .await
            .expect("the file exists");
        for _ in 0..50 {
            client.list_all(&path("/teams")).await.expect("the directory exists");
        }
    })
    .await;
    let top = async |depth| {
        cluster::admin()
            .operator()
            .top(depth)
            .await
            .expect("the leader answers")
    };
    let load = |rows: &[TopRow], name: &str| {
        let row = rows.iter().find(|row| row.name.as_deref() == Some(name));
        row.map(|row| (row.load.written_bytes, row.load.opened_bytes, row.load.requests >= 50))
    };
    let (report, size) = (top(2).await, 3 * MIB as u64);
    assert_eq!(load(&report.keys, "ann"), Some((size, 0, false)), "{report:?}");
    assert_eq!(load(&report.keys, "bob"), Some((0, size, true)), "{report:?}");
    assert_eq!(
        load(&report.directories, "/teams/a"),
        Some((size, size, false)),
        "{report:?}"
    );
    assert_eq!(load(&report.directories, "/teams"), Some((0, 0, true)), "{report:?}");
    assert_eq!(load(&top(1).await.directories, "/teams"), Some((size, size, true)));
    let writers = report.machines.iter().filter(|row| row.load.written_bytes > 0);
    assert_eq!(
        Vec::from_iter(writers.map(|row| row.load.opened_bytes)),
        [0],
        "{report:?}"
    );

    sleep(Duration::from_secs(7)).await;
    assert_eq!(load(&top(2).await.directories, "/teams"), None);
}

async fn limit(key: &str, share: u8, requests_per_second: u32) {
    let limit = KeyLimit {
        share,
        requests_per_second: NonZeroU32::new(requests_per_second),
    };
    cluster::admin()
        .operator()
        .limit_key(key, limit, true)
        .await
        .expect("the limit is valid");
}

pub(super) async fn a_cap_slows_only_its_key_and_outlasts_the_leader() {
    form::<3>(&["timing.upload_lease=20s"]).await;
    let (capped, free) = (connect("capped").await, connect("free").await);
    let seconds_for_stats = async |client: &Client, count| {
        let (began, root) = (kernel::now(), path("/"));
        for found in join_all((0..count).map(|_| client.stat(&root))).await {
            found.expect("a capped request only waits");
        }
        (kernel::now() - began).as_secs()
    };
    let mut writer = capped
        .create(&path("/open"), CreateOptions::default())
        .await
        .expect("the name is free");
    writer.write(content::random(2 * MIB)).await.expect("no upload fails");
    limit("capped", 100, 4).await;
    let (of_capped, of_free) = tokio::join!(
        Box::pin(seconds_for_stats(&capped, 120)),
        Box::pin(seconds_for_stats(&free, 120))
    );
    assert!(
        (28..=31).contains(&of_capped) && of_free == 0,
        "{of_capped} s and {of_free} s"
    );
    writer.finish().await.expect("the upload was renewed");

    let leader = await_leader().await;
    cluster::crash(leader);
    await_successor(leader).await;
    assert!(seconds_for_stats(&capped, 20).await >= 3);
    limit("capped", 100, 0).await;
    assert_eq!(seconds_for_stats(&capped, 20).await, 0);
}

pub(super) async fn a_lower_share_yields_to_other_keys() {
    form_small::<1>(&[]).await;
    create_set().await;
    limit("lowered", 25, 0).await;
    let mut copiers = begin_copies(&["lowered", "ordinary"].repeat(16)).await;
    disk::set_sync_time(Duration::from_millis(5));
    let order = finish_copies(&mut copiers).await;
    let lowered = order[..15].iter().filter(|key| **key == "lowered").count();
    assert!((2..=4).contains(&lowered), "{order:?}");
}

pub(super) async fn leases_are_renewed_behind_a_backlog_of_capped_commands() {
    form_small::<3>(&["timing.upload_lease=20s"]).await;
    let (client, log) = (connect("capped").await, path("/log"));
    client
        .create_empty(&log, CreateOptions::default())
        .await
        .expect("the name is free");
    let file = client.open_exclusive(&log).await.expect("the file exists");
    let mut writer = client
        .create(&path("/open"), CreateOptions::default())
        .await
        .expect("the name is free");
    writer.write(content::random(2 * MIB)).await.expect("no upload fails");
    limit("capped", 100, 6).await;
    let (failed, took) = rush(&vec![client; 300]).await;
    assert!(
        failed == 0 && took > Duration::from_secs(40),
        "{failed} changes have failed in {took:?}"
    );
    limit("capped", 100, 0).await;
    file.append("x").await.expect("the write lease was renewed");
    writer.finish().await.expect("the upload was renewed");
}
