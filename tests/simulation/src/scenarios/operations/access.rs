//! Access ends when a token expires or a key is revoked.

use std::cell::Cell;
use std::time::Duration;

use gabion_client::{CreateOptions, ErrorCode, Health, Identity, KeyChange, Role};
use tokio::time::sleep;

use super::steps::{await_lost, entries, form_small, upload};
use crate::data::content::MIB;
use crate::scenarios::data::steps::{DEADLINE, File};
use crate::workload::path;
use crate::{cluster, run};

const SHORT_TOKENS: &[&str] = &["timing.token=2s"];
/// The lifetime of a token, plus the time until a chunkserver learns of the masters' clock.
const PAST_TOKENS: Duration = Duration::from_secs(4);

async fn revoke(role: Role, name: &str) {
    let change = KeyChange::Revoke(Identity {
        role,
        id: name.to_owned(),
    });
    cluster::admin()
        .operator()
        .change_keys(change, true)
        .await
        .expect("the key can be revoked");
}

pub(super) async fn a_chunkserver_refuses_an_expired_token() {
    form_small::<3>(SHORT_TOKENS).await;
    let file = File::upload("/f", MIB).await;
    let (_, extents) = cluster::admin().locate(&file.path).await.expect("the file exists");
    // Unlike a reader, this call does not renew its token.
    let verify = async || {
        cluster::admin()
            .operator()
            .verify_replica(&extents[0], &extents[0].replicas[0])
            .await
    };
    verify().await.expect("the token is new");
    sleep(PAST_TOKENS).await;
    assert_eq!(
        verify().await.expect_err("the token has expired").code(),
        ErrorCode::BadToken
    );
}

/// Appends reach the masters through a chunkserver, so closing the key's connections does not stop them.
pub(super) async fn revocation_stops_forwarded_appends_and_reads() {
    form_small::<3>(SHORT_TOKENS).await;
    let (large, log) = (File::upload("/large", MIB).await, path("/log"));
    let client = cluster::connect(cluster::client_config(Role::Client, "ann")).await;
    let reader = client.open(&large.path).await.expect("the file exists");
    reader.read_at(0, 1).await.expect("the key is valid");
    client
        .create_empty(&log, CreateOptions::default())
        .await
        .expect("the name is free");
    let (file, confirmed) = (client.open_file(&log).await.expect("the file exists"), Cell::new(0));
    let length = async || cluster::admin().stat(&log).await.expect("the file exists").length;
    let append = async {
        loop {
            match file.append("x").await {
                Ok(_) => confirmed.set(confirmed.get() + 1),
                Err(error) => return error,
            }
        }
    };
    let revocation = async {
        run::until("records are appended", DEADLINE, async || confirmed.get() > 20).await;
        revoke(Role::Client, "ann").await;
        length().await
    };
    let (error, at_revocation) = tokio::join!(Box::pin(append), Box::pin(revocation));
    let unconfirmed = at_revocation - confirmed.get();
    match error.code() {
        ErrorCode::OutcomeUnknown => assert!(unconfirmed <= 1),
        code => assert_eq!((code, unconfirmed), (ErrorCode::WrongKey, 0), "{}", error.report()),
    }
    sleep(PAST_TOKENS).await;
    assert_eq!(length().await, at_revocation, "a record came late");
    let read = reader.read_at(0, MIB as u64).await;
    assert_eq!(read.err().map(|error| error.code()), Some(ErrorCode::WrongKey));
}

pub(super) async fn a_revoked_chunkserver_receives_no_replicas() {
    let [.., server] = form_small::<4>(&[]).await;
    cluster::tolerate_exits(server, true);
    revoke(Role::Chunkserver, "c4").await;
    await_lost(server).await;
    upload("/f", 3).await.expect("three chunkservers are left");
    let (_, extents) = cluster::admin().locate(&path("/f")).await.expect("the file exists");
    let revoked = entries(server).await.remove(0);
    assert!(
        extents[0]
            .replicas
            .iter()
            .all(|replica| replica.server != revoked.server)
    );
    assert_eq!(revoked.health, Health::Lost);
}
