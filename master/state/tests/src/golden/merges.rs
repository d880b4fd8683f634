//! Everything of large chunks in the place of small ones: rows and commands.

use super::*;
use gabion_state::compaction::{CompactionPlan, CompactionStep, GatherPlan};
use gabion_state::key::{Compaction, CompactionKey, Fragmented, FragmentedKey, Gathered, InputExtent};

pub(super) fn all(golden: &mut Golden) {
    let file = Ino(0x1234);
    let changed = StateTime(300);
    golden.row("fragmented", &FragmentedKey(file), &Fragmented { changed });
    let piece = |crc| InputExtent {
        chunk: CHUNK,
        chunk_offset: 300,
        length: 301,
        crc,
    };
    let row = Compaction {
        file,
        offset: 302,
        pieces: vec![piece(None), piece(Some(0xdead_beef))],
        gathered: None,
    };
    golden.row("merge", &CompactionKey(CHUNK), &row);
    let seal = Seal {
        chunk: CHUNK,
        generation: Generation(1),
        file_offset: 302,
        length: 602,
        crc: 0xdead_beef,
        members: vec![SERVER],
    };
    let plan = CompactionPlan {
        file,
        from: 302,
        to: 904,
        targets: vec![SERVER, ServerId(4)],
    };
    for (name, step) in [
        ("begin", CompactionStep::Begin(plan)),
        ("exchange", CompactionStep::Commit { seal }),
        ("give_up", CompactionStep::Abort { chunk: CHUNK }),
        ("settle", CompactionStep::MarkFileDone { file, changed }),
    ] {
        golden.command(&format!("merge.{name}"), &Command::Merge(step));
    }
}

pub(super) fn gathering(golden: &mut Golden) {
    let (file, begun_us) = (Ino(0x1234), 500);
    let piece = InputExtent {
        chunk: CHUNK,
        chunk_offset: 300,
        length: 301,
        crc: None,
    };
    let gaps = vec![0, 7];
    let row = Compaction {
        file,
        offset: 302,
        pieces: vec![piece, piece],
        gathered: Some(Gathered { gaps, begun_us }),
    };
    golden.row("merge.gathered", &CompactionKey(CHUNK), &row);
    let plan = GatherPlan {
        file,
        ranges: row.ranges(),
        targets: vec![SERVER],
    };
    golden.command(
        "merge.gather",
        &Command::Merge(CompactionStep::Gather { plan, begun_us }),
    );
}
