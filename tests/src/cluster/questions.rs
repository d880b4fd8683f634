//! Questions put to the servers directly, in their own protocol: what they believe, and what is stored.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use gabion_protocol::frame::Kind;
use gabion_protocol::hello::Target;
use gabion_protocol::ids::{Incarnation, SessionId};
use gabion_protocol::keys::{KeyOwner, Role, unwrap_connection_key};
use gabion_protocol::messages::master::{
    Call, Entry, Envelope, Freshness, Health, Located, Page, Query, Response, ServerAccess, ServerInfo, Status,
};
use gabion_protocol::net::{Connection, Dialer, dial};
use gabion_protocol::{ErrorCode, WireError};
use tokio::runtime::Runtime;

use super::{Cluster, fs_path};
use crate::wait::{DEADLINE, tell, try_until, until};

/// Once one master has answered a poll, how long the poll waits for the others, which may hang. A later poll asks them again.
const STRAGGLERS: Duration = Duration::from_millis(500);

impl Cluster {
    /// How an operator dials a master.
    #[must_use]
    pub fn dialer(&self) -> Dialer {
        let KeyOwner::One(identity) = self.operator.holder.clone() else {
            panic!("an issued key has one holder")
        };
        Dialer {
            cluster: self.root.cluster,
            identity,
            boot: gabion_protocol::hello::BOOT_OF_RECOVERY_TOOL,
            incarnation: Incarnation::random(),
            key: self.operator.key.clone(),
            ticket: None,
            target: Target {
                role: Role::Master,
                id: None,
            },
            tls: gabion_protocol::net::TlsPolicy::default(),
        }
    }

    /// A connection to one master as an operator.
    ///
    /// # Errors
    /// Why there is none.
    pub fn dial(&self, master: &str, deadline: Duration) -> Result<Connection, WireError> {
        let dialer = self.dialer();
        self.runtime
            .block_on(dial(&self.node(master).address, &dialer, deadline))
    }

    /// A connection to a chunkserver as an operator, with what the masters gave for it.
    ///
    /// # Errors
    /// Why there is none.
    pub fn dial_server(&self, access: &ServerAccess, address: &str) -> Result<Connection, WireError> {
        let dialer = Dialer {
            key: unwrap_connection_key(&self.operator.key, &access.ticket, &access.wrapped_key),
            ticket: Some(access.ticket.clone()),
            target: Target {
                role: Role::Chunkserver,
                id: None,
            },
            ..self.dialer()
        };
        self.runtime.block_on(dial(address, &dialer, DEADLINE))
    }

    /// Puts a request on a connection and waits for the answer.
    ///
    /// # Errors
    /// The answer, if it is an error, or why there was none.
    pub fn call(&self, connection: &Connection, request: &Call, deadline: Duration) -> Result<Response, WireError> {
        let request = Envelope::new(request);
        let call = connection.call(Kind::MasterRequest, &request, bytes::Bytes::new(), deadline);
        self.runtime.block_on(call).map(|(answer, _)| answer)
    }

    /// Asks one master.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub fn ask(&self, master: &str, request: &Call) -> Result<Response, WireError> {
        self.runtime.block_on(self.request(master, request.clone()))
    }

    /// Returns a future that sends `request` to `master` on a connection of its own.
    fn request(&self, master: &str, request: Call) -> impl Future<Output = Result<Response, WireError>> + use<> {
        let (address, dialer) = (self.node(master).address.clone(), self.dialer());
        async move {
            let connection = dial(&address, &dialer, DEADLINE).await?;
            let answer = connection
                .call(
                    Kind::MasterRequest,
                    &Envelope::new(request),
                    bytes::Bytes::new(),
                    DEADLINE,
                )
                .await;
            connection.close();
            answer.map(|(answer, _)| answer)
        }
    }

    /// The runtime on which this cluster's own questions run.
    #[must_use]
    pub fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// Returns one master's status, or `None` if that master is stopped, paused or cut off. Its chunk counts are cached.
    #[must_use]
    pub fn status_of(&self, master: &str) -> Option<Status> {
        self.runtime.block_on(self.request_status(master))
    }

    fn request_status(&self, master: &str) -> impl Future<Output = Option<Status>> + use<> {
        let request = Call::query(Query::Status, Freshness::Stale);
        let answer = self.is_reachable(master).then(|| self.request(master, request));
        async move {
            match answer?.await {
                Ok(Response::Status(status)) => Some(*status),
                Ok(_) | Err(_) => None,
            }
        }
    }

    /// Returns the master that claims to lead in the highest term, if there is one at this moment.
    #[must_use]
    pub fn leader(&self) -> Option<String> {
        self.leader_status().map(|status| format!("m{}", status.answered_by))
    }

    /// Asks all masters concurrently, and returns the status of the one that claims to lead in the highest term.
    fn leader_status(&self) -> Option<Status> {
        let masters = self.masters();
        let leader_among = |answers: &[Status]| {
            let claims = answers
                .iter()
                .filter(|status| status.leader == Some(status.answered_by));
            claims.max_by_key(|status| status.term).cloned()
        };
        self.runtime.block_on(async {
            // As tasks, requests end in an orderly way even if they are not awaited. Masters log broken handshakes.
            let requests = masters.iter().map(|name| tokio::spawn(self.request_status(name)));
            let mut pending: FuturesUnordered<_> = requests.collect();
            let (mut answers, mut timeout) = (Vec::new(), DEADLINE);
            while let Ok(Some(answer)) = tokio::time::timeout(timeout, pending.next()).await {
                let Ok(Some(status)) = answer else { continue };
                answers.push(status);
                timeout = STRAGGLERS;
                let has_majority = |leader: &Status| {
                    let agreeing = answers.iter().filter(|status| status.term == leader.term);
                    2 * agreeing.count() > masters.len()
                };
                if let Some(leader) = leader_among(&answers).filter(has_majority) {
                    return Some(leader);
                }
            }
            leader_among(&answers)
        })
    }

    /// Waits for a leader.
    ///
    /// # Panics
    /// If none appears within [`DEADLINE`].
    #[track_caller]
    pub fn wait_leader(&self) -> String {
        until("a master leads", DEADLINE, || self.leader())
    }

    /// Waits for a leader other than `old`.
    ///
    /// # Panics
    /// If none appears within [`DEADLINE`].
    #[track_caller]
    pub fn wait_leader_other_than(&self, old: &str) -> String {
        until(&format!("a master other than {old} leads"), DEADLINE, || {
            self.leader().filter(|leader| leader != old)
        })
    }

    /// A master that runs and does not lead.
    ///
    /// # Panics
    /// If there is none.
    #[must_use]
    pub fn follower(&self) -> String {
        let leader = self.wait_leader();
        self.masters()
            .into_iter()
            .find(|name| *name != leader && self.is_reachable(name))
            .expect("a follower runs")
    }

    /// Returns the leader's status. Its chunk counts and the servers' loads lag: to assert on them, use [`Self::settled`].
    ///
    /// # Panics
    /// If there is no leader within [`DEADLINE`].
    #[track_caller]
    pub fn status(&self) -> Status {
        until("the leader tells its status", DEADLINE, || self.leader_status())
    }

    /// Why the cluster is not whole; `None` if it is: one leader that all running masters follow, and every running
    /// chunkserver alive in its eyes.
    #[must_use]
    pub fn not_ready(&self) -> Option<String> {
        let asked = Instant::now();
        let Some(status) = self.leader_status() else {
            return Some("no leader".to_owned());
        };
        for node in self.nodes.values().filter(|node| node.answers()) {
            let fine = if node.is_master() {
                self.status_of(&node.name)
                    .is_some_and(|seen| seen.leader == status.leader)
            } else {
                // The leader may be new, and the heartbeat must be from this process, not from the one before a restart. The
                // age in the status is from some moment after `asked`, so it is compared with the process's age back then.
                let process_age = node.process().age().saturating_sub(asked.elapsed());
                let serves = |server: &ServerInfo| {
                    let age = server.beat_age_ms.map(Duration::from_millis);
                    let is_recent = age.is_some_and(|age| age < process_age);
                    server.health == Health::Alive && is_recent && server.load.disks_ok > 0
                };
                status
                    .servers
                    .iter()
                    .any(|server| server.name == node.name && serves(server))
            };
            if !fine {
                return Some(format!("{} is not there yet", node.name));
            }
        }
        None
    }

    /// Waits until the cluster is whole.
    ///
    /// # Panics
    /// If that takes longer than [`DEADLINE`].
    #[track_caller]
    pub fn wait_ready(&mut self) {
        let (began, mut why) = (Instant::now(), None);
        let ready = try_until(DEADLINE, || {
            self.assert_all_run();
            why = self.not_ready();
            why.is_none().then_some(())
        });
        assert!(ready.is_some(), "the cluster is not whole after {DEADLINE:?}: {why:?}");
        tell("(the cluster is whole)", began);
    }

    /// Waits until `name` is alive in the leader's eyes, or is not any more. The latter needs
    /// [`Plan::short_timeouts`](super::Plan::short_timeouts).
    ///
    /// # Panics
    /// If that takes longer than [`DEADLINE`].
    #[track_caller]
    pub fn wait_server(&self, name: &str, alive: bool) {
        until(&format!("{name} is seen as alive = {alive}"), DEADLINE, || {
            let status = self.leader_status()?;
            let server = status.servers.iter().find(|server| server.name == name)?;
            ((server.health == Health::Alive) == alive).then_some(())
        });
    }

    /// Waits until the leader counts the chunkserver `name` as lost. This needs
    /// [`Plan::short_timeouts`](super::Plan::short_timeouts).
    ///
    /// # Panics
    /// If that takes longer than [`DEADLINE`].
    #[track_caller]
    pub fn wait_lost(&self, name: &str) {
        until(&format!("{name} is lost"), DEADLINE, || {
            let mut servers = self.leader_status()?.servers.into_iter();
            servers
                .rfind(|server| server.name == name)
                .filter(|server| server.health == Health::Lost)
        });
    }

    /// A linearizable read, retried while there is no leader.
    ///
    /// # Errors
    /// The answer, if it is an error that a retry does not help.
    #[track_caller]
    pub fn query(&self, query: &Query) -> Result<Response, WireError> {
        let request = Call::query(query.clone(), Freshness::Linearizable);
        until(&format!("an answer to {query:?}"), DEADLINE, || {
            let leader = self.last_leader().or_else(|| self.leader())?;
            match self.ask(&leader, &request) {
                Err(error) if error.code.exit_code() == 5 => {
                    self.answered.take();
                    None
                }
                answer => {
                    self.answered.replace(Some(leader));
                    Some(answer)
                }
            }
        })
    }

    /// The master that answered the last linearizable read, if it runs: one that leads no more refuses the next.
    fn last_leader(&self) -> Option<String> {
        let last = self.answered.borrow().clone();
        last.filter(|name| self.is_reachable(name))
    }

    /// What is at a path; `None` if nothing.
    ///
    /// # Panics
    /// If the masters cannot tell.
    #[track_caller]
    pub fn stat(&self, path: &str) -> Option<Entry> {
        match self.query(&Query::Stat { path: fs_path(path) }) {
            Ok(Response::Entry(entry)) => Some(entry),
            Err(error) if error.code == ErrorCode::NotFound => None,
            other => panic!("stat {path}: {other:?}"),
        }
    }

    /// The names in a directory (the first thousand).
    ///
    /// # Panics
    /// If the masters cannot tell.
    #[track_caller]
    pub fn names(&self, path: &str) -> Vec<String> {
        let query = Query::List {
            path: fs_path(path),
            after: None,
            limit: 1000,
        };
        match self.query(&query) {
            Ok(Response::Page(Page { entries, .. })) => entries.into_iter().map(|entry| entry.name).collect(),
            other => panic!("list {path}: {other:?}"),
        }
    }

    /// Where the first bytes of a file are.
    ///
    /// # Panics
    /// If the masters cannot tell.
    #[track_caller]
    pub fn locate(&self, path: &str) -> Located {
        let query = Query::Locate {
            path: fs_path(path),
            ino: None,
            offset: 0,
            limit: 64,
            session: SessionId {
                opened: self.status().now,
                random: u64::from(std::process::id()),
            },
        };
        match self.query(&query) {
            Ok(Response::LocatedFile { located, .. }) => located,
            other => panic!("locate {path}: {other:?}"),
        }
    }
}

impl Cluster {
    /// Chunk files on all servers.
    #[must_use]
    pub fn chunk_files(&self) -> usize {
        let of = |name: &String| crate::damage::chunk_files(&self.node(name).dir).len();
        self.chunkservers().iter().map(of).sum()
    }

    /// Chunks the servers say they hold, those in the index too.
    #[must_use]
    pub fn chunks_held(&self) -> u64 {
        self.status().servers.iter().map(|server| server.load.chunks).sum()
    }
}
