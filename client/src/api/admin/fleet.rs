//! Calls for operators about chunkservers: their admin states, and the balance between them.

use gabion_protocol::StateTime;
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{AdminStateChange, BalancePlan, Op, Query, Response, ServerPlan, ServerState};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns the masters' state time and all chunkservers with their admin states.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    pub async fn servers(&self) -> Result<(StateTime, Vec<ServerState>), Error> {
        let answer = self.state.masters.query(Query::Servers).await;
        unpack!(answer, Response::Servers { now, servers } => (now, servers)).context(|| "cannot list the chunkservers")
    }

    /// Returns what a chunkserver holds and what would happen to it if the server were drained or removed. The leader
    /// scans all replicas of the server for that.
    ///
    /// # Errors
    /// `ErrorCode::Timeout` if the scan takes longer than the client waits. The scan continues, and a later call gets its
    /// result. Also `ErrorCode::NotFound` if there is no such chunkserver, and any error of reaching the masters ([`Error`]).
    pub async fn server_plan(&self, server: ServerId) -> Result<ServerPlan, Error> {
        let query = Query::ServerPlan { server };
        let answer = self.state.masters.query(query).await;
        unpack!(answer, Response::ServerPlan(plan) => *plan)
            .context(|| format!("cannot inspect chunkserver number {server}"))
    }

    /// As [`Self::server_plan`], but quick for a server of any size. If the server has more than a few thousand replicas,
    /// the counts are extrapolated from those. The second value says whether they are exact.
    ///
    /// # Errors
    /// As [`Self::server_plan`].
    pub async fn estimate_server_plan(&self, server: ServerId) -> Result<(ServerPlan, bool), Error> {
        let answer = self.state.masters.query(Query::ServerEstimate { server }).await;
        unpack!(answer, Response::ServerEstimate { plan, is_exact } => (*plan, is_exact))
            .context(|| format!("cannot inspect chunkserver number {server}"))
    }

    /// Changes the admin state of a chunkserver: in service, draining, in maintenance, or removed. With `force`, it is also
    /// drained without a place for its replicas, or put into maintenance with the last readable replica of a chunk.
    ///
    /// # Errors
    /// What [`ServerPlan::allows`] refuses: `ErrorCode::TooFewServers` or `ErrorCode::NoSpace` for draining a server
    /// whose replicas have nowhere else to go, `ErrorCode::Conflict` for maintenance of one that has the last readable
    /// replica of a chunk, and for removing one that is in service or whose replicas are still needed. Also
    /// `ErrorCode::NotFound` if there is no such chunkserver, `ErrorCode::StaleDirectory` if it was removed,
    /// `ErrorCode::InvalidArgument` if maintenance would last too long, `ErrorCode::WrongRole` without the key of an
    /// operator, and any error of reaching the masters ([`Error`]).
    pub async fn set_admin_state(&self, server: ServerId, change: AdminStateChange, force: bool) -> Result<(), Error> {
        let op = Op::SetCondition { server, change, force };
        let answer = self.state.masters.command(op).await;
        answer
            .map(drop)
            .context(|| format!("cannot change the admin state of chunkserver number {server}"))
    }

    /// Returns how full the chunkservers are and which replicas would be moved between them. The leader scans replicas
    /// of full servers for that.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    pub async fn balance_plan(&self) -> Result<BalancePlan, Error> {
        let answer = self.state.masters.query(Query::BalancePlan).await;
        unpack!(answer, Response::BalancePlan(plan) => *plan).context(|| "cannot read the rebalancing plan")
    }

    /// Starts or stops balance, which moves replicas from full chunkservers to emptier ones. A stop gives up the moves in progress.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn set_balance(&self, runs: bool) -> Result<(), Error> {
        let answer = self.state.masters.command(Op::SetBalance { runs }).await;
        let verb = if runs { "start" } else { "stop" };
        answer.map(drop).context(|| format!("cannot {verb} rebalancing"))
    }
}
