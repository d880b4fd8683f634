//! Which role may send which request, as one table.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::{Call, Purpose, Query};

use gabion_state::client_command::rules;

/// Refuses a request that the peer's role does not allow.
///
/// # Errors
/// [`ErrorCode::WrongRole`] names the identity and what it may not do.
pub(in crate::server) fn check(identity: &Identity, call: &Call) -> Result<(), WireError> {
    let operators_only = call
        .commands()
        .iter()
        .find_map(|call| rules(&call.command.op).operators_only);
    let is_chunk_query = matches!(
        call,
        Call::Query {
            query: Query::Chunk { .. } | Query::Stripe { .. },
            ..
        }
    );
    let purpose = call.rules().purpose;
    let (allowed, what) = match (identity.role, purpose, operators_only) {
        (Role::Client, _, Some(what)) => (false, what),
        (Role::Operator, Purpose::Files | Purpose::Access | Purpose::Admin, _)
        | (Role::Client, Purpose::Files | Purpose::Access, None)
        | (Role::Chunkserver, Purpose::Chunkserver | Purpose::Access, _) => (true, ""),
        // A chunkserver compares what its scrub finds with the masters' row of the chunk, and needs a stripe's shards to decode.
        (Role::Chunkserver, Purpose::Files, _) if is_chunk_query => (true, ""),
        (_, Purpose::Files, _) => (false, "access files"),
        (_, Purpose::Access, _) => (false, "access chunkservers"),
        (_, Purpose::Chunkserver, _) => (false, "act as a chunkserver"),
        (_, Purpose::Admin, _) => (false, "administer the cluster"),
    };
    if allowed {
        return Ok(());
    }
    let error = WireError::new(ErrorCode::WrongRole, format!("{identity} is not allowed to {what}"));
    Err(match (purpose, operators_only) {
        (Purpose::Admin, _) | (_, Some(_)) => error.help(
            "use an operator key; you can issue one with `gabion-master keys issue --root ROOT_KEY \
                 --role operator --id NAME --out FILE`",
        ),
        _ => error.help(
            "use a key with the right role: a client or operator key for files, and a chunkserver key for a \
             chunkserver",
        ),
    })
}

/// Refuses a peer whose role has no business at the client address, before the handshake.
///
/// # Errors
/// [`ErrorCode::WrongRole`] for another master.
pub(in crate::server) fn admit(identity: &Identity) -> Result<(), WireError> {
    match identity.role {
        Role::Client | Role::Operator | Role::Chunkserver => Ok(()),
        Role::Master => Err(WireError::new(
            ErrorCode::WrongRole,
            format!("{identity} connected to the client address, which is for clients and chunkservers"),
        )
        .help("masters must connect to each other's raft addresses; check the members list")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::ids::*;
    use gabion_protocol::messages::master::{
        Admin, ChunkserverCall, DiskReport, Freshness, Heartbeat, InventoryReport, Load, Op, Registration,
        ScrubProgress, ScrubReport, SessionCommand,
    };

    fn requests() -> Vec<(&'static str, Call)> {
        let session = SessionId {
            opened: StateTime(0),
            random: 1,
        };
        let incarnation = Incarnation([0; 16]);
        let query = |query| Call::query(query, Freshness::Stale);
        let chunk = ChunkId::from_bytes([0; 14]);
        vec![
            ("session", Call::OpenSession),
            (
                "command",
                Call::from(SessionCommand {
                    request: RequestId { session, sequence: 1 },
                    answered_below: 1,
                    op: Op::Renew { uploads: vec![] },
                }),
            ),
            (
                "command",
                Call::Commands(vec![
                    SessionCommand {
                        request: RequestId { session, sequence: 1 },
                        answered_below: 1,
                        op: Op::Renew { uploads: vec![] },
                    }
                    .into(),
                ]),
            ),
            ("status", query(Query::Status)),
            ("chunk", query(Query::Chunk { chunk })),
            ("access", Call::Access { server: ServerId(1) }),
            (
                "register",
                Call::Chunkserver(ChunkserverCall::Register(Registration {
                    server: None,
                    incarnation,
                    boot: 1,
                    address: "h:1".into(),
                    rack: String::new(),
                })),
            ),
            (
                "beat",
                Call::Chunkserver(ChunkserverCall::Beat(Heartbeat {
                    server: ServerId(1),
                    incarnation,
                    epoch: Epoch::default(),
                    load: Load::default(),
                    done: vec![],
                    damaged: vec![],
                })),
            ),
            (
                "scrub",
                Call::Chunkserver(ChunkserverCall::ScrubReport(ScrubReport {
                    server: ServerId(1),
                    incarnation,
                    last_request_done: 0,
                    progress: ScrubProgress::default(),
                })),
            ),
            (
                "inventory",
                Call::Chunkserver(ChunkserverCall::Inventory(Box::new(InventoryReport {
                    server: ServerId(1),
                    incarnation,
                    replicas: 0,
                    highest: None,
                    highest_number: ReplicaNumber(0),
                    refused: 0,
                    complete: true,
                    first: 0,
                    digests: vec![],
                    listed: None,
                }))),
            ),
            (
                "disks",
                Call::Chunkserver(ChunkserverCall::Disks(Box::new(DiskReport {
                    server: ServerId(1),
                    incarnation,
                    disks: vec![],
                    leaving: vec![],
                }))),
            ),
            ("admin", Call::Admin(Admin::MarkHash)),
        ]
    }

    #[test]
    fn each_role_does_its_own_and_nothing_else() {
        for (role, may) in [
            (Role::Client, &["session", "command", "status", "chunk", "access"][..]),
            (
                Role::Operator,
                &["session", "command", "status", "chunk", "access", "admin"],
            ),
            (
                Role::Chunkserver,
                &["chunk", "access", "register", "beat", "scrub", "inventory", "disks"],
            ),
            (Role::Master, &[]),
        ] {
            let identity = Identity { role, id: "x".into() };
            for (name, request) in requests() {
                let checked = check(&identity, &request);
                assert_eq!(checked.is_ok(), may.contains(&name), "{role} asks for {name}");
                if let Err(error) = checked {
                    assert_eq!(error.code, ErrorCode::WrongRole);
                }
            }
            assert_eq!(admit(&identity).is_ok(), role != Role::Master);
        }
    }
}
