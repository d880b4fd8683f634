//! A command whose answer is lost is sent again, and still runs once.
//!
//! Proxies stand before all masters and lose the answer to a chosen command after it was carried out. Run twice, each
//! of these commands would fail the second time (EXISTS, NOT_FOUND): the first answer must come back.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_client::{Client, CreateOptions};
use gabion_tests::cluster::{Access, Cluster, Plan, fs_path};
use gabion_tests::load::{connect, get, put};
use gabion_tests::proxy::{CARRIED, Loss, Proxies};
use gabion_tests::{DEADLINE, scaled, until};

pub(crate) fn with_proxies(plan: Plan) -> (Cluster, Proxies) {
    let mut cluster = plan.plain().prepare();
    let proxies = Proxies::default();
    for (number, master) in cluster.masters().iter().enumerate() {
        let listen = cluster.spare_address(number as u16);
        cluster.advertise(master, &listen);
        proxies.add(cluster.runtime(), &listen, &cluster.node(master).address);
    }
    cluster.start_all();
    cluster.wait_ready();
    (cluster, proxies)
}

/// Asserts that exactly one more answer was lost than before, and that its command was sent again.
fn assert_fired(proxies: &Proxies, expected: usize) {
    let lost = proxies.lost();
    assert_eq!(lost.len(), expected, "the planned loss did not happen: {lost:?}");
    let (op, times) = lost.last().expect("one was lost");
    assert!(*times >= 2, "the command was sent {times} time(s): {op}");
}

/// A small file whose length is known costs other commands. A client of its own, whose first file opens a stock.
async fn small_files(access: &Access, base: &str, lose: &dyn Fn(&str), fired: &dyn Fn()) {
    let client = connect(access).await;
    let small = CreateOptions {
        length_hint: Some(5),
        ..CreateOptions::default()
    };
    for kind in ["OpenChunkPool", "CreateFile"] {
        lose(kind);
        let name = format!("{base}/{kind}");
        put(&client, &name, b"small", small.clone())
            .await
            .expect("a file is put once");
        fired();
        assert_eq!(get(&client, &name).await.expect("it is there"), b"small");
        client.delete(&fs_path(&name)).await.expect("it was there once");
    }
}

/// An append that ran twice would be in the file twice.
async fn appends(client: &Client, base: &str, lose: &dyn Fn(&str), fired: &dyn Fn()) {
    let name = format!("{base}/log");
    let created = client.create_empty(&fs_path(&name), CreateOptions::default()).await;
    created.expect("a file is made");
    let file = client.open_file(&fs_path(&name)).await.expect("it is there");
    file.append(&b"one"[..]).await.expect("it can be written");
    lose(CARRIED);
    let offset = file.append(&b"two"[..]).await.expect("an append runs once");
    fired();
    assert_eq!(offset, 3, "the answer is the first one's");
    assert_eq!(get(client, &name).await.expect("it is there"), b"onetwo");
    lose("ChangeFile");
    file.truncate(4).await.expect("a truncation runs once");
    fired();
    assert_eq!(get(client, &name).await.expect("it is there"), b"onet");
}

async fn all_commands(client: &Client, base: &str, lose: &dyn Fn(&str), fired: &dyn Fn()) {
    let path = |name: &str| fs_path(&format!("{base}/{name}"));
    lose("Mkdir");
    client.create_dir(&path("d")).await.expect("mkdir runs once");
    fired();
    for kind in ["OpenSized", "Commit"] {
        lose(kind);
        let name = format!("{base}/{kind}");
        put(client, &name, b"whole", CreateOptions::default())
            .await
            .expect("an upload runs once");
        fired();
        assert_eq!(get(client, &name).await.expect("it is there"), b"whole");
    }
    lose("Rename");
    client
        .move_to(&path("Commit"), &path("renamed"))
        .await
        .expect("rename runs once");
    fired();
    lose("Remove");
    client.delete(&path("renamed")).await.expect("remove runs once");
    fired();
    let names: Vec<_> = client
        .list_all(&fs_path(base))
        .await
        .expect("it lists")
        .into_iter()
        .map(|e| e.name)
        .collect();
    assert_eq!(names, ["OpenSized", "d"], "each command had its effect once");
}

/// Loses the answer to one command after another, in each of `directories`.
fn lose_each(loss: Loss, directories: &[&str]) {
    let (cluster, proxies) = with_proxies(Cluster::plan().masters(1));
    cluster.runtime().block_on(async {
        let client = connect(&cluster.access()).await;
        for base in directories {
            client.create_dir(&fs_path(base)).await.unwrap();
            let lose = |kind: &str| proxies.lose_next(kind, loss);
            let count = std::cell::Cell::new(proxies.lost().len());
            let fired = || {
                count.set(count.get() + 1);
                assert_fired(&proxies, count.get());
            };
            all_commands(&client, base, &lose, &fired).await;
            small_files(&cluster.access(), base, &lose, &fired).await;
            appends(&client, base, &lose, &fired).await;
        }
    });
    cluster.assert_clean();
}

/// The answer is lost with its connection: the same command is sent again, gets the first answer, and has run once.
#[test]
fn a_command_whose_answer_is_lost_runs_once() {
    lose_each(Loss::Cut, &["/first", "/second"]);
}

/// The answer never comes, and the connection stays and answers other requests: nobody tells the client that anything
/// is wrong. It asks again after seconds; a client that trusts the connection would wait all its time and then fail.
#[test]
fn a_command_whose_answer_is_lost_on_an_open_connection_runs_once() {
    lose_each(Loss::Silence, scaled(&["/first"][..], &["/first", "/second"]));
}

/// Commands that are due together travel in one request, so they lose their answers together.
#[test]
fn a_batch_whose_answer_is_lost_runs_once() {
    let (cluster, proxies) = with_proxies(Cluster::plan().masters(1));
    // On one thread, both commands are queued before either is sent.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(async {
        let client = connect(&cluster.access()).await;
        let [old, new, other] = ["/old", "/new", "/other"].map(fs_path);
        client.create_dir(&old).await.unwrap();
        proxies.lose_next("Rename", Loss::Cut);
        tokio::try_join!(client.create_dir(&other), client.move_to(&old, &new)).expect("each command runs once");
    });
    assert_fired(&proxies, 1);
}

/// A file that is dropped without being closed gives its write lease back, so that other writers need not wait for it to expire.
#[test]
fn a_dropped_file_gives_its_lease_back() {
    let (cluster, proxies) = with_proxies(Cluster::plan().masters(1));
    let _client = cluster.runtime().block_on(async {
        let (client, path) = (connect(&cluster.access()).await, fs_path("/f"));
        client.create_empty(&path, CreateOptions::default()).await.unwrap();
        let alone = client.open_exclusive(&path).await.unwrap();
        proxies.lose_next("ChangeFile", Loss::Cut);
        drop(alone);
        client
    });
    let (command, _) = until("the masters carry out a command", DEADLINE, || proxies.lost().pop());
    assert!(command.contains("EndLease"), "{command}");
}

/// The request is sent again, to the new leader, which must not hand over in turn.
#[test]
fn leadership_is_handed_over_once() {
    let (cluster, proxies) = with_proxies(Cluster::plan());
    let leader = cluster.wait_leader();
    proxies.lose_next("TransferLeader", Loss::Cut);
    let _ = cluster.operator().args(["admin", "raft", "transfer-leader"]).run().ok();
    assert_eq!(proxies.lost().len(), 1, "the planned loss did not happen");
    let mut requests: Vec<_> = cluster.events().iter().map(|event| event["text"].clone()).collect();
    requests.retain(|text| text.to_string().contains("transfer leadership"));
    requests.dedup();
    assert_eq!(requests, [format!("asked {leader} to transfer leadership")]);
}
