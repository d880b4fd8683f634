//! An operator grants a directory to a key, changes and withdraws the grant, and may revoke the key.
//!
//! Invariant: from the moment at which a change is acknowledged, the key can do exactly what that change allows.

use gabion_client::{Client, Error, ErrorCode, FsPath, Identity, KeyChange, Right, Role};
use parking_lot::Mutex;

use crate::workload::{below, is_accepted, next_number, pause};
use crate::{cluster, trace};

/// The keys whose rounds have ended, each with its last right.
static FINISHED: Mutex<Vec<(String, Option<Right>)>> = Mutex::new(Vec::new());

pub(super) async fn round(client: &Client, directory: FsPath) -> Result<(), Error> {
    let (operator, id) = (client.operator(), format!("user{}", next_number()));
    let user = Client::connect(cluster::client_config(Role::Client, &id)).await?;
    let mut right = None;
    for _ in 0..5 {
        let others = [None, Some(Right::Read), Some(Right::Write)]
            .into_iter()
            .filter(|other| *other != right);
        right = fastrand::choice(Vec::from_iter(others)).flatten();
        let (names, path) = (vec![id.clone()], directory.clone());
        let change = match right {
            Some(right) => KeyChange::Grant { names, path, right },
            None => KeyChange::Withdraw { names, path },
        };
        tracing::info!(?change, "changing a grant");
        operator.change_keys(change, true).await?;
        trace::count("operators: a grant was changed");
        let reads = is_accepted(user.list_all(&directory).await, ErrorCode::WrongRole)?;
        pause(1500).await;
        let writes = is_accepted(
            user.create_dir(&below(&directory, next_number())).await,
            ErrorCode::WrongRole,
        )?;
        let expected = (right.is_some(), right == Some(Right::Write));
        assert_eq!(
            (reads, writes),
            expected,
            "{id} has the wrong access for the right {right:?}"
        );
    }
    if right.is_none() || fastrand::bool() {
        FINISHED.lock().push((id, right));
        return Ok(());
    }
    let holder = user.open_holder().await?.id();
    operator
        .change_keys(KeyChange::Revoke(Identity { role: Role::Client, id }), true)
        .await?;
    assert!(
        !is_accepted(user.rights().await, ErrorCode::WrongKey)?,
        "a revoked key still works"
    );
    let holders = operator.holders(None).await?;
    assert!(
        holders.iter().all(|other| other.id != holder),
        "a revoked key still has its holder"
    );
    trace::count("operators: a key was revoked");
    Ok(())
}

/// Checks that no delayed request has undone a later one.
pub(super) async fn check(client: &Client) -> Result<(), Error> {
    let keys = client.operator().keys().await?.keys;
    for (id, right) in FINISHED.lock().iter() {
        let grants = keys
            .iter()
            .find(|key| key.identity.id == *id)
            .and_then(|key| key.grants.as_ref());
        let found = grants.expect("the key is confined").first().map(|grant| grant.right);
        assert_eq!(found, *right, "{id} has the wrong right");
    }
    Ok(())
}
