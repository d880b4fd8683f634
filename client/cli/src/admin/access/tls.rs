//! `gabion admin tls`: shows and changes which connections of the cluster are encrypted.

use std::time::Duration;

use gabion_client::terminal::{Columns, Failure, Format};
use gabion_protocol::messages::master::PlainKey;
use gabion_protocol::text::rough_span;
use gabion_protocol::tls::TlsMode;
use serde::Serialize;

use crate::args::admin::access::Applying;
use crate::args::admin::tls::Tls;
use crate::context::Context;
use crate::print::{print_json, print_record};

#[derive(Serialize)]
struct StatusRecord {
    mode: TlsMode,
    /// The chunkservers whose release does not support TLS.
    old_servers: Vec<String>,
    /// The keys that have connected without TLS within the last day.
    plain_keys: Vec<KeyRecord>,
}

#[derive(Serialize)]
struct KeyRecord {
    name: String,
    role: String,
    seconds_ago: u64,
    address: String,
    level: u32,
}

#[derive(Serialize)]
struct ChangeRecord {
    old: TlsMode,
    new: TlsMode,
    /// Whether this run changed the mode.
    changed: bool,
}

impl From<PlainKey> for KeyRecord {
    fn from(key: PlainKey) -> Self {
        Self {
            name: key.identity.id,
            role: key.identity.role.to_string(),
            seconds_ago: key.ago_ms / 1000,
            address: key.address,
            level: key.level,
        }
    }
}

pub(crate) async fn run(context: &Context, command: Tls) -> Result<(), Failure> {
    match command {
        Tls::Status(printing) => status(context, printing.output).await,
        Tls::Off(args) => change(context, TlsMode::Off, false, args).await,
        Tls::Prefer(args) => change(context, TlsMode::Prefer, false, args).await,
        Tls::Require(args) => change(context, TlsMode::Require, args.force, args.change).await,
    }
}

fn meaning(mode: TlsMode) -> &'static str {
    match mode {
        TlsMode::Off => "connections are not encrypted",
        TlsMode::Prefer => "connections are encrypted",
        TlsMode::Require => "all connections are encrypted",
    }
}

async fn status(context: &Context, format: Format) -> Result<(), Failure> {
    let status = context.operator.tls_status().await?;
    let record = StatusRecord {
        mode: status.mode,
        old_servers: status.old_servers,
        plain_keys: status.plain_keys.into_iter().map(Into::into).collect(),
    };
    print_record(format, &record, &|output| {
        output.line(&format!("TLS mode: {} ({})", record.mode, meaning(record.mode)))?;
        if record.plain_keys.is_empty() {
            return output.line("No key is recorded as having connected without TLS within the last day.");
        }
        output.line("These keys have connected without TLS within the last day:")?;
        let columns = Columns::of(&record.plain_keys)
            .names("key", |key| &key.name)
            .words("role", |key| key.role.clone())
            .words("without TLS", |key| {
                format!("{} ago", rough_span(Duration::from_secs(key.seconds_ago)))
            })
            .names("address", |key| &key.address)
            .words("level", |key| key.level.to_string());
        output.table(&columns.table())
    })
}

async fn change(context: &Context, new: TlsMode, force: bool, args: Applying) -> Result<(), Failure> {
    let old = context.operator.set_tls_mode(new, force, args.apply).await?.mode;
    let changed = old != new && args.apply;
    print_json(args.printing.output, &ChangeRecord { old, new, changed })?;
    if old == new {
        context.say(&format!("nothing to change: the TLS mode is already {new}"));
        return Ok(());
    }
    let verb = if args.apply { "changed" } else { "plan: change" };
    context.say(&format!("{verb} the TLS mode from {old} to {new} ({})", meaning(new)));
    if args.apply { Ok(()) } else { context.not_applied() }
}
