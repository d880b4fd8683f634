//! The measurements. Their goals are those for 1,000 servers and ten million chunks, or for thirty million files.

mod allocate;
mod failover;
mod files;
mod idle;
mod operator;
mod repair;

use anyhow::Result;

use super::cluster::Cluster;
use super::figures::Figures;
use super::options::Scenario;
use super::saved::Saved;

/// Runs `scenario` on a cluster that has just started from `saved`, and adds its results to `figures`.
pub(super) async fn run(scenario: Scenario, cluster: &mut Cluster, saved: &Saved, figures: &mut Figures) -> Result<()> {
    match scenario {
        Scenario::Calibration => anyhow::bail!("the calibration needs clusters of its own"),
        Scenario::Files => Box::pin(files::run(cluster, saved, figures)).await,
        Scenario::Idle => Box::pin(idle::run(cluster, figures)).await,
        Scenario::Allocate => Box::pin(allocate::run(cluster, saved, figures)).await,
        Scenario::Server => Box::pin(repair::lose_server(cluster, figures)).await,
        Scenario::Rack => Box::pin(repair::lose_rack(cluster, figures)).await,
        Scenario::Failover => Box::pin(failover::run(cluster, figures)).await,
        Scenario::Operator => Box::pin(operator::run(cluster, figures)).await,
    }
}
