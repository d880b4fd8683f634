//! `gabion admin tls`: shows and changes which connections of the cluster are encrypted.

use gabion_client::terminal::{Columns, Failure, Format};
use gabion_protocol::tls::TlsMode;

use crate::args::admin::access::Applying;
use crate::args::admin::tls::Tls;
use crate::context::Context;
use crate::print::{object, print_json, print_record};
use crate::records::rough_ago;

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
    let keys = status.plain_keys.iter().map(|key| {
        object()
            .with("name", &key.identity.id)
            .with("role", key.identity.role)
            .with("seconds_ago", key.ago_ms / 1000)
            .with("address", &key.address)
            .with("level", key.level)
    });
    let record = object()
        .with("mode", status.mode)
        .with("old_servers", &status.old_servers)
        .list("plain_keys", keys);
    print_record(format, &record, &|output| {
        output.line(&format!("TLS mode: {} ({})", status.mode, meaning(status.mode)))?;
        if status.plain_keys.is_empty() {
            return output.line("No key is recorded as having connected without TLS within the last day.");
        }
        output.line("These keys have connected without TLS within the last day:")?;
        let columns = Columns::of(&status.plain_keys)
            .names("key", |key| &key.identity.id)
            .words("role", |key| key.identity.role)
            .words("without TLS", |key| rough_ago(key.ago_ms))
            .names("address", |key| &key.address)
            .words("level", |key| key.level);
        output.table(&columns.table())
    })
}

async fn change(context: &Context, new: TlsMode, force: bool, args: Applying) -> Result<(), Failure> {
    let old = context.operator.set_tls_mode(new, force, args.apply).await?.mode;
    let changed = old != new && args.apply;
    let record = object().with("old", old).with("new", new).with("changed", changed);
    print_json(args.printing.output, &record)?;
    if old == new {
        context.say(&format!("nothing to change: the TLS mode is already {new}"));
        return Ok(());
    }
    let verb = if args.apply { "changed" } else { "plan: change" };
    context.say(&format!("{verb} the TLS mode from {old} to {new} ({})", meaning(new)));
    if args.apply { Ok(()) } else { context.not_applied() }
}
