//! What chunkservers reported of their disks, and which disks operators want drained.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::ids::{ChunkId, Incarnation, ReplicaNumber, ServerId};
use gabion_protocol::limits::LEAVING_PAGE;
use gabion_protocol::messages::master::{DiskInfo, DiskOrder, DiskReport, DiskState, ServerDisks};
use parking_lot::Mutex;

use gabion_plan::cluster_view::{ChunkView, Leaving};

/// Most replicas of one server that leave their disks at one time; the others follow when these have left.
const LEAVING_MAX: usize = 4 * LEAVING_PAGE;

/// How long an operator's request for a disk is repeated to its server, which reports every few seconds.
const WANTED: Duration = Duration::from_secs(60);

/// What this master has learned of the chunkservers' disks, and what operators want of them.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    servers: Mutex<BTreeMap<ServerId, Known>>,
    wanted: Mutex<Wanted>,
}

/// Whether an operator wants a disk drained (`true`) or in service, and the monotonic time until which its server is told.
type Wanted = BTreeMap<(ServerId, [u8; 16]), (bool, Duration)>;

/// The last report of one chunkserver, and the replicas that have to leave its disks.
#[derive(Debug)]
struct Known {
    reported_at: Duration,
    incarnation: Incarnation,
    disks: Vec<DiskInfo>,
    leaving: BTreeMap<ChunkId, ReplicaNumber>,
    /// Whether the server could balance its disks when it reported. Heartbeats then need not read whether rebalancing runs.
    may_balance: bool,
}

impl Disks {
    /// Records a report. A list of leaving replicas comes in parts: they add up while a disk is failing or draining.
    pub(crate) fn take(&self, report: DiskReport, may_balance: bool, now: Duration) {
        let mut servers = self.servers.lock();
        let before = servers.remove(&report.server);
        let leaves = |disk: &DiskInfo| matches!(disk.state, DiskState::Failing | DiskState::Draining);
        let leaves = report.disks.iter().any(leaves);
        let same = before.filter(|before| leaves && before.incarnation == report.incarnation);
        let mut leaving = same.map(|before| before.leaving).unwrap_or_default();
        for (chunk, replica) in report.leaving {
            if leaving.len() < LEAVING_MAX {
                leaving.insert(chunk, replica);
            }
        }
        let known = Known {
            reported_at: now,
            incarnation: report.incarnation,
            disks: report.disks,
            may_balance,
            leaving,
        };
        servers.insert(report.server, known);
    }

    /// Returns whether `server` may move replicas between its disks.
    pub(crate) fn is_balancing(&self, server: ServerId) -> bool {
        self.servers.lock().get(&server).is_some_and(|known| known.may_balance)
    }

    /// Notes that an operator wants `disk` drained, or in service again.
    pub(crate) fn want(&self, server: ServerId, disk: [u8; 16], drain: bool, now: Duration) {
        self.wanted.lock().insert((server, disk), (drain, now + WANTED));
    }

    /// Returns the orders for the disks that `server` has just reported. Forgets requests that are carried out or too old.
    pub(crate) fn orders(&self, server: ServerId, disks: &[DiskInfo], now: Duration) -> Vec<DiskOrder> {
        let mut wanted = self.wanted.lock();
        wanted.retain(|(of, disk), (drain, until)| {
            let told = disks.iter().find(|told| *of == server && told.disk == Some(*disk));
            let done = told.is_some_and(|told| (told.state == DiskState::Draining) == *drain);
            *until > now && !done
        });
        let known = |disk: &[u8; 16]| disks.iter().any(|told| told.disk == Some(*disk));
        let orders = wanted.iter().filter(|((of, disk), _)| *of == server && known(disk));
        orders
            .map(|(&(_, disk), &(drain, _))| DiskOrder { disk, drain })
            .collect()
    }

    /// Returns the state of a disk as its server reported it last.
    pub(crate) fn state(&self, server: ServerId, disk: [u8; 16]) -> Option<DiskState> {
        let servers = self.servers.lock();
        let disks = &servers.get(&server)?.disks;
        disks.iter().find(|told| told.disk == Some(disk)).map(|told| told.state)
    }

    /// Returns the replicas that have to leave their disks.
    pub(crate) fn leaving(&self) -> Leaving {
        let mut all = Leaving::new();
        for (server, known) in self.servers.lock().iter() {
            for (chunk, replica) in &known.leaving {
                all.entry(*chunk).or_default().insert(*server, *replica);
            }
        }
        all
    }

    /// Forgets replicas of `looked` that have left their disks: those that `chunks`, the rows as repair has read them, do not
    /// mark as leaving any more.
    pub(crate) fn have_left(&self, looked: &Leaving, chunks: &[ChunkView]) {
        let stay: BTreeMap<ChunkId, &ChunkView> = chunks.iter().map(|view| (view.id, view)).collect();
        let mut servers = self.servers.lock();
        for (chunk, replicas) in looked {
            for (server, replica) in replicas {
                let stays = stay.get(chunk).is_some_and(|view| view.leaving.contains(server));
                if let Some(known) = servers.get_mut(server).filter(|_| !stays)
                    && known.leaving.get(chunk) == Some(replica)
                {
                    known.leaving.remove(chunk);
                }
            }
        }
    }

    /// Returns the disks of `server` as operators see them; none if the last report came from another directory.
    pub(crate) fn shown(&self, server: ServerId, name: String, incarnation: Incarnation, now: Duration) -> ServerDisks {
        let servers = self.servers.lock();
        let known = servers.get(&server).filter(|known| known.incarnation == incarnation);
        let age = |known: &Known| Span(now.saturating_sub(known.reported_at)).millis();
        ServerDisks {
            server,
            name,
            age_ms: known.map(age),
            disks: known.map(|known| known.disks.clone()).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(state: DiskState, leaving: &[u64]) -> DiskReport {
        let disk = DiskInfo {
            disk: None,
            directory: "/d".to_owned(),
            state,
            why: String::new(),
            bytes_total: 1,
            bytes_free: 1,
            copies: Some(1),
        };
        DiskReport {
            server: ServerId(1),
            incarnation: Incarnation([1; 16]),
            disks: vec![disk],
            leaving: leaving.iter().map(|of| (chunk(*of), ReplicaNumber(*of))).collect(),
        }
    }

    fn chunk(counter: u64) -> ChunkId {
        let mut chunk = ChunkId::from_bytes([0; 14]);
        chunk.counter = counter;
        chunk
    }

    fn known(disks: &Disks) -> Vec<u64> {
        disks.leaving().keys().map(|chunk| chunk.counter).collect()
    }

    #[test]
    fn replicas_leave_until_their_rows_are_gone_or_the_disk_is_well() {
        let disks = Disks::default();
        let now = Duration::from_secs(1);
        disks.take(report(DiskState::Failing, &[1, 2]), false, now);
        disks.take(report(DiskState::Failing, &[3]), false, now);
        assert_eq!(known(&disks), [1, 2, 3], "a list is told in parts");
        disks.have_left(&disks.leaving(), &[]);
        assert_eq!(known(&disks), [0; 0], "no row names them");
        disks.take(report(DiskState::Failing, &[4]), false, now);
        disks.take(report(DiskState::Serving, &[]), false, now);
        assert_eq!(known(&disks), [0; 0], "another life, or another disk");
        for page in 0..10 {
            let page: Vec<u64> = (page * 256..(page + 1) * 256).collect();
            disks.take(report(DiskState::Failing, &page), false, now);
        }
        assert_eq!(known(&disks).len(), LEAVING_MAX);
        disks.take(report(DiskState::Draining, &[]), false, now);
        assert_eq!(known(&disks).len(), LEAVING_MAX, "whatever the reason is");
        let other = Incarnation([2; 16]);
        assert_eq!(disks.shown(ServerId(1), "c1".into(), other, now).age_ms, None);
    }

    #[test]
    fn an_operators_word_is_told_until_it_is_obeyed_or_a_minute_is_over() {
        let disks = Disks::default();
        let (server, now) = (ServerId(1), Duration::from_secs(1));
        let told = |state, disk| {
            let mut info = report(state, &[]).disks.remove(0);
            info.disk = Some([disk; 16]);
            info
        };
        let order = |disk, drain| DiskOrder {
            disk: [disk; 16],
            drain,
        };
        let two = [told(DiskState::Serving, 1), told(DiskState::Failing, 2)];
        disks.want(server, [1; 16], true, now);
        disks.want(server, [2; 16], true, now);
        disks.want(ServerId(2), [1; 16], true, now);
        for _ in 0..2 {
            assert_eq!(disks.orders(server, &two, now), [order(1, true), order(2, true)]);
        }
        let two = [told(DiskState::Draining, 1), told(DiskState::Failing, 2)];
        assert_eq!(disks.orders(server, &two, now), [order(2, true)]);
        disks.want(server, [1; 16], false, now);
        assert_eq!(disks.orders(server, &two, now), [order(1, false), order(2, true)]);
        let one = [told(DiskState::Serving, 1)];
        assert_eq!(disks.orders(server, &one, now), [], "the other disk is not there");
        assert_eq!(disks.orders(server, &two, now + WANTED), [], "nobody waits any more");
        assert_eq!(disks.orders(ServerId(2), &one, now + WANTED), []);
    }
}
