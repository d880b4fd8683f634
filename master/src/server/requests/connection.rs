//! One connection: requests are read in order, carried out concurrently, and answered as they are done.
//!
//! The reader answers what needs no waiting itself, and leaves all else to tasks. A request beyond the limits is refused with
//! `Busy` at once.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::health::checks::LOCKS_LOCAL;
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::keys::Role;
use gabion_protocol::messages::master::{LEVEL_LOCKS, Request, Response, SessionCommand, UserCommand};
use gabion_protocol::messages::{Answer, decode};
use gabion_protocol::net::{Connection, Incoming};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{failures, roles};
use crate::server::keys::uses::InUse;
use crate::server::shared::Master;
use gabion_raft::root_keys::is_probe;
use gabion_state::rows::Symlinks;

/// Most requests of one connection under way at one time: twice the window of a session, and its reads.
const REQUESTS_PER_CONNECTION_MAX: usize = 256;
/// The size up to which a chunkserver's request is begun without a task. Its periodic reports are smaller.
const REPORT_BYTES_MAX: usize = 6 << 10;
/// Longest time a request may take, including the wait for chunkservers: no client waits for an answer longer.
const REQUEST_MAX: Duration = Duration::from_secs(25);

/// Serves the requests of `connection` until it ends or the master stops.
pub(super) async fn serve(master: Arc<Master>, connection: Connection, mut incoming: Incoming) {
    let own = Arc::new(Semaphore::new(REQUESTS_PER_CONNECTION_MAX));
    let role = connection.peer().introduction.identity.role;
    let chunkserver = (role == Role::Chunkserver).then_some(connection.peer().introduction.incarnation);
    if let Some(run) = chunkserver {
        master.memory.servers.processes.lock().connected(run);
    }
    let identity = &connection.peer().introduction.identity;
    let _in_use = (!is_probe(identity)).then(|| InUse::new(&master, connection.peer()));
    let revoked = master.wait_until_revoked(identity);
    let mut revoked = std::pin::pin!(revoked);
    let mut retired = std::pin::pin!(master.keys.ring.wait_until_retired(identity.name_and_root().1));
    let mut stopping = std::pin::pin!(master.stopping.cancelled());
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
        let all = master.memory.requests.of(role);
        let permits = Arc::clone(&own)
            .try_acquire_owned()
            .and_then(|own| Ok((own, Arc::clone(all).try_acquire_owned()?)));
        let Ok(permits) = permits else {
            turn_away(&master, &connection, &frame).await;
            continue;
        };
        let may_take_long = role == Role::Chunkserver && frame.message.len() > REPORT_BYTES_MAX;
        let request = carry_out(Arc::clone(&master), connection.clone(), frame, permits);
        let mut request = Box::pin(master.requests.track_future(request));
        // Most reads and heartbeats wait for nothing, and cost less than a task that wakes another thread. Large requests of
        // chunkservers must not delay their heartbeats.
        if may_take_long || (&mut request).now_or_never().is_none() {
            tokio::spawn(request);
        }
    }
    if let Some(run) = chunkserver {
        master.memory.servers.processes.lock().disconnected(run);
    }
}

fn busy(master: &Master) -> WireError {
    let message = format!("master {} has too many requests in progress", master.id);
    WireError::new(ErrorCode::Busy, message)
}

/// Refuses the request in `frame` with `Busy`. This waits while the peer does not read its answers.
async fn turn_away(master: &Master, connection: &Connection, frame: &Frame) {
    let busy = busy(master);
    master.memory.counters.failures.record(busy.code);
    let answer: Answer<Response> = Err(busy);
    if let Err(error) = connection
        .answer(Kind::MasterResponse, frame.stream, &answer, Bytes::new())
        .await
    {
        tracing::debug!(peer = %connection.peer(), %error, "cannot tell a client that this master is busy");
    }
}

/// Handles the request in `frame`, and sends the answer. The permits are held until then.
async fn carry_out(
    master: Arc<Master>,
    connection: Connection,
    frame: Frame,
    mut permits: (OwnedSemaphorePermit, OwnedSemaphorePermit),
) {
    let peer = &connection.peer().introduction;
    let handled = async {
        let mut answer = Box::pin(handle(&master, peer, &frame, &mut permits.1)).await;
        // This spares clients from polling. Chunkservers talk to all masters anyway, and their heartbeats must not wait.
        if answer.as_ref().is_err_and(lacks_leader)
            && peer.identity.role != Role::Chunkserver
            && Box::pin(master.raft.await_successor()).await
        {
            answer = Box::pin(handle(&master, peer, &frame, &mut permits.1)).await;
        }
        if let Err(error) = &answer {
            master.memory.counters.failures.record(error.code);
            tracing::debug!(peer = %connection.peer(), %error, "request failed");
        }
        connection
            .answer(Kind::MasterResponse, frame.stream, &answer, Bytes::new())
            .await
    };
    // Once the connection has ended there is no peer for the answer. A command that was logged still counts.
    let sent = tokio::select! {
        biased;
        sent = handled => sent,
        () = connection.closed() => return,
    };
    if let Err(error) = sent {
        tracing::debug!(peer = %connection.peer(), %error, "cannot send a response");
    }
}

/// Returns whether `error` refuses a request only because this master does not lead.
fn lacks_leader(error: &WireError) -> bool {
    matches!(
        error.code,
        ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::NoQuorum
    )
}

/// Decodes a request, checks that the role of `peer` allows it, and carries it out within [`REQUEST_MAX`]. `permit` counts
/// the request among those of all connections.
async fn handle(
    master: &Arc<Master>,
    peer: &PeerInfo,
    frame: &Frame,
    permit: &mut OwnedSemaphorePermit,
) -> Answer<Response> {
    let request: Request = decode(&frame.message).map_err(|error| {
        WireError::new(ErrorCode::Protocol, format!("cannot decode the request: {error}"))
            .help("the client may be newer than this master; upgrade the masters first")
    })?;
    master.check_not_revoked(&peer.identity)?;
    master.check_root(&peer.identity).await?;
    roles::check(&peer.identity, &request)?;
    master.check_not_behind(&request)?;
    master.check_not_suspended(peer, &request).await?;
    if matches!(request, Request::Locks(_) | Request::Watch { .. }) {
        let limit = Arc::clone(&master.memory.requests.locks);
        *permit = limit.try_acquire_owned().map_err(|_| busy(master))?;
    }
    let timeout = || {
        WireError::new(
            ErrorCode::Timeout,
            format!(
                "master {} did not finish the request within {} s",
                master.id,
                REQUEST_MAX.as_secs()
            ),
        )
    };
    let direction = failures::direction(&request);
    let (durations, began) = (master.memory.counters.count(&request), Instant::now());
    let done = tokio::time::timeout(REQUEST_MAX, dispatch(master, peer, request)).await;
    durations.record(began.elapsed());
    let answer = done.unwrap_or_else(|_| Err(timeout()));
    if let (Some(direction), Err(error)) = (direction, &answer) {
        master.note_failed_request(&peer.identity, direction, error);
    }
    answer
}

/// Passes a request to the function that answers it.
async fn dispatch(master: &Arc<Master>, peer: &PeerInfo, request: Request) -> Answer<Response> {
    let identity = &peer.identity;
    let audit = match identity.role {
        Role::Operator => Box::pin(master.begin_audit(identity, &request)).await,
        _ => None,
    };
    let watched = master.before_answer(peer.incarnation, &request);
    // Each in a box of its own: as one future, every task that holds it would be as large as all of them together,
    // also for the compiler.
    let answering: BoxFuture<'_, Answer<Response>> = match request {
        Request::OpenSession => Box::pin(master.open_session(false)),
        Request::OpenTimedSession => Box::pin(master.open_session(true)),
        Request::Command {
            request,
            answered_below,
            op,
        } => {
            let command = SessionCommand {
                request,
                answered_below,
                op,
            };
            Box::pin(master.command(identity, command.into(), Symlinks::Follow))
        }
        Request::CommandFor { user, command } => {
            let (user, command) = (Some(user), *command);
            Box::pin(master.command(identity, UserCommand { user, command }, Symlinks::Follow))
        }
        Request::CommandWithoutSymlinks(command) => Box::pin(master.command(identity, *command, Symlinks::Refuse)),
        Request::Commands(commands) => {
            let commands = commands.into_iter().map(Into::into).collect();
            Box::pin(master.commands(identity, commands, Symlinks::Follow))
        }
        Request::CommandsFor(commands) => Box::pin(master.commands(identity, commands, Symlinks::Follow)),
        Request::CommandsWithoutSymlinks(commands) => Box::pin(master.commands(identity, commands, Symlinks::Refuse)),
        Request::Query { query, freshness } => Box::pin(master.query(peer, query, freshness)),
        Request::QueryWithOptions {
            query,
            freshness,
            options,
        } => Box::pin(master.query_with_options(peer, query, freshness, options)),
        Request::Access { server } => Box::pin(master.access(identity, server)),
        Request::Register(registration) => Box::pin(master.register(peer, registration)),
        Request::Beat(heartbeat) => Box::pin(master.heartbeat(peer, heartbeat)),
        Request::ScrubReport(report) => Box::pin(master.scrub_report(identity, report)),
        Request::Inventory(report) => Box::pin(master.inventory(identity, *report)),
        Request::Disks(report) => Box::pin(master.disk_report(identity, *report)),
        Request::Traffic(report) => Box::pin(master.traffic_report(identity, report)),
        Request::Program(report) => Box::pin(master.program_report(peer, report)),
        Request::Addresses(report) => Box::pin(master.address_report(peer, *report)),
        Request::Revocations(report) => Box::pin(master.revocation_report(report)),
        Request::Append(records) => Box::pin(master.append(identity, *records)),
        Request::Locks(request) => Box::pin(master.lock_request(identity, request)),
        Request::Watch { cache_ms } => Box::pin(master.watch(peer.incarnation, cache_ms)),
        Request::Capacity(layout) => Box::pin(master.answer_capacity(identity, layout)),
        Request::ReportFailure(report) => Box::pin(master.failure_report(identity, report)),
        Request::Admin(admin) => {
            // Requests that only read are repeated often, and change nothing that an operator would search the log for.
            if admin.is_read_only() {
                tracing::debug!(by = %identity, ?admin, "admin request");
            } else {
                tracing::info!(by = %identity, ?admin, "admin request");
            }
            Box::pin(master.admin(identity, admin))
        }
    };
    let mut response = answering.await?;
    if let Some(index) = watched {
        master.after_answer(peer.incarnation, index, &response);
    }
    if let Response::Overview(overview) = &mut response
        && peer.level < LEVEL_LOCKS
    {
        // An older `gabion admin health --wait` would wait for this note to clear.
        overview.findings.retain(|finding| finding.code != LOCKS_LOCAL.code);
    }
    if let Some(audit) = audit {
        Box::pin(master.finish_audit(identity, audit)).await;
    }
    Ok(response)
}
