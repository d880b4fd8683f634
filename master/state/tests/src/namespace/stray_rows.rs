//! The check finds rows that belong to the wrong kind of inode, or to none.

use gabion_state::key::{FormerPath, FormerPathKey, Fragmented, FragmentedKey, Readers, ReadersKey, Value as _};

use crate::*;

fn findings_with<K: Key>(key: K, value: K::Value) -> Vec<String> {
    let mut machine = Machine::new();
    machine.rows.0.insert(key.encode(), value.encode());
    check(&machine.rows).unwrap().findings
}

#[test]
fn a_stray_row_is_one_finding() {
    let time = StateTime(0);
    for ino in [Ino::ROOT, Ino(99)] {
        let expected = |kind, what| [format!("inode {ino} has a row of the kind {kind}, but is not {what}")];
        let found = findings_with(FragmentedKey(ino), Fragmented { changed: time });
        assert_eq!(found, expected("Fragmented", "a file"));
        let found = findings_with(FormerPathKey(ino), FormerPath(path("/a")));
        assert_eq!(found, expected("FormerPath", "unlinked"));
        let found = findings_with(ReadersKey(ino), Readers { until: time });
        assert_eq!(found, expected("Readers", "permanently deleted"));
    }
}
