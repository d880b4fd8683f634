//! `gabion admin root`: guides a rotation of the root key, shows its progress, and retires the old root key.

use std::time::Duration;

use gabion_client::procedures::root_rotation;
use gabion_client::terminal::{Columns, Failure, Format};
use gabion_protocol::keys::hex;
use gabion_protocol::messages::master::{MasterRoots, OldKey, RootStatus};
use gabion_protocol::text::{printable, rough_span};
use serde::Serialize;

use crate::admin::next_step;
use crate::args::admin::root::{Root, RootRetire, RootRotate};
use crate::context::Context;
use crate::print::{print_json, print_record};

#[derive(Serialize)]
struct StatusRecord {
    /// The number of the oldest root key that has not been retired.
    oldest: u32,
    /// The number of the newest root key that a master holds.
    newest: u32,
    masters: Vec<MasterRecord>,
    problems: Vec<String>,
    /// The chunkservers whose key is not from the newest root key.
    old_servers: Vec<String>,
    /// The keys from an old root key that have been used within the last day.
    old_keys: Vec<KeyRecord>,
}

#[derive(Serialize)]
struct MasterRecord {
    name: String,
    /// `None` if the master did not respond.
    roots: Option<Vec<RootRecord>>,
}

#[derive(Serialize)]
struct RootRecord {
    number: u32,
    fingerprint: String,
    retired: bool,
}

#[derive(Serialize)]
struct KeyRecord {
    name: String,
    role: String,
    seconds_ago: u64,
    address: String,
    new_key_used: bool,
}

#[derive(Serialize)]
struct RetireRecord {
    /// Whether this run retired a root key.
    changed: bool,
    #[serde(flatten)]
    status: StatusRecord,
}

impl From<MasterRoots> for MasterRecord {
    fn from(master: MasterRoots) -> Self {
        let roots = master.held.ok().map(|held| {
            let records = held.roots.iter().map(|root| RootRecord {
                number: root.number,
                fingerprint: hex(&root.fingerprint),
                retired: root.number < held.oldest,
            });
            records.collect()
        });
        let name = format!("m{}", master.id);
        Self { name, roots }
    }
}

impl From<OldKey> for KeyRecord {
    fn from(key: OldKey) -> Self {
        Self {
            name: key.identity.id,
            role: key.identity.role.to_string(),
            seconds_ago: key.ago_ms / 1000,
            address: key.address,
            new_key_used: key.has_new_key,
        }
    }
}

impl From<RootStatus> for StatusRecord {
    fn from(status: RootStatus) -> Self {
        Self {
            oldest: status.oldest,
            newest: status.newest,
            masters: status.masters.into_iter().map(Into::into).collect(),
            problems: status.problems,
            old_servers: status.old_servers,
            old_keys: status.old_keys.into_iter().map(Into::into).collect(),
        }
    }
}

impl MasterRecord {
    fn describe_roots(&self) -> String {
        let describe = |root: &RootRecord| match root.retired {
            true => format!("{} (retired)", root.number),
            false => format!("{} ({})", root.number, root.fingerprint),
        };
        match &self.roots {
            Some(roots) => Vec::from_iter(roots.iter().map(describe)).join(", "),
            None => "unknown".to_owned(),
        }
    }
}

pub(crate) async fn run(context: &Context, command: Root) -> Result<(), Failure> {
    match command {
        Root::Rotate(args) => rotate(context, args).await,
        Root::Status(printing) => status(context, printing.output).await,
        Root::Retire(args) => retire(context, args).await,
    }
}

async fn rotate(context: &Context, args: RootRotate) -> Result<(), Failure> {
    let wait = args.wait.map_or(Duration::ZERO, |wait| wait.0);
    let step = root_rotation::advance(&context.operator, &args.dir, args.start, wait, &context.control()).await?;
    next_step::print(context, args.printing.output, step)
}

async fn status(context: &Context, format: Format) -> Result<(), Failure> {
    let record = StatusRecord::from(context.operator.root_status().await?);
    let StatusRecord { oldest, newest, .. } = record;
    print_record(format, &record, &|output| {
        output.line(&match oldest == newest {
            true => format!("Only keys from root key {newest} are accepted."),
            false => format!("Root key {oldest} is being replaced by root key {newest}, and has not been retired yet."),
        })?;
        let masters = Columns::of(&record.masters)
            .names("master", |master| &master.name)
            .words("root keys", MasterRecord::describe_roots);
        output.table(&masters.table())?;
        for problem in &record.problems {
            output.line(&format!("Problem: {}", printable(problem)))?;
        }
        if !record.old_servers.is_empty() {
            let names = record.old_servers.join(", ");
            output.line(&format!(
                "These chunkservers still have old keys: {}",
                printable(&names)
            ))?;
        } else if oldest != newest {
            output.line("All chunkservers have new keys.")?;
        }
        if record.old_keys.is_empty() {
            return Ok(());
        }
        output.line("These old keys have been used within the last day:")?;
        let keys = Columns::of(&record.old_keys)
            .names("key", |key| &key.name)
            .words("role", |key| key.role.clone())
            .words("old key used", |key| {
                format!("{} ago", rough_span(Duration::from_secs(key.seconds_ago)))
            })
            .names("from", |key| &key.address)
            .words("new key used", |key| {
                if key.new_key_used { "yes" } else { "no" }.to_owned()
            });
        output.table(&keys.table())
    })
}

async fn retire(context: &Context, RootRetire { force, applying }: RootRetire) -> Result<(), Failure> {
    let before = context.operator.root_status().await?;
    let status = StatusRecord::from(context.operator.retire_old_roots(force, applying.apply).await?);
    let (old, new) = (before.oldest, status.newest);
    let changed = status.oldest > old;
    let record = RetireRecord { changed, status };
    print_json(applying.printing.output, &record)?;
    if old == new {
        context.say(&format!(
            "nothing to change: only keys from root key {new} are accepted"
        ));
    } else {
        let verb = if changed { "retired" } else { "plan: retire" };
        context.say(&format!(
            "{verb} root key {old}, so that only keys from root key {new} are accepted"
        ));
    }
    for key in before.old_keys.iter().filter(|key| !key.has_new_key) {
        let key = printable(&key.identity.to_string()).to_string();
        context.say(&format!(
            "warning: {key} has used its old key recently, and has not used a new one yet"
        ));
    }
    if old != new && !changed {
        return context.not_applied();
    }
    for master in record
        .status
        .masters
        .iter()
        .filter(|master| new > 1 && master.roots.is_none())
    {
        context.say(&format!(
            "warning: {} did not respond, so it may accept the old root key until it reaches another master; remove \
             previous_key_file from its configuration",
            master.name
        ));
    }
    Ok(())
}
