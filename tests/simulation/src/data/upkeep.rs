//! An operator keeps the cluster moving data. The masters may refuse any of these requests.

use std::time::Duration;

use gabion_client::{Error, Operator};
use gabion_protocol::ServerId;
use gabion_protocol::erasure::Scheme;
use gabion_protocol::messages::master::AdminStateChange;

use super::{files, progress};
use crate::run::{self, Phase};
use crate::{cluster, faults, workload};

#[derive(Debug, Clone, Copy)]
enum Request {
    Encode,
    Decode,
    Scrub,
    StartBalance,
    StopBalance,
    SetState(AdminStateChange),
}

/// Sends requests until the checks begin, and then returns the server that it has taken out of service.
pub(super) async fn run() {
    let operator = cluster::admin().operator();
    let (_, servers) = operator.servers().await.expect("the cluster is healthy");
    // Other workloads may remove the last chunkserver.
    let first = servers.iter().find(|server| server.info.name == "c1");
    let server = first.expect("c1 has registered").info.server;
    run::reach(Phase::Faults).await;
    while progress::pause(3_000).await {
        let request = faults::choose(&[
            Request::Encode,
            Request::Encode,
            Request::Encode,
            Request::Decode,
            Request::Scrub,
            Request::StartBalance,
            Request::StopBalance,
            Request::SetState(AdminStateChange::Drain),
            Request::SetState(AdminStateChange::Maintain { for_ms: 5_000 }),
            Request::SetState(AdminStateChange::Serve),
        ]);
        let error = request
            .send(&operator, server)
            .await
            .err()
            .map(|error| error.to_string());
        tracing::info!(?request, error, "a request for upkeep ended");
    }
    let returned = operator.set_admin_state(server, AdminStateChange::Serve, false).await;
    // With a new disk, the server may have given up that number.
    if faults::damage::damaged_server() != Some(cluster::host("c1")) {
        returned.expect("the faults have ended");
    }
}

impl Request {
    async fn send(self, operator: &Operator, server: ServerId) -> Result<(), Error> {
        let directory = workload::path(files::DIRECTORY);
        match self {
            Self::Encode => {
                let scheme = Scheme::try_from((2, 2)).ok();
                let policy = operator.set_erasure_policy(&directory, scheme, Duration::ZERO, fastrand::bool());
                policy.await.map(drop)
            }
            Self::Decode => {
                operator.clear_erasure_policy(&directory).await?;
                operator.decode(&directory).await.map(drop)
            }
            Self::Scrub => operator.start_scrub(&[]).await.map(drop),
            Self::StartBalance => operator.set_balance(true).await,
            Self::StopBalance => operator.set_balance(false).await,
            Self::SetState(change) => operator.set_admin_state(server, change, false).await,
        }
    }
}
