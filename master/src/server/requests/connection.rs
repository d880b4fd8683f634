//! One connection: requests are read in order, carried out concurrently, and answered as they are done.
//!
//! The reader answers what needs no waiting itself, and leaves all else to tasks. A request beyond the limits is refused with
//! `Busy` at once.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::hello::{LEVEL_MAX, PeerInfo};
use gabion_protocol::keys::Role;
use gabion_protocol::messages::master::mirrors::MirrorQuery;
use gabion_protocol::messages::master::{Call, ChunkserverCall, Envelope, Query, Reply, Response};
use gabion_protocol::messages::{Answer, decode};
use gabion_protocol::net::{Connection, Incoming, Peer};
use gabion_protocol::previous::{polls, queries, removed_directories};
use gabion_protocol::process::write_time_us;
use tokio::sync::OwnedSemaphorePermit;

use super::{failures, roles};
use crate::server::keys::uses::count_use;
use crate::server::leases::barrier::Dependencies;
use crate::server::shared::Master;
use crate::server::shares::ticket::{Caller, Ticket};
use gabion_raft::root_keys::is_probe;

/// The size up to which a chunkserver's request is begun without a task. Its periodic reports are smaller.
const REPORT_BYTES_MAX: usize = 6 << 10;
/// Longest time a request may take, including the wait for chunkservers: no client waits for an answer longer.
const REQUEST_MAX: Duration = Duration::from_secs(25);

/// Serves the requests of `connection` until it ends or the master stops.
pub(super) async fn serve(master: Arc<Master>, connection: Connection, mut incoming: Incoming) {
    let caller = Arc::new(Caller::new(&connection));
    let role = connection.peer().introduction.identity.role;
    let chunkserver = (role == Role::Chunkserver).then_some(connection.peer().introduction.incarnation);
    if let Some(run) = chunkserver {
        master.processes().connected(run);
    }
    let identity = &connection.peer().introduction.identity;
    let _in_use = (!is_probe(identity)).then(|| count_use(&master, connection.peer()));
    let revoked = master.wait_until_revoked(identity);
    let mut revoked = pin!(revoked);
    let mut retired = pin!(master.keys.ring.wait_until_retired(identity.name_and_root().1));
    let mut stopping = pin!(master.stopping.cancelled());
    loop {
        let frame = tokio::select! {
            frame = incoming.recv() => frame,
            () = &mut revoked => {
                tracing::info!(peer = %connection.peer(), "closing a connection, because its key has been revoked");
                connection.close();
                None
            }
            () = &mut retired => {
                tracing::info!(peer = %connection.peer(), "closing a connection, because its root key has been retired");
                connection.close();
                None
            }
            () = &mut stopping => None,
        };
        let Some(frame) = frame else { break };
        if frame.kind != Kind::MasterRequest {
            tracing::warn!(peer = %connection.peer(), kind = ?frame.kind, "received an unexpected frame; closing the \
                connection");
            connection.close();
            break;
        }
        let Ok(permit) = Arc::clone(&caller.requests).try_acquire_owned() else {
            turn_away(&master, &connection, &frame).await;
            continue;
        };
        let may_take_long = role == Role::Chunkserver && frame.message.len() > REPORT_BYTES_MAX;
        let request = carry_out(
            Arc::clone(&master),
            connection.clone(),
            Arc::clone(&caller),
            frame,
            permit,
        );
        let mut request = Box::pin(master.requests.track_future(request));
        // Most reads and heartbeats wait for nothing, and cost less than a task that wakes another thread. Large requests of
        // chunkservers must not delay their heartbeats.
        if may_take_long || (&mut request).now_or_never().is_none() {
            tokio::spawn(request);
        }
    }
    if let Some(run) = chunkserver {
        master.processes().disconnected(run);
    }
}

fn no_slot(master: &Master) -> WireError {
    master.memory.shares.no_slot(master.raft.is_established_leader())
}

/// Refuses the request in `frame` with `Busy`. This waits while the peer does not read its answers.
async fn turn_away(master: &Master, connection: &Connection, frame: &Frame) {
    let busy = no_slot(master);
    master.memory.counters.failures.record(busy.code);
    send(connection, frame.stream, &Err(busy)).await;
}

/// Sends the `answer` to the request on `stream`.
async fn send(connection: &Connection, stream: u64, answer: &Answer<Response>) {
    let sent = connection.answer(Kind::MasterResponse, stream, answer, Bytes::new());
    if let Err(error) = sent.await {
        tracing::debug!(peer = %connection.peer(), %error, "cannot send a response");
    }
}

/// Handles the request in `frame`, and sends the answer. The permit and the ticket are held until then.
async fn carry_out(
    master: Arc<Master>,
    connection: Connection,
    caller: Arc<Caller>,
    frame: Frame,
    _permit: OwnedSemaphorePermit,
) {
    let peer = &connection.peer().introduction;
    let handled = async {
        let mut ticket = None;
        let mut reply = Box::pin(handle(&master, connection.peer(), &caller, &frame, &mut ticket)).await;
        // This spares clients from polling. Chunkservers talk to all masters anyway, and their heartbeats must not wait.
        if reply.answer.as_ref().is_err_and(lacks_leader)
            && peer.identity.role != Role::Chunkserver
            && Box::pin(master.raft.await_successor()).await
        {
            reply = Box::pin(handle(&master, connection.peer(), &caller, &frame, &mut ticket)).await;
        }
        if let Err(error) = &reply.answer {
            master.memory.counters.failures.record(error.code);
            tracing::debug!(peer = %connection.peer(), %error, "request failed");
        }
        // A refused request has no slot, so it must not keep its message while the peer does not read.
        let stream = frame.stream;
        drop(frame);
        send(&connection, stream, &reply.into_answer()).await;
    };
    // Once the connection has ended, nobody can receive the answer. A command that was logged still counts.
    tokio::select! {
        biased;
        () = handled => {}
        () = connection.closed() => {}
    }
}

/// Returns whether `error` refuses a request only because this master does not lead.
fn lacks_leader(error: &WireError) -> bool {
    matches!(
        error.code,
        ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::NoQuorum
    )
}

/// Decodes a request and carries it out if `peer` may send it. Returns the reply.
/// If the request is admitted, its ticket is left in `ticket`.
async fn handle(
    master: &Arc<Master>,
    peer: &Peer,
    caller: &Caller,
    frame: &Frame,
    ticket: &mut Option<Arc<Ticket>>,
) -> Reply {
    let Envelope { mut call, fields } = match decode::<Envelope>(&frame.message) {
        Ok(request) => request,
        Err(error) => {
            let error = WireError::new(ErrorCode::Protocol, format!("cannot decode the request: {error}"))
                .help("the client may be newer than this master; upgrade the masters first");
            return Err(error).into();
        }
    };
    let as_expected = queries::upgrade(&mut call);
    let Some(admitted) = master.memory.shares.admit(caller, &call) else {
        return Err(no_slot(master)).into();
    };
    let ticket = &*ticket.insert(admitted);
    // Without a leader, a refusal for overload would keep the client waiting through an outage.
    if ticket.is_capped()
        && master.raft.is_established_leader()
        && let Err(error) = ticket.obey_cap().await
    {
        return Err(error).into();
    }
    if let Err(error) = admit(master, &peer.introduction, &call).await {
        return Err(error).into();
    }
    if peer.introduction.level < LEVEL_MAX && reads_key_files(&call) {
        caller
            .old_gateway
            .get_or_init(|| master.memory.levels.count_old_gateway(peer));
    }
    let (process, dependencies) = (peer.introduction.incarnation, Dependencies::of(&call));
    if let Some(cursor) = fields.lease_cursor {
        master.memory.leases.acknowledge(process, cursor);
    }
    let reply = Reply::from(match fields.nonce {
        Some(nonce) if matches!(&call, Call::Admin(admin) if admin.needs_nonce()) => {
            let request = answer_in_time(master, peer, call, &dependencies, ticket).boxed();
            Box::pin(master.run_once(nonce, request)).await
        }
        _ => answer_in_time(master, peer, call, &dependencies, ticket).await,
    });
    let subscription = fields.lease_cursor.map(|cursor| cursor.subscription);
    let mut reply = master.settle(dependencies, (process, subscription), reply).await;
    reply.answer = reply.answer.map(as_expected);
    if peer.introduction.level < LEVEL_MAX {
        reply.answer = reply.answer.map(removed_directories::downgrade);
        reply.answer = reply.answer.map(gabion_protocol::previous::audit::downgrade);
    } else {
        reply.answer = reply.answer.map(gabion_protocol::previous::trash::pack);
    }
    reply.fields.level = fields.known_level.and_then(|known| master.level_above(known));
    reply.fields.time_us = (fields.wants_time && master.leading().is_ok()).then(write_time_us);
    if fields.wants_members {
        reply.fields.members = master.members().into_iter().map(|(_, address)| address).collect();
    }
    reply
}

/// Returns whether `call` is the query that a gateway sends whenever it reads the files with its access keys.
fn reads_key_files(call: &Call) -> bool {
    matches!(call, Call::Query { query: Query::Mirror(query), .. } if matches!(**query, MirrorQuery::S3Keys { .. }))
}

/// Refuses a request that `peer` may not send, or that this master must not answer.
async fn admit(master: &Arc<Master>, peer: &PeerInfo, call: &Call) -> Result<(), WireError> {
    master.check_not_revoked(&peer.identity)?;
    master.keys.ring.check_not_retired(&peer.identity)?;
    roles::check(&peer.identity, call)?;
    master.check_not_behind(call)?;
    master.check_not_suspended(peer, call).await
}

/// Answers `call` within [`REQUEST_MAX`].
async fn answer_in_time(
    master: &Arc<Master>,
    peer: &Peer,
    call: Call,
    dependencies: &Dependencies,
    ticket: &Arc<Ticket>,
) -> Answer<Response> {
    let timeout = || {
        let (id, seconds) = (master.id, REQUEST_MAX.as_secs());
        let message = format!("master {id} did not finish the request within {seconds} s");
        WireError::new(ErrorCode::Timeout, message)
    };
    let direction = failures::direction(&call);
    let (durations, began) = (master.memory.counters.count(&call), Instant::now());
    // Pinned here, because `Ticket::run` would hold it twice.
    let answering = pin!(dispatch(master, peer, call, dependencies));
    let done = tokio::time::timeout(REQUEST_MAX, ticket.run(answering)).await;
    durations.record(began.elapsed());
    let answer = done.unwrap_or_else(|_| Err(timeout()));
    if let (Some(direction), Err(error)) = (direction, &answer) {
        master.note_failed_request(&peer.introduction.identity, direction, error);
    }
    answer
}

/// Passes a request to the function that answers it.
async fn dispatch(master: &Arc<Master>, sender: &Peer, call: Call, dependencies: &Dependencies) -> Answer<Response> {
    let peer = &sender.introduction;
    let identity = &peer.identity;
    let audit = match identity.role {
        Role::Operator => Box::pin(master.begin_audit(identity, &call)).await,
        _ => None,
    };
    let watched = master.before_answer(peer.incarnation, &call);
    let ignores_paths = matches!(&call, Call::Query { fields, .. } if fields.ignores_paths);
    // Each future is boxed separately. A single future would be as large as the largest, and slow to compile.
    let answering: BoxFuture<'_, Answer<Response>> = match call {
        Call::OpenSession => Box::pin(master.open_session()),
        Call::Command(command) => Box::pin(master.command(sender, command)),
        Call::Commands(commands) => Box::pin(master.commands(identity, commands)),
        Call::Query {
            query,
            freshness,
            fields,
        } => Box::pin(master.query(peer, query, freshness, fields, dependencies)),
        Call::Access { server } => Box::pin(master.access(identity, server)),
        Call::Chunkserver(call) => match call {
            ChunkserverCall::Register(registration) => Box::pin(master.register(peer, registration)),
            ChunkserverCall::Beat(heartbeat) => Box::pin(master.heartbeat(peer, heartbeat)),
            ChunkserverCall::ScrubReport(report) => Box::pin(master.scrub_report(identity, report)),
            ChunkserverCall::Inventory(report) => Box::pin(master.inventory(identity, *report)),
            ChunkserverCall::Disks(report) => Box::pin(master.disk_report(identity, *report)),
            ChunkserverCall::DiskSpeeds(report) => Box::pin(master.disk_speed_report(identity, report)),
            ChunkserverCall::Hardware(report) => Box::pin(master.hardware_report(identity, report)),
            ChunkserverCall::Append(records) => Box::pin(master.append(identity, *records)),
            ChunkserverCall::Traffic(report) => Box::pin(master.traffic_report(identity, report)),
            ChunkserverCall::Program(report) => Box::pin(master.program_report(peer, report)),
            ChunkserverCall::Addresses(report) => Box::pin(master.address_report(peer, *report)),
            ChunkserverCall::Revocations(report) => Box::pin(master.revocation_report(report)),
            ChunkserverCall::CountDegraded { within_ms } => Box::pin(master.count_degraded(within_ms)),
        },
        Call::Locks(request) => Box::pin(master.lock_request(peer, request)),
        Call::Watch { cache_ms } => Box::pin(master.older_poll(peer, polls::from_watch(cache_ms))),
        Call::Poll(poll) => Box::pin(master.poll(peer, poll)),
        Call::SignIn(request) => Box::pin(master.sign_in(sender, request)),
        Call::Pin(call) => Box::pin(master.pin_call(identity, *call)),
        Call::Clock { wall_ms } => Box::pin(master.clock_report(sender, wall_ms)),
        Call::Encryption(call) => Box::pin(master.encryption_call(identity, call)),
        Call::Leases(request) => Box::pin(master.lease_request(peer, request)),
        Call::Storage(call) => Box::pin(master.storage_call(identity, call)),
        Call::Capacity(layout) => Box::pin(master.answer_capacity(identity, layout)),
        Call::ReportFailure(report) => Box::pin(master.failure_report(identity, report)),
        Call::ReportPaths(news) => Box::pin(master.path_report(sender, news)),
        Call::Admin(admin) => {
            // Requests that only read are repeated often, and change nothing that an operator would search the log for.
            if admin.is_read_only() {
                tracing::debug!(by = %identity, ?admin, "admin request");
            } else {
                tracing::info!(by = %identity, ?admin, "admin request");
            }
            Box::pin(master.admin(sender, admin))
        }
    };
    let mut response = answering.await?;
    if !ignores_paths {
        master.steer_reads(sender, &mut response);
    }
    if let Some(index) = watched {
        master.after_answer(peer.incarnation, index, &response);
    }
    if let Some(audit) = audit {
        Box::pin(master.finish_audit(identity, audit)).await;
    }
    Ok(response)
}
