//! `gabion serve s3`: puts the parts of a gateway together, and runs it until it is told to stop.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;

use futures_util::TryStreamExt as _;
use futures_util::future::{BoxFuture, try_join_all};
use gabion_client::terminal::{Failure, Output};
use gabion_client::{Client, Error, ErrorCode};
use gabion_http::{Acceptor, CertificateFiles};
use gabion_protocol::process;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use crate::access::adoption;
use crate::access::keys::{AccessKey, KeyStore};
use crate::command::args::{Common, Serve};
use crate::command::secrets;
use crate::http::address::Domain;
use crate::http::server;
use crate::memory::Budget;
use crate::objects::hashing::HashThreads;
use crate::pipeline::dispatch::Dispatcher;
use crate::pipeline::gatekeeper::Gatekeeper;
use crate::pipeline::screen::Screen;
use crate::pipeline::verified::Gateway;
use crate::settings::expiry::Expiry;
use crate::settings::{Settings, SettingsCache, Stored};
use crate::store::removal::Removal;
use crate::store::{self, Store, uploads};

/// Serves until `stop` has completed. Fails if the address is taken, or the cluster is unreachable or too old.
pub(crate) async fn run(common: &Common, serve: Serve, stop: BoxFuture<'_, io::Result<()>>) -> Result<(), Failure> {
    let chosen_secret = match &serve.secret_file {
        Some(path) => Some(secrets::from_file(path)?),
        None => secrets::from_environment()?,
    };
    let tls = match serve.tls_certificate.clone().zip(serve.tls_key.clone()) {
        Some((certificate, key)) => Some(
            Acceptor::open(CertificateFiles { certificate, key })
                .await
                .map_err(Error::from)?,
        ),
        None => None,
    };
    let tls_bytes = tls.as_ref().map_or(0, |_| gabion_http::CONNECTION_BYTES);
    let budget = Budget::new(serve.memory.0, process::raise_file_limit(), tls_bytes);
    let mut config = common.config()?;
    config.memory_bytes_max = budget.client_bytes;
    config.bypasses_trash = serve.now;
    let cannot_listen = |error| cannot_listen(&serve.listen, &error);
    let listener = TcpListener::bind(&serve.listen).await.map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;
    if tls.is_none() && !serve.allow_http {
        Failure::unless_loopback(address)?;
    }

    let clients = try_join_all((0..budget.clients).map(|_| Client::connect(config.clone()))).await?;
    let store = Arc::new(Store::open(clients, &common.root).await?);
    let keys = KeyStore::new(store.client().clone(), &store.root)?;
    let has_first_key = first_key(&keys, &serve.access_key_id, chosen_secret).await?;
    adoption::start(Arc::clone(&store), keys.clone()).await;
    announce(common, &serve, address, has_first_key, &store).await?;
    tokio::spawn(Arc::clone(&store).compare_clocks_periodically());

    let removal = if serve.now { Removal::ForGood } else { Removal::ToTrash };
    let settings = Arc::new(SettingsCache::new(Arc::clone(&store)));
    let gateway = Gateway {
        store: Arc::clone(&store),
        settings: Arc::clone(&settings),
        keys,
        first_key: serve.access_key_id.clone(),
        region: common.region_name().to_owned(),
        is_region_fixed: common.region.is_some(),
        removal,
        part_bytes_min: serve.min_part_size.0,
        hash_threads: HashThreads::default(),
    };

    let expiry = Expiry {
        store: Arc::clone(&store),
        settings,
        removal,
    };
    tokio::spawn(expiry.run(serve.lifecycle_interval.0));
    tokio::spawn(uploads::remove_idle_periodically(store, serve.keep_uploads.0));
    let screen = Screen {
        region: common.region.clone(),
        allows_anonymous: serve.allow_anonymous,
        allows_version_2: !serve.no_signature_v2,
    };
    let dispatcher = Dispatcher {
        gateway: Arc::new(gateway),
        screen,
        domain: Domain::new(&serve.domain),
        trusted_proxies: serve.trusted_proxy,
        gatekeeper: Gatekeeper::new(budget.requests, config.wait),
        spent: Mutex::default(),
        client_timeout: serve.client_timeout.0,
    };
    let (server, port) = server::prepare(dispatcher, tls, budget.connections);
    gabion_protocol::service::notify_ready();
    let stopped = server.run(listener, port, stop).await;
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

/// Creates the key `name` if there have never been keys, and returns whether it exists.
async fn first_key(keys: &KeyStore, name: &str, chosen_secret: Option<String>) -> Result<bool, Error> {
    keys.initialize(&AccessKey::new(name, chosen_secret.clone())?).await?;
    let stored = store::optional(keys.find(name).await)?;
    if chosen_secret.is_some() && chosen_secret.as_ref() != stored.as_ref().map(|key| &key.secret) {
        tracing::warn!(
            name,
            "the chosen secret key is not in effect, because it applies only to the very first start; \
             change keys with `gabion serve s3 keys`"
        );
    }
    Ok(stored.is_some())
}

/// Returns the line that lists the buckets whose policy or ACL allows something to everyone.
async fn public_buckets(store: &Store) -> Result<String, Error> {
    let mut entries = pin!(store::entries(store.client(), &store.root, Stored::filter()));
    let mut names = Vec::new();
    while let Some(entry) = entries.try_next().await? {
        let public = Stored::of(entry, &store.stamps).filter(|stored| Settings::new(stored).is_public());
        names.extend(public.map(|stored| stored.bucket().to_owned()));
    }
    let names = if names.is_empty() {
        "no bucket".to_owned()
    } else {
        names.join(", ")
    };
    Ok(format!(
        "Public:      {names} (and any object that has the ACL public-read)"
    ))
}

/// Prints the endpoint, which tells scripts that the gateway is ready, and what is public. The output may go to a log, so it
/// never has a secret key.
async fn announce(
    common: &Common,
    serve: &Serve,
    mut address: SocketAddr,
    has_first_key: bool,
    store: &Store,
) -> Result<(), Failure> {
    let public = match serve.allow_anonymous {
        true => Some(public_buckets(store).await?),
        false => None,
    };
    let has_tls = serve.tls_certificate.is_some();
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let endpoint = format!("{}://{address}", if has_tls { "https" } else { "http" });
    let mut output = Output::stdout();
    output.line(&format!("S3 endpoint: {endpoint}"))?;
    public.map(|line| output.line(&line)).transpose()?;
    if !serve.quiet {
        output.line(&format!("Buckets:     the directories in {}", common.root))?;
        let (root, name) = (&common.root, &serve.access_key_id);
        output.line(&match has_first_key {
            true => format!("Access key:  gabion serve s3 keys show {name} --root {root} --endpoint {endpoint}"),
            false => "Access keys: see `gabion serve s3 keys --help`".to_owned(),
        })?;
    }
    output.flush()
}
