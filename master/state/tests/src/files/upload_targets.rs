//! Uploads whose directory is renamed before they end.

use crate::*;

fn machine(level: u32) -> (Machine, Client) {
    let mut machine = Machine::new();
    if level > 1 {
        let risen = machine.apply(&Command::SetLevel { level });
        assert_eq!(risen, Reply(Ok(Outcome::Done)));
    }
    let client = Client::new(&machine, 1);
    (machine, client)
}

/// Begins an upload that makes no directories.
fn open_at(machine: &mut Machine, client: &mut Client, at: &str) -> Upload {
    let command = ClientCommand::OpenUpload {
        path: path(at),
        options: UploadOptions {
            parents: false,
            ..options()
        },
        placements: vec![chain(&[1, 2, 3])],
    };
    let Ok(Outcome::Upload {
        upload,
        generation,
        chunks,
        ..
    }) = client.run(machine, command)
    else {
        panic!("the upload to {at} does not begin");
    };
    Upload {
        ino: upload,
        generation,
        chunks: chunks.into(),
        whole: RunningCrc::default(),
    }
}

fn end(machine: &mut Machine, client: &mut Client, mut upload: Upload) -> Result<Outcome, Refusal> {
    let seals = vec![upload.seal(10, 1)];
    let ended = client.run(machine, upload.commit(seals));
    machine.check();
    ended
}

fn move_to(machine: &mut Machine, client: &mut Client, from: &str, to: &str) {
    let rename = ClientCommand::Rename {
        from: path(from),
        to: path(to),
        replace: false,
    };
    client.run(machine, rename).unwrap();
    machine.check();
}

fn is_there(machine: &Machine, at: &str) -> bool {
    read::stat(&machine.rows, &path(at)).is_ok()
}

#[test]
fn a_file_appears_in_its_directory_wherever_that_was_moved() {
    let (mut machine, mut client) = machine(LEVEL_KNOWN);
    for directory in ["/a", "/a/b", "/far"] {
        client.run(&mut machine, mkdir(directory)).unwrap();
    }
    let upload = open_at(&mut machine, &mut client, "/a/b/f");
    move_to(&mut machine, &mut client, "/a", "/far/away");
    let file = entry(end(&mut machine, &mut client, upload));
    assert_eq!(file.name, "f");
    assert_eq!(read::stat(&machine.rows, &path("/far/away/b/f")).unwrap().ino, file.ino);
}

#[test]
fn the_path_counts_as_long_as_it_leads_to_a_directory() {
    let (mut machine, mut client) = machine(LEVEL_KNOWN);
    client.run(&mut machine, mkdir("/a")).unwrap();
    let upload = open_at(&mut machine, &mut client, "/a/f");
    move_to(&mut machine, &mut client, "/a", "/old");
    client.run(&mut machine, mkdir("/a")).unwrap();
    end(&mut machine, &mut client, upload).unwrap();
    assert!(is_there(&machine, "/a/f") && !is_there(&machine, "/old/f"));
}

#[test]
fn nothing_appears_in_a_directory_that_was_removed() {
    for command in [
        remove("/a", true),
        ClientCommand::MoveToTrash {
            path: path("/a"),
            recursive: true,
        },
    ] {
        let (mut machine, mut client) = machine(LEVEL_KNOWN);
        client.run(&mut machine, mkdir("/a")).unwrap();
        let upload = open_at(&mut machine, &mut client, "/a/f");
        client.run(&mut machine, command).unwrap();
        let refused = end(&mut machine, &mut client, upload).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::NotFound, "{refused}");
    }
}

#[test]
fn below_level_two_such_an_upload_fails_as_masters_of_the_first_release_have_it() {
    let (mut machine, mut client) = machine(1);
    client.run(&mut machine, mkdir("/a")).unwrap();
    let upload = open_at(&mut machine, &mut client, "/a/f");
    move_to(&mut machine, &mut client, "/a", "/b");
    let refused = end(&mut machine, &mut client, upload).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::NotFound, "{refused}");
}
