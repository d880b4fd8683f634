//! Admits a request, and follows it until it is answered.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::{Duration, Instant};

use gabion_protocol::busy_time::{Busy, BusyTime};
use gabion_protocol::error::{ErrorCause, ErrorCode, WireError};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::limits::HOLDERS_MAX;
use gabion_protocol::messages::Answer;
use gabion_protocol::messages::master::{
    Call, Change, ChunkserverCall, CommandCall, FileChange, HolderCommand, KeyLimit, Op, Query, RequestLoad, Response,
    WriteBack,
};
use gabion_protocol::net::{Connection, Stopwatches};
use gabion_protocol::process::monotonic;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::lane::{Account, Key, Lane, Refused, STALL, Turn, WAIT_MAX, micros};
use super::ledger::{Ledger, Origin};
use super::limits::Limits;
use super::queue::{Capacity, Kind};
use super::slots::Slots;
use super::subject::{self, Place};
use gabion_state::client_command::rules;

/// The requests of one connection that may be in progress: twice the window of a session, and its reads.
const REQUESTS_PER_CONNECTION: usize = 256;
/// The further requests of one connection that may be in progress, if they do not belong to [`Pool::Work`].
const RESERVE_PER_CONNECTION: usize = 64;
/// The listings that are read at once, for each core. Each has a thread, and some of them wait for the disk. Hundreds of such
/// threads would leave so little CPU time to the others that heartbeats would be seconds late.
const LISTINGS_PER_CORE: usize = 4;
/// How long the work of one key and kind that waits for a lane may take, in microseconds.
const BACKLOG: u64 = 500_000;
/// Two jobs keep the log busy: one is synced while the other is applied.
const LOG: Capacity = Capacity {
    jobs: 2,
    window: 20_000..=200_000,
    backlog: BACKLOG,
};

tokio::task_local! {
    /// The ticket of the request that is being answered.
    static CURRENT: Arc<Ticket>;
}

/// Requests that have slots of their own, so that no number of other requests can keep them out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pool {
    /// Reads and changes of files.
    Work,
    /// Administration, sessions and urgent commands.
    Control,
    /// Requests about locks, leases and notices. They spend most of their time waiting, and a mount always has up to three.
    Polls,
    /// The heartbeats and reports of chunkservers.
    Servers,
}

impl Pool {
    /// The number of slots in each pool. One key can take half of them.
    const SLOTS: [usize; 4] = [8192, 8192, 10 * HOLDERS_MAX, 4096];

    fn of(role: Role, call: &Call) -> Self {
        match call {
            Call::Chunkserver(ChunkserverCall::Append(_)) => Self::Work,
            _ if role == Role::Chunkserver => Self::Servers,
            _ if call.is_poll() => Self::Polls,
            Call::Admin(_) | Call::OpenSession => Self::Control,
            Call::Query {
                query: Query::Status, ..
            } if role == Role::Operator => Self::Control,
            Call::Command(_) | Call::Commands(_) if call.commands().iter().all(is_urgent) => Self::Control,
            _ => Self::Work,
        }
    }
}

/// Returns whether `call` is a renewal, administration, or a step that another key may be waiting for.
fn is_urgent(call: &CommandCall) -> bool {
    let op = &call.command.op;
    let gives_way = matches!(
        op,
        Op::WriteBack(WriteBack::Store { .. } | WriteBack::Return { .. })
            | Op::Holder(HolderCommand::Close(_))
            | Op::ChangeFile(FileChange {
                what: Change::EndLease,
                ..
            })
    );
    gives_way || op.is_renewal() || rules(op).operators_only.is_some()
}

/// What all requests to a master share.
#[derive(Debug)]
pub(crate) struct Shares {
    pools: [Mutex<Slots<Key>>; 4],
    pub(super) log: Arc<Lane>,
    pub(crate) listings: Arc<Lane>,
    pub(super) ledger: Mutex<Ledger>,
    pub(crate) limits: Mutex<Limits>,
    /// When a request of [`Pool::Work`] has last succeeded.
    last_success: Mutex<Option<Instant>>,
}

impl Default for Shares {
    fn default() -> Self {
        let threads = LISTINGS_PER_CORE * std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            pools: Pool::SLOTS.map(|count| Mutex::new(Slots::new(count))),
            ledger: Mutex::default(),
            limits: Mutex::default(),
            last_success: Mutex::default(),
            log: Lane::new(LOG),
            listings: Lane::new(Capacity {
                jobs: threads,
                window: 0..=0,
                backlog: BACKLOG * threads as u64,
            }),
        }
    }
}

impl Shares {
    /// Returns the error for a request for which there is no slot. Only a leader whose requests succeed reports overload.
    pub(crate) fn no_slot(&self, is_leading: bool) -> WireError {
        let last_success = *self.last_success.lock();
        match is_leading && last_success.is_some_and(|success| success.elapsed() < STALL) {
            true => overloaded(),
            false => WireError::new(ErrorCode::Busy, "the master has too many requests in progress"),
        }
    }

    /// Returns whether an operator has limited `key`.
    pub(crate) fn is_limited(&self, key: &Identity) -> bool {
        key.role == Role::Client && self.limits.lock().of(key.name_and_root().0) != KeyLimit::NONE
    }

    /// Admits `call`, unless there is no slot for it.
    pub(crate) fn admit(self: &Arc<Self>, caller: &Caller, call: &Call) -> Option<Arc<Ticket>> {
        let pool = Pool::of(caller.key.role, call);
        let key = match call {
            // The records of a batch go to one file, so they nearly always come from one key.
            Call::Chunkserver(ChunkserverCall::Append(batch)) if caller.key.role == Role::Chunkserver => {
                let first = batch.records.first();
                first.map(|record| Arc::new(record.unverified().writer.holder()))
            }
            _ => None,
        };
        let key = key.unwrap_or_else(|| Arc::clone(&caller.key));
        let origin = Origin {
            key: Arc::clone(&key),
            machine: Arc::clone(&caller.machine),
            place: caller.place_of(call),
        };
        let load = RequestLoad {
            requests: subject::request_count(call),
            ..RequestLoad::default()
        };
        let takes_reserve = pool == Pool::Work && caller.requests.available_permits() < RESERVE_PER_CONNECTION;
        if takes_reserve || !self.pools[pool as usize].lock().take(&key) {
            let refused = load.requests;
            self.ledger
                .lock()
                .record(&origin, RequestLoad { refused, ..load }, monotonic());
            return None;
        }
        let is_urgent = pool != Pool::Work;
        let limit = match key.role == Role::Client && !is_urgent {
            true => self.limits.lock().of(&key.id),
            false => KeyLimit::NONE,
        };
        Some(Arc::new(Ticket {
            limit,
            shares: Arc::clone(self),
            account: Account { key, is_urgent },
            pool,
            origin,
            load: Mutex::new(load),
            _busy: (pool != Pool::Polls).then(|| caller.stopwatches.busy.begin()),
            queued: caller.stopwatches.queued.clone(),
        }))
    }
}

/// Returns the error for a request that was not carried out because its key has too much work waiting.
pub(crate) fn overloaded() -> WireError {
    WireError::caused(
        ErrorCause::Overloaded,
        "the cluster is busy, and this key has more requests waiting than its share allows",
    )
    .help("run fewer jobs at once, or allow more time with --wait")
}

/// The peer of one connection.
#[derive(Debug)]
pub(crate) struct Caller {
    key: Key,
    machine: Arc<str>,
    stopwatches: Stopwatches,
    /// The directory that a request has named last.
    place: Mutex<Option<Arc<Place>>>,
    /// Each request holds a permit, from before it is decoded until its answer is sent.
    pub(crate) requests: Arc<Semaphore>,
    /// Set if the peer is an S3 gateway of the previous release. It keeps the upgrade from being finished.
    pub(crate) old_gateway: OnceLock<Arc<str>>,
}

impl Caller {
    pub(crate) fn new(connection: &Connection) -> Self {
        let peer = connection.peer();
        let machine = peer
            .address
            .rsplit_once(':')
            .map_or(peer.address.as_str(), |(host, _)| host);
        Self {
            key: Arc::new(peer.introduction.identity.holder()),
            machine: machine.into(),
            stopwatches: connection.stopwatches().clone(),
            place: Mutex::default(),
            requests: Arc::new(Semaphore::new(REQUESTS_PER_CONNECTION + RESERVE_PER_CONNECTION)),
            old_gateway: OnceLock::new(),
        }
    }

    /// Returns the directory for which `call` counts.
    fn place_of(&self, call: &Call) -> Option<Arc<Place>> {
        let Some((base, below)) = subject::place_of(call) else {
            return subject::continues(call).then(|| self.place.lock().clone())?;
        };
        let mut last = self.place.lock();
        if last
            .as_ref()
            .is_none_or(|last| last.base != base || last.below != below)
        {
            let below = below.to_owned();
            *last = Some(Arc::new(Place { base, below }));
        }
        last.clone()
    }
}

/// A request that was admitted. When it is dropped, it frees its slot and its load is recorded.
#[derive(Debug)]
pub(crate) struct Ticket {
    pub(super) shares: Arc<Shares>,
    pub(super) account: Account,
    pool: Pool,
    limit: KeyLimit,
    origin: Origin,
    pub(super) load: Mutex<RequestLoad>,
    /// These tell the client where its time goes.
    _busy: Option<Busy>,
    queued: BusyTime,
}

impl Ticket {
    /// Returns the ticket of the request that this task is answering; `None` in the master's own work.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Runs `answering` with this as the [current](Self::current) ticket, and counts the time that this keeps the runtime busy.
    pub(crate) async fn run(self: &Arc<Self>, answering: impl Future<Output = Answer<Response>>) -> Answer<Response> {
        let mut answering = pin!(CURRENT.scope(Arc::clone(self), answering));
        poll_fn(|context| {
            let began = Instant::now();
            let polled = answering.as_mut().poll(context);
            let mut load = self.load.lock();
            load.work_us += micros(began.elapsed());
            if let Poll::Ready(Ok(response)) = &polled {
                load.opened_bytes = subject::opened_bytes(response);
                if self.pool == Pool::Work {
                    *self.shares.last_success.lock() = Some(began);
                }
            }
            polled
        })
        .await
    }

    /// Returns whether the request counts against a cap that an operator has set.
    pub(crate) fn is_capped(&self) -> bool {
        self.limit.requests_per_second.is_some()
    }

    /// Delays the request until the cap of its key allows it, or refuses it.
    pub(crate) async fn obey_cap(&self) -> Result<(), WireError> {
        let (name, requests) = (&self.account.key.id, self.load.lock().requests);
        let Some(delay) = self.shares.limits.lock().pace(name, requests, monotonic()) else {
            self.load.lock().refused += requests;
            let message = format!("an operator has limited key {name} to {}", self.limit);
            return Err(WireError::caused(ErrorCause::Overloaded, message)
                .help("run fewer jobs at once, or allow more time with --wait"));
        };
        if !delay.is_zero() {
            self.load.lock().wait_us += micros(delay) * requests;
            let _queued = self.queued.begin();
            tokio::time::sleep(delay).await;
        }
        Ok(())
    }

    /// Waits for a turn in `lane`, for at most `wait`.
    pub(super) async fn turn(&self, lane: &Arc<Lane>, steps: &[Kind], wait: Duration) -> Result<Turn, Refused> {
        let (began, _queued) = (Instant::now(), self.queued.begin());
        let turn = lane.turn(&self.account, self.limit.share, steps, wait).await;
        self.load.lock().wait_us += micros(began.elapsed()) * steps.len() as u64;
        turn
    }

    /// Ends `turn`, whose steps have had these `costs`.
    pub(crate) fn finish(&self, turn: Turn, costs: Vec<u64>) {
        self.load.lock().work_us += costs.iter().sum::<u64>();
        turn.finish(costs);
    }

    /// Waits for a turn to read a listing.
    pub(crate) async fn listing_turn(&self) -> Result<Turn, Refused> {
        let turn = self.turn(&self.shares.listings, &["list"], WAIT_MAX).await;
        turn.inspect_err(|_| self.load.lock().refused += 1)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.shares.pools[self.pool as usize].lock().release(&self.account.key);
        if self.pool != Pool::Servers {
            let (load, now) = (*self.load.get_mut(), monotonic());
            self.shares.ledger.lock().record(&self.origin, load, now);
        }
    }
}
