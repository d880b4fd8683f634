//! Ways around a grant that take several steps, and the exceptions that honest clients need.

use gabion_protocol::access::S3_SECRET_ATTRIBUTE;
use gabion_protocol::messages::master::{AttributeFilter, Change, FileChange, SharedChunk, TreeCopy};

use super::*;

/// Returns a cluster in which `ann` may write `/t/a`, with her client and an operator's.
fn confined() -> (Machine, KeyClient, KeyClient) {
    let mut machine = Machine::with_access_control();
    let (ann, mut root) = (KeyClient::new(&machine, "ann", 1), KeyClient::new(&machine, "root", 2));
    root.put(&mut machine, "/t/a/f");
    root.put(&mut machine, "/t/b/f");
    machine.change_keys(grant("ann", "/t/a", Right::Write));
    (machine, ann, root)
}

#[test]
fn a_key_cannot_append_a_chunk_from_the_pool_of_another_key() {
    let (mut machine, mut ann, mut root) = confined();
    let mut ann_elsewhere = KeyClient::new(&machine, "ann", 3);
    for (owner, is_own) in [(&mut root, false), (&mut ann_elsewhere, true)] {
        let stock = owner.begin(&mut machine, open_pool());
        let seal = first_seal(&machine, stock);
        let refusal = Refusal::ChunkNotOpen { chunk: seal.chunk };
        let chunk = SharedChunk {
            stock,
            generation: FIRST,
            seal,
        };
        let what = Change::AppendShared {
            chunk,
            from: 0,
            length: 10,
            crc: 7,
        };
        let append = ClientCommand::ChangeFile(FileChange {
            file: machine.ino("/t/a/f"),
            lease: None,
            what,
        });
        assert_eq!(ann.run(&mut machine, append).err(), (!is_own).then_some(refusal));
    }
}

#[test]
fn an_old_upload_cannot_copy_what_was_deleted_before_a_grant() {
    let (mut machine, mut ann, mut root) = confined();
    root.put(&mut machine, "/t/b/secret");
    machine.change_keys(grant("ann", "/t/a", Right::Manage));
    let upload = ann.begin(&mut machine, open("/t/a/copy", 0));
    let part = |at| ClientCommand::CopyExtents {
        upload,
        generation: FIRST,
        source: path(at),
        offset: 0,
        version: None,
    };
    ann.run_all(&mut machine, [part("/t/a/f"), remove("/t/a/f", false), part("/t/a/f")]);
    root.run_all(&mut machine, [remove("/t/b/secret", false)]);
    machine.change_keys(grant("ann", "/t/b", Right::Read));
    assert!(ann.run(&mut machine, part("/t/b/secret")).is_err());
    ann.run_all(&mut machine, [part("/t/b/f")]);
}

#[test]
fn an_upload_reserves_no_space_where_its_key_may_not_write() {
    let (mut machine, mut ann, mut root) = confined();
    root.run_all(
        &mut machine,
        [ClientCommand::SetQuota {
            path: path("/t/b"),
            change: byte_quota(1 << 40),
        }],
    );
    machine.change_keys(grant("ann", "/t/b", Right::Write));
    let uploads = ["/t/a/new", "/t/b/new"].map(|at| ann.begin(&mut machine, open(at, 1)));
    let reserved = |machine: &Machine| read::quota(&machine.rows, &path("/t/b")).unwrap().own.reserved_bytes;
    assert_eq!(reserved(&machine), SETTINGS.chunk_bytes);
    machine.change_keys(grant("ann", "/t/b", Right::Read));
    ann.run_all(&mut machine, [symlink("/t/a/new", "/t/b/other")]);
    let placements = || vec![chain(&[1, 2, 3])];
    let more = |upload| ClientCommand::GrantChunks {
        upload,
        generation: FIRST,
        placements: placements(),
        abandoned: Vec::new(),
    };
    ann.run_all(&mut machine, uploads.map(more));
    assert_eq!(reserved(&machine), 0);
    machine.check();
}

#[test]
fn a_key_reads_no_upload_that_goes_outside_its_grants() {
    let (mut machine, mut ann, mut root) = confined();
    ann.run_all(&mut machine, [symlink("/t/a/link", "/t/b/new")]);
    let is_readable = ["/t/a/new", "/t/b/new", "/t/a/link"].map(|at| {
        let upload = root.begin(&mut machine, open(at, 1));
        let found = machine.read_as("ann", |rows| read::own_upload(rows, upload, root.client.session));
        found.unwrap().is_some()
    });
    assert_eq!(is_readable, [true, false, false]);
}

#[test]
fn the_s3_secret_in_a_file_reaches_no_key_after_the_upgrade() {
    for right in [Right::Read, Right::Write] {
        let (mut machine, mut ann, mut root) = confined();
        let secret = ClientCommand::ChangeAttributes {
            path: path("/t/b/f"),
            change: set_attribute(S3_SECRET_ATTRIBUTE).into(),
        };
        root.run_all(&mut machine, [secret, snapshot("/t/b")]);
        machine.change_keys(grant("ann", "/t/b", right));
        let begin = TreeCopy::Begin {
            source: path("/t/b"),
            to: path("/t/a/copy"),
            parents: false,
            keep_times: true,
        };
        let copy = ann.begin(&mut machine, ClientCommand::CopyTree(begin));
        ann.run_all(
            &mut machine,
            [ClientCommand::CopyTree(TreeCopy::GoOn {
                copy,
                generation: FIRST,
                limit: 9,
            })],
        );
        for directory in ["/t/b", "/t/b/.snapshot/s", "/t/a/copy"].map(path) {
            let (file, all) = (directory.join("f").unwrap(), &AttributeFilter::All);
            let found = machine.read_as("ann", |rows| {
                let mut listed = read::metadata::list(rows, &directory, None, (9, usize::MAX), all)
                    .unwrap()
                    .entries;
                let stat = read::metadata::stat(rows, Ino::ROOT, &file, all).unwrap();
                [
                    read_attributes(rows, &file).unwrap(),
                    stat.attributes,
                    listed.remove(0).attributes,
                ]
            });
            assert_eq!(found.map(|found| found.extended.len()), [0; 3], "{file}");
        }
    }
}

#[test]
fn ancestors_are_bare_and_a_granted_directory_cannot_be_replaced() {
    let (mut machine, mut ann, mut root) = confined();
    root.run_all(
        &mut machine,
        [ClientCommand::ChangeAttributes {
            path: path("/t"),
            change: set_attribute("n").into(),
        }],
    );
    machine.read_as("ann", |rows| {
        let listed = |at| read_entries(rows, &path(at), None, 9).unwrap().entries;
        let shown = |at| {
            listed(at)
                .into_iter()
                .map(|entry| (entry.name, entry.length))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            (shown("/"), shown("/t")),
            (vec![("t".to_owned(), 10)], vec![("a".to_owned(), 10)])
        );
        assert_eq!(read_attributes(rows, &path("/t")).unwrap(), Default::default());
        assert_eq!(read::quota(rows, &path("/t")).unwrap().own.bytes, 0);
    });
    for op in [
        remove("/t/a", true),
        discard("/t/a"),
        rename("/t/a", "/t/a/x", false),
        mkdir("/t/c"),
        mkdir("/t/b"),
    ] {
        assert_eq!(ann.run(&mut machine, op).unwrap_err().code(), ErrorCode::WrongRole);
    }
}

#[test]
fn released_clients_find_the_exceptions_that_they_need() {
    let (mut machine, mut ann, mut root) = confined();
    let before = machine.fork();
    let at_root = |at, action| edit((Ino::ROOT, path(at)), action, ChangeOptions::default());
    ann.run_all(&mut machine, [at_root("/", EditAction::Update)]);
    for at in ["/", "/t", "/t/a"] {
        let plain = ClientCommand::Mkdir {
            path: path(at),
            parents: true,
            mode: 0,
        };
        ann.run_all(
            &mut machine,
            [
                plain,
                at_root(
                    at,
                    EditAction::Mkdir {
                        parents: true,
                        mode: 0.into(),
                    },
                ),
            ],
        );
    }
    assert!(machine.changed_since(&before).is_empty());

    let [own, foreign] = ["/t/a/f", "/t/b/f"].map(|at| format!("/.unlinked-{}", machine.ino(at).0));
    root.run_all(&mut machine, ["/t/a/f", "/t/b/f"].map(remove_but_keep_open));
    let upload = ann.begin(&mut machine, open(&own, 0));
    let commit = ClientCommand::Commit {
        upload,
        generation: FIRST,
        seals: Vec::new(),
        length: 0,
        crc: 0,
    };
    for op in [commit, open(&foreign, 0)] {
        assert_eq!(ann.run(&mut machine, op).unwrap_err().code(), ErrorCode::WrongRole);
    }
}

#[test]
fn a_page_of_the_trash_is_not_empty_while_an_entry_of_the_key_follows() {
    let (mut machine, _, mut root) = confined();
    for _ in 0..5 {
        root.run_all(&mut machine, [create("/t/b/x"), discard("/t/b/x")]);
    }
    machine.tick(1);
    root.run_all(&mut machine, [discard("/t/a/f")]);
    let page = machine.read_as("ann", |rows| read::trash(rows, None, 1).unwrap());
    assert_eq!((page.entries[0].path.as_str(), page.more), ("/t/a/f", false));
}

#[test]
fn no_key_may_use_the_session_of_uploads_without_an_owner() {
    let (mut machine, mut ann, _) = confined();
    ann.client.session = sessions::NO_OWNER;
    assert_eq!(ann.run(&mut machine, mkdir("/t/a/d")), Err(Refusal::ForeignSession));
}
