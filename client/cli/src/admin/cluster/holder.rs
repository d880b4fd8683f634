//! `gabion admin holder`: lists and evicts the mounts that hold file locks or delegations.

use gabion_client::Role;
use gabion_client::terminal::{Columns, Failure, ago, text, time};
use gabion_protocol::HolderId;
use gabion_protocol::messages::master::HolderInfo;
use gabion_protocol::text::count;
use serde::Serialize;

use crate::args::admin::holder::{Holder, HolderEvict, HolderList};
use crate::context::Context;
use crate::print::{Named, print_json, print_list};

#[derive(Serialize)]
struct HolderRecord {
    id: u64,
    key: String,
    role: Role,
    /// The machine and the process, as the mount itself has reported them.
    mount: String,
    since: String,
    #[serde(skip)]
    since_ms: i64,
    locks: u64,
    delegations: u64,
    silent_ms: u64,
}

#[derive(Serialize)]
struct EvictionRecord {
    holder: HolderRecord,
    /// Whether this run evicted the holder.
    changed: bool,
}

impl From<HolderInfo> for HolderRecord {
    fn from(holder: HolderInfo) -> Self {
        Self {
            id: holder.id.0,
            key: holder.key.id,
            role: holder.key.role,
            mount: holder.description,
            since: text::rfc3339(holder.opened_ms),
            since_ms: holder.opened_ms,
            locks: holder.grants,
            delegations: holder.delegations,
            silent_ms: holder.silent_ms,
        }
    }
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
    let holders: Vec<_> = holders.into_iter().map(HolderRecord::from).collect();
    print_list(args.printing.output, Named("holders", &holders), &|output| {
        if holders.is_empty() {
            return output.line("No mount holds a lock or a delegation.");
        }
        let columns = Columns::of(&holders)
            .numbers("id", |holder| holder.id)
            .names("key", |holder| &holder.key)
            .names("mount", |holder| &holder.mount)
            .numbers("locks", |holder| holder.locks)
            .numbers("delegations", |holder| holder.delegations)
            .words("since", |holder| time::local(holder.since_ms))
            .words("last heard", |holder| ago(Some(holder.silent_ms)));
        output.table(&columns.table())
    })
}

async fn evict(context: &Context, args: HolderEvict) -> Result<(), Failure> {
    let changed = args.applying.apply;
    let holder = HolderRecord::from(context.operator.evict_holder(HolderId(args.id), changed).await?);
    let queued = match holder.delegations {
        0 => String::new(),
        delegations => format!(" and {}; its queued changes are lost", count(delegations, "delegation")),
    };
    let line = format!(
        "{} holder {} ({}) with {}{queued}",
        if changed { "evicted" } else { "plan: evict" },
        holder.id,
        text::printable(&holder.mount),
        count(holder.locks, "lock")
    );
    print_json(args.applying.printing.output, &EvictionRecord { holder, changed })?;
    context.say(&line);
    if changed { Ok(()) } else { context.not_applied() }
}
