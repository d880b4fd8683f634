//! Starts all nodes of a cluster and waits until they serve, and stops them again.

use std::fs::File;
use std::io::{self, Seek as _, SeekFrom};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use gabion_client::terminal::{Failure, text};
use gabion_client::{FsPath, KeyChange, Right};
use gabion_protocol::keys::Role;
use gabion_protocol::output::note;
use gabion_protocol::{ErrorCode, process, service};
use rustix::process::{Pid, test_kill_process};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::signal::unix::{SignalKind, signal};

use crate::args::Shape;
use crate::cluster::{Cluster, GATEWAY, Kind, Node, cannot};
use crate::control::{self, Stop};
use crate::create::{self, MASTER_HTTP_PORTS, USER};
use crate::show;

/// How long a cluster may take until it serves.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a node that starts may take to answer, before all are looked at again.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts the cluster and leaves it running. Fails if any node does not start; the others run on.
pub(crate) async fn in_background(cluster: &Cluster, shape: &Shape, restarts: bool) -> Result<(), Failure> {
    create::ensure(cluster, shape)?;
    let mut failures = start(cluster, restarts).await?;
    if let Some(last) = failures.pop() {
        failures.iter().for_each(show::failure);
        return Err(last);
    }
    say_next_steps(cluster, &cluster.hint("down"));
    Ok(())
}

/// Runs the cluster until a signal comes or no node is left, and stops it. It does without nodes that do not start, as long
/// as a majority of the masters does.
pub(crate) async fn in_foreground(cluster: &Cluster, shape: &Shape, restarts: bool) -> Result<(), Failure> {
    create::ensure(cluster, shape)?;
    if cluster.nodes()?.iter().any(control::is_active) {
        // Ctrl-C would stop what this command has not started.
        return Err(Failure::code(
            ErrorCode::Conflict,
            format!("{cluster} is already running"),
            format!(
                "to use it, run: eval \"$({})\"; to stop it, run: {}",
                cluster.hint("env"),
                cluster.hint("down")
            ),
        ));
    }
    let no_signals = |error| Failure::local("install", "signal handlers", &error);
    let mut hangup = signal(SignalKind::hangup()).map_err(no_signals)?;
    let ended = tokio::select! {
        // Signals are watched before anything is started.
        biased;
        asked = process::stop_requested() => asked.map_err(no_signals),
        _ = hangup.recv() => Ok(()),
        ended = start_and_follow(cluster, restarts) => ended,
    };
    // It may have been removed from another terminal.
    if cluster.node_list().exists() {
        down(cluster).await?;
    }
    ended
}

/// Stops all nodes gracefully.
pub(crate) async fn down(cluster: &Cluster) -> Result<(), Failure> {
    control::stop_all(&cluster.nodes()?, Stop::Gracefully).await?;
    note(format!(
        "{cluster} is stopped, and its data has been kept; to delete it, run: {}",
        cluster.hint("remove")
    ));
    Ok(())
}

/// Starts the cluster, and prints what its supervisors say for as long as there are any.
async fn start_and_follow(cluster: &Cluster, restarts: bool) -> Result<(), Failure> {
    start(cluster, restarts).await?.iter().for_each(show::failure);
    let path = cluster.events();
    let mut events = File::open(&path).map_err(cannot("open", &path))?;
    events.seek(SeekFrom::End(0)).map_err(cannot("read", &path))?;
    say_next_steps(cluster, "Ctrl-C");
    service::notify_ready();
    let nodes = cluster.nodes()?;
    while nodes.iter().any(control::is_active) {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The cluster serves on if nobody reads this.
        let _ = io::copy(&mut events, &mut io::stderr());
    }
    Ok(())
}

/// Starts the nodes that do not run, waits until all serve or have ended, and returns the failures of those that have ended.
/// Fails if that leaves no majority of masters, or takes too long.
async fn start(cluster: &Cluster, restarts: bool) -> Result<Vec<Failure>, Failure> {
    let began = Instant::now();
    let mut running = Vec::new();
    let mut servers = cluster.nodes()?;
    // The gateway cannot start before its key has a grant.
    let mut gateway = servers.extract_if(.., |node| node.kind() == Kind::Gateway).next();
    for node in servers {
        running.push((control::start(&node, restarts).await?, node));
    }
    let count = |running: &[(Pid, Node<'_>)], kind| running.iter().filter(|(_, node)| node.kind() == kind).count();
    let masters = count(&running, Kind::Master);
    let mut failures = Vec::new();
    loop {
        let mut awaited = awaited(cluster, &running).await;
        let has_ended = |(server, _): &mut (Pid, Node<'_>)| test_kill_process(*server).is_err();
        for (_, node) in running.extract_if(.., has_ended) {
            // It is reported instead of being tried again and again.
            control::stop(&node, Stop::AtOnce).await?;
            failures.push(control::start_failure(&node));
        }
        if 2 * count(&running, Kind::Master) <= masters {
            failures.iter().for_each(show::failure);
            return Err(Failure::code(
                ErrorCode::NoQuorum,
                format!("{cluster} has no quorum, because too few masters started"),
                "fix the errors shown above, and start the cluster again",
            ));
        }
        if awaited.is_none() {
            // A new cluster takes grants only once all its masters have answered, which one that has failed never will.
            let refusal = grant_own_keys(cluster).await.err().filter(|_| failures.is_empty());
            awaited = refusal.map(|failure| failure.line());
        }
        let Some(awaited) = awaited else {
            let Some(node) = gateway.take() else { break };
            running.push((control::start(&node, restarts).await?, node));
            continue;
        };
        if began.elapsed() > START_TIMEOUT {
            failures.iter().for_each(show::failure);
            return Err(Failure::code(
                ErrorCode::Timeout,
                format!(
                    "{cluster} is still not ready after {} s: {awaited}",
                    START_TIMEOUT.as_secs()
                ),
                format!("check the state of its nodes: {}", cluster.hint("status")),
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let page = running.iter().find_map(|(_, node)| status_page(node));
    note(format!(
        "ready after {}: {}, {}{}",
        text::span(began.elapsed()),
        text::count(count(&running, Kind::Master) as u64, "master"),
        text::count(count(&running, Kind::Chunkserver) as u64, "chunkserver"),
        page.map(|url| format!("; status page: {url}")).unwrap_or_default(),
    ));
    Ok(failures)
}

/// Lets the client keys that gabion-local has issued manage everything, unless the user has already changed their access.
async fn grant_own_keys(cluster: &Cluster) -> Result<(), Failure> {
    let operator = cluster.connect(ANSWER_TIMEOUT).await?.operator();
    let mut changed = operator.keys().await?.keys;
    changed.retain(|key| key.identity.role == Role::Client && (key.is_revoked || key.grants.is_some()));
    let own = [USER].into_iter().chain(cluster.node(GATEWAY).ok().map(|_| GATEWAY));
    let untouched = own.filter(|name| changed.iter().all(|key| key.identity.id != *name));
    let names: Vec<_> = untouched.map(str::to_owned).collect();
    if !names.is_empty() {
        let (path, right) = (FsPath::root(), Right::Manage);
        operator
            .change_keys(KeyChange::Grant { names, path, right }, true)
            .await?;
    }
    Ok(())
}

/// Returns what the `running` nodes still lack, or `None` if a master leads and each of them serves.
async fn awaited(cluster: &Cluster, running: &[(Pid, Node<'_>)]) -> Option<String> {
    let ask = async {
        let client = cluster.connect(ANSWER_TIMEOUT).await?;
        Ok::<_, Failure>(client.operator().status().await?)
    };
    let status = match ask.await {
        Ok(status) => status,
        Err(failure) => return Some(failure.line()),
    };
    for (_, node) in running {
        let serves = match node.kind() {
            Kind::Master => connect(node, "client_listen").await.is_some(),
            // The leader may remember a heartbeat from before the start.
            Kind::Chunkserver => {
                status
                    .server_infos()
                    .any(|server| server.name == node.name && server.beat_age_ms.is_some())
                    && connect(node, "listen").await.is_some()
            }
            Kind::Gateway => gateway_is_healthy(node).await == Some(true),
        };
        if !serves {
            return Some(format!("{} is not responding", node.name));
        }
    }
    None
}

/// Returns a connection to the address that is the setting `key` of `node`, if it is accepted.
async fn connect(node: &Node<'_>, key: &str) -> Option<tokio::net::TcpStream> {
    let connecting = tokio::net::TcpStream::connect(node.setting(key).ok()?);
    tokio::time::timeout(ANSWER_TIMEOUT, connecting).await.ok()?.ok()
}

/// Returns whether the gateway says that it serves, or `None` if it does not answer.
async fn gateway_is_healthy(node: &Node<'_>) -> Option<bool> {
    const HEALTHY: &[u8] = b"HTTP/1.1 200";
    let mut stream = connect(node, "listen").await?;
    stream
        .write_all(b"GET /_health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .await
        .ok()?;
    let mut answer = Vec::new();
    tokio::time::timeout(ANSWER_TIMEOUT, stream.read_to_end(&mut answer))
        .await
        .ok()?
        .ok()?;
    Some(answer.starts_with(HEALTHY))
}

/// Returns the URL of the status page of `node`, if it is a master that shows one to this machine.
fn status_page(node: &Node<'_>) -> Option<String> {
    let scheme = node.setting("http_certificate").map_or("http", |_| "https");
    Some(format!("{scheme}://{}/", http_address(node)?))
}

fn http_address(node: &Node<'_>) -> Option<SocketAddr> {
    let clients: SocketAddr = node.setting("client_listen").ok()?.parse().ok()?;
    if let Ok(address) = node.setting("http") {
        return address.parse().ok();
    }
    let port = clients.port().checked_add(MASTER_HTTP_PORTS)?;
    clients.ip().is_loopback().then(|| SocketAddr::new(clients.ip(), port))
}

fn say_next_steps(cluster: &Cluster, how_to_stop: &str) {
    note(format!(
        "use it:    eval \"$({})\"; gabion upload FILE /; gabion ls -l /",
        cluster.hint("env")
    ));
    if let Ok(address) = cluster.node(GATEWAY).and_then(|node| node.setting("listen")) {
        note(format!(
            "with S3:   eval \"$({})\"; aws s3 ls    (endpoint http://{address})",
            cluster.hint("env --s3")
        ));
    }
    note(format!(
        "break it:  {}    stop it: {how_to_stop}",
        cluster.hint("kill m1")
    ));
}
