//! The table of all hosts, and what workloads can look up in it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use futures_util::future::LocalBoxFuture;
use gabion_chunkserver::storage::Store;
use gabion_protocol::keys::RootKey;
use gabion_raft::RaftHandle;
use gabion_simulated_kernel::Host;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::shape::Shape;
use crate::run::ROOT;

static SITE: OnceLock<Site> = OnceLock::new();
pub(super) static SHAPE: OnceLock<Shape> = OnceLock::new();
/// No thread blocks while it holds this lock, so no crash can leave it locked.
static NODES: Mutex<BTreeMap<Host, Node>> = Mutex::new(BTreeMap::new());

pub(super) struct Site {
    key: RootKey,
    /// The runtime of the one host that is never faulty.
    pub(super) director: Handle,
}

#[derive(Clone)]
pub(super) enum Program {
    Master,
    Chunkserver,
    SecondMaster,
    SecondChunkserver,
    Client(Arc<dyn Fn() -> LocalBoxFuture<'static, ()> + Send + Sync>),
}

pub(super) struct Node {
    pub(super) program: Program,
    /// The number of the current directory. Each process gets a new copy.
    pub(super) generation: u32,
    pub(super) settings: Vec<String>,
    pub(super) may_exit: bool,
    pub(super) are_disks_mounted: bool,
    pub(super) retired: CancellationToken,
    pub(super) process: Process,
}

#[derive(Default)]
pub(super) struct Process {
    pub(super) stop: CancellationToken,
    pub(super) ended: CancellationToken,
    pub(super) raft: Option<RaftHandle>,
    pub(super) store: Option<Store>,
}

/// Records the runtime of the director, and creates the root key.
pub(crate) fn prepare(director: Handle) {
    let site = SITE.get_or_init(|| Site {
        key: RootKey::random(),
        director,
    });
    site.key
        .create(&Path::new(ROOT).join("root.key"))
        .expect("the root key can be written");
}

pub(super) fn site() -> &'static Site {
    SITE.get().expect("the site is prepared")
}

pub(super) fn add(name: &str, program: Program) -> Host {
    let host = Host::new(name);
    let node = Node {
        program,
        generation: 0,
        settings: Vec::new(),
        may_exit: false,
        are_disks_mounted: true,
        retired: CancellationToken::new(),
        process: Process::default(),
    };
    NODES.lock().insert(host, node);
    host
}

pub(super) fn with<T>(host: Host, work: impl FnOnce(&mut Node) -> T) -> T {
    work(NODES.lock().get_mut(&host).expect("the host is part of the cluster"))
}

pub(super) fn select(matches: impl Fn(&Node) -> bool) -> Vec<Host> {
    NODES
        .lock()
        .iter()
        .filter(|(_, node)| matches(node))
        .map(|(&host, _)| host)
        .collect()
}

pub(crate) fn masters() -> Vec<Host> {
    select(|node| matches!(node.program, Program::Master) && !node.retired.is_cancelled())
}

pub(crate) fn chunkservers() -> Vec<Host> {
    select(|node| matches!(node.program, Program::Chunkserver) && !node.retired.is_cancelled())
}

pub(crate) fn clients() -> Vec<Host> {
    select(|node| matches!(node.program, Program::Client(_)) && !node.retired.is_cancelled())
}

pub(crate) fn host(name: &str) -> Host {
    let found = NODES.lock().keys().copied().find(|host| host.to_string() == name);
    found.unwrap_or_else(|| panic!("no host is called {name}"))
}

/// Returns the number in a server's name. For a master, that is its id.
pub(crate) fn number(server: Host) -> u64 {
    server.to_string()[1..]
        .parse()
        .expect("a server's name is a letter and a number")
}

pub(crate) fn shape() -> Shape {
    SHAPE.get().expect("the cluster is formed").clone()
}

pub(super) fn root_key() -> RootKey {
    site().key.clone()
}

/// Returns the server's directory, which changes whenever its process ends.
pub(crate) fn dir(server: Host) -> PathBuf {
    Path::new(ROOT).join(format!("{server}/{:03}", with(server, |node| node.generation)))
}

pub(crate) fn disks(chunkserver: Host) -> Vec<PathBuf> {
    let are_mounted = with(chunkserver, |node| node.are_disks_mounted);
    let prefix = if are_mounted { "d" } else { "beneath" };
    (0..shape().disks)
        .map(|disk| dir(chunkserver).join(format!("{prefix}{disk}")))
        .collect()
}

/// Returns a view into a running master. A call that waits for the master never returns if it crashes.
pub(crate) fn raft(master: Host) -> Option<RaftHandle> {
    with(master, |node| node.process.raft.clone()).filter(|_| !master.is_hung())
}

/// As [`raft`], for a chunkserver.
pub(crate) fn store(chunkserver: Host) -> Option<Store> {
    with(chunkserver, |node| node.process.store.clone()).filter(|_| !chunkserver.is_hung())
}

/// Returns the running master that leads in the highest term.
pub(crate) fn leader() -> Option<Host> {
    // Only the master itself can judge its lease, because the hosts' monotonic clocks differ after a suspend.
    let terms = masters().into_iter().filter_map(|master| {
        let leadership = raft(master)?.leader_watch().borrow().clone();
        leadership.established.then_some((leadership.term, master))
    });
    terms.max().map(|(_, master)| master)
}
