//! Answers the holders of file locks: changes their grants, recalls those that others need, and lets them wait in line.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::ids::HolderId;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{HOLDER_SILENCE_MS, LOCK_POLL_MS};
use gabion_protocol::locks::LockRange;
use gabion_protocol::messages::master::{GrantChange, HolderNews, HolderPoll, LockProbe, LockRequest, Response};
use gabion_protocol::previous::polls;
use tokio::time::{Instant, timeout_at};

use crate::server::channel::outbox::Wakeup;
use crate::server::requests::query::refused;
use crate::server::shared::{Master, read_view};
use gabion_state::key::LockHolder;
use gabion_state::locks::LockCommand;
use gabion_state::read::ReadError;
use gabion_state::read::locks::{check_holder, plan_grant, probed_grants};
use gabion_state::{Command, Refusal, Reply};

const POLL: Duration = Duration::from_millis(LOCK_POLL_MS);
const SILENCE: Duration = Duration::from_millis(HOLDER_SILENCE_MS);
/// The number of polls after which a probe stops waiting for a confirmation. They outlast the eviction of a silent holder.
const POLLS_MAX: u32 = 20;

/// The recalls that one probe has sent to one holder.
#[derive(Debug, Clone, Copy)]
struct Recalled {
    /// The number of the first. A confirmation of an earlier recall may be older than the probe.
    first: u64,
    /// The version of the grant and the number of the poll when the last was sent.
    last: (u64, u32),
}

impl Master {
    /// Answers a request that `peer` has sent about locks.
    ///
    /// # Errors
    /// [`ErrorCode::HolderEnded`], the reason why the request is refused, or a redirect to the leader.
    pub(in crate::server) async fn lock_request(
        &self,
        peer: &PeerInfo,
        request: LockRequest,
    ) -> Result<Response, WireError> {
        let (key, term) = (&peer.identity.holder(), self.leading()?.term);
        Ok(match request {
            LockRequest::Scope => Response::LockScope(self.current_settings().await?.locks()),
            LockRequest::Listen { holder, waits } => self.older_poll(peer, polls::from_listen(holder, waits)).await?,
            LockRequest::Change(change) => Response::LockGranted(self.change_grant(term, key, change).await?),
            LockRequest::Probe(probe) => Response::LockConflict(self.probe_lock(term, key, probe).await?),
            LockRequest::Recalled { holder, recall } => {
                self.check_holder(key, holder).await?;
                self.with_holders(term, |memory| memory.confirm(holder, &recall))?;
                Response::Done
            }
        })
    }

    async fn check_holder(&self, key: &Identity, holder: HolderId) -> Result<LockHolder, WireError> {
        let key = key.clone();
        read_view(self.view().await?, move |view| {
            check_holder(view, &key, holder).map_err(|error| refused("cannot keep the file locks", error))
        })
        .await
    }

    /// Begins the poll of a holder. For the next [`SILENCE`], the holder cannot be evicted for being silent.
    pub(in crate::server) async fn hear_holder(
        &self,
        term: u64,
        key: &Identity,
        poll: HolderPoll,
    ) -> Result<(HolderId, Wakeup), WireError> {
        self.check_holder(key, poll.id).await?;
        let wakeup = self.with_holders(term, |memory| memory.hear(poll.id, poll.receipt))?;
        if wakeup.is_none() {
            // The attempt to log the eviction may have failed.
            self.evict(term, poll.id, None).await?;
        }
        Ok((poll.id, wakeup.unwrap_or(Wakeup::Now)))
    }

    /// Answers the poll of `holder`, unless the holder has ended in the meantime.
    pub(in crate::server) async fn holder_news(
        &self,
        term: u64,
        key: &Identity,
        holder: HolderId,
        delivery_id: u64,
    ) -> Result<HolderNews, WireError> {
        let holds_nothing = self.check_holder(key, holder).await?.is_idle();
        let recalls = self.with_holders(term, |memory| memory.deliver_recalls(holder, delivery_id))?;
        Ok(HolderNews { recalls, holds_nothing })
    }

    /// Makes `change` and returns `true`, unless another holder has one of its ranges or is next in line for it.
    async fn change_grant(&self, term: u64, key: &Identity, change: GrantChange) -> Result<bool, WireError> {
        let command = Command::Locks(LockCommand::Change {
            key: key.clone(),
            change: change.clone(),
        });
        let (holder, target, ranges) = (change.holder, change.target, change.ranges.clone());
        // Most refusals are found here, which keeps a program that polls for a lock out of the log.
        let key = key.clone();
        let planned = read_view(self.view().await?, move |view| match plan_grant(view, &key, &change) {
            Ok(grants) => Ok(Ok(grants)),
            Err(ReadError::Refused(refusal)) => Ok(Err(refusal)),
            Err(ReadError::Rows(error)) => Err(error.into()),
        });
        let changed = match planned.await? {
            Ok(Some(grants)) => {
                let mut wanted = ranges.as_slice().iter();
                if self.with_holders(term, |memory| {
                    wanted.any(|range| memory.overtakes(holder, target, range, &grants))
                })? {
                    return Ok(false);
                }
                let Reply(reply) = self.log(&command, None).await?;
                reply.map(drop)
            }
            Ok(None) => return Ok(true),
            Err(refusal) => Err(refusal),
        };
        match changed {
            Ok(()) => self
                .with_holders(term, |memory| memory.granted(holder, target, &ranges))
                .map(|()| true),
            Err(Refusal::Locked) => Ok(false),
            Err(refusal) => Err(refusal.to_wire(&command.cannot())),
        }
    }

    /// Returns a lock that is in the way of `probe`, or `None` as soon as its holder can ask for the range.
    async fn probe_lock(&self, term: u64, key: &Identity, probe: LockProbe) -> Result<Option<LockRange>, WireError> {
        let LockProbe {
            holder,
            target,
            range,
            waits,
        } = probe;
        let mut changes = self.with_holders(term, |memory| memory.watch(target))?;
        let mut recalled = BTreeMap::<HolderId, Recalled>::new();
        let (began, mut poll) = (Instant::now(), 1);
        'probing: while poll <= POLLS_MAX && !self.stopping.is_cancelled() {
            // These are read before the rows, so the rows include what a holder gave up before it confirmed.
            let (confirmed, key) = (changes.borrow_and_update().clone(), key.clone());
            let grants = read_view(self.view().await?, move |view| {
                probed_grants(view, &key, &probe).map_err(|error| refused("cannot lock the file", error))
            })
            .await?;
            let overtakes = self.with_holders(term, |memory| {
                if waits {
                    memory.enqueue(holder, target, range);
                }
                memory.overtakes(holder, target, &range, &grants)
            })?;
            let mut obstacle = overtakes.then_some(range);
            for (other, grant) in grants.iter().filter(|(other, _)| *other != holder) {
                let Some(conflict) = grant.ranges.conflict(&range) else {
                    continue;
                };
                if self.with_holders(term, |memory| memory.condemn(*other, SILENCE))? {
                    tracing::debug!(holder = %other, "a request needs the lock of an unresponsive holder");
                    self.evict(term, *other, None).await?;
                    continue 'probing;
                }
                let earlier = recalled.get(other).copied();
                if !waits && earlier.is_some_and(|earlier| confirmed.get(other) >= Some(&earlier.first)) {
                    return Ok(Some(conflict));
                }
                // Each poll repeats the recall, because the holder may have failed to carry it out.
                let last = (grant.version, poll);
                if earlier.is_none_or(|earlier| earlier.last != last) {
                    let number = self.with_holders(term, |memory| memory.recall(*other, target, grant.version))?;
                    let first = earlier.map_or(number, |earlier| earlier.first);
                    recalled.insert(*other, Recalled { first, last });
                }
                obstacle = Some(conflict);
            }
            if obstacle.is_none() {
                return Ok(None);
            }
            let deadline = began + POLL * poll;
            // If the sender is gone, a later term has begun, and the next pass fails.
            if timeout_at(deadline, changes.changed()).await.is_err() || Instant::now() >= deadline {
                if waits {
                    return Ok(obstacle);
                }
                poll += 1;
            }
        }
        let message = "cannot lock the file yet: another mount has not returned its locks";
        Err(WireError::new(ErrorCode::Busy, message)
            .help("list the mounts that hold locks with `gabion admin holder list`"))
    }
}
