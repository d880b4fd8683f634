//! Files with holes: what no chunk holds counts for length and checksum, and nothing else of an upload changes.

use gabion_protocol::checksum::zeros;

use crate::*;

fn sparse(upload: &Upload, seals: Vec<Seal>, length: u64) -> ClientCommand {
    ClientCommand::SealSparse {
        upload: upload.ino,
        generation: upload.generation,
        seals,
        length,
    }
}

#[test]
fn holes_lie_before_between_and_after_chunks() {
    let mut machine = Machine::new();
    assert_eq!(machine.apply(&Command::SetLevel { level: 3 }).0, Ok(Outcome::Done));
    let mut client = Client::new(&machine, 1);
    let mut upload = client.open(&mut machine, "/f", 2);
    client.run(&mut machine, sparse(&upload, Vec::new(), 0)).unwrap();
    let hole = |upload: &mut Upload, bytes| upload.whole.append(zeros(bytes), bytes);
    hole(&mut upload, 1 << 40);
    let first = upload.seal(10, 7);
    hole(&mut upload, 5);
    let second = upload.seal(20, 8);
    hole(&mut upload, 3);
    let length = upload.whole.len();
    // Shorter than what the chunks reach, or beyond what a file may be: refused as a whole.
    for wrong in [length - 4, u64::MAX] {
        let command = sparse(&upload, vec![first.clone(), second.clone()], wrong);
        client.run(&mut machine, command).unwrap_err();
    }
    let backwards = sparse(&upload, vec![second.clone(), first.clone()], length);
    client.run(&mut machine, backwards).unwrap_err();
    machine.check();
    let command = sparse(&upload, vec![first, second], length);
    client.run(&mut machine, command).unwrap();
    let entry = entry(client.run(&mut machine, upload.commit(Vec::new())));
    assert_eq!((entry.length, entry.crc), (length, upload.whole.crc()));
    let content = read::inode(&machine.rows, entry.ino).unwrap().inode.file().unwrap();
    assert_eq!(content.holes, length - 30);
    let (extents, more) = read::extents(&machine.rows, entry.ino, None, 0, 9).unwrap();
    let places: Vec<_> = extents
        .iter()
        .map(|extent| (extent.offset, extent.extent.length))
        .collect();
    assert_eq!((places, more), (vec![(1 << 40, 10), ((1 << 40) + 15, 20)], false));
    machine.check();
}

#[test]
fn the_holes_of_removed_files_do_not_count_as_being_reclaimed() {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: 3 }).0.unwrap();
    let mut client = Client::new(&machine, 1);
    for at in ["/f", "/d/f", "/d/e/f"] {
        let mut upload = client.open(&mut machine, at, 1);
        upload.whole.append(zeros(1 << 40), 1 << 40);
        let seals = vec![upload.seal(10, 7)];
        client
            .run(&mut machine, sparse(&upload, seals, upload.whole.len()))
            .unwrap();
        client.run(&mut machine, upload.commit(Vec::new())).unwrap();
    }
    let reclaimed = ["/f", "/d"].map(|at| {
        client.run(&mut machine, remove(at, true)).unwrap();
        unlinked::bytes(&machine.rows, 9).unwrap()
    });
    assert_eq!(reclaimed, [30, 90]);
}
