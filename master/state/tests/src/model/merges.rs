//! Merges in the model: a run of a file's bytes lies in another chunk, and nothing else is different.

use super::*;
use gabion_state::compaction::{self, CompactionPlan, CompactionStep, GatherPlan};
use gabion_state::key::Compaction;

#[derive(Debug, Clone)]
pub(super) enum Step {
    /// Of so many extents from one on.
    Begin {
        path: FsPath,
        from: usize,
        extents: usize,
    },
    /// Of the extents whose bits are set.
    Gather {
        path: FsPath,
        extents: u8,
    },
    /// With a replica missing, or with other bytes, if it lies.
    Exchange {
        back: usize,
        lie: Option<bool>,
    },
    GiveUp {
        back: usize,
    },
    Settle,
}

pub(super) fn any_step() -> impl Strategy<Value = Step> {
    step_at(any_path())
}

/// A step with files at some of these paths.
pub(super) fn step_at(paths: impl Strategy<Value = FsPath>) -> impl Strategy<Value = Step> {
    let lie = prop_oneof![8 => Just(None), 2 => any::<bool>().prop_map(Some)];
    prop_oneof![
        6 => (paths, 0usize..3, 1usize..5, any::<Option<u8>>()).prop_map(|(path, from, extents, bits)| match bits {
            Some(extents) => Step::Gather { path, extents },
            None => Step::Begin { path, from, extents },
        }),
        5 => (0usize..3, lie).prop_map(|(back, lie)| Step::Exchange { back, lie }),
        1 => (0usize..3).prop_map(|back| Step::GiveUp { back }),
        1 => Just(Step::Settle),
    ]
}

impl Model {
    pub(super) fn merge_step(&mut self, step: Step) {
        match step {
            Step::Begin { path, from, extents } => self.begin_merge(&path, from, extents),
            Step::Gather { path, extents } => self.gather(&path, extents),
            Step::Exchange { back, lie } => self.exchange(back, lie),
            Step::GiveUp { back } => {
                if let Some((chunk, _)) = self.merging(back) {
                    self.merge(CompactionStep::Abort { chunk }).unwrap();
                }
            }
            Step::Settle => {
                for (file, row) in compaction::fragmented(&self.machine.rows, None, 1).unwrap() {
                    let changed = row.changed;
                    self.merge(CompactionStep::MarkFileDone { file, changed }).unwrap();
                }
            }
        }
    }

    fn merge(&mut self, step: CompactionStep) -> Result<Outcome, Refusal> {
        self.machine.apply(&Command::Merge(step)).0
    }

    fn merging(&self, back: usize) -> Option<(ChunkId, Compaction)> {
        let mut all = compaction::under_way(&self.machine.rows).unwrap();
        let at = all.len().checked_sub(back + 1)?;
        Some(all.swap_remove(at))
    }

    fn begin_merge(&mut self, path: &FsPath, from: usize, count: usize) {
        if self.changeable(path).is_none() {
            return;
        }
        let file = self.ino(path);
        let extents = compaction::extents(&self.machine.rows, file, 0, 100).unwrap();
        let Some(run) = extents.get(from..from + count) else {
            return;
        };
        let (first, (last, end)) = (run[0].0, run[count - 1]);
        let plan = CompactionPlan {
            file,
            from: first,
            to: last + end.length,
            targets: chain(&[1, 2, 3, 4]),
        };
        let has_gap = run.windows(2).any(|two| two[0].0 + two[0].1.length != two[1].0);
        let is_full =
            compaction::under_way(&self.machine.rows).unwrap().len() == gabion_protocol::limits::COMPACTIONS_MAX;
        let begun = self.merge(CompactionStep::Begin(plan));
        assert_eq!(begun.is_ok(), count > 1 && !has_gap && !is_full, "{run:?}: {begun:?}");
    }

    fn gather(&mut self, path: &FsPath, bits: u8) {
        if self.changeable(path).is_none() || read::level(&self.machine.rows).unwrap() < LEVEL_KNOWN {
            return self.begin_merge(path, 0, bits.count_ones().max(1) as usize);
        }
        let file = self.ino(path);
        let extents = compaction::extents(&self.machine.rows, file, 0, 8).unwrap();
        let chosen = extents.iter().zip(0..).filter(|(_, bit)| bits >> bit & 1 == 1);
        let ranges: Vec<_> = chosen
            .map(|((offset, extent), _)| *offset..offset + extent.length)
            .collect();
        let is_possible = !ranges.is_empty()
            && compaction::under_way(&self.machine.rows).unwrap().len() < gabion_protocol::limits::COMPACTIONS_MAX;
        let targets = chain(&[1, 2, 3, 4]);
        let plan = GatherPlan { file, ranges, targets };
        let begun = self.merge(CompactionStep::Gather { plan, begun_us: 0 });
        assert_eq!(begun.is_ok(), is_possible, "{extents:?}: {begun:?}");
    }

    fn exchange(&mut self, back: usize, lie: Option<bool>) {
        let Some((chunk, row)) = self.merging(back) else {
            return;
        };
        let made = read::chunk(&self.machine.rows, chunk).unwrap().unwrap();
        self.crc = self.crc.wrapping_mul(31).wrapping_add(17);
        let mut seal = Seal {
            chunk,
            generation: made.generation,
            file_offset: row.offset,
            length: row.length(),
            crc: row.crc().unwrap_or(self.crc),
            members: made.replicas.iter().map(|copy| copy.server).collect(),
        };
        match lie {
            Some(true) => drop(seal.members.pop()),
            Some(false) => seal.length += 1,
            None => {}
        }
        let at = self.file_of(row.file);
        let merged = at.as_ref().and_then(|(_, file)| file.merged(chunk, &row, made.wanted));
        let before = self.machine.rows.clone();
        let done = self.merge(CompactionStep::Commit { seal });
        assert_eq!(done.is_ok(), lie.is_none() && merged.is_some(), "{row:?}: {done:?}");
        match (done, at, merged) {
            (Ok(_), Some((path, _)), Some(file)) => {
                self.tree.insert(path, Node::File { file: Rc::new(file) });
            }
            _ => assert_eq!(self.machine.rows, before),
        }
    }

    /// The file with a number, and where it is.
    fn file_of(&self, ino: Ino) -> Option<(FsPath, Rc<File>)> {
        self.tree.iter().find_map(|(path, node)| match node {
            Node::File { file } if self.ino(path) == ino => Some((path.clone(), Rc::clone(file))),
            Node::File { .. } | Node::Directory | Node::Link { .. } => None,
        })
    }

    /// What a leader does with merges whose files are gone.
    pub(super) fn clear_merges(&mut self) {
        while let Some((chunk, _)) = self.merging(0) {
            self.merge(CompactionStep::Abort { chunk }).unwrap();
        }
    }
}
