//! Replaces outdated keepers, one at a time. A keeper may stop only beside a ready node service, which holds every mount too.

use std::collections::BTreeSet;

use super::release::{Pod, Release, wait};
use crate::status::Status;

pub(super) async fn advance(release: &Release) -> Result<(), Status> {
    let (keepers, services) = (release.daemons("keeper").await?, release.daemons("node").await?);
    let outdated = || keepers.iter().filter(|pod| pod.is_outdated && !pod.is_stopping);
    // Such a keeper holds nothing, and a new node service cannot take over without one.
    if let Some(pod) = outdated().find(|pod| !pod.is_running) {
        return release.replace(pod).await;
    }
    let changing = nodes(&services, |pod| pod.is_outdated || pod.is_stopping || !pod.is_ready);
    let settled = &nodes(&services, |_| true) - &changing;
    let kept = nodes(&keepers, |pod| pod.is_running && !pod.is_stopping);
    if let Some(node) = settled.difference(&kept).next() {
        return wait(format!("the keeper on {node} is not running"));
    }
    match outdated().min_by_key(|pod| !settled.contains(pod.node.as_str())) {
        Some(pod) if settled.contains(pod.node.as_str()) => release.replace(pod).await,
        Some(pod) => wait(format!("the node service on {} is not up to date and ready", pod.node)),
        None => Ok(()),
    }
}

fn nodes(pods: &[Pod], is_selected: fn(&Pod) -> bool) -> BTreeSet<&str> {
    pods.iter()
        .filter(|pod| is_selected(pod))
        .map(|pod| pod.node.as_str())
        .collect()
}
