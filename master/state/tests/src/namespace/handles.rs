//! Files that are read by their inode, and paths that begin at one, while names change.

use gabion_protocol::messages::master::{FileHandle, LinkChange};

use crate::*;

fn by_path(machine: &Machine, at: &str) -> read::Opened {
    read::open(&machine.rows, None, &path(at)).unwrap()
}

fn by_handle(machine: &Machine, handle: &FileHandle) -> Result<read::Opened, Refusal> {
    refusal(read::open(&machine.rows, Some(handle.base), &handle.path))
}

fn refusal<T>(found: Result<T, read::ReadError>) -> Result<T, Refusal> {
    found.map_err(|error| match error {
        read::ReadError::Refused(refusal) => refusal,
        read::ReadError::Rows(error) => panic!("{error}"),
    })
}

fn assert_gone(machine: &Machine, file: Ino) {
    let gone = Refusal::FileGone { file };
    let handle = FileHandle {
        base: file,
        path: path("/"),
    };
    assert_eq!(by_handle(machine, &handle).unwrap_err(), gone);
    assert_eq!(refusal(read::stat_inode(&machine.rows, file)), Err(gone.clone()));
    assert_eq!(refusal(read::absolute(&machine.rows, file, &path("/x"))), Err(gone));
}

#[test]
fn an_inode_leads_to_its_file_whatever_its_names_are() {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    let file = client.put(&mut machine, "/a/b/f", 2).ino;
    let directory = read::stat(&machine.rows, &path("/a/b")).unwrap().ino;
    let handle = by_path(&machine, "/a/b/f").handle;
    assert_eq!((handle.base, handle.path.as_str()), (file, "/"));
    for (from, to, now) in [("/a/b/f", "/a/b/g", "/a/b/g"), ("/a", "/z", "/z/b/g")] {
        client.run(&mut machine, rename(from, to, false)).unwrap();
        client.put(&mut machine, "/a/b/f", 1);
        let opened = by_handle(&machine, &handle).unwrap();
        assert_eq!((opened.place.ino, opened.name.as_str()), (file, "g"));
        assert_eq!(read::stat_inode(&machine.rows, file).unwrap().length, 20);
        assert_eq!(read::absolute(&machine.rows, file, &path("/")).unwrap(), path(now));
    }
    assert_eq!(
        read::absolute(&machine.rows, directory, &path("/g")).unwrap(),
        path("/z/b/g")
    );
    let opened = read::open(&machine.rows, Some(directory), &path("/g")).unwrap();
    assert_eq!((opened.place.ino, opened.handle), (file, handle));
    assert_eq!(
        read::absolute(&machine.rows, Ino::ROOT, &path("/z")).unwrap(),
        path("/z")
    );
    assert_eq!(read::stat_inode(&machine.rows, Ino::ROOT).unwrap().name, "/");
}

/// What is taken apart loses its extents one after another, and would read as zeros.
#[test]
fn an_inode_is_read_in_the_trash_and_not_after() {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    let file = client.put(&mut machine, "/a/b/f", 2).ino;
    let handle = by_path(&machine, "/a/b/f").handle;
    client.run(&mut machine, discard("/a")).unwrap();
    assert_eq!(by_handle(&machine, &handle).unwrap().place.ino, file);
    assert_eq!(read::stat_inode(&machine.rows, file).unwrap().length, 20);
    // Nothing is written there, and no path leads there.
    let absolute = refusal(read::absolute(&machine.rows, file, &path("/")));
    assert_eq!(absolute, Err(Refusal::FileGone { file }));
    client.run(&mut machine, restore("/a", Some("/c"))).unwrap();
    assert_eq!(read::absolute(&machine.rows, file, &path("/")).unwrap(), path("/c/b/f"));

    client.run(&mut machine, discard("/c")).unwrap();
    let trash = read::trash(&machine.rows, None, 9).unwrap().entries;
    let entries = trash.into_iter().map(|entry| entry.id).collect();
    client.run(&mut machine, ClientCommand::EmptyTrash { entries }).unwrap();
    assert_gone(&machine, file);

    let file = client.put(&mut machine, "/d/f", 2).ino;
    client.run(&mut machine, discard("/d")).unwrap();
    machine.tick(TRASH_MS);
    assert_gone(&machine, file);
    machine.settle();
    assert_gone(&machine, file);
}

#[test]
fn what_was_removed_for_good_or_has_no_name_yet_is_not_found() {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    let below = client.put(&mut machine, "/a/b/f", 2).ino;
    let directory = read::stat(&machine.rows, &path("/a/b")).unwrap().ino;
    let replaced = client.put(&mut machine, "/f", 1).ino;
    let by = client.put(&mut machine, "/g", 1).ino;
    client.run(&mut machine, remove("/a", true)).unwrap();
    client.run(&mut machine, rename("/g", "/f", true)).unwrap();
    let upload = client.open(&mut machine, "/new", 1).ino;
    for gone in [below, directory, replaced, upload, Ino(0), Ino(u64::MAX)] {
        assert_gone(&machine, gone);
    }
    assert_eq!(read::stat_inode(&machine.rows, by).unwrap().name, "f");
}

/// The live file has the same inode, and may hold other bytes by now.
#[test]
fn a_file_in_a_snapshot_is_found_there_again() {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    client.put(&mut machine, "/a/b/f", 2);
    let root = read::stat(&machine.rows, &path("/a")).unwrap().ino;
    let snapshot = ClientCommand::CreateSnapshot {
        path: path("/a"),
        name: "s".to_owned(),
    };
    client.run(&mut machine, snapshot).unwrap();
    let link = LinkChange::Make {
        path: path("/newest"),
        target: "/a/.snapshot/s/b".to_owned(),
        replace: false,
        parents: false,
        modified_ms: None,
    };
    client.run(&mut machine, ClientCommand::Link(link)).unwrap();
    let handles = ["/a/.snapshot/s/b/f", "/newest/f"].map(|at| by_path(&machine, at).handle);
    for handle in &handles {
        assert_eq!((handle.base, handle.path.as_str()), (root, "/.snapshot/s/b/f"));
    }
    client.run(&mut machine, rename("/a/b", "/a/c", false)).unwrap();
    client.run(&mut machine, rename("/a", "/z", false)).unwrap();
    client.run(&mut machine, remove("/newest", false)).unwrap();
    client.run(&mut machine, remove("/z/c/f", false)).unwrap();
    machine.settle();
    let opened = by_handle(&machine, &handles[0]).unwrap();
    assert!(opened.place.at.is_some(), "it is read as of the snapshot");
    assert_eq!(opened.handle, handles[0]);
    let read::Opened { place, .. } = opened;
    let (extents, more) = read::extents(&machine.rows, place.ino, place.at, 0, 9).unwrap();
    assert_eq!((extents.len(), more), (2, false));
}
