//! `gabion admin inventory`: the replicas that chunkservers hold, compared with those that the masters know.

use gabion_client::terminal::{Columns, Failure, Table, ago, text};
use gabion_protocol::ErrorCode;
use gabion_protocol::messages::master::ServerInventory;
use serde::Serialize;

use super::lookup::find_server;
use crate::args::Printing;
use crate::args::admin::inventory::InventoryAccept;
use crate::context::Context;
use crate::print::{object, print_table};

pub(crate) fn status_json(servers: &[ServerInventory]) -> impl Serialize {
    object().list("servers", servers.iter().map(server_json))
}

fn server_json(server: &ServerInventory) -> impl Serialize {
    object()
        .with("id", server.server)
        .with("name", &server.name)
        .with("state", state(server))
        .with("report_age_ms", server.age_ms)
        .with("copies", server.copies)
        .with("all_disks_serve", server.complete)
        .with("buckets_told", server.heard)
        .with("buckets_differing", server.differing)
        .with("buckets_compared", server.compared)
        .with("missing", server.missing)
        .with("unknown", server.unknown)
        .with("forgotten", server.forgotten)
        .with("orders_refused", server.refused)
}

/// Returns the most urgent of the states that apply.
fn state(server: &ServerInventory) -> &'static str {
    match server {
        _ if server.stopped => "stopped",
        _ if server.forgotten > 0 => "forgotten",
        _ if server.age_ms.is_none() => "unheard",
        _ if !server.complete => "disk_out",
        _ if server.unknown > 0 => "unknown",
        _ => "ok",
    }
}

/// Returns what an operator should know or do about the chunkserver.
fn advice(server: &ServerInventory) -> Option<String> {
    let name = text::printable(&server.name);
    match state(server) {
        "stopped" => Some(format!(
            "{name} holds {} that the masters have no record of. That is too many to delete automatically, so \
                 none will be deleted. If you expected this, for example because you reattached an old disk, run \
                 `gabion admin inventory accept {name}`",
            text::count(server.unknown, "replica")
        )),
        "forgotten" => Some(format!(
            "{name} holds {} of chunks that are unknown to the masters, because the masters were restored or \
                 started from outdated copies of their directories. These replicas are kept. Run `gabion admin health` \
                 for the next steps",
            text::count(server.forgotten, "replica")
        )),
        "disk_out" => Some(format!(
            "a disk on {name} is out of service, and its chunks are being re-replicated; see the chunkserver's log \
                 for the cause"
        )),
        _ => None,
    }
}

pub(crate) async fn status(context: &Context, printing: Printing) -> Result<(), Failure> {
    let servers = context.operator.inventories().await?;
    print_table(printing.output, &status_json(&servers), &table(&servers))?;
    for advice in servers.iter().filter_map(advice) {
        context.say(&advice);
    }
    Ok(())
}

fn table(servers: &[ServerInventory]) -> Table {
    Columns::of(servers)
        .names("server", |server| &server.name)
        .words("state", state)
        .numbers("last report", |server| ago(server.age_ms))
        .numbers("replicas", |server| server.copies)
        .numbers("differing", |server| server.differing)
        .numbers("compared", |server| server.compared)
        .numbers("missing", |server| server.missing)
        .numbers("unknown", |server| server.unknown)
        .numbers("forgotten", |server| server.forgotten)
        .numbers("orders refused", |server| server.refused)
        .table()
}

pub(crate) async fn accept(context: &Context, arguments: InventoryAccept) -> Result<(), Failure> {
    let servers = context.operator.inventories().await?;
    let server = find_server(&servers, |server| (server.server, &server.name), &arguments.server)?;
    let name = text::printable(&server.name);
    if !server.stopped {
        return Err(Failure::code(
            ErrorCode::Conflict,
            format!("nothing to accept: the deletion of unknown replicas on {name} is not paused"),
            "to see where deletion is paused, run `gabion admin inventory status` and look for `stopped` in the STATE \
             column",
        ));
    }
    context.say(&format!(
        "plan: delete the replicas on {name} that are unknown to the masters, once the `inventory.keep_unknown` \
         period has passed; found so far: {} of its {} replicas",
        server.unknown, server.copies
    ));
    if !arguments.apply {
        return context.not_applied();
    }
    context.operator.accept_unknown_replicas(server.server).await?;
    context.say(&format!("resumed the deletion of unknown replicas on {name}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ServerId;

    use super::*;

    fn servers() -> Vec<ServerInventory> {
        let server = |id, unknown, stopped, forgotten| ServerInventory {
            server: ServerId(id),
            name: format!("c{id}"),
            age_ms: (id != 3).then_some(400),
            copies: 5000,
            complete: true,
            refused: 1,
            heard: 1024,
            differing: 2,
            compared: 3,
            missing: 4,
            unknown,
            stopped,
            forgotten,
        };
        vec![server(1, 0, false, 0), server(2, 70, true, 9), server(3, 1, false, 0)]
    }

    #[test]
    fn the_status_is_pinned() {
        let expected = "\
SERVER  STATE    LAST REPORT  REPLICAS  DIFFERING  COMPARED  MISSING  UNKNOWN  FORGOTTEN  ORDERS REFUSED
c1      ok       400 ms ago    5000          2         3        4        0          0               1
c2      stopped  400 ms ago    5000          2         3        4       70          9               1
c3      unheard       never    5000          2         3        4        1          0               1
";
        let shown = table(&servers()).to_string();
        let squeeze = |text: &str| -> Vec<Vec<String>> {
            let lines = text.lines();
            lines
                .map(|line| line.split_whitespace().map(str::to_owned).collect())
                .collect()
        };
        assert_eq!(squeeze(&shown), squeeze(expected), "{shown}");
    }

    #[test]
    fn json_is_pinned() {
        let expected = r#"{"id":2,"name":"c2","state":"stopped","report_age_ms":400,"copies":5000,"all_disks_serve":true,"buckets_told":1024,"buckets_differing":2,"buckets_compared":3,"missing":4,"unknown":70,"forgotten":9,"orders_refused":1}"#;
        assert_eq!(serde_json::to_string(&server_json(&servers()[1])).unwrap(), expected);
    }

    #[test]
    fn a_stopped_server_comes_with_advice() {
        assert!(advice(&servers()[1]).unwrap().contains("inventory accept c2"));
    }
}
