//! The byte order of keys is part of their meaning.

use gabion_protocol::ids::{ChunkId, Ino, StateTime, Timeline, VolumeId};
use proptest::prelude::*;

use super::*;

#[test]
fn kinds_have_distinct_numbers_above_the_adaptors() {
    let numbers = Vec::from_iter(Kind::ALL.iter().map(|kind| *kind as u8));
    assert!(numbers.is_sorted() && [0, 33, 34].iter().all(|free| !numbers.contains(free)));
    for kind in Kind::ALL.iter().copied() {
        assert_eq!(Kind::of(&[kind as u8]), Some(kind));
    }
    assert_eq!((Kind::of(&[0]), Kind::of(&[255]), Kind::of(&[])), (None, None, None));
}

#[test]
fn a_prefix_ends_before_the_next() {
    assert_eq!(prefix_end(&[4, 7]), [4, 8]);
    assert_eq!(prefix_end(&[4, 255, 255]), [5]);
}

fn name() -> impl Strategy<Value = String> {
    "[a-c ü]{0,4}"
}

proptest! {
    #[test]
    fn dentries_sort_by_directory_then_name(a: (u64, ), b: (u64, ), left in name(), right in name()) {
        let key = |parent: u64, name: &str| DentryKey { parent: Ino(parent), name: name.to_owned() };
        let (left, right) = (key(a.0, &left), key(b.0, &right));
        let order = (left.parent, left.name.as_bytes()).cmp(&(right.parent, right.name.as_bytes()));
        prop_assert_eq!(left.encode().cmp(&right.encode()), order);
        prop_assert_eq!(DentryKey::decode(&left.encode()), Some(left));
    }

    #[test]
    fn history_sorts_by_live_key_then_moment(left in name(), right in name(), a: u64, b: u64) {
        let key = |name: &str, until| {
            let live = DentryKey { parent: Ino(7), name: name.to_owned() };
            HistoryKey { key: live.encode(), until: Revision(until) }
        };
        let (l, r) = (key(&left, a), key(&right, b));
        prop_assert_eq!(l.encode().cmp(&r.encode()), (left.as_bytes(), a).cmp(&(right.as_bytes(), b)));
        prop_assert_eq!(HistoryKey::decode(&l.encode()), Some(l));
    }

    #[test]
    fn keys_survive_their_bytes(a: u64, b: u64, v: u16, t: u32) {
        let extent = ExtentKey { ino: Ino(a), offset: b };
        prop_assert_eq!(ExtentKey::decode(&extent.encode()), Some(extent));
        let trash = ReclaimKey { deadline: StateTime(a), ino: Ino(b) };
        prop_assert_eq!(ReclaimKey::decode(&trash.encode()), Some(trash));
        let id = ChunkId { volume: VolumeId(v), timeline: Timeline(t), counter: a };
        let mut long = ChunkKey(id).encode();
        prop_assert_eq!(ChunkKey::decode(&long), Some(ChunkKey(id)));
        long.push(0);
        prop_assert_eq!(ChunkKey::decode(&long), None);
    }
}
