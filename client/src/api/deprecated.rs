//! Names and calls of earlier releases. Programs that use them go on compiling and working, with a warning that says
//! what to use.

use gabion_protocol::ids::{ChunkId, MasterId, ReplicaNumber, ServerId};
use gabion_protocol::messages::data::ReplicaCheck;
use gabion_protocol::messages::master::{
    AdminStateChange, BalancePlan, ChunkInfo, ChunkProblem, ChunkReport, Entry, Extent, Replica, ServerDisks,
    ServerInventory, ServerPlan, ServerScrub, ServerState, Status, UnhealthyChunk, UpgradeStatus,
};
use gabion_protocol::{FsPath, StateTime};

#[cfg(doc)]
use crate::Operator;
use crate::{
    Appender, Client, CompactionStatus, CreateOptions, DirOptions, Error, LinkAttributes, Removed, ResumedDownload,
    ScrubStarted, Trashed,
};

/// Deprecated name of [`LinkAttributes`].
#[deprecated(note = "use `LinkAttributes`")]
pub type LinkTold = LinkAttributes;
/// Deprecated name of [`CompactionStatus`].
#[deprecated(note = "use `CompactionStatus`")]
pub type Merges = CompactionStatus;
/// Deprecated name of [`ResumedDownload`].
#[deprecated(note = "use `ResumedDownload`")]
pub type Resumed = ResumedDownload;
/// Deprecated name of [`ReplicaCheck`].
#[deprecated(note = "use `ReplicaCheck`")]
pub type Verdict = ReplicaCheck;

#[allow(clippy::missing_errors_doc, reason = "the functions that are to be used say it")]
impl Client {
    /// Deprecated name of [`Self::set_link_attributes`].
    #[deprecated(note = "use `set_link_attributes`")]
    pub async fn tell_link(&self, path: &FsPath, told: LinkAttributes) -> Result<Entry, Error> {
        self.set_link_attributes(path, told).await
    }

    /// Deprecated name of [`Self::create_if_missing`].
    #[deprecated(note = "use `create_if_missing`")]
    pub async fn create_missing(&self, path: &FsPath, options: CreateOptions) -> Result<bool, Error> {
        self.create_if_missing(path, options).await
    }

    /// Deprecated name of [`Self::compaction_status`].
    #[deprecated(note = "use `compaction_status`")]
    pub async fn merges(&self) -> Result<CompactionStatus, Error> {
        self.operator().compaction_status().await
    }

    /// Deprecated name of [`Self::unhealthy_chunks`].
    #[deprecated(note = "use `unhealthy_chunks`")]
    pub async fn troubled(
        &self,
        trouble: ChunkProblem,
        after: Option<ChunkId>,
    ) -> Result<(Vec<UnhealthyChunk>, Option<ChunkId>), Error> {
        self.operator().unhealthy_chunks(trouble, after).await
    }

    /// Deprecated name of [`Self::set_admin_state`].
    #[deprecated(note = "use `set_admin_state`")]
    pub async fn set_condition(&self, server: ServerId, change: AdminStateChange, force: bool) -> Result<(), Error> {
        self.operator().change_admin_state(server, change, force).await
    }

    /// Deprecated name of [`Self::accept_unknown_replicas`].
    #[deprecated(note = "use `accept_unknown_replicas`")]
    pub async fn accept_unknown(&self, server: ServerId) -> Result<(), Error> {
        self.operator().accept_unknown_replicas(server).await
    }

    /// Deprecated name of [`Self::replicas_in_progress`].
    #[deprecated(note = "use `replicas_in_progress`")]
    pub async fn copies_in_progress(&self) -> Result<u64, Error> {
        self.operator().replicas_in_progress().await
    }
}

impl Appender {
    /// Deprecated name of [`Self::wait_pending`].
    #[deprecated(note = "use `wait_pending`")]
    pub async fn settle(&mut self) {
        self.wait_pending().await;
    }

    /// Deprecated name of [`Self::has_in_doubt_bytes`].
    #[deprecated(note = "use `has_in_doubt_bytes`")]
    #[must_use]
    pub fn may_have_more(&self) -> bool {
        self.has_in_doubt_bytes()
    }
}

/// Calls of [`Client`] that do what those of the same name do that [`Client::operator`] returns.
macro_rules! calls_for_operators {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        #[allow(clippy::missing_errors_doc, reason = "the functions that are to be used say it")]
        impl Client {
            $(
                #[doc = concat!("Does what [`Operator::", stringify!($name), "`] does.")]
                #[deprecated(note = "use the method of the same name on `Client::operator()`")]
                pub async fn $name(&self, $($argument: $type),*) -> Result<$result, Error> {
                    self.operator().$name($($argument),*).await
                }
            )*
        }
    };
}

calls_for_operators! {
    fn accept_unknown_replicas(server: ServerId) -> ();
    fn balance_plan() -> BalancePlan;
    fn chunk(chunk: ChunkId) -> ChunkInfo;
    fn compaction_status() -> CompactionStatus;
    fn disks() -> Vec<ServerDisks>;
    fn finish_upgrade(level: u32) -> ();
    fn inspect_chunk(chunk: ChunkId) -> ChunkReport;
    fn inventories() -> Vec<ServerInventory>;
    fn mark_hash() -> u64;
    fn reclaimable() -> Option<u64>;
    fn repair_chunk(chunk: ChunkId) -> ChunkReport;
    fn replicas_in_progress() -> u64;
    fn report_damage(chunk: ChunkId, server: ServerId, replica: ReplicaNumber, found: &str) -> ();
    fn scrub_status() -> Vec<ServerScrub>;
    fn server_plan(server: ServerId) -> ServerPlan;
    fn servers() -> (StateTime, Vec<ServerState>);
    fn start_scrub(servers: &[ServerId]) -> ScrubStarted;
    fn state_hash(master: MasterId, index: u64) -> (Option<[u8; 32]>, u64);
    fn status() -> Status;
    fn status_of(master: MasterId) -> Status;
    fn unhealthy_chunks(trouble: ChunkProblem, after: Option<ChunkId>) -> (Vec<UnhealthyChunk>, Option<ChunkId>);
    fn upgrade_status() -> UpgradeStatus;
    fn verify_replica(extent: &Extent, replica: &Replica) -> ReplicaCheck;
}

#[allow(clippy::missing_errors_doc, reason = "the functions that are to be used say it")]
impl Client {
    /// Does what [`Operator::set_admin_state`] does, or with `force` [`Operator::force_admin_state`].
    #[deprecated(note = "use `set_admin_state` or `force_admin_state` on `Client::operator()`")]
    pub async fn set_admin_state(&self, server: ServerId, change: AdminStateChange, force: bool) -> Result<(), Error> {
        self.operator().change_admin_state(server, change, force).await
    }

    /// Does what [`Operator::start_balance`] does, or without `runs` [`Operator::stop_balance`].
    #[deprecated(note = "use `start_balance` or `stop_balance` on `Client::operator()`")]
    pub async fn set_balance(&self, runs: bool) -> Result<(), Error> {
        self.operator().set_balance(runs).await
    }

    /// Does what [`Operator::drain_disk`] does, with `force` [`Operator::force_drain_disk`], and without `drain`
    /// [`Operator::return_disk`].
    #[deprecated(note = "use `drain_disk`, `force_drain_disk` or `return_disk` on `Client::operator()`")]
    pub async fn drain_disk(&self, server: ServerId, disk: [u8; 16], drain: bool, force: bool) -> Result<(), Error> {
        self.operator().order_disk(server, disk, drain, force).await
    }

    /// Does what [`Self::create_dir_with`] does.
    #[deprecated(note = "use `create_dir`, `create_dir_all` or `create_dir_with`")]
    pub async fn mkdir(&self, path: &FsPath, parents: bool, mode: u32) -> Result<Entry, Error> {
        self.create_dir_with(path, DirOptions::default().parents(parents).mode(mode))
            .await
    }

    /// Does what [`Self::move_to`] does, or with `replace` [`Self::move_over`].
    #[deprecated(note = "use `move_to` or `move_over`")]
    pub async fn rename(&self, from: &FsPath, to: &FsPath, replace: bool) -> Result<Entry, Error> {
        self.rename_at(from, to, replace).await
    }

    /// Does what [`Self::delete`] does, or with `recursive` [`Self::delete_all`].
    #[deprecated(note = "use `delete` or `delete_all`")]
    pub async fn remove(&self, path: &FsPath, recursive: bool) -> Result<Removed, Error> {
        self.delete_at(path, recursive).await
    }

    /// Does what [`Self::move_to_trash`] does, or with `recursive` [`Self::move_all_to_trash`].
    #[deprecated(note = "use `move_to_trash` or `move_all_to_trash`")]
    pub async fn trash(&self, path: &FsPath, recursive: bool) -> Result<Trashed, Error> {
        self.trash_at(path, recursive).await
    }
}
