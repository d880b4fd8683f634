//! Confines the client keys. Otherwise any key without a grant, such as the gateway's, could read every volume.

use gabion_client::{Client, DefaultAccess, FsPath, KeyChange, Right};
use hyper::Method;

use super::release::{Release, wait};
use crate::status::Status;

/// The entry of the ConfigMap that holds the checksum of the release that has confined the keys **[format]**.
const CONFINED_ENTRY: &str = "confined";

/// Confines the keys once for each release, so that a restart of the pod does not undo an operator's changes.
pub(super) async fn advance(
    client: &Client,
    gateway_root: Option<&FsPath>,
    release: &Release,
    state: Option<&str>,
) -> Result<(), Status> {
    let Some((state, checksum)) = state.zip(release.checksum.as_deref()) else {
        return confine(client, gateway_root, release.observe).await;
    };
    let state = format!("configmaps/{state}");
    let mut stored = release.kubernetes.core(Method::GET, &state, None).await?;
    if stored["data"][CONFINED_ENTRY] == checksum {
        return Ok(());
    }
    confine(client, gateway_root, release.observe).await?;
    if !release.observe {
        stored["data"][CONFINED_ENTRY] = checksum.into();
        release.kubernetes.core(Method::PUT, &state, Some(stored)).await?;
    }
    Ok(())
}

async fn confine(client: &Client, gateway_root: Option<&FsPath>, only_observes: bool) -> Result<(), Status> {
    if let Some(root) = gateway_root.filter(|_| !only_observes) {
        client.create_dir_all(root).await?;
    }
    // Versioning and Object Lock need this right.
    let grant = gateway_root.map(|root| KeyChange::Grant {
        names: vec!["gateway".to_owned()],
        path: root.clone(),
        right: Right::Manage,
    });
    for change in grant.into_iter().chain([KeyChange::Default(DefaultAccess::None)]) {
        let plan = client.operator().change_keys(change, !only_observes).await?;
        if only_observes && !plan.changes.is_empty() {
            return wait("the client keys are not confined yet".to_owned());
        }
    }
    Ok(())
}
