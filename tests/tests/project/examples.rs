//! The programs in `client/examples` do what they show.

use std::io::{BufRead as _, BufReader};
use std::sync::mpsc;

use gabion_tests::binaries::unshipped_binary;
use gabion_tests::cluster::fs_path;
use gabion_tests::command::Tool;
use gabion_tests::{Cluster, DEADLINE, MIB, content};

fn example(cluster: &Cluster, name: &str) -> Tool {
    cluster.access().tool(&unshipped_binary(&format!("examples/{name}")))
}

fn read(cluster: &Cluster, path: &str) -> Vec<u8> {
    cluster.gabion().args(["cat", path]).run().ok().stdout
}

#[test]
fn put_get_stores_a_file_and_reads_it() {
    let cluster = Cluster::borrowed();
    let shown = "/new/greeting has 14 bytes\nHello, world!\nworld\n/new/greeting already exists, and is replaced only on request\n";
    // The second run replaces the file.
    for _ in 0..2 {
        assert_eq!(
            example(&cluster, "put_get").arg("/new/greeting").run().ok().text(),
            shown
        );
        assert_eq!(read(&cluster, "/new/greeting"), b"Hello, world!\n");
    }
    example(&cluster, "put_get").run().fails(1, &["usage"]);
}

#[test]
fn parallel_tree_stores_every_file() {
    let cluster = Cluster::borrowed();
    let local = cluster.scratch("tree");
    let mut files: Vec<(String, Vec<u8>)> = (0..40)
        .map(|n| (format!("d{}/e/f{n}", n % 7), content::bytes(n, n * 1000)))
        .collect();
    files.push(("large".to_owned(), content::bytes(99, 3 * MIB + 5)));
    for (name, bytes) in &files {
        let path = local.join(name);
        std::fs::create_dir_all(path.parent().expect("it is below")).expect("a directory can be made");
        std::fs::write(path, bytes).expect("a file can be written");
    }
    let stored = example(&cluster, "parallel_tree").arg(&local).arg("/tree").run().ok();
    let bytes: usize = files.iter().map(|(_, bytes)| bytes.len()).sum();
    assert_eq!(stored.text(), format!("\nuploaded 41 files ({bytes} bytes) to /tree\n"));
    assert!(stored.stderr.contains(&format!("\r{bytes} bytes")), "{stored}");
    for (name, bytes) in &files {
        assert!(read(&cluster, &format!("/tree/{name}")) == *bytes, "{name}");
    }
}

#[test]
fn append_many_loses_no_record() {
    let cluster = Cluster::borrowed();
    for total in [1000, 2000] {
        let appended = example(&cluster, "append_many").arg("/events").run().ok();
        assert_eq!(
            appended.text(),
            format!("appended 1000 records; /events has {total} lines\n")
        );
    }
    let text = String::from_utf8(read(&cluster, "/events")).expect("records are text");
    for task in 0..50 {
        let own: Vec<&str> = text
            .lines()
            .filter(|line| line.starts_with(&format!("task {task},")))
            .collect();
        let expected: Vec<String> = (0..20).map(|record| format!("task {task}, record {record}")).collect();
        assert_eq!(
            own,
            [expected.clone(), expected].concat(),
            "in the order in which the task appended"
        );
    }
}

#[test]
fn follow_log_prints_what_is_appended() {
    let cluster = Cluster::borrowed();
    let append = |text: &[u8]| cluster.gabion().args(["append", "-", "/log"]).run_with(text).ok();
    cluster.assert_stored(cluster.gabion().args(["upload", "-", "/log"]).run_with(b"one\n"));
    let mut following = example(&cluster, "follow_log").arg("/log").start_piped();
    let output = following.stdout.take().expect("stdout is piped");
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        lines.for_each(|line| drop(sender.send(line)));
    });
    let next = || lines.recv_timeout(DEADLINE).expect("a line is printed");
    assert_eq!(next(), "one");
    append(b"two\nthree\n");
    assert_eq!([next(), next()], ["two", "three"]);
    // As when a log is rotated.
    cluster.gabion().args(["mv", "/log", "/log.1"]).run().ok();
    cluster.assert_stored(cluster.gabion().args(["upload", "-", "/log"]).run_with(b"four\n"));
    assert_eq!(next(), "four");
    assert!(following.is_running());
}

#[test]
fn snapshots_tells_what_has_changed() {
    let cluster = Cluster::borrowed();
    let compared = example(&cluster, "snapshots").arg("/reports").run().ok();
    assert_eq!(
        compared.text(),
        "january has changed\nmarch is new\nfebruary was deleted; it contained: 7 sold\n"
    );
    assert_eq!(cluster.names("/reports"), ["january", "march"]);
    assert_eq!(read(&cluster, "/reports/january"), b"13 sold");
    let monday = gabion_client::snapshot_path(&fs_path("/reports"), "monday").expect("it is a name");
    assert_eq!(read(&cluster, &format!("{monday}/january")), b"12 sold");
}
