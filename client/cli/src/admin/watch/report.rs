//! `gabion admin report`: collects what someone needs to help with a cluster, as one JSON document.
//!
//! A report is meant to leave the site. It is built from the records of other `admin` commands, and only from those whose
//! requests neither take nor return a path in the cluster. It reads no local file, so it cannot contain a key.

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, join_all};
use gabion_client::terminal::failure::PARTIAL;
use gabion_client::terminal::{Failure, Format, text};
use gabion_protocol::health::HealthRecord;
use gabion_protocol::limits::EVENTS_PAGE;
use gabion_protocol::messages::master::OverviewParts;
use gabion_protocol::process::wall_ms;
use serde::Serialize;
use serde_json::Value;

use super::{events, status};
use crate::admin::chunks::scrub;
use crate::admin::cluster::{config, raft, upgrade};
use crate::admin::servers::{disk, inventory, server};
use crate::context::Context;
use crate::print::print_json;
use crate::print::to_value;

/// The number of events in a report. Without a leader it has only one page of them, because each page waits for a leader first.
const EVENTS: u32 = 1000;

#[derive(Serialize)]
struct Report {
    made_at: String,
    /// The version of this program.
    version: &'static str,
    /// The sections that could not be collected, each with the reason.
    missing: BTreeMap<String, String>,
    #[serde(flatten)]
    sections: BTreeMap<String, Value>,
}

/// The name of a section, and the request for its content.
type Section<'a> = (String, LocalBoxFuture<'a, Result<Value, Failure>>);

fn section<'a>(name: &str, content: impl Future<Output = Result<Value, Failure>> + 'a) -> Section<'a> {
    (name.to_owned(), content.boxed_local())
}

pub(crate) async fn run(context: &Context) -> Result<(), Failure> {
    let report = context.until_stopped(collect(context)).await?;
    print_json(Format::Json, &report)?;
    context.say(
        "the report contains no keys or file names, but it does include the names of machines, disk directories and \
         operators, so read it before you share it",
    );
    if report.missing.is_empty() {
        return Ok(());
    }
    let names: Vec<_> = report.missing.keys().map(String::as_str).collect();
    context.say(&format!(
        "these sections could not be collected: {}; see the report's \"missing\" field for the reasons",
        names.join(", ")
    ));
    Err(Failure::Told { exit_code: PARTIAL })
}

/// Fails only if no master answers, or the key is not an operator's.
async fn collect(context: &Context) -> Result<Report, Failure> {
    let operator = &context.operator;
    let overview = operator.overview().await?;
    let mut report = Report {
        made_at: text::rfc3339(wall_ms()),
        version: env!("CARGO_PKG_VERSION"),
        missing: BTreeMap::new(),
        sections: BTreeMap::new(),
    };

    let has_leader = overview.leader.is_some();
    let events = if has_leader { EVENTS } else { EVENTS_PAGE as u32 };
    let mut sections = vec![
        section("health", async { to_value(HealthRecord::new(&overview)) }),
        section("events", async { to_value(events::newest(context, events).await?) }),
    ];
    // Each master's own view shows where they disagree, and lists the chunkservers even without a leader.
    for master in &overview.masters {
        let own = operator.status_of(master.info.id, OverviewParts::default().programs(true));
        let own = async { to_value(status::status_json(&own.await?)) };
        sections.push(section(&format!("status_of_m{}", master.info.id), own));
    }
    let of_leader = [
        section("status", async {
            to_value(status::full_json(&status::ask_status(context, None).await?))
        }),
        section("raft", raft::record(context)),
        section("upgrade", async { to_value(upgrade::record(context).await?) }),
        section("servers", async {
            to_value(server::list_json(&operator.servers().await?))
        }),
        section("disks", async { to_value(disk::record(context).await?) }),
        section("settings", async {
            to_value(config::list_json(&operator.settings(None).await?))
        }),
        section("scrub", scrub::record(context)),
        section("inventory", async {
            to_value(inventory::status_json(&operator.inventories().await?))
        }),
    ];
    if has_leader {
        sections.extend(of_leader);
    } else {
        let reason = "this section requires a leader, and the masters have none";
        report
            .missing
            .extend(of_leader.map(|(name, _)| (name, reason.to_owned())));
    }

    let (names, requests): (Vec<_>, Vec<_>) = sections.into_iter().unzip();
    for (name, answer) in names.into_iter().zip(join_all(requests).await) {
        match answer {
            Ok(value) => drop(report.sections.insert(name, value)),
            Err(failure) => drop(report.missing.insert(name, failure.line())),
        }
    }
    Ok(report)
}
