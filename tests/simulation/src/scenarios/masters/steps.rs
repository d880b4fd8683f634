//! The load and the steps that these scenarios share.

use gabion_client::{MasterId, Role};
use gabion_raft::Metrics;
use gabion_simulated_kernel::{Host, Link};

use crate::data::content::{self, MIB};
use crate::faults::network::set_links;
use crate::metadata::names;
use crate::run::{self, Check, Phase};
use crate::scenarios::data::steps::{DEADLINE, assert_clean};
use crate::workload::{next_number, path, pause};
use crate::{cluster, trace};

const UPLOADED: &str = "the load has uploaded a file";

/// Clients that change names and upload files.
pub(super) struct Load {
    names: Check,
    uploader: Host,
}

impl Load {
    pub(super) async fn start() -> Self {
        let load = Self {
            names: names::start_with(None),
            uploader: cluster::add_client("uploader", upload),
        };
        load.await_progress().await;
        load
    }

    pub(super) async fn await_progress(&self) {
        let (answered, uploaded) = (trace::counted(names::ANSWERED), trace::counted(UPLOADED));
        run::until("the clients make progress", DEADLINE, async || {
            trace::counted(names::ANSWERED) >= answered + 20 && trace::counted(UPLOADED) >= uploaded + 2
        })
        .await;
    }

    /// Asserts that no operation has failed, that the history is linearizable, and that all files and masters are intact.
    pub(super) async fn assert_unnoticed(self) {
        self.await_progress().await;
        run::enter(Phase::Checks);
        self.names.await;
        assert_eq!(trace::counted(names::FAILED), 0, "operations have failed");
        cluster::finished(self.uploader).await;
        assert_clean().await;
    }
}

async fn upload() {
    let client = cluster::connect(cluster::client_config(Role::Client, "uploader")).await;
    let mut files = Vec::new();
    while !run::is_over() {
        let path = path(&format!("/load/{}", next_number()));
        let bytes = content::random((3 * MIB / 2) >> fastrand::u8(..10));
        content::upload(&client, &path, &bytes, MIB)
            .await
            .expect("no upload fails");
        files.push((path, bytes));
        trace::count(UPLOADED);
        pause(800).await;
    }
    for (path, bytes) in files {
        assert!(
            client.read(&path).await.expect("the file is readable") == bytes,
            "{path} has the wrong content"
        );
    }
}

pub(crate) fn masters_except(master: Host) -> Vec<Host> {
    cluster::masters()
        .into_iter()
        .filter(|other| *other != master)
        .collect()
}

pub(crate) fn all_hosts() -> Vec<Host> {
    [
        cluster::masters(),
        cluster::chunkservers(),
        cluster::clients(),
        vec![Host::current()],
    ]
    .concat()
}

/// Cuts both directions of the links between `host` and `others`.
pub(crate) fn cut(host: Host, others: &[Host]) {
    let link = Link {
        is_cut: true,
        ..Link::default()
    };
    set_links(&[host], others, link);
    set_links(others, &[host], link);
}

/// Repairs all links, starts all masters, and waits until they follow one leader.
pub(crate) async fn heal() {
    set_links(&all_hosts(), &all_hosts(), Link::default());
    cluster::masters().into_iter().for_each(cluster::start);
    run::until("all masters follow one leader", DEADLINE, async || {
        let leader = cluster::leader().map(cluster::number);
        leader.is_some()
            && cluster::masters()
                .into_iter()
                .all(|master| metrics(master).leader == leader)
    })
    .await;
}

/// Returns the metrics of `master`, or zeros if it does not run.
pub(crate) fn metrics(master: Host) -> Metrics {
    cluster::raft(master).map(|raft| raft.metrics()).unwrap_or_default()
}

pub(crate) async fn await_successor(old: Host) {
    run::until("another master leads", DEADLINE, async || {
        cluster::leader().is_some_and(|leader| leader != old)
    })
    .await;
}

pub(crate) async fn make_leader(master: Host) {
    let id = MasterId(cluster::number(master));
    cluster::admin()
        .operator()
        .transfer_leader(Some(id))
        .await
        .expect("the leadership can be transferred");
    run::until("the chosen master leads", DEADLINE, async || {
        cluster::leader() == Some(master)
    })
    .await;
}

pub(crate) async fn mkdir(directory: &str) {
    cluster::admin()
        .create_dir(&path(directory))
        .await
        .expect("a directory can be created");
}

pub(super) async fn names_in_root() -> Vec<String> {
    let entries = cluster::admin()
        .list_all(&path("/"))
        .await
        .expect("the root can be listed");
    entries.into_iter().map(|entry| entry.name).collect()
}
