//! To which chunkservers of a chain a chunk is written, and why the masters place no chunk.
//!
//! The masters give the reason themselves when they have waited for chunkservers long enough. A client that waits less
//! would only learn that no answer came. So it derives the reason from the cluster's status, in the same words.

use std::collections::BTreeMap;

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{Health, ServerInfo};
use gabion_protocol::{ErrorCode, WireError};

/// Returns how many chunkservers must store a chunk of which `wanted` replicas are requested: at least two, because one
/// replica is no promise, unless only one was requested.
pub(crate) fn needed(wanted: u8) -> usize {
    usize::from(wanted.min(2))
}

/// Returns the chunkservers of a new chain to write to, in its order: those that have not failed recently, and if they
/// are fewer than `needed`, also those that failed the longest time ago. A chunkserver that came back works long before
/// its failure is forgotten, and the one that has just failed is the last that should be tried again.
pub(crate) fn writable<T: Ord>(chain: &[ServerId], troubles: &BTreeMap<ServerId, T>, needed: usize) -> Vec<ServerId> {
    let mut oldest: Vec<_> = chain
        .iter()
        .filter_map(|id| troubles.get(id).map(|at| (at, *id)))
        .collect();
    oldest.sort();
    let sound = chain.len() - oldest.len();
    let recalled: Vec<_> = oldest
        .iter()
        .take(needed.saturating_sub(sound))
        .map(|(_, id)| *id)
        .collect();
    let is_writable = |id: &ServerId| !troubles.contains_key(id) || recalled.contains(id);
    chain.iter().copied().filter(is_writable).collect()
}

/// Returns a sort key for the order in which those who share `key` use the chunkservers of a chain: the same order for all
/// of them, another one for other keys. The writers that append to one file share its inode, so that they meet at the
/// first server; small files share [`key_of_servers`].
pub(crate) fn chain_order(key: u64, server: ServerId) -> u32 {
    let mut both = [0; 12];
    both[..8].copy_from_slice(&key.to_be_bytes());
    both[8..].copy_from_slice(&server.0.to_be_bytes());
    gabion_protocol::checksum::crc(&both)
}

/// Returns a key for [`chain_order`] that depends on nothing but the set of `servers`. Different sets have different first
/// servers, so that this role is spread over a cluster.
pub(crate) fn key_of_servers(servers: impl Iterator<Item = ServerId>) -> u64 {
    servers.map(|server| u64::from(chain_order(0, server))).sum()
}

/// Returns the error if fewer than `needed` of `servers` can take a chunk of `chunk_bytes`. It names each of the others
/// with the reason. `None` if enough can.
pub(crate) fn shortage(servers: &[ServerInfo], needed: usize, chunk_bytes: u64) -> Option<WireError> {
    let passed_over: Vec<_> = servers
        .iter()
        .filter_map(|server| Some((server, why_not(server, chunk_bytes)?)))
        .collect();
    let usable = servers.len() - passed_over.len();
    if usable >= needed {
        return None;
    }
    let full = passed_over.iter().filter(|(_, (_, is_full))| *is_full).count();
    // Space is the reason only if nothing else keeps too many chunkservers out.
    let error = if usable + full >= needed {
        let message =
            format!("not enough chunkservers have free space for a chunk ({usable} available, {needed} required)");
        WireError::new(ErrorCode::NoSpace, message)
            .why("the healthy chunkservers are full")
            .help("delete files, or add chunkservers")
    } else {
        let message = format!("not enough chunkservers can store a replica ({usable} available, {needed} required)");
        WireError::new(ErrorCode::TooFewServers, message)
            .why("a write is acknowledged only after enough chunkservers have stored it")
            .help("start more chunkservers, or request fewer replicas")
    };
    let named = |error: WireError, (server, (why, _)): (&ServerInfo, (String, bool))| {
        error.tried(format!("{} {}", server.name, server.address), why)
    };
    Some(passed_over.into_iter().fold(error, named))
}

/// Returns why a chunkserver gets no replicas, and whether that is for lack of space.
fn why_not(server: &ServerInfo, chunk_bytes: u64) -> Option<(String, bool)> {
    let beat = server.beat_age_ms.map_or_else(
        || "no heartbeat yet".to_owned(),
        |age| format!("last heartbeat {}.{} s ago", age / 1000, age % 1000 / 100),
    );
    match server.health {
        Health::Suspect => Some((format!("suspect: {beat}"), false)),
        Health::Lost => Some((format!("lost: {beat}"), false)),
        Health::Alive if server.load.disks_ok == 0 => Some(("none of its disks is in service".to_owned(), false)),
        Health::Alive if server.load.bytes_free == 0 => {
            Some((format!("full: no space for a chunk of {chunk_bytes} bytes"), true))
        }
        Health::Alive => None,
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::master::Load;

    use super::*;

    #[test]
    fn each_server_of_a_cluster_is_first_of_about_as_many_chains() {
        const SERVERS: u32 = 12;
        let mut first_of = BTreeMap::<ServerId, u32>::new();
        for members in (0..1u32 << SERVERS).filter(|members| members.count_ones() == 3) {
            let servers = (1..=SERVERS).filter(|id| members >> (id - 1) & 1 == 1).map(ServerId);
            let key = key_of_servers(servers.clone());
            assert_eq!(key, key_of_servers(servers.clone().rev()));
            let first = servers.min_by_key(|server| chain_order(key, *server));
            *first_of.entry(first.unwrap()).or_default() += 1;
        }
        // Each is in 55 chains, of which a third would be even.
        let is_spread = first_of.values().all(|chains| (8..=32).contains(chains));
        assert!(first_of.len() == SERVERS as usize && is_spread, "{first_of:?}");
    }

    #[test]
    fn the_latest_trouble_is_left_out_and_the_oldest_comes_back_first() {
        let ids = |ids: &[u32]| ids.iter().copied().map(ServerId).collect::<Vec<_>>();
        let chain = ids(&[1, 2, 3]);
        let writable = |troubles: &[(u32, u64)], needed| {
            let troubles = troubles.iter().map(|(id, at)| (ServerId(*id), *at)).collect();
            writable(&chain, &troubles, needed)
        };
        assert_eq!(writable(&[], 2), chain);
        assert_eq!(writable(&[(9, 5)], 2), chain, "not of this chain");
        assert_eq!(writable(&[(2, 5)], 2), ids(&[1, 3]), "enough are well");
        assert_eq!(writable(&[(1, 4), (2, 5)], 2), ids(&[1, 3]), "1 had time to come back");
        assert_eq!(writable(&[(1, 6), (2, 5)], 2), ids(&[2, 3]));
        assert_eq!(writable(&[(1, 6), (2, 5), (3, 4)], 2), ids(&[2, 3]));
        assert_eq!(writable(&[(1, 6), (2, 5), (3, 4)], 1), ids(&[3]));
    }

    fn server(id: u32, health: Health) -> ServerInfo {
        ServerInfo {
            server: ServerId(id),
            name: format!("c{id}"),
            address: format!("h{id}:1"),
            rack: "r".to_owned(),
            health,
            beat_age_ms: Some(2345),
            load: Load {
                bytes_free: 100,
                disks_ok: 1,
                ..Load::default()
            },
        }
    }

    #[test]
    fn each_server_passed_over_is_named() {
        let mut servers = [
            server(1, Health::Alive),
            server(2, Health::Suspect),
            server(3, Health::Lost),
        ];
        servers[2].beat_age_ms = None;
        let error = shortage(&servers, 2, 100).unwrap();
        assert_eq!(
            error.report(),
            "error[TOO_FEW_SERVERS]: not enough chunkservers can store a replica (1 available, 2 required)\n  \
             tried  c2 h2:1  suspect: last heartbeat 2.3 s ago\n         \
             c3 h3:1  lost: no heartbeat yet\n  \
             why    a write is acknowledged only after enough chunkservers have stored it\n  \
             help   start more chunkservers, or request fewer replicas"
        );
        assert_eq!(shortage(&servers, 1, 100), None);
        servers[0].load.disks_ok = 0;
        assert!(shortage(&servers, 1, 100).is_some());
    }

    #[test]
    fn only_space_is_told_as_space() {
        let mut servers = [server(1, Health::Alive), server(2, Health::Alive)];
        assert_eq!(shortage(&servers, needed(3), 100), None);
        servers.iter_mut().for_each(|server| server.load.bytes_free = 0);
        let error = shortage(&servers, needed(3), 101).unwrap();
        assert_eq!(error.code, ErrorCode::NoSpace);
        assert!(error.report().contains("c1") && error.report().contains("full"));
        servers[0].health = Health::Lost;
        let error = shortage(&servers, needed(3), 101).unwrap();
        assert_eq!(error.code, ErrorCode::TooFewServers);
    }

    #[test]
    fn one_copy_is_enough_only_if_asked_for() {
        assert_eq!([1, 2, 3].map(needed), [1, 2, 2]);
    }
}
