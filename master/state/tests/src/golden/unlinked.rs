//! Everything of files without a name that are still read: rows and commands.

use super::*;
use gabion_state::key::{Readers, ReadersKey, Unlinked, UnlinkedKey};

pub(super) fn all(golden: &mut Golden) {
    let row = UnlinkedKey {
        deadline: StateTime(0x55),
        ino: Ino(2),
    };
    golden.row("unlinked", &row, &Unlinked { bytes: 300 });
    let until = StateTime(300);
    golden.row("readers", &ReadersKey(Ino(2)), &Readers { until });
    golden.command("extend_unlinked", &Command::ExtendUnlinked { file: Ino(300) });
    let early = Command::ReclaimEarly {
        bytes: 300,
        with_readers: true,
    };
    golden.command("reclaim_early", &early);
}
