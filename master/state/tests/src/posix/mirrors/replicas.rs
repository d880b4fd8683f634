//! A change of a file's number of replicas reaches the target, and a rollback takes it back.

use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{Change, FileChange};
use gabion_state::key::ChunkKey;

use super::*;

impl World {
    fn set_replicas(&mut self, at: &str, replicas: u8) {
        let (file, lease, what) = (self.inode_at(at), None, Change::SetReplicas { replicas, from: 0 });
        self.run(ClientCommand::ChangeFile(FileChange { file, lease, what }))
            .unwrap();
    }

    /// Returns the number of replicas that the file wants, the lowest number that one of its chunks wants, and its generation.
    fn replicas(&self, at: &str) -> (u8, Option<u8>, u32) {
        let (rows, file) = (&self.machine.rows, self.inode_at(at));
        let inode = key::require(rows, &InodeKey(file)).unwrap();
        let extents = key::scan_prefix::<ExtentKey>(rows, &ExtentKey::prefix(file), usize::MAX).unwrap();
        let wanted = extents
            .iter()
            .map(|(_, extent)| key::require(rows, &ChunkKey(extent.chunk)).unwrap().wanted);
        (inode.file().unwrap().replicas, wanted.min(), inode.generation)
    }
}

#[test]
fn a_new_number_of_replicas_reaches_every_chunk_and_sends_no_data() {
    let (mut source, mut target) = pair_at(6);
    put(&mut source, "/m/f", b"x");
    for offset in 1..BATCH_ROWS_MAX as u64 + 50 {
        source.write_at("/m/f", 2 * offset, b"x").unwrap();
        if offset % 200 == 0 {
            target.follow(&mut source);
        }
    }
    source.edit_at("/m/empty", create_file()).unwrap();
    target.follow(&mut source);
    let (default, _, generation) = target.replicas("/m/f");

    for at in ["/m/f", "/m/empty"] {
        source.set_replicas(at, 5);
    }
    let mut undone = target.fork();
    assert_eq!(target.follow(&mut source.fork()), (2, 0));
    assert_eq!(target.replicas("/m/f"), (5, Some(5), generation));
    assert_eq!(target.replicas("/m/empty").0, 5);

    undone.begin(&mut source);
    undone.receive(&source, UNLIMITED, usize::MAX);
    undone.advance(RoundAction::Undo);
    undone.complete(&source);
    assert_eq!(["/m/f", "/m/empty"].map(|at| undone.replicas(at).0), [default; 2]);
    assert_eq!(undone.replicas("/m/f").2, generation);
}
