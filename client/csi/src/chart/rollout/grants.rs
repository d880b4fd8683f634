//! Confines the client keys. Otherwise any key without a grant, such as the gateway's, could read every volume.

use gabion_client::{Client, DefaultAccess, FsPath, KeyChange, Right};

use super::release::wait;
use crate::status::Status;

pub(super) async fn advance(client: &Client, gateway_root: Option<&FsPath>, only_observes: bool) -> Result<(), Status> {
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
