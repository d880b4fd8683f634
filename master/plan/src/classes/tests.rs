use std::collections::BTreeSet;
use std::sync::Arc;

use gabion_protocol::StorageClass::{Hdd, Ssd};
use gabion_protocol::ids::{ChunkId, ServerId, Timeline, VolumeId};
use gabion_protocol::messages::master::{ClassSpace, SsdPage};
use proptest::prelude::*;

use super::chunk_set::ChunkSet;
use super::view::{ClassView, ServerClasses};

const CHUNK: u64 = 64 << 20;

fn chunk(counter: u64) -> ChunkId {
    ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter,
    }
}

/// Returns a server with empty SSDs and hard disks of these sizes in GiB.
pub(crate) fn server(ssd: u64, hdd: u64) -> ServerClasses {
    let empty = |bytes| ClassSpace {
        bytes_total: bytes,
        bytes_free: bytes,
        bytes_room: bytes,
    };
    let mut server = ServerClasses::default();
    (server.space.ssd, server.space.hdd) = (empty(ssd << 30), empty(hdd << 30));
    server
}

pub(crate) fn view(servers: &[ServerClasses]) -> ClassView {
    ClassView::new(
        (0..).map(ServerId).zip(servers.iter().cloned()).collect(),
        Arc::default(),
        CHUNK,
    )
}

#[test]
fn a_class_is_preferred_only_if_it_can_take_all_replicas() {
    let classes = view(&[server(1, 0), server(1, 1), server(0, 1), server(0, 1)]);
    let unsuited =
        |class, length, replicas| Vec::from_iter(classes.unsuited(class, length, replicas).iter().map(|id| id.0));
    assert_eq!(unsuited(Ssd, CHUNK, 2), [2, 3]);
    assert_eq!(unsuited(Hdd, 100, 2), [2, 3], "small chunks ignore policies");
    assert_eq!(unsuited(Ssd, CHUNK, 3), [0], "the chunk spills to hard disks");
    assert!(unsuited(Hdd, CHUNK, 4).is_empty());
}

#[test]
fn a_cluster_with_one_class_has_no_preferences() {
    let mut full = server(1, 0);
    full.space.ssd.bytes_room = 0;
    let classes = view(&[full, server(1, 0)]);
    assert!(classes.unsuited(Ssd, CHUNK, 1).is_empty() && classes.unsuited(Hdd, CHUNK, 1).is_empty());
    assert!(!classes.is_ssd_server(ServerId(0)));
}

#[test]
fn a_listing_counts_only_without_gaps_and_replaces_the_previous_one() {
    let mut mixed = server(1, 1);
    let mut add = |after: Option<u64>, last: Option<u64>, counter| {
        mixed.add_page(SsdPage {
            after: after.map(chunk),
            last: last.map(chunk),
            chunks: vec![chunk(counter)],
        });
        let classes = view(std::slice::from_ref(&mixed));
        (
            mixed.needs_listing(),
            [1, 7].map(|counter| classes.actual(ServerId(0), chunk(counter))),
        )
    };
    assert_eq!(add(Some(5), None, 7), (true, [None, None]));
    assert_eq!(add(None, Some(5), 1), (false, [Some(Ssd), None]));
    assert_eq!(add(Some(5), None, 7), (false, [Some(Ssd), Some(Ssd)]));
    assert_eq!(add(None, Some(5), 2), (false, [Some(Hdd), Some(Ssd)]));
}

fn any_chunk() -> impl Strategy<Value = ChunkId> {
    let ids = (
        proptest::sample::select(vec![Timeline(1), Timeline(2)]),
        0..3_u64,
        -3..3_i64,
    );
    ids.prop_map(|(timeline, high, offset)| ChunkId {
        timeline,
        ..chunk((high << 32).wrapping_add_signed(offset))
    })
}

proptest! {
    #[test]
    fn a_chunk_set_behaves_like_any_ordered_set(chunks in proptest::collection::vec(any_chunk(), 0..80)) {
        let (mut set, mut model) = (ChunkSet::default(), BTreeSet::new());
        for chunk in chunks {
            prop_assert_eq!(set.contains(chunk), model.contains(&chunk));
            if model.insert(chunk) {
                set.insert(chunk);
            } else {
                prop_assert_eq!(set.pop_first(), model.pop_first());
            }
            prop_assert!(set.after(Some(chunk)).eq(model.iter().copied().filter(|other| *other > chunk)));
        }
    }
}
