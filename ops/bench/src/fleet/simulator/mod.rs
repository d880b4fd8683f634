//! Simulated chunkservers. Each is a task with its own key and a real connection to every master. It keeps a list of replicas
//! instead of bytes, and a copy completes after the time that its disks would take.
//!
//! Servers are known by their position in the order of their creation. Their racks take turns.

mod ledger;
mod orders;
mod replicas;
mod server;
mod session;
mod stripes;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, BufWriter, Read as _, Write as _};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::{Context as _, Result};
use gabion_protocol::keys::{Role, RootKey};
use gabion_protocol::{ChunkId, Epoch, ReplicaNumber, ServerId};
use parking_lot::{Mutex, RwLock};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::caller::dialer;
use super::masters::Masters;
use super::options::{Fleet, Profile};
pub(super) use ledger::SHARDS;
use ledger::{Ledger, chunk_id};
use orders::Progress;
pub(super) use server::Description;
use server::{Server, State};

/// The position of the server that holds far more replicas than the others.
pub(super) const LARGE: usize = 0;
/// The port of the first server.
const FIRST_PORT: usize = 10_000;
/// The file with the replicas of a saved cluster. It consists of lists of pairs, each after its length: the counter of each encoded
/// chunk with that of its first shard, and then for each server each chunk counter with its replica number.
const REPLICAS_FILE: &str = "replicas";

/// All simulated chunkservers of a cluster. No server's lock is taken while another's is held, and the ledger's comes last.
#[derive(Debug)]
pub(super) struct Simulator {
    /// The masters' addresses.
    masters: Arc<[String]>,
    chunk_bytes: u64,
    profile: Profile,
    /// Whether the servers send nothing but rare heartbeats. A large cluster is then loaded sooner.
    pub(super) is_quiet: AtomicBool,
    /// When each master last refused a connection.
    refusals: Mutex<BTreeMap<String, Instant>>,
    /// When a server was last killed.
    last_death: Mutex<Option<Instant>>,
    registered: RwLock<BTreeMap<ServerId, Arc<Server>>>,
    pub(super) ledger: Mutex<Ledger>,
    pub(super) progress: Mutex<Progress>,
    servers: Mutex<Vec<Arc<Server>>>,
    root: RootKey,
    ip: Ipv4Addr,
    racks: usize,
}

impl Simulator {
    /// Returns a simulator without servers.
    pub(super) fn new(options: &Fleet, masters: &Masters) -> Self {
        Self {
            masters: masters.addresses().into(),
            chunk_bytes: options.shape.chunk_size.0,
            profile: options.profile,
            is_quiet: false.into(),
            refusals: Mutex::default(),
            last_death: Mutex::default(),
            registered: Default::default(),
            ledger: Mutex::default(),
            progress: Mutex::default(),
            servers: Mutex::default(),
            root: masters.root.clone(),
            ip: masters.host.ip,
            racks: options.shape.racks,
        }
    }

    fn all(&self) -> Vec<Arc<Server>> {
        self.servers.lock().clone()
    }

    /// Adds a server that does not run yet.
    pub(super) fn add(&self, description: Description) {
        let mut servers = self.servers.lock();
        let at = servers.len();
        servers.push(Arc::new(Server {
            dialer: dialer(&self.root, Role::Chunkserver, &format!("chunkserver-{at:04}")),
            address: format!("{}:{}", self.ip, FIRST_PORT + at),
            rack: format!("rack-{:02}", at % self.racks),
            is_dead: tokio::sync::watch::Sender::new(false),
            state: Mutex::new(State::new(description)),
        }));
    }

    /// Starts the servers from the position `first` on.
    pub(super) async fn start(self: &Arc<Self>, first: usize, tasks: &mut JoinSet<()>) -> Result<()> {
        for server in self.all().into_iter().skip(first) {
            let listener = tokio::net::TcpListener::bind(&server.address).await;
            let listener = listener.with_context(|| format!("cannot listen on {}", server.address))?;
            tasks.spawn(session::run(Arc::clone(self), server, listener));
        }
        Ok(())
    }

    /// Kills the servers at the positions for which `dies` returns true. They keep their replicas, which cannot be read.
    pub(super) fn kill(&self, dies: impl Fn(usize) -> bool) {
        *self.last_death.lock() = Some(Instant::now());
        for (_, server) in self.all().iter().enumerate().filter(|(at, _)| dies(*at)) {
            let state = server.state.lock();
            server.is_dead.send_replace(true);
            let mut ledger = self.ledger.lock();
            state.replicas.iter().for_each(|(counter, _)| ledger.lost(counter));
        }
    }

    /// Returns the numbers of the servers that have registered, in the order of their positions.
    pub(super) fn ids(&self) -> Vec<ServerId> {
        self.all()
            .iter()
            .filter_map(|server| server.state.lock().description.id)
            .collect()
    }

    pub(super) fn dead(&self) -> Vec<ServerId> {
        let dead = self.all().into_iter().filter(|server| *server.is_dead.borrow());
        dead.filter_map(|server| server.state.lock().description.id).collect()
    }

    /// Returns the epoch of the latest leader.
    pub(super) fn epoch(&self) -> Epoch {
        self.progress.lock().epoch
    }

    pub(super) fn have_all_reported(&self) -> bool {
        self.is_quiet() || self.all().iter().all(|server| server.state.lock().has_reported)
    }

    /// Makes every server report one wrong digest until the leader of a later term than `term` asks for that bucket. A leader can do
    /// so only once it has its own digests of that server, so this shows when it is able to notice a missing replica.
    pub(super) fn misreport(&self, term: u64) {
        for server in self.all() {
            server.state.lock().misreports_after = Some(term);
        }
    }

    pub(super) fn is_any_misreporting(&self) -> bool {
        self.all()
            .iter()
            .any(|server| server.state.lock().misreports_after.is_some())
    }

    /// Puts a replica on a server, as a client's write does.
    pub(super) fn store(&self, id: ServerId, chunk: ChunkId, number: ReplicaNumber) -> Result<()> {
        let server = self
            .server(id)
            .with_context(|| format!("there is no chunkserver number {id}"))?;
        self.add_replica(&server, &mut server.state.lock(), chunk, number);
        Ok(())
    }

    pub(super) fn holds(&self, id: ServerId, chunk: ChunkId, number: ReplicaNumber) -> bool {
        self.server(id)
            .is_some_and(|server| server.state.lock().replicas.contains(chunk, number))
    }

    /// Returns the number of replicas on the servers from the position `first` on.
    pub(super) fn replicas_from(&self, first: usize) -> u64 {
        self.all()
            .iter()
            .skip(first)
            .map(|server| server.state.lock().replicas.count)
            .sum()
    }

    /// Describes the servers with disks of such sizes that all are half full. Rebalancing then has nothing to do.
    pub(super) fn half_full(&self) -> Vec<Description> {
        let describe = |server: &Arc<Server>| {
            let state = server.state.lock();
            Description {
                bytes_total: 2 * state.replicas.count.max(1) * self.chunk_bytes,
                ..state.description
            }
        };
        self.all().iter().map(describe).collect()
    }

    /// Saves the replicas of all servers in `dir`.
    pub(super) fn write_replicas(&self, dir: &Path) -> Result<()> {
        let mut file = BufWriter::new(File::create(dir.join(REPLICAS_FILE))?);
        let stripes = self.ledger.lock().stripes();
        for number in std::iter::once(stripes.len() as u64).chain(stripes.concat()) {
            file.write_all(&number.to_be_bytes())?;
        }
        for server in self.all() {
            let state = server.state.lock();
            let pairs = state.replicas.iter().flat_map(|(counter, number)| [counter, number.0]);
            for number in std::iter::once(state.replicas.count).chain(pairs) {
                file.write_all(&number.to_be_bytes())?;
            }
        }
        Ok(file.flush()?)
    }

    /// Gives all servers the replicas that were saved in `dir`.
    pub(super) fn read_replicas(&self, dir: &Path) -> Result<()> {
        let mut file = BufReader::new(File::open(dir.join(REPLICAS_FILE))?);
        let mut next = || -> Result<u64> {
            let mut bytes = [0; 8];
            file.read_exact(&mut bytes)
                .context("the list of saved replicas is incomplete")?;
            Ok(u64::from_be_bytes(bytes))
        };
        for _ in 0..next()? {
            self.ledger.lock().add_stripe(next()?, next()?);
        }
        for server in self.all() {
            let mut state = server.state.lock();
            for _ in 0..next()? {
                self.add_replica(&server, &mut state, chunk_id(next()?), ReplicaNumber(next()?));
            }
            state.written_bytes = 0;
        }
        self.ledger.lock().forget_changes();
        Ok(())
    }
}
