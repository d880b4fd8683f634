//! File locks across machines, as the mount needs them. `docs/design/locks.md` explains the protocol.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gabion_protocol::WireError;
use gabion_protocol::ids::HolderId;
use gabion_protocol::limits::{HOLDER_DESCRIPTION_BYTES_MAX, HOLDER_SILENCE_MS, HOLDER_TRUST_MS, LOCK_POLL_MS};
use gabion_protocol::locks::{LockRange, LockRanges, LockScope, LockTarget};
use gabion_protocol::messages::master::{
    Call, GrantChange, HolderCommand, LockProbe, LockRequest, Op, Recall, Response,
};
use gabion_protocol::text::cut;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use crate::base::clock::Timestamp;
use crate::base::error::{Context as _, unpack};
use crate::connections::activity::Activity;
use crate::connections::masters::Masters;
use crate::{Client, Error};

const TRUST: Duration = Duration::from_millis(HOLDER_TRUST_MS);
/// The time that a request may take in addition to [`crate::Config::wait`], because it may have to outlast a dead holder.
const EXTRA_WAIT: Duration = Duration::from_millis(HOLDER_SILENCE_MS + HOLDER_TRUST_MS);
/// The most requests of each kind in flight. Together they leave room for polls within a master's limit for one connection.
const REQUESTS_MAX: usize = 64;
/// More changes of grants than a process can send between handing its holder over and exiting.
const LATE_CHANGES_MAX: u64 = 1 << 32;

/// How far the write-back of a holder has come.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WriteBackCounters {
    /// The version of the last step.
    pub(crate) version: u64,
    /// The number of changes that are known to be stored.
    pub(crate) stored: u64,
}

/// The part of a holder that the [`crate::Channel`] keeps up to date.
#[derive(Debug)]
pub(super) struct HolderStatus {
    pub(super) id: HolderId,
    /// Has its own connections, so that a busy mount is not mistaken for a dead one.
    pub(super) masters: Arc<Masters>,
    /// When the last request was sent whose answer has confirmed the holder.
    pub(super) confirmed: watch::Sender<Option<Timestamp>>,
    pub(super) activity: Activity<1>,
}

impl HolderStatus {
    /// Returns how long a poll may wait for recalls without letting the trust in the holder expire.
    pub(super) fn poll_wait(&self) -> Duration {
        match self.confirmed.borrow().is_some_and(|sent| sent.elapsed() < TRUST / 2) {
            true => Duration::from_millis(LOCK_POLL_MS),
            false => Duration::ZERO,
        }
    }
}

/// A registration with the masters under which a mount is granted ranges of files.
///
/// Its owner must pass it to [`crate::Channel::listen`]. Every call fails with `ErrorCode::HolderEnded` once the masters have
/// evicted the holder, and otherwise with any error of reaching the masters.
#[derive(Debug)]
pub struct Holder {
    pub(super) status: Arc<HolderStatus>,
    last_version: AtomicU64,
    pub(crate) write_back: Arc<Mutex<WriteBackCounters>>,
    /// Separate limits keep the requests that wait for other holders from delaying those that others wait for.
    changing: Semaphore,
    probing: Semaphore,
    waiting: Semaphore,
}

impl Client {
    /// Returns where the locks of a new mount should apply.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    #[doc(hidden)]
    pub async fn lock_scope(&self) -> Result<LockScope, Error> {
        let answer = self.state.masters.ask(Call::Locks(LockRequest::Scope)).await;
        unpack!(answer, Response::LockScope(scope) => scope).context(|| "cannot read `cluster.locks`")
    }

    /// Registers this process as a holder of file locks.
    ///
    /// # Errors
    /// `ErrorCode::LimitExceeded` if the cluster has too many holders, and any error of reaching the masters ([`Error`]).
    #[doc(hidden)]
    pub async fn open_holder(&self) -> Result<Holder, Error> {
        let system = rustix::system::uname();
        let description = format!(
            "{}, process {}",
            system.nodename().to_string_lossy(),
            std::process::id()
        );
        let description = cut(&description, HOLDER_DESCRIPTION_BYTES_MAX).to_owned();
        let (masters, sent) = (&self.state.masters, Timestamp::now());
        let answer = masters.command(Op::Holder(HolderCommand::Open { description })).await;
        let holder = self.adopt_holder(unpack!(answer, Response::Holder(id) => id)?, [0; 3]);
        holder.status.confirmed.send_replace(Some(sent));
        Ok(holder)
    }

    /// Continues the holder `id` of a process that has ended, from its [`Holder::counters`]. The holder is not trusted until the
    /// masters have confirmed it.
    #[doc(hidden)]
    #[must_use]
    pub fn adopt_holder(&self, id: HolderId, [grants, steps, stored]: [u64; 3]) -> Holder {
        let wait = self.state.config.wait.saturating_add(EXTRA_WAIT);
        Holder {
            status: Arc::new(HolderStatus {
                id,
                masters: self.state.masters.with_own_connections(wait),
                confirmed: watch::Sender::default(),
                activity: Activity::default(),
            }),
            last_version: AtomicU64::new(grants),
            write_back: Arc::new(Mutex::new(WriteBackCounters { version: steps, stored })),
            changing: Semaphore::new(REQUESTS_MAX),
            probing: Semaphore::new(REQUESTS_MAX),
            waiting: Semaphore::new(REQUESTS_MAX),
        }
    }

    /// Returns a new client that has `number` as its [`gabion_protocol::ids::SessionId::client`]. It may change the removed files that
    /// an earlier client with that number has kept open.
    #[doc(hidden)]
    #[must_use]
    pub fn with_number(&self, number: [u8; 3]) -> Self {
        let mut dialer = self.state.masters.dialer().clone();
        dialer.incarnation.0[..number.len()].copy_from_slice(&number);
        Self::start(self.state.config.clone(), dialer)
    }

    /// Returns the number for [`Self::with_number`].
    #[doc(hidden)]
    #[must_use]
    pub fn number(&self) -> [u8; 3] {
        let [a, b, c, ..] = self.state.masters.dialer().incarnation.0;
        [a, b, c]
    }

    /// Returns a client with connections, sessions and memory of its own, which the masters take for the same process as this one.
    /// The two share their leases on directories. Otherwise each change by one would wait for the other to acknowledge it.
    #[doc(hidden)]
    #[must_use]
    pub fn sibling(&self) -> Self {
        Self::run(self.state.sibling())
    }

    /// Returns a client that can change nothing once `holder` has ended. A command that then fails with
    /// `ErrorCode::HolderEnded` has not run, and never will. The two clients share their memory limit.
    #[doc(hidden)]
    #[must_use]
    pub fn fenced_by(&self, holder: &Holder) -> Self {
        let state = Arc::new(self.state.with_terms(|terms| terms.holder = Some(holder.status.id)));
        state.start_background_tasks();
        Self { state }
    }
}

#[allow(clippy::missing_errors_doc, reason = "the type's documentation covers all calls")]
impl Holder {
    /// Returns the id by which operators know the holder.
    #[must_use]
    pub fn id(&self) -> HolderId {
        self.status.id
    }

    /// Returns whether the masters have confirmed the holder so recently that they cannot have evicted it for its silence.
    #[must_use]
    pub fn is_trusted(&self) -> bool {
        self.status
            .confirmed
            .borrow()
            .is_some_and(|sent| sent.elapsed() < TRUST)
    }

    /// Waits until [`Self::is_trusted`] is true. If the holder was idle, this makes the channel ask the masters immediately.
    pub async fn wait_until_trusted(&self) {
        let mut confirmations = self.status.confirmed.subscribe();
        while !self.is_trusted() {
            self.status.activity.record_use();
            confirmations.changed().await.expect("the holder owns the sender");
        }
    }

    /// Returns the numbers from which another process can continue this holder. Its write-back must be idle.
    #[must_use]
    pub fn counters(&self) -> [u64; 3] {
        let WriteBackCounters { version, stored } = *self.write_back.lock();
        [
            self.last_version.load(Ordering::Relaxed) + LATE_CHANGES_MAX,
            version,
            stored,
        ]
    }

    /// Replaces the grant on `target` with `ranges`, and returns its new version. Returns `None` if another holder is in the
    /// way. After that result or an error, the change may still take effect until a later one succeeds.
    pub async fn change(&self, target: LockTarget, ranges: LockRanges) -> Result<Option<u64>, Error> {
        let version = self.last_version.fetch_add(1, Ordering::Relaxed) + 1;
        let change = GrantChange {
            holder: self.status.id,
            target,
            version,
            ranges,
        };
        let answer = self.ask(&self.changing, LockRequest::Change(change)).await;
        Ok(unpack!(answer, Response::LockGranted(is_granted) => is_granted.then_some(version))?)
    }

    /// Returns another holder's lock that conflicts with `range`, or `None` if the range can be requested. With `waits`, the
    /// holder waits in line for up to a second, and keeps its place if it calls again.
    pub async fn probe(&self, target: LockTarget, range: LockRange, waits: bool) -> Result<Option<LockRange>, Error> {
        let probe = LockProbe {
            holder: self.status.id,
            target,
            range,
            waits,
        };
        let limit = if waits { &self.waiting } else { &self.probing };
        let answer = self.ask(limit, LockRequest::Probe(probe)).await;
        Ok(unpack!(answer, Response::LockConflict(conflict) => conflict)?)
    }

    /// Reports that the grant which `recall` names contains only ranges that are really locked.
    pub async fn recalled(&self, recall: Recall) -> Result<(), Error> {
        let request = LockRequest::Recalled {
            holder: self.status.id,
            recall,
        };
        Ok(self.ask(&self.changing, request).await.map(drop)?)
    }

    /// Ends the holder, and releases all its locks.
    pub async fn close(&self) -> Result<(), Error> {
        let closing = Op::Holder(HolderCommand::Close(self.status.id));
        Ok(self.status.masters.command(closing).await.map(drop)?)
    }

    async fn ask(&self, limit: &Semaphore, request: LockRequest) -> Result<Response, WireError> {
        self.status.activity.record_use();
        let _permit = limit.acquire().await;
        self.status.masters.ask(Call::Locks(request)).await
    }
}
