//! Assembles a console, and runs it.

use std::io::{IsTerminal as _, Write as _};
use std::sync::Arc;

use gabion_client::terminal::Failure;
use gabion_client::terminal::people::UserNames;
use gabion_client::{ErrorCode, FsPath, Right, Rights, Role};
use gabion_http::{Acceptor, CertificateFiles};
use gabion_protocol::output::{data, note};
use gabion_protocol::{process, service};
use parking_lot::Mutex;
use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use crate::args::Arguments;
use crate::console::{Console, Method};
use crate::http::server;
use crate::records::{Records, random_token};
use crate::sign_in::CALLBACK;
use crate::sign_in::people::People;
use crate::sign_in::provider::Provider;

const STATE_NAME: &str = ".web";

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    process::raise_file_limit();
    let cannot_listen = |error| Failure::local("listen on", &arguments.listen, &error);
    let listener = TcpListener::bind(&arguments.listen).await.map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;
    if arguments.url.is_none() && !address.ip().is_loopback() {
        let help = "add --url and --issuer, or reach the console through an SSH tunnel";
        return Err(Failure::usage(
            "without a provider, the console listens only on this machine",
            help,
        ));
    }
    let tls = match arguments.tls_certificate.clone().zip(arguments.tls_key.clone()) {
        Some((certificate, key)) => Some(Acceptor::open(CertificateFiles { certificate, key }).await?),
        None => None,
    };
    if tls.is_none() && !arguments.allow_http {
        Failure::unless_loopback(address)?;
    }
    // The masters hand out people's keys only over TLS.
    let config = arguments
        .cluster
        .config()?
        .with_tls(arguments.url.as_ref().map(|_| gabion_client::ClientTls::Require));
    let people = People::connect(config.clone(), arguments.transfers.into(), UserNames::here()).await?;
    let (client, origin) = (
        people.console().clone(),
        arguments.url.as_ref().map(|url| url.origin().ascii_serialization()),
    );
    let own = client.rights().await?;
    let state = arguments
        .state
        .clone()
        .map_or_else(|| default_state(&own.rights, origin.is_some()), Ok)?;
    let records = Records::new(client.clone(), state.clone(), &config.key);
    let mut address_file = None;
    let (method, announcement) = match &origin {
        Some(origin) => {
            require_signing_in(own.identity.role, &records, &state).await?;
            let provider = Provider::new(&arguments.provider, format!("{origin}{CALLBACK}"))?;
            if provider.check().await.is_err() {
                tracing::warn!("people cannot sign in yet");
            }
            (
                Method::Provider(Box::new(provider)),
                format!("The console is at {origin}\nIts redirect URI is {origin}{CALLBACK}\n"),
            )
        }
        None => {
            let (code, scheme) = (random_token(), if tls.is_some() { "https" } else { "http" });
            let (mut announcement, mut which) = (format!("{scheme}://{address}/welcome?code={code}\n"), "this address");
            // Anything but a terminal may be a log, whose readers must not get the code.
            if !std::io::stdout().is_terminal() {
                let file = address_file.insert(private_file(&announcement)?);
                (announcement, which) = (format!("{}\n", file.path().display()), "the address in this file");
            }
            if !arguments.quiet {
                note(format_args!(
                    "Open {which} in a browser. It works once, and acts as {}:",
                    own.identity
                ));
            }
            (Method::Code(Mutex::new(Some(code))), announcement)
        }
    };
    let is_https = origin
        .as_ref()
        .map_or_else(|| tls.is_some(), |origin| origin.starts_with("https:"));
    let console = Arc::new_cyclic(|this| Console {
        method,
        people,
        records,
        origin,
        is_https,
        contact: arguments.contact.clone(),
        has_expiring_token: tokio::sync::Notify::new(),
        this: this.clone(),
    });
    let _rechecking = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&console).recheck_periodically()));
    let _migrating = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&console).migrate_all_links()));
    let sweeper = Arc::clone(&console);
    let _sweeping = AbortOnDropHandle::new(tokio::spawn(async move { sweeper.records.sweep_periodically().await }));
    let _reporting = AbortOnDropHandle::new(tokio::spawn(client.report_clock_periodically()));
    data(&announcement).map_err(Failure::stdout)?;
    service::notify_ready();
    let stopped = server::run(console, listener, tls, process::stop_requested()).await;
    stopped.map_err(|error| Failure::local("wait for", "signals", &error))
}

/// Returns a temporary file with `text` that only its owner can read.
fn private_file(text: &str) -> Result<NamedTempFile, Failure> {
    let file = NamedTempFile::with_prefix("gabion-web-");
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()).map(|()| file));
    written.map_err(|error| Failure::local("write", "a temporary file", &error))
}

/// Returns the directory for records. A key that serves only its own holder may be unable to write the usual one.
fn default_state(rights: &Rights, is_shared: bool) -> Result<FsPath, gabion_client::Error> {
    let writable = rights
        .grants
        .iter()
        .find(|grant| grant.right >= Right::Write)
        .filter(|_| !is_shared);
    let usual = FsPath::root().join(STATE_NAME)?;
    Ok(match writable {
        Some(grant) if !rights.allows(Right::Write, &usual) => grant.path.join(STATE_NAME)?,
        _ => usual,
    })
}

/// Fails unless the console's key can sign people in and store their sessions.
async fn require_signing_in(role: Role, records: &Records, state: &FsPath) -> Result<(), Failure> {
    if role != Role::Client {
        return Err(Failure::usage(
            "only a client key can sign people in",
            "give the console a client key of its own with --key-file",
        ));
    }
    let help = format!("create {state} and grant it to the console's key, or choose another directory with --state");
    records
        .prepare()
        .await
        .map_err(|error| Failure::from(error).advise(ErrorCode::WrongRole, &help))
}
