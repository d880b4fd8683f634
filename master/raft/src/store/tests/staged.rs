//! A write that is being put together reads as a plain map does, whatever its memory has kept and dropped.

use proptest::prelude::*;

use super::*;
use crate::store::staged_write::StagedWrite;
use gabion_state::rows::MemoryRows;

/// A few keys, of which some are prefixes of others.
fn any_key() -> impl Strategy<Value = Vec<u8>> {
    (0u8..2, 0u8..6, 0usize..8).prop_map(|(group, last, length)| {
        let key = [1, 0, 0, 0, group, last];
        key[..(4 + length).min(key.len())].to_vec()
    })
}

#[derive(Debug, Clone)]
enum Step {
    /// A row gets a value of this length, or is removed.
    Stage(Vec<u8>, Option<usize>),
    Get(Vec<u8>),
    Scan(Vec<u8>, Vec<u8>, usize),
    Store,
    PutOff,
    Discard,
}

fn any_step() -> impl Strategy<Value = Step> {
    // Three long values fill a generation.
    let length = prop_oneof![3 => 0usize..4, 1 => Just(700_000)];
    prop_oneof![
        8 => (any_key(), proptest::option::weighted(0.7, length)).prop_map(|(key, length)| Step::Stage(key, length)),
        6 => any_key().prop_map(Step::Get),
        3 => (any_key(), any_key(), 0usize..6).prop_map(|(from, to, limit)| Step::Scan(from, to, limit)),
        4 => Just(Step::Store),
        3 => Just(Step::PutOff),
        1 => Just(Step::Discard),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn rows_read_as_they_are_staged_and_stored(steps in proptest::collection::vec(any_step(), 1..300)) {
        let dir = tempfile::tempdir().unwrap();
        let db = StateDb::open(dir.path(), &memory()).unwrap();
        let (mut stored, mut staged) = (MemoryRows::default(), MemoryRows::default());
        let mut write = StagedWrite::begin(&db);
        for (number, step) in steps.into_iter().enumerate() {
            match step {
                Step::Stage(key, length) => {
                    let value = length.map(|length| vec![number as u8 % 3; length]);
                    let changes = Changes::from([(RowKey::new(&key), value)]);
                    staged.store(changes.clone());
                    write.stage(changes);
                }
                Step::Get(key) => {
                    prop_assert!(write.get(&key).unwrap() == staged.get(&key).unwrap(), "step {}", number);
                    prop_assert!(write.before().get(&key).unwrap() == stored.get(&key).unwrap(), "step {}", number);
                }
                Step::Scan(from, to, limit) => {
                    let expected = staged.scan(&from, &to, limit).unwrap();
                    prop_assert!(write.scan(&from, &to, limit).unwrap() == expected, "step {}", number);
                }
                Step::Store => {
                    write.store(&applied(1).encode_for(&db).unwrap()).unwrap();
                    stored.clone_from(&staged);
                    let all = |rows: &dyn Rows| rows.scan(&[1], &[2], usize::MAX).unwrap();
                    prop_assert!(all(&db) == all(&stored), "step {}", number);
                }
                Step::PutOff => {
                    write.put_off();
                    write = StagedWrite::begin(&db);
                }
                Step::Discard => {
                    drop(write);
                    write = StagedWrite::begin(&db);
                    staged.clone_from(&stored);
                }
            }
        }
    }
}

#[test]
fn a_row_is_found_before_many_that_were_removed() {
    let dir = tempfile::tempdir().unwrap();
    let db = StateDb::open(dir.path(), &memory()).unwrap();
    let key = |number: u16| RowKey::new(&[&[1, 0, 0, 0, 0][..], &number.to_be_bytes()].concat());
    let rows = (0..5000).map(|number| (key(number), Some(vec![7])));
    db.store(rows.collect(), &applied(1)).unwrap();
    let removed = (1..5000).map(|number| (key(number), None));
    db.store(removed.collect(), &applied(2)).unwrap();
    let write = StagedWrite::begin(&db);
    assert_eq!(write.before().get(&key(0)).unwrap(), Some(vec![7]));
    assert_eq!(write.scan(&key(0), &key(9), 9).unwrap().len(), 1);
}
