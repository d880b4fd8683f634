//! The writer of an upload overwrites, truncates and reads what it has sent.

use gabion_protocol::messages::master::{ChangedRange, RangeChanges, SealedChunk};

use crate::*;

/// Overwrites four bytes at `offset`, and sets the length.
fn patch(of: &mut Upload, offset: u64, length: u64) -> ClientCommand {
    let (upload, generation) = (of.ino, of.generation);
    let seal = Seal {
        file_offset: 0,
        ..of.seal(4, 9)
    };
    of.whole = RunningCrc::default().with(0, length);
    let changes = Box::new(RangeChanges {
        lease: None,
        chunk: Some(SealedChunk {
            upload,
            generation,
            seal,
        }),
        ranges: vec![ChangedRange {
            offset,
            length: 4,
            crc: Some(9),
        }],
        length: Some(length),
    });
    ClientCommand::PatchUpload {
        upload,
        generation,
        changes,
    }
}

#[test]
fn only_its_writer_patches_and_sees_an_upload() {
    let mut machine = Machine::new();
    let (mut client, mut other) = (Client::new(&machine, 1), Client::new(&machine, u64::MAX));
    let mut upload = client.open(&mut machine, "/f", 5);
    let mut seals = vec![upload.seal(10, 1), upload.seal(10, 2), upload.seal(10, 3)];
    // The count of degraded chunks must follow when this one is cut off.
    seals[2].members.pop();
    client.run(&mut machine, upload.seal_chunks(seals)).unwrap();
    let command = patch(&mut upload, 2, 15);
    machine.apply(&Command::SetLevel { level: 5 }).0.unwrap();
    let snapshot = ClientCommand::CreateSnapshot {
        path: path("/"),
        name: "s".to_owned(),
    };
    client.run(&mut machine, snapshot).unwrap();
    assert_eq!(other.refused(&mut machine, command.clone()), ErrorCode::Fenced);
    client.run(&mut machine, command).unwrap();
    machine.check();
    let seen = |by: &Client| {
        read::own_upload(&machine.rows, upload.ino, by.session)
            .unwrap()
            .map(|entry| entry.length)
    };
    assert_eq!([&client, &other].map(seen), [Some(15), None]);

    let seals = vec![upload.seal(10, 4)];
    let file = entry(client.run(&mut machine, upload.commit(seals)));
    let (extents, _) = read::extents(&machine.rows, file.ino, None, 0, 9).unwrap();
    let places = Vec::from_iter(extents.iter().map(|extent| (extent.offset, extent.extent.length)));
    assert_eq!(places, [(0, 2), (2, 4), (6, 4), (10, 5), (15, 10)]);
    assert!(!file.degraded);
    machine.check();
}
