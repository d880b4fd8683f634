use std::cell::Cell;

use gabion_protocol::messages::master::{Health, Load, ServerInfo};

use super::*;
use crate::server::operators::server_scans::ServerScans;
use gabion_plan::cluster_view::{Budget, Policy, ServerAvailability};
use gabion_state::rows::Row;
use gabion_state_tests::{Client, Machine};

const SERVER: ServerId = ServerId(1);

/// Counts the rows that are read.
struct Counted<'a>(&'a dyn Rows, Cell<usize>);

impl Rows for Counted<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        self.1.set(self.1.get() + 1);
        self.0.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        let rows = self.0.scan(from, to, limit)?;
        self.1.set(self.1.get() + rows.len());
        Ok(rows)
    }
}

/// Examines at most `limit` replicas of a server that holds `chunks` chunks of ten bytes, and counts the rows that this reads.
fn examine(chunks: u64, limit: usize) -> (ServerPlan, bool, usize) {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    for file in 0..chunks / 10 {
        client.put(&mut machine, &format!("/{file}"), 10);
    }
    let policy = Policy {
        suspect: Duration::ZERO,
        urgent: Duration::ZERO,
        budget: Budget {
            source: 0,
            target: 0,
            cluster: 0,
        },
        moves: false,
    };
    let server = ServerState {
        info: ServerInfo {
            server: SERVER,
            name: String::new(),
            address: String::new(),
            rack: String::new(),
            health: Health::Alive,
            beat_age_ms: None,
            load: Load {
                chunks,
                bytes_total: 10 * chunks,
                ..Load::default()
            },
        },
        condition: AdminState::InService,
        retired: false,
    };
    let (rows, fleet) = (
        Counted(&machine.rows, Cell::new(0)),
        ClusterView::new(Vec::new(), policy),
    );
    let (plan, is_exact) = walk(&rows, &fleet, server, limit, || false).unwrap();
    (plan, is_exact, rows.1.get())
}

#[test]
fn an_estimate_reads_the_same_number_of_rows_for_a_server_of_any_size() {
    let (exact, is_exact, _) = examine(300, usize::MAX);
    assert!(is_exact && (exact.chunks, exact.bytes, exact.last) == (300, 3000, 300));
    let (estimate, is_exact, rows) = examine(300, 20);
    assert_eq!((estimate, is_exact), (exact, false), "all chunks are alike");
    assert_eq!(examine(30, 20).2, rows);
    assert!(examine(20, 20).1, "no replica is left");
    let mut smaller = examine(20, 20).0;
    smaller.server.info.load.chunks = 1000;
    extrapolate(&mut smaller, 20);
    assert_eq!(
        (smaller.chunks, smaller.bytes),
        (1000, 200),
        "the server holds no more bytes"
    );
}

#[test]
fn requests_share_a_scan_only_while_nothing_has_changed() {
    let (scans, started, plan) = (ServerScans::default(), Cell::new(Vec::new()), examine(10, 20).0);
    let at = Duration::from_secs;
    // Returns whether the request has a scan to wait for, and the senders of the scans that it has started.
    let join = |server, (term, standing, since), second| {
        let circumstances = (Some(term), vec![(ServerId(9), standing, Some(at(since)))]);
        let joined = scans.join(ServerId(server), circumstances, at(second), |ended| {
            started.set(vec![ended])
        });
        (joined.is_some(), started.take())
    };
    let starts = |server, circumstances, second| join(server, circumstances, second).1.len();
    let usual = (1, ServerAvailability::Present, 0);
    let (first, second) = (join(1, usual, 0).1.remove(0), join(2, usual, 0).1.remove(0));
    assert_eq!(starts(1, usual, 5), 0);
    assert!(!join(3, usual, 5).0, "two scans are running");
    let gone = (1, ServerAvailability::Gone, 0);
    assert_eq!((starts(1, gone, 5), first.is_closed()), (1, true));
    assert_eq!(starts(1, gone, 5), 1, "that scan has ended without a result");
    second.send_replace(Some((at(30), Ok(plan.clone()))));
    drop(second);
    assert_eq!((starts(2, usual, 89), starts(2, usual, 90)), (0, 1));
    for changed in [gone, (2, usual.1, 0), (1, usual.1, 100)] {
        join(1, usual, 100).1[0].send_replace(Some((at(130), Ok(plan.clone()))));
        assert_eq!((starts(1, usual, 130), starts(1, changed, 130)), (0, 1));
    }
}
