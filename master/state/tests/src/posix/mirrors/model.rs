//! Random changes, interrupted rounds, promotions and failbacks. After each round, the target must equal the source's snapshot.

use gabion_protocol::messages::master::{Allocation, AttributeChange, VersionChange};

use super::*;
use crate::random::Random;

/// Tries one random change in or beside the mirror. Many are refused.
fn change(world: &mut World, random: &mut Random) {
    let all = [world.walk("/m"), world.walk("/out")].concat();
    let is_directory = |ino: Ino| key::get(&world.machine.rows, &TotalKey(ino)).unwrap().is_some();
    let directory = &random.pick(all.iter().filter(|(_, ino)| is_directory(*ino))).unwrap().0;
    // The order of these names differs from the order of the paths below them.
    let new = format!("{directory}/{}", random.pick(["a", "a.b", "b", "z"]).unwrap());
    let inner = all.iter().filter(|(at, _)| at != "/m" && at != "/out").cloned();
    let (old, file) = random.pick(inner).unwrap_or_else(|| (new.clone(), Ino(0)));
    let (offset, length) = (random.below(12) as u64, 1 + random.below(6));
    let action = match random.below(23) {
        0..=2 => (&new, create_directory()),
        3..=5 => (&new, create_file()),
        6..=9 => (&old, world.write(offset, &vec![1 + random.below(200) as u8; length])),
        10 => (&old, truncate(offset)),
        11 => (
            &old,
            EditAction::Allocate(Allocation::Punch {
                start: offset,
                end: offset + 3,
            }),
        ),
        12 | 13 => (&new, EditAction::HardLink { file }),
        14 => (
            &new,
            EditAction::Exchange {
                other_base: Ino::ROOT,
                other: path(&old),
            },
        ),
        15 if random.one_in(2) => (&new, create_fifo()),
        15 => (
            &new,
            EditAction::Symlink {
                target: "nowhere".to_owned(),
            },
        ),
        16..=19 => (
            &new,
            EditAction::Rename {
                from_base: Ino::ROOT,
                from: path(&old),
                replace: true,
            },
        ),
        _ => {
            let name = random.below(2).to_string();
            let attribute = |change: AttributeChange| ClientCommand::ChangeAttributes {
                path: path(&old),
                change: change.into(),
            };
            let _ = world.run(match random.below(8) {
                0 | 1 => remove(&old, true),
                2 => discard(&old),
                3 => restore(&new, None),
                4 => attribute(AttributeChange::Set {
                    name,
                    value: vec![7; length],
                }),
                5 if random.one_in(2) => attribute(VersionChange::Enable.into()),
                5 => attribute(AttributeChange::Remove { name }),
                6 => attribute(AttributeChange::Owner {
                    owner: Some(name),
                    group: None,
                }),
                _ => ClientCommand::SetAttributes {
                    path: path(directory),
                    mode: Some(offset as u32),
                    modified_ms: Some(9),
                },
            });
            return;
        }
    };
    let mut mutation = mutation(Ino::ROOT, action.0, action.1);
    mutation.times.now = FileTime::new(world.machine.index as i64, 7);
    let _ = world.mutate(vec![mutation]);
}

fn changes(world: &mut World, random: &mut Random, most: usize) {
    (0..random.below(most)).for_each(|_| change(world, random));
    world.machine.tick(1000);
    world.run(ClientCommand::Renew { uploads: Vec::new() }).unwrap();
}

/// Applies a part of the current round in small pages.
fn receive_some(target: &mut World, source: &World, random: &mut Random) {
    for _ in 0..random.below(4) {
        let budget = Budget {
            rows: random.below(600),
            bytes: random.below(300),
        };
        target.receive(source, budget, random.below(8));
    }
}

#[test]
fn a_target_equals_its_source_after_every_round_and_rollback() {
    for seed in 0..u64::from(scaled(320)) {
        println!("seed {seed}");
        let level = [4, 5, 6][seed as usize % 3];
        let ((mut source, mut target), random) = (pair_at(level), &mut Random(seed));
        changes(&mut source, random, 80);
        target.follow(&mut source);
        for _ in 0..8 {
            let base = target.dump();
            changes(&mut target, random, 10);
            target.assert_shows(&base);
            changes(&mut source, random, 40);
            let (offered, outside) = (source.dump(), target.dump_of("/out"));
            target.begin(&mut source);
            changes(&mut source, random, 10);
            receive_some(&mut target, &source, random);
            target.machine.check();
            let is_undone = random.one_in(4);
            if is_undone {
                target.advance(RoundAction::Undo);
                receive_some(&mut target, &source, random);
            }
            target.complete(&source);
            let common = if is_undone { base } else { offered };
            target.assert_shows(&common);
            assert!(level == 4 || target.dump_of("/out") == outside);
            if !is_undone && !random.one_in(5) {
                source
                    .act(MirrorAction::Confirm(target.mirror().received.unwrap()))
                    .unwrap();
                continue;
            }
            target.act(MirrorAction::Promote).unwrap();
            std::mem::swap(&mut source, &mut target);
            let (own, outside, kept) = (target.dump(), target.dump_of("/out"), target.reverse(&source));
            receive_some(&mut target, &source, random);
            target.complete(&source);
            target.assert_shows(&common);
            assert!(level == 4 || target.dump_of("/out") == outside);
            assert!(own == common || target.stat(Ino::ROOT, &format!("/m/.snapshot/{kept}")).is_some());
        }
    }
}
