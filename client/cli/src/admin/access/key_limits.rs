//! `gabion admin key limit` and `limits`: slow down client keys.

use gabion_client::Role;
use gabion_client::terminal::{Columns, Failure, Format, or_dash};
use gabion_protocol::messages::master::KeyLimit;
use gabion_protocol::output::note;
use gabion_protocol::text::printable;
use serde::Serialize;

use crate::args::admin::access::KeyLimitChange;
use crate::context::Context;
use crate::print::{object, print_json, print_list};

/// The share is in percent of an ordinary key's share.
fn limit_json(key: &str, limit: KeyLimit) -> impl Serialize {
    object()
        .with("key", key)
        .with("share", limit.share)
        .with("requests_per_second", limit.requests_per_second)
}

pub(super) async fn list(context: &Context, format: Format) -> Result<(), Failure> {
    let limits = Vec::from_iter(context.operator.key_limits().await?);
    let records = limits.iter().map(|(key, limit)| limit_json(key, *limit));
    print_list(format, "limits", records, &|output| {
        if limits.is_empty() {
            return output.line("No key has a limit.");
        }
        let columns = Columns::of(&limits)
            .names("key", |(key, _)| key)
            .numbers("share", |(_, limit)| format!("{}%", limit.share))
            .numbers("requests/s", |(_, limit)| or_dash(limit.requests_per_second));
        output.table(&columns.table())
    })
}

pub(super) async fn change(context: &Context, args: KeyLimitChange) -> Result<(), Failure> {
    let (name, apply) = (&args.name, args.applying.apply);
    let new = KeyLimit {
        share: args.share.unwrap_or(KeyLimit::NONE.share),
        requests_per_second: args.requests,
    };
    let old = context.operator.limit_key(name, new, apply).await?;
    if new != KeyLimit::NONE {
        let known = context.operator.keys().await?.keys;
        if !known
            .iter()
            .any(|key| key.identity.role == Role::Client && key.identity.id == *name)
        {
            note(format!(
                "warning: no client key named {} has been used yet; check the spelling",
                printable(name)
            ));
        }
    }
    let record = object()
        .with("old", limit_json(name, old))
        .with("new", limit_json(name, new))
        .with("changed", apply && old != new);
    print_json(args.applying.printing.output, &record)?;
    if old == new {
        context.say(&format!("key {name} already has {new}"));
        return Ok(());
    }
    context.say(&format!(
        "{}key {name}: {old} -> {new}",
        if apply { "" } else { "plan: " }
    ));
    if apply { Ok(()) } else { context.not_applied() }
}
