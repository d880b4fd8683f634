//! Computes how much space chunkservers lack, so that new chunks find some before uploads fail.
//!
//! Space is short when fewer servers than a chunk has replicas have space for some more chunks. One full server among
//! many is a matter of placement and balance.

use gabion_protocol::limits::GRANT_CHUNKS_MAX;

use super::placement::Candidate;

/// The part of a server's space that should be free: one of so many.
const FREE_PART: u64 = 16;
/// Bytes that are enough on servers of any size: what is written until the next heartbeats report it.
const FREE_BYTES_MAX: u64 = 8 << 30;
/// Number of chunks for which there should be space on small servers: as many as an upload may be granted at once.
const FREE_CHUNKS: u64 = GRANT_CHUNKS_MAX as u64;

/// The free space of a server, and the size of its disks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerSpace {
    /// The server as placement sees it.
    pub candidate: Candidate,
    /// Size of its disks in bytes.
    pub bytes_total: u64,
}

impl ServerSpace {
    pub(crate) fn takes_chunks(&self) -> bool {
        self.candidate.is_serving() && self.candidate.disks_ok > 0
    }
}

/// Returns how many bytes should be freed on the servers that take new chunks of `chunk_bytes` with `replicas`
/// replicas; 0 if there is enough space. If there is not, the result is enough to have twice the least free space: much
/// is written until it is free.
#[must_use]
pub fn shortage(servers: &[ServerSpace], chunk_bytes: u64, replicas: u8) -> u64 {
    let (mut have_room, mut lacking) = (0, 0u64);
    for server in servers.iter().filter(|server| server.takes_chunks()) {
        let wanted = (server.bytes_total / FREE_PART).min(FREE_BYTES_MAX);
        let wanted = wanted.max(chunk_bytes.saturating_mul(FREE_CHUNKS));
        // On a disk that is smaller than that, half is for what it holds.
        let wanted = wanted.min(server.bytes_total / 2);
        let free = server.candidate.bytes_free;
        have_room += usize::from(free >= wanted);
        lacking = lacking.saturating_add((2 * wanted).saturating_sub(free));
    }
    if have_room < usize::from(replicas) { lacking } else { 0 }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::ServerId;
    use gabion_protocol::messages::master::{AdminState, Health};

    use super::*;

    const GIB: u64 = 1 << 30;

    fn server(number: u32, total: u64, free: u64) -> ServerSpace {
        ServerSpace {
            candidate: Candidate {
                server: ServerId(number),
                name: format!("c{number}"),
                rack: String::new(),
                bytes_free: free,
                streams: 0,
                health: Health::Alive,
                disks_ok: 1,
                retired: false,
                is_unconfirmed: false,
                is_unreachable: false,
                condition: AdminState::InService,
            },
            bytes_total: total,
        }
    }

    #[test]
    fn space_is_short_when_copies_find_no_room() {
        let chunk = GIB / 16;
        let (roomy, full) = (|n| server(n, 32 * GIB, 2 * GIB), |n| server(n, 32 * GIB, GIB / 2));
        assert_eq!(shortage(&[roomy(1), roomy(2), roomy(3)], chunk, 3), 0);
        assert_eq!(shortage(&[roomy(1), roomy(2), full(3)], chunk, 3), GIB * 15 / 2);
        assert_eq!(shortage(&[roomy(1), roomy(2), full(3)], chunk, 2), 0);
        assert_eq!(
            shortage(&[roomy(1), roomy(2), full(3), roomy(4)], chunk, 3),
            0,
            "there are others"
        );
        assert_eq!(shortage(&[full(1), full(2)], chunk, 3), 7 * GIB);
        assert_eq!(shortage(&[], chunk, 3), 0);
    }

    #[test]
    fn servers_that_take_no_chunks_lack_nothing() {
        for change in [
            |server: &mut Candidate| server.health = Health::Suspect,
            |server: &mut Candidate| server.retired = true,
            |server: &mut Candidate| server.disks_ok = 0,
            |server: &mut Candidate| server.condition = AdminState::Draining,
        ] {
            let mut full = server(1, GIB, 0);
            assert!(shortage(std::slice::from_ref(&full), 1, 1) > 0);
            change(&mut full.candidate);
            assert_eq!(shortage(&[full], 1, 1), 0);
        }
    }

    #[test]
    fn what_is_wanted_free_fits_large_and_small_disks() {
        let wanted = |total, chunk| shortage(&[server(1, total, 0)], chunk, 1);
        assert_eq!(wanted(1 << 50, GIB / 16), 2 * 8 * GIB);
        assert_eq!(wanted(8 * GIB, GIB / 16), 2 * GIB, "twice sixteen chunks");
        assert_eq!(wanted(GIB, GIB / 16), GIB, "twice a half of it");
    }
}
