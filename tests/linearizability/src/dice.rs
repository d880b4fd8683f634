//! Chooses operations on a few paths that are all in each other's way.

use crate::model::Op;

const TARGETS: [&str; 6] = ["b", "/a", "../c", "b/c", "/c/b", "a/../../b"];

/// Numbers that look random, the same ones for the same seed.
#[derive(Debug)]
pub struct Dice(u64);

impl Dice {
    pub fn new(seed: usize) -> Self {
        Self(0x9e37_79b9_7f4a_7c15 ^ (seed as u64 + 1).wrapping_mul(0x2545_f491_4f6c_dd1d))
    }

    pub fn roll(&mut self, sides: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 20) % sides
    }

    fn coin(&mut self) -> bool {
        self.roll(2) == 0
    }

    /// One of a few paths, all of which are in each other's way.
    pub fn path(&mut self) -> String {
        let depth = 1 + [0, 0, 0, 1, 1, 1, 1, 2][self.roll(8) as usize];
        let names = (0..depth).map(|_| ["/a", "/b", "/c"][self.roll(3) as usize]);
        names.collect()
    }

    pub fn question(&mut self) -> Op {
        let path = self.path();
        match self.roll(6) {
            0 | 1 => Op::Stat { path },
            2 => Op::Resolve { path },
            3 => Op::Read { path },
            4 => Op::List { path },
            _ => Op::List { path: "/".to_owned() },
        }
    }

    pub fn op(&mut self, tag: u64) -> Op {
        let (path, replace) = (self.path(), self.coin());
        match self.roll(24) {
            0..=3 => Op::Mkdir { path, tag },
            4 | 5 => Op::Create { path, replace, tag },
            6 | 7 => Op::Put { path, replace, tag },
            8 | 9 => Op::Link {
                path,
                target: TARGETS[self.roll(6) as usize],
                replace,
                tag,
            },
            10..=14 => Op::Rename {
                from: path,
                to: self.path(),
                replace,
            },
            15..=17 => Op::Remove {
                path,
                recursive: self.roll(4) == 0,
                trash: self.coin(),
            },
            18 => Op::Touch { path, tag },
            _ => self.question(),
        }
    }
}
