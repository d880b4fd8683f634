//! `gabion serve s3`: puts the parts of a gateway together, and runs it until it is told to stop.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use futures_util::future::try_join_all;
use gabion_client::terminal::{Failure, Output};
use gabion_client::{Client, ErrorCode};
use gabion_protocol::process;
use tokio::net::TcpListener;

use crate::access::Gatekeeper;
use crate::args::{Common, Serve};
use crate::dispatch::Dispatcher;
use crate::keys::{FIRST_KEY, KeyCache, KeyStore};
use crate::keys_command::ClientSettings;
use crate::memory::Budget;
use crate::server::Server;
use crate::service::{Domain, Operations};
use crate::store::Store;
use crate::{store, uploads};

/// Serves until SIGTERM or SIGINT. Fails if the address is taken, or the cluster is unreachable or too old.
pub(crate) async fn run(common: &Common, serve: Serve) -> Result<(), Failure> {
    // Unlike in the servers, a panic does not abort the process: it costs one connection, and no state is left behind.
    process::init_logging();
    let budget = Budget::new(serve.memory.0, process::raise_file_limit());
    let mut config = common.config()?;
    config.memory_bytes_max = budget.client_bytes;
    let cannot_listen = |error| cannot_listen(&serve.listen, &error);
    let listener = TcpListener::bind(&serve.listen).await.map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;

    let clients = try_join_all((0..budget.clients).map(|_| Client::connect(config.clone()))).await?;
    let store = Arc::new(Store::open(clients, &common.root).await?);
    let keys = KeyStore::new(store.client().clone(), &store.root)?;
    keys.initialize().await?;
    announce(common, &serve, address, &keys).await?;

    let gatekeeper = Gatekeeper::new(KeyCache::new(keys), budget.requests, config.wait);
    let operations = Operations {
        store: Arc::clone(&store),
        region: common.region_name().to_owned(),
        is_region_fixed: common.region.is_some(),
        removal: match serve.now {
            true => crate::delete::Removal::ForGood,
            false => crate::delete::Removal::ToTrash,
        },
        part_bytes_min: serve.min_part_size.0,
    };
    tokio::spawn(uploads::remove_idle_periodically(store, serve.keep_uploads.0));
    let server = Server::new(
        Dispatcher::new(operations, gatekeeper, Domain::new(&serve.domain)),
        common.region.clone(),
        serve.client_timeout.0,
        budget.connections,
    );
    gabion_protocol::service::notify_ready();
    let stopped = server.run(listener, process::stop_requested()).await;
    stopped.map_err(|error| Failure::local("listen for", "signals", &error))
}

/// Returns the failure for an address that cannot be bound. Its exit code tells a supervisor whether to try again: a port
/// may become free, and an address may appear once the network is up.
fn cannot_listen(address: &str, error: &io::Error) -> Failure {
    let message = format!("cannot listen on {address}: {error}");
    let help = "use --listen HOST:PORT to choose an address on this machine that is not in use";
    match error.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::PermissionDenied => Failure::usage(message, help),
        io::ErrorKind::AddrInUse => Failure::code(ErrorCode::Busy, message, help),
        _ => Failure::code(ErrorCode::Unreachable, message, help),
    }
}

/// Prints the endpoint, which tells scripts that the gateway is ready, and the settings for clients.
async fn announce(common: &Common, serve: &Serve, mut address: SocketAddr, keys: &KeyStore) -> Result<(), Failure> {
    let first_key = store::optional(keys.find(FIRST_KEY).await)?;
    if !address.ip().is_loopback() {
        tracing::warn!(%address, "serving unencrypted HTTP; use a TLS proxy unless you trust the network");
    }
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let endpoint = format!("http://{address}");
    let mut output = Output::stdout();
    output.line(&format!("S3 endpoint: {endpoint}"))?;
    if !serve.quiet {
        output.line(&format!("Buckets:     the directories in {}", common.root))?;
        output.line(&match first_key {
            Some(key) => ClientSettings {
                endpoint: &endpoint,
                region: common.region_name(),
                name: FIRST_KEY,
                secret: &key.secret,
            }
            .all(),
            None => "Access keys: see `gabion serve s3 keys --help`".to_owned(),
        })?;
    }
    output.flush()
}
