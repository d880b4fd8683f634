//! `gabion trash restore` finds what was lost, even after a rename or if versions keep it.

use std::sync::atomic::{AtomicUsize, Ordering};

use gabion_client::procedures::restore::{self, Options, Removals, Source};
use gabion_client::procedures::{Control, Event};
use gabion_client::{AttributeFilter, ChangeOptions, Client, ErrorCode, Ino, Precondition};
use gabion_protocol::messages::master::{Computed, Edit, EditAction, FileTime, Mutation, MutationTimes};
use gabion_protocol::permissions::Account;
use gabion_tests::Cluster;
use gabion_tests::cluster::fs_path;
use gabion_tests::load::connect;

fn gabion(cluster: &Cluster, line: &str) -> String {
    cluster.operator().args(line.split(' ')).run().ok().text()
}

fn put(cluster: &Cluster, path: &str, content: &str) {
    let local = cluster.path().join("content");
    std::fs::write(&local, content).expect("the directory of the cluster is writable");
    gabion(cluster, &format!("upload -pf {} {path}", local.display()));
}

#[test]
fn a_directory_comes_back_with_the_files_that_the_same_log_entry_has_removed() {
    let cluster = Cluster::plan().masters(1).start();
    // The file has a lower number than its directory.
    put(&cluster, "/f", "text");
    gabion(&cluster, "mkdir /d");
    gabion(&cluster, "mv /f /d/f");
    let removals = ["/d/f", "/d"].map(|path| Mutation {
        edit: Edit {
            base: Ino::ROOT,
            path: fs_path(path),
            action: EditAction::MoveToTrash,
            options: ChangeOptions::default(),
        },
        times: MutationTimes {
            now: FileTime::new(1, 0),
            modified: None,
            accessed: None,
        },
    });
    cluster.runtime().block_on(Box::pin(async {
        let client = connect(&cluster.access()).await;
        client.mutate(removals.into()).await.unwrap();
    }));
    gabion(&cluster, "trash restore -r /d");
    assert_eq!(gabion(&cluster, "cat /d/f"), "text");
    cluster.assert_clean();
}

#[test]
fn a_linked_file_gets_its_content_back_although_its_quota_is_full() {
    let cluster = Cluster::plan().masters(1).start();
    put(&cluster, "/q/a", "first");
    cluster.runtime().block_on(Box::pin(async {
        let (client, path) = (connect(&cluster.access()).await, fs_path("/q/b"));
        let file = client.stat(&fs_path("/q/a")).await.unwrap().ino;
        let edit = Edit {
            base: Ino::ROOT,
            path,
            action: EditAction::HardLink { file },
            options: ChangeOptions::default(),
        };
        let times = MutationTimes {
            now: FileTime::new(1, 0),
            modified: None,
            accessed: None,
        };
        client.mutate(vec![Mutation { edit, times }]).await.unwrap();
    }));
    gabion(&cluster, "truncate 0 /q/a");
    gabion(&cluster, "truncate 5 /q/a");
    gabion(&cluster, "quota set /q --bytes 5");
    gabion(&cluster, "trash restore /q/a");
    assert_eq!(gabion(&cluster, "cat /q/a /q/b"), "firstfirst");
    cluster.assert_clean();
}

#[test]
fn a_removal_is_found_under_the_new_name_of_its_directory() {
    let cluster = Cluster::plan().masters(1).start();
    put(&cluster, "/site/f", "ancient");
    gabion(&cluster, "rm -r /site");
    for path in ["/new/f", "/new/g"] {
        put(&cluster, path, "recent");
        gabion(&cluster, &format!("rm {path}"));
    }
    gabion(&cluster, "mv /new /site");
    // This is another file, although it has the former path.
    put(&cluster, "/new/f", "unrelated");
    gabion(&cluster, "rm /new/f");
    for path in ["/site/f", "/site/g"] {
        gabion(&cluster, &format!("trash restore {path}"));
        assert_eq!(gabion(&cluster, &format!("cat {path}")), "recent");
    }
    cluster.assert_clean();
}

#[test]
fn a_recursive_restore_follows_renamed_directories() {
    let cluster = Cluster::plan().masters(1).start();
    for top in ["/live", "/gone", "/taken", "/whole/tree"] {
        put(&cluster, &format!("{top}/sub/f"), "text");
        gabion(&cluster, &format!("rm {top}/sub/f"));
        gabion(&cluster, &format!("mv {top}/sub {top}/other"));
    }
    gabion(&cluster, "rm -r /gone/other");
    gabion(&cluster, "rm -r /whole/tree");
    gabion(&cluster, "mkdir /taken/sub");
    gabion(&cluster, "trash restore -r /taken");
    assert_eq!(
        (cluster.names("/taken/sub"), cluster.names("/taken/other")),
        (vec![], vec!["f".to_owned()])
    );
    for (top, source) in [("/live", "/live"), ("/gone", "/gone/other"), ("/whole/tree", "/whole")] {
        gabion(&cluster, &format!("trash restore -r --all {source}"));
        assert_eq!(gabion(&cluster, &format!("cat {top}/other/f")), "text");
        assert!(!gabion(&cluster, &format!("ls -1 {top}")).contains("sub"), "{top}");
    }
    cluster.assert_clean();
}

#[test]
fn what_versions_keep_comes_back_too() {
    let cluster = Cluster::plan().masters(1).start();
    gabion(&cluster, "mkdir -p /top/v");
    gabion(&cluster, "versions enable /top/v");
    put(&cluster, "/top/v/f", "good");
    for restore in ["trash restore /top/v/f", "trash restore -r /top"] {
        gabion(&cluster, "rm /top/v/f");
        gabion(&cluster, restore);
        assert_eq!(gabion(&cluster, "cat /top/v/f"), "good", "{restore}");
    }
    let before = gabion_protocol::text::exact_time(gabion_protocol::process::wall_ms());
    put(&cluster, "/top/v/f", "bad");
    gabion(&cluster, &format!("trash restore -r --force /top --at {before}"));
    assert_eq!(gabion(&cluster, "cat /top/v/f"), "good");
    // Without a time, it undoes the last operation, which may be itself.
    put(&cluster, "/top/v/g", "first");
    put(&cluster, "/top/v/g", "second");
    put(&cluster, "/top/v/f", "bad");
    for expected in ["good", "bad"] {
        gabion(&cluster, "trash restore -r --force /top");
        let contents = ["f", "g"].map(|name| gabion(&cluster, &format!("cat /top/v/{name}")));
        assert_eq!(contents, [expected, "second"]);
    }
    cluster.assert_clean();
}

#[test]
fn a_rename_at_the_previous_level_is_no_removal() {
    let cluster = Cluster::plan().masters(1).previous_level().start();
    gabion(&cluster, "mkdir /v");
    gabion(&cluster, "versions enable /v");
    for name in ["leaves", "removed", "renamed"] {
        put(&cluster, &format!("/v/d/{name}"), "equal");
    }
    let before = gabion_protocol::text::exact_time(gabion_protocol::process::wall_ms());
    gabion(&cluster, "mv /v/d/leaves /v/outside");
    gabion(&cluster, "mv /v/d/renamed /v/d/new");
    gabion(&cluster, "rm /v/d/removed");
    gabion_tests::released::finish_upgrade(&cluster);
    gabion(&cluster, &format!("trash restore -r /v/d --at {before}"));
    assert_eq!(cluster.names("/v/d"), ["new", "removed"]);
    cluster.assert_clean();
}

#[test]
fn a_path_inside_a_numbered_directory_is_merged_into_an_existing_one() {
    let cluster = Cluster::plan().masters(1).start();
    let mut numbers = Vec::new();
    for name in ["first", "second"] {
        put(&cluster, &format!("/d/sub/{name}"), name);
        numbers.push(cluster.runtime().block_on(Box::pin(async {
            let client = connect(&cluster.access()).await;
            client.stat(&fs_path("/d")).await.unwrap().ino.0
        })));
        gabion(&cluster, "rm -r /d");
    }
    put(&cluster, "/d/sub/new", "new");
    gabion(&cluster, &format!("trash restore -r {}:/d/sub", numbers[0]));
    assert_eq!(cluster.names("/d/sub"), ["first", "new"]);
    cluster.assert_clean();
}

/// Plans a restore, and interrupts it after `steps` steps.
pub(super) async fn interrupt(client: &Client, source: &Source, options: &Options, steps: usize) {
    let (control, taken) = (Control::new(), AtomicUsize::new(1));
    let plan = restore::plan(client, source, options, &control).await.unwrap();
    let cancelling = control.clone();
    let stopping = control.on_event(move |event| {
        if matches!(event, Event::FileAdvanced { .. }) && taken.fetch_add(1, Ordering::Relaxed) >= steps {
            cancelling.cancel();
        }
    });
    assert_eq!(plan.apply(&stopping).await.unwrap_err().code(), ErrorCode::Interrupted);
}

#[test]
fn an_interrupted_restore_keeps_the_times_of_directories() {
    let cluster = Cluster::plan().masters(1).start();
    // More files than one round of a restore takes
    let files = Vec::from_iter((0..100).map(|number| fs_path(&format!("/d/sub/{number}"))));
    let directories = ["/d/sub", "/d"].map(fs_path);
    cluster.runtime().block_on(Box::pin(async {
        let client = connect(&cluster.access()).await;
        let times = async || {
            let mut times = Vec::new();
            for path in &directories {
                let filter = AttributeFilter::computed::<&str>(&[Computed::Posix], []);
                let found = client.at(Ino::ROOT).stat(path, filter).await.unwrap();
                times.push(found.posix.unwrap().modified);
            }
            times
        };
        client.create_dir_all(&directories[0]).await.unwrap();
        for path in &files {
            client.put_if(path, vec![1], Precondition::Absent).await.unwrap();
        }
        let before = times().await;
        for path in files.iter().chain(&directories) {
            let names = client.at(Ino::ROOT);
            names.move_to_trash(path, ChangeOptions::default()).await.unwrap();
        }
        let (path, which) = (fs_path("/d"), Removals::Last);
        interrupt(&client, &Source::Removals { path, which }, &Options::default(), 3).await;
        let source = Source::Removals {
            path: fs_path("/d"),
            which,
        };
        let plan = restore::plan(&client, &source, &Options::default(), &Control::new())
            .await
            .unwrap();
        assert!(plan.apply(&Control::new()).await.unwrap().files > 0);
        assert_eq!(times().await, before);
    }));
    assert_eq!(cluster.names("/d/sub").len(), files.len());
    cluster.assert_clean();
}

#[test]
fn an_interrupted_restore_continues_by_the_same_number() {
    let cluster = Cluster::plan().masters(1).start();
    put(&cluster, "/d/unwanted", "text");
    gabion(&cluster, "rm /d/unwanted");
    put(&cluster, "/d/sub/f", "text");
    let mut access = cluster.access();
    access.key_file = cluster.path().join("operator.key");
    let number = cluster.runtime().block_on(Box::pin(async {
        let (client, path) = (connect(&access).await, fs_path("/d"));
        let ino = client.stat(&path).await.unwrap().ino;
        for path in ["/d/sub/f", "/d/sub", "/d"].map(fs_path) {
            let names = client.at(Ino::ROOT);
            names.move_to_trash(&path, ChangeOptions::default()).await.unwrap();
        }
        let which = Removals::With(ino);
        interrupt(&client, &Source::Removals { path, which }, &Options::default(), 1).await;
        ino.0
    }));
    assert!(cluster.names("/d").is_empty());
    gabion(&cluster, &format!("trash restore -r {number}"));
    assert_eq!(cluster.names("/d"), ["sub"]);
    assert_eq!(gabion(&cluster, "cat /d/sub/f"), "text");
    cluster.assert_clean();
}

#[test]
fn a_forced_restore_continues_after_an_interruption_and_can_then_be_undone() {
    let cluster = Cluster::plan().masters(1).start();
    let mut access = cluster.access();
    access.key_file = cluster.path().join("operator.key");
    gabion(&cluster, "mkdir /versioned");
    gabion(&cluster, "versions enable /versioned");
    let since_ms = gabion_protocol::process::wall_ms();
    let since = format!(" --at {}", gabion_protocol::text::exact_time(since_ms));
    for (top, which, at) in [
        ("/last", Removals::Last, ""),
        ("/versioned/last", Removals::Last, ""),
        ("/since", Removals::Since(since_ms), since.as_str()),
    ] {
        // A file that shrinks comes back before one that grows, so the interruption falls between them.
        let (shrinks, grows) = (format!("{top}/shrinks"), format!("{top}/grows"));
        let contents = || [&shrinks, &grows].map(|path| gabion(&cluster, &format!("cat {path}")));
        cluster.runtime().block_on(Box::pin(async {
            let client = connect(&access).await;
            client.create_dir_all(&fs_path(top)).await.unwrap();
            for (path, length) in [(&shrinks, 1), (&grows, 5)] {
                client
                    .put_if(&fs_path(path), vec![b'1'; length], Precondition::Absent)
                    .await
                    .unwrap();
            }
            for content in [b"222", b"333"] {
                for path in [&shrinks, &grows] {
                    client
                        .put_if(&fs_path(path), content.to_vec(), Precondition::Exists)
                        .await
                        .unwrap();
                }
            }
            let (path, options) = (fs_path(top), Options::default().force(true));
            interrupt(&client, &Source::Removals { path, which }, &options, 1).await;
        }));
        assert_eq!(contents(), ["1", "333"], "{top}");
        gabion(&cluster, &format!("trash restore -r --force {top}{at}"));
        assert_eq!(contents(), ["1", "11111"], "{top}");
        gabion(&cluster, &format!("trash restore -r --force {top}"));
        assert_eq!(contents(), ["1", "333"], "{top}");
    }
    cluster.assert_clean();
}

#[test]
fn a_user_cannot_change_the_mode_of_a_foreign_file() {
    let cluster = Cluster::plan().masters(1).start();
    for (path, mode) in [("/d/open", "644"), ("/d/closed", "604")] {
        put(&cluster, path, "old");
        gabion(&cluster, &format!("chown ann {path}"));
        gabion(&cluster, &format!("chmod {mode} {path}"));
    }
    gabion(&cluster, "chmod 755 /d");
    gabion(&cluster, "snapshot create /d@s");
    let mut access = cluster.access();
    access.key_file = cluster.path().join("operator.key");
    for (path, content) in [("/d/open", "old"), ("/d/closed", "newer")] {
        put(&cluster, path, "newer");
        gabion(&cluster, &format!("chown ann {path}"));
        gabion(&cluster, &format!("chmod 666 {path}"));
        let mode = cluster.runtime().block_on(Box::pin(async {
            let (client, control) = (connect(&access).await, Control::new());
            let (names, groups) = (vec!["bob".to_owned()], Vec::new());
            let options = Options::default().account(Some(Account { names, groups }));
            let source = Source::Snapshot {
                path: fs_path(path),
                name: "s".to_owned(),
            };
            match restore::plan(&client, &source, &options, &control).await {
                Ok(plan) => assert!(plan.apply(&control).await.unwrap().outcome.is_complete()),
                Err(error) => assert_eq!(error.code(), ErrorCode::WrongRole),
            }
            client.stat(&fs_path(path)).await.unwrap().mode
        }));
        assert_eq!(mode, 0o666, "{path}");
        assert_eq!(gabion(&cluster, &format!("cat {path}")), content);
    }
    cluster.assert_clean();
}

#[test]
fn the_printed_undo_of_a_restore_leaves_earlier_work_alone() {
    let cluster = Cluster::plan().masters(1).start();
    let restore = |line: &str| cluster.operator().args(line.split(' ')).run().ok().stderr;
    put(&cluster, "/d/f", "old");
    put(&cluster, "/d/removed", "old");
    gabion(&cluster, "snapshot create /d@s");
    gabion(&cluster, "rm /d/removed");
    for (path, content) in [("/d/f", "new"), ("/d/thesis", "draft"), ("/d/thesis", "final")] {
        put(&cluster, path, content);
    }
    assert!(!restore("trash restore /d/removed").contains("run: "));
    for line in ["snapshot restore /d@s", "snapshot restore /d/f@s"] {
        let said = restore(line);
        assert_eq!(gabion(&cluster, "cat /d/f"), "old");
        gabion(&cluster, said.split_once("run: gabion ").unwrap().1.trim());
        assert_eq!(gabion(&cluster, "cat /d/f /d/thesis"), "newfinal");
    }
}

#[test]
fn a_file_returns_to_a_time_although_its_directory_was_removed_later() {
    let cluster = Cluster::plan().masters(1).start();
    gabion(&cluster, "mkdir /versioned");
    gabion(&cluster, "versions enable /versioned");
    for top in ["/gone", "/merged", "/versioned"] {
        for name in ["replaced", "kept", "below/f"] {
            put(&cluster, &format!("{top}/d/{name}"), "old");
        }
        let time = jiff::Timestamp::now();
        gabion(&cluster, &format!("rm -r {top}/d/below"));
        for name in ["replaced", "below/f"] {
            put(&cluster, &format!("{top}/d/{name}"), "new");
        }
        gabion(&cluster, &format!("rm -r {top}/d"));
        if top != "/gone" {
            put(&cluster, &format!("{top}/d/later"), "new");
        }
        gabion(&cluster, &format!("trash restore -r --force --at {time} {top}"));
        let found = gabion(&cluster, &format!("cat {top}/d/replaced {top}/d/kept {top}/d/below/f"));
        assert_eq!(found, "oldoldold", "{top}");
    }
}
