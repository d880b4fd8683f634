//! The one table of what clients and masters must know about a request, besides how it is answered.

use std::time::Duration;

use super::mirrors::MirrorQuery;
use super::{
    Admin, Call, CommandCall, EncryptionCall, Freshness, LeaseRequest, LockProbe, LockRequest, Query, SnapshotQuery,
    StorageCall,
};
use crate::features::Feature;
use crate::hello::LEVEL_FIRST;
use crate::limits::{LEASE_POLL_MS, LOCK_POLL_MS, NOTICE_POLL_MS};

/// What a request is for. This decides which roles may send it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Reading or changing files.
    Files,
    /// Connecting to a chunkserver.
    Access,
    /// Acting as a chunkserver.
    Chunkserver,
    /// Administering the cluster.
    Admin,
}

/// The rules of a [`Call`].
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct CallRules {
    /// What the request is for.
    pub purpose: Purpose,
    /// A client does not send the request to a master that supports less than this feature level. A master that receives a request
    /// which it does not know refuses it with the same error, [`crate::ErrorCode::Protocol`].
    pub level: u32,
    /// Whether only the leader can answer.
    pub needs_leader: bool,
    /// Whether the request may be sent again while its answer is outstanding.
    pub is_repeatable: bool,
    /// How long the leader may delay its answer on purpose. Until then, its silence is no reason to ask other masters.
    pub delay: Duration,
}

impl CallRules {
    /// Returns the rules of a request that goes to the leader of any release, and is not repeated.
    fn new(purpose: Purpose) -> Self {
        Self {
            purpose,
            level: LEVEL_FIRST,
            needs_leader: true,
            is_repeatable: false,
            delay: Duration::ZERO,
        }
    }

    fn since(mut self, feature: Feature) -> Self {
        self.level = self.level.max(feature.level());
        self
    }

    fn any_master(mut self) -> Self {
        self.needs_leader = false;
        self
    }

    fn with_freshness(mut self, freshness: Freshness) -> Self {
        self.needs_leader = freshness == Freshness::Linearizable;
        self
    }

    fn repeatable(mut self) -> Self {
        self.is_repeatable = true;
        self
    }

    fn waits_ms(mut self, ms: u64) -> Self {
        self.delay = Duration::from_millis(ms);
        self
    }

    fn carrying(mut self, command: &CommandCall) -> Self {
        self.level = self.level.max(command.fields.level().unwrap_or(LEVEL_FIRST));
        match command.user {
            Some(_) => self.since(Feature::Access),
            None => self,
        }
    }
}

impl Call {
    /// Returns whether the request is about locks, leases or notices. Such requests spend most of their time waiting for news.
    #[must_use]
    pub fn is_poll(&self) -> bool {
        matches!(
            self,
            Self::Locks(_) | Self::Watch { .. } | Self::Leases(_) | Self::Poll(_)
        )
    }

    /// Returns the rules of this request.
    #[must_use]
    #[rustfmt::skip]
    pub fn rules(&self) -> CallRules {
        let files = CallRules::new(Purpose::Files);
        match self {
            // A follower redirects this, so that the client knows the leader before its first command.
            Self::OpenSession => files.repeatable(),
            Self::Command(command) => files.repeatable().carrying(command),
            Self::Commands(commands) => commands.iter().fold(files.repeatable().since(Feature::Batches), CallRules::carrying),
            Self::Query { query, freshness, fields } => match query {
                Query::AboutSnapshots(SnapshotQuery::Displaced) => files.since(Feature::MirrorRecovery),
                Query::AboutSnapshots(_) => files.since(Feature::Schedules),
                Query::Rights | Query::CheckRight { .. } => files.since(Feature::Access),
                Query::Versions { .. } => files.since(Feature::Versions),
                Query::Mirror(query) => files.since(match **query {
                    MirrorQuery::List { .. } | MirrorQuery::Show(_) | MirrorQuery::Changes { .. } => Feature::Mirrors,
                    MirrorQuery::Condition(_) | MirrorQuery::Damage { .. } => Feature::MirrorRecovery,
                    MirrorQuery::Items { .. } | MirrorQuery::Readiness(_) | MirrorQuery::S3Keys { .. } => Feature::Takeover,
                }),
                Query::LocateEach { .. } => files.since(Feature::BatchedOpens),
                Query::GrowthLeft { .. } => files.since(Feature::GrowthLeft),
                Query::FormerDirectory { .. } | Query::RemovedDirectories { .. } | Query::TrashBelow { .. }
                | Query::Trashed { what: super::TrashRef::Within { .. } } => files.since(Feature::TreeRestores),
                Query::ServerEstimate { .. } => files.since(Feature::LargeFleets),
                _ if fields.base.is_some() => files.since(Feature::Handles),
                _ => files,
            }
            .repeatable().with_freshness(*freshness),
            Self::Access { .. } => CallRules::new(Purpose::Access).repeatable().any_master(),
            Self::Admin(admin) => admin_rules(admin),
            Self::Chunkserver(_) => CallRules::new(Purpose::Chunkserver),
            Self::Locks(LockRequest::Listen { waits: true, .. } | LockRequest::Probe(LockProbe { waits: true, .. })) => {
                files.since(Feature::Locks).repeatable().waits_ms(LOCK_POLL_MS)
            }
            Self::Locks(_) => files.since(Feature::Locks).repeatable(),
            // If this were repeated, one of the two answers would be discarded together with its notices.
            Self::Watch { .. } => files.since(Feature::Locks).waits_ms(NOTICE_POLL_MS),
            Self::Encryption(call) => match call {
                EncryptionCall::Report(_) => CallRules::new(Purpose::Chunkserver).any_master(),
                EncryptionCall::IsComplete => files,
                EncryptionCall::Reports { .. } => CallRules::new(Purpose::Admin),
            }
            .since(Feature::DiskEncryption).repeatable(),
            Self::Leases(LeaseRequest::Renew { waits: true, .. }) => files.since(Feature::Leases).repeatable().waits_ms(LEASE_POLL_MS),
            Self::Leases(_) => files.since(Feature::Leases).repeatable(),
            Self::Poll(poll) => files.since(Feature::MountChannel).repeatable().waits_ms(poll.wait_ms.min(NOTICE_POLL_MS)),
            Self::Storage(StorageCall::Space) => files.since(Feature::StorageClasses).repeatable(),
            Self::Storage(_) => CallRules::new(Purpose::Chunkserver).since(Feature::StorageClasses),
            Self::SignIn(_) => files.since(Feature::SignIn).repeatable(),
            Self::Clock { .. } => CallRules::new(Purpose::Access).since(Feature::SafeDefaults).repeatable(),
            Self::Capacity(_) => files.since(Feature::Capacity).repeatable(),
            Self::ReportFailure(_) => files.since(Feature::FailureReports),
            Self::ReportPaths(_) => CallRules::new(Purpose::Access).since(Feature::Paths).repeatable(),
        }
    }
}

#[rustfmt::skip]
fn admin_rules(admin: &Admin) -> CallRules {
    use Admin as Is;
    let once = CallRules::new(Purpose::Admin);
    let repeatable = once.repeatable();
    match admin {
        // These only read, or are numbered by their sender, or have the same result when they are done twice.
        Is::StartScrub { .. } | Is::ScrubStatus | Is::InventoryStatus | Is::AcceptUnknown { .. } | Is::DiskStatus
        | Is::InspectChunk { .. } | Is::RepairChunk { .. } | Is::UpgradeStatus | Is::FinishUpgrade { .. } => repeatable,
        Is::Overview => repeatable.any_master(),
        Is::Events { freshness, .. } => repeatable.with_freshness(*freshness),
        Is::Programs => repeatable.since(Feature::Programs).any_master(),
        Is::Nonce => repeatable.since(Feature::Envelope),
        Is::DiskPage { .. } => repeatable.since(Feature::LargeFleets),
        Is::LookUpChunks { .. } | Is::LookUpInode { .. } => repeatable.since(Feature::Salvage),
        Is::Settings { .. } => repeatable.since(Feature::Settings),
        Is::Keys(super::KeyRequest::Issue { .. }) => repeatable.since(Feature::KeyIssue),
        Is::Keys(_) | Is::Audit(_) => repeatable.since(Feature::Access),
        Is::TlsStatus | Is::SetTls { .. } => repeatable.since(Feature::Tls),
        Is::Storage(_) => repeatable.since(Feature::StorageClasses),
        Is::Shares(_) => repeatable.since(Feature::Shares),
        Is::Space(_) => repeatable.since(Feature::SpaceAccounting),
        Is::Roots(_) => repeatable.since(Feature::Roots),
        Is::Restore(_) => repeatable.since(Feature::Recovery),
        // The others may take long, and a second request would fail because of the first.
        Is::Backup(_) => once.since(Feature::Recovery),
        Is::ChangeSetting { .. } => once.since(Feature::Settings),
        Is::Holders(_) => once.since(Feature::Locks),
        _ => once,
    }
}
