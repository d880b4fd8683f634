//! `gabion admin holder`: lists and evicts the mounts that hold file locks or delegations.

use gabion_client::terminal::{Columns, Failure, ago, text, time};
use gabion_protocol::HolderId;
use gabion_protocol::messages::master::HolderInfo;
use gabion_protocol::text::count;
use serde::Serialize;

use crate::args::admin::holder::{Holder, HolderEvict, HolderList};
use crate::context::Context;
use crate::print::{object, print_json, print_list};

fn holder_json(holder: &HolderInfo) -> impl Serialize {
    object()
        .with("id", holder.id.0)
        .with("key", &holder.key.id)
        .with("role", holder.key.role)
        .with("mount", &holder.description)
        .with("since", text::rfc3339(holder.opened_ms))
        .with("locks", holder.grants)
        .with("delegations", holder.delegations)
        .with("silent_ms", holder.silent_ms)
}

pub(crate) async fn run(context: &Context, command: Holder) -> Result<(), Failure> {
    match command {
        Holder::List(args) => list(context, args).await,
        Holder::Evict(args) => evict(context, args).await,
    }
}

async fn list(context: &Context, args: HolderList) -> Result<(), Failure> {
    let file = match &args.path {
        Some(path) => Some(context.client.resolve(path).await?.1.ino),
        None => None,
    };
    let holders = context.operator.holders(file).await?;
    let records = holders.iter().map(holder_json);
    print_list(args.printing.output, "holders", records, &|output| {
        if holders.is_empty() {
            return output.line("No mount holds a lock or a delegation.");
        }
        let columns = Columns::of(&holders)
            .numbers("id", |holder| holder.id.0)
            .names("key", |holder| &holder.key.id)
            .names("mount", |holder| &holder.description)
            .numbers("locks", |holder| holder.grants)
            .numbers("delegations", |holder| holder.delegations)
            .words("since", |holder| time::local(holder.opened_ms))
            .words("last heard", |holder| ago(Some(holder.silent_ms)));
        output.table(&columns.table())
    })
}

async fn evict(context: &Context, args: HolderEvict) -> Result<(), Failure> {
    let changed = args.applying.apply;
    let holder = context.operator.evict_holder(HolderId(args.id), changed).await?;
    let queued = match holder.delegations {
        0 => String::new(),
        delegations => format!(" and {}; its queued changes are lost", count(delegations, "delegation")),
    };
    let line = format!(
        "{} holder {} ({}) with {}{queued}",
        if changed { "evicted" } else { "plan: evict" },
        holder.id.0,
        text::printable(&holder.description),
        count(holder.grants, "lock")
    );
    let record = object().with("holder", holder_json(&holder)).with("changed", changed);
    print_json(args.applying.printing.output, &record)?;
    context.say(&line);
    if changed { Ok(()) } else { context.not_applied() }
}
