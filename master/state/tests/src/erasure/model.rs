//! Random steps of erasure coding, which are often late or out of order, mixed with snapshots, copies, `setrep`, removal and repair.
//!
//! The model knows only which files and snapshots exist, and which chunk each of them has. Every such chunk must survive the loss of
//! two servers at all times, and nothing may be left once they are all gone.

use std::collections::BTreeMap;

use gabion_protocol::messages::master::CopyFiles;
use proptest::prelude::*;

use super::*;
use gabion_state::repair::ReplicaDrop;

#[derive(Default)]
struct Model {
    files: BTreeMap<String, (Ino, ChunkId)>,
    snapshots: BTreeMap<String, Vec<ChunkId>>,
    /// Every chunk there has ever been, and the shards that were last reported for it.
    reported: BTreeMap<ChunkId, Vec<CreatedReplica>>,
}

impl Model {
    fn act(&mut self, machine: &mut Machine, client: &mut Client, (action, a, b): (u8, usize, usize)) {
        let (name, other) = (format!("/d/{}", a % 3), format!("/d/{}", b % 3));
        let chunk = *self.reported.keys().rev().nth(a % self.reported.len().min(3)).unwrap();
        let server = ServerId(b as u32 % 5 + 1);
        match action {
            0 => self.put(machine, client, name),
            1 if self.files.remove(&name).is_some() => drop(client.run(machine, remove(&name, false)).unwrap()),
            2 if self.files.contains_key(&name) && name != other => {
                let copy = ClientCommand::Copy(CopyFiles {
                    sources: vec![path(&name)],
                    to: path(&other),
                    replace: true,
                    parents: false,
                    keep_time: false,
                });
                let copied = entry(client.run(machine, copy)).ino;
                self.files.insert(other, (copied, self.files[&name].1));
            }
            3 => self.toggle_snapshot(machine, client, format!("s{}", a % 2)),
            4 if self.files.contains_key(&name) => {
                client
                    .run(
                        machine,
                        set_replicas(self.files[&name].0, 3 + u8::from(b.is_multiple_of(3))),
                    )
                    .unwrap();
            }
            5..=7 => {
                let mut targets = [1, 2, 3, 4, 5];
                targets.rotate_left(b % 5);
                if step(machine, begin(chunk, &targets)).is_ok() && !b.is_multiple_of(7) {
                    self.reported.insert(chunk, built(machine, chunk));
                }
            }
            8..=10 => drop(step(
                machine,
                ErasureStep::Commit {
                    chunk,
                    shards: self.reported[&chunk].clone(),
                },
            )),
            11 => drop(step(machine, ErasureStep::Abort { chunk }).unwrap()),
            12 => drop(step(machine, ErasureStep::Decode { chunks: vec![chunk] }).unwrap()),
            13 | 14 => drop(step(machine, end(machine, chunk)).unwrap()),
            15..=17 => (1..=5)
                .cycle()
                .skip(b)
                .take(2)
                .for_each(|server| replicate(machine, chunk, ServerId(server))),
            18 | 19 => {
                let shard = self.reported[&chunk].get(b % 6).map_or(chunk, |shard| shard.chunk);
                if let Some(planned) = row(machine, shard).map(|row| row.replicas) {
                    let drops = vec![ReplicaDrop {
                        chunk: shard,
                        planned,
                        server,
                    }];
                    machine.apply(&Command::DropReplicas { drops }).0.unwrap();
                }
            }
            20 => drop(machine.tick(b as u64 * 30)),
            _ => machine.obey(),
        }
    }

    fn put(&mut self, machine: &mut Machine, client: &mut Client, name: String) {
        let (file, chunk) = put(machine, client, &name, 1);
        self.files.insert(name, (file, chunk));
        self.reported.insert(chunk, Vec::new());
    }

    fn toggle_snapshot(&mut self, machine: &mut Machine, client: &mut Client, name: String) {
        let path = path("/d");
        let command = match self.snapshots.remove(&name) {
            Some(_) => ClientCommand::RemoveSnapshot { path, name },
            None => {
                self.snapshots
                    .insert(name.clone(), self.files.values().map(|(_, chunk)| *chunk).collect());
                ClientCommand::CreateSnapshot { path, name }
            }
        };
        client.run(machine, command).unwrap();
    }

    fn assert_safe(&self, machine: &Machine) {
        machine.check();
        let needed = self
            .files
            .values()
            .map(|(_, chunk)| chunk)
            .chain(self.snapshots.values().flatten());
        for &chunk in needed {
            let row = row(machine, chunk).unwrap();
            let committed = StripeRows::committed(&machine.rows, chunk, &row).unwrap();
            let worth = committed.map_or(0, |stripe| stripe.worth(|_| true));
            assert!(worth >= 3 || row.live() >= 3, "{row:?}");
            assert!(!row.is_encoded() || row.wanted <= 3, "{row:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(256)))]

    #[test]
    fn no_order_of_steps_weakens_a_file_or_leaves_shards_behind(
        actions in proptest::collection::vec((0u8..23, 0usize..60, 0usize..60), 0..120),
    ) {
        let ((mut machine, mut client), mut model) = (start(), Model::default());
        model.put(&mut machine, &mut client, "/d/0".to_owned());
        for action in actions {
            model.act(&mut machine, &mut client, action);
            model.assert_safe(&machine);
        }
        for name in model.snapshots.keys().cloned().collect::<Vec<_>>() {
            model.toggle_snapshot(&mut machine, &mut client, name);
        }
        client.run(&mut machine, remove("/d", true)).unwrap();
        for _ in 0..4 {
            machine.tick(SETTINGS.session_ms);
            machine.settle();
            machine.obey();
            machine.check();
        }
        let is_chunk = |row: &&Vec<u8>| key::Kind::of(row) == Some(key::Kind::Chunk);
        prop_assert_eq!(machine.rows.0.keys().filter(is_chunk).count(), 0);
    }
}
