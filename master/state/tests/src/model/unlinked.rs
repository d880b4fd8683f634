//! Readers of files whose names are gone, and chunkservers without space: the level that knows of them comes in the
//! middle.

use proptest::prelude::*;

use super::super::*;
use gabion_state::key::Body;
use gabion_state::unlinked;

#[derive(Debug, Clone)]
pub(super) enum Step {
    Rise,
    Read { ino: u64 },
    ReclaimEarly { bytes: u64, with_readers: bool },
}

pub(super) fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => Just(Step::Rise),
        6 => (1u64..80).prop_map(|ino| Step::Read { ino }),
        2 => (prop_oneof![1u64..5000, Just(u64::MAX)], any::<bool>())
            .prop_map(|(bytes, with_readers)| Step::ReclaimEarly { bytes, with_readers }),
    ]
}

pub(super) fn run(machine: &mut Machine, step: &Step) {
    match *step {
        Step::Rise => {
            let risen = machine.apply(&Command::SetLevel { level: LEVEL_KNOWN });
            assert_eq!(risen, Reply(Ok(Outcome::Done)));
        }
        // The logs of the first release contain neither of the other steps.
        _ if !read::is_upgraded(&machine.rows).unwrap() => {}
        Step::Read { ino } => read_file(machine, Ino(ino)),
        Step::ReclaimEarly { bytes, with_readers } => {
            let _ = machine.apply(&Command::ReclaimEarly { bytes, with_readers });
        }
    }
}

/// Whoever is let in finds the whole file, and it stays until his tokens have expired.
fn read_file(machine: &mut Machine, ino: Ino) {
    let Some(open) = unlinked::open_file(&machine.rows, ino).unwrap() else {
        return;
    };
    if open.needs_extension {
        assert_eq!(
            machine.apply(&Command::ExtendUnlinked { file: ino }),
            Reply(Ok(Outcome::Done))
        );
        let again = unlinked::open_file(&machine.rows, ino).unwrap().unwrap();
        assert!(!again.needs_extension, "{again:?}");
    }
    let Body::File(content) = open.inode.body else {
        panic!("{open:?}");
    };
    let (mut offset, mut found, mut more) = (0, 0, true);
    while more {
        let page = read::extents(&machine.rows, ino, None, offset, 64).unwrap();
        found += page.0.len() as u64;
        offset = page.0.last().map_or(0, |last| last.offset + last.extent.length);
        more = page.1;
    }
    assert_eq!(found, content.extents, "parts of file {ino} are missing");
}
