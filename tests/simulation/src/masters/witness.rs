//! A client that no fault hits creates one directory after another, and asks every master for each.
//!
//! Invariants: no master denies an acknowledged directory, not even a former leader that finds the question in its socket when it
//! wakes up. While at most one host is faulty, and after the faults, every command succeeds within [`OUTAGE_MAX`].

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use gabion_client::{ErrorCode, FsPath, Identity, Role, WireError};
use gabion_protocol::frame::Kind;
use gabion_protocol::hello::Target;
use gabion_protocol::ids::Incarnation;
use gabion_protocol::messages::master::{Call, Envelope, Freshness, Query, Response};
use gabion_protocol::net::{self, Connection, Dialer, TlsPolicy};
use gabion_simulated_kernel::Host;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::run::{self, Check, Phase};
use crate::workload::{next_number, path, pause, unless_outage};
use crate::{cluster, faults, trace};

const OUTAGE_MAX: Duration = Duration::from_secs(10);

pub(super) fn start() -> Check {
    let writer = tokio::spawn(async {
        let (newest, mut readers) = (watch::Sender::new(FsPath::root()), BTreeMap::new());
        while !run::is_over() {
            for master in cluster::masters() {
                readers
                    .entry(master)
                    .or_insert_with(|| tokio::spawn(read(master, newest.subscribe())));
            }
            if let Some(directory) = write().await {
                newest.send_replace(directory);
            }
            pause(800).await;
        }
    });
    Box::pin(async move {
        writer.await.expect("the witness does not fail");
        write().await;
    })
}

async fn write() -> Option<FsPath> {
    let directory = path(&format!("/witness-{}", next_number()));
    let (has_one_victim, is_healed) = (faults::has_one_victim(), run::phase() >= Phase::Healed);
    let began = Instant::now();
    let (created, took) = loop {
        let (created, took) = (cluster::admin().create_dir(&directory).await, began.elapsed());
        // If most masters' disks were full, the leader refuses commands until it has measured the free space again.
        let is_full = created.as_ref().is_err_and(|error| error.code() == ErrorCode::NoSpace);
        if is_full && is_healed && !has_one_victim && took < OUTAGE_MAX {
            pause(200).await;
        } else {
            break (created, took);
        }
    };
    if has_one_victim || is_healed {
        assert!(
            created.is_ok() && took < OUTAGE_MAX,
            "the masters made no progress for {took:?}: {created:?}"
        );
    }
    unless_outage(created).map(|_| directory)
}

/// Asks `master` for each new directory, without waiting for the earlier answers.
async fn read(master: Host, mut newest: watch::Receiver<FsPath>) {
    let mut connection: Option<Connection> = None;
    while newest.changed().await.is_ok() {
        if connection.as_ref().is_none_or(Connection::is_closed) {
            connection = dial(master).await.ok();
        }
        if let Some(connection) = connection.clone() {
            let directory = newest.borrow().clone();
            tokio::spawn(async move {
                match stat(&connection, &directory).await {
                    Ok(_) => trace::count("masters: a leader confirmed the newest directory"),
                    Err(error) => assert_ne!(
                        error.code,
                        ErrorCode::NotFound,
                        "{master} served a stale read of {directory}"
                    ),
                }
            });
        }
    }
}

/// Connects to one master. Unlike a client, the connection stays with that master when another one leads.
pub(crate) async fn dial(master: Host) -> Result<Connection, WireError> {
    dial_as(Role::Client, master).await
}

pub(crate) async fn dial_as(role: Role, master: Host) -> Result<Connection, WireError> {
    let identity = Identity {
        role,
        id: "witness".to_owned(),
    };
    let key = cluster::client_config(identity.role, &identity.id).key;
    let dialer = Dialer {
        cluster: key.cluster,
        identity,
        boot: 0,
        incarnation: Incarnation::random(),
        key: key.key.clone(),
        ticket: None,
        target: Target {
            role: Role::Master,
            id: None,
        },
        tls: TlsPolicy::default(),
    };
    net::dial(&cluster::address(master), &dialer, Duration::from_secs(2)).await
}

/// Sends a linearizable query for `path`.
pub(crate) async fn stat(connection: &Connection, path: &FsPath) -> Result<Response, WireError> {
    let request = Call::query(Query::Stat { path: path.clone() }, Freshness::Linearizable);
    let request = Envelope::new(request);
    let call = connection.call(Kind::MasterRequest, &request, Bytes::new(), Duration::from_secs(30));
    Ok(call.await?.0)
}
