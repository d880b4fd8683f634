//! Files that the masters have lost come back from their chunks, once, and with notes that tell the truth.

use std::collections::{BTreeMap, BTreeSet};

use gabion_client::{ChangeOptions, CreateOptions, RangeWrite};
use gabion_protocol::limits::BLOCK_BYTES;
use gabion_protocol::messages::master::{Query, Response};
use gabion_tests::cluster::fs_path;
use gabion_tests::command::Tool;
use gabion_tests::files::assert_right;
use gabion_tests::ledger::{Answer, Deed, Found};
use gabion_tests::load::{Load, connect, survey};
use gabion_tests::mount::{self, Mount};
use gabion_tests::s3::Gateway;
use gabion_tests::skip::skip;
use gabion_tests::{Cluster, DEADLINE, Detect, MIB, clock, content, damage, released, until};
use rustix::process::Signal;
use serde_json::Value;

use super::procedure::Procedure;
use super::{back_up, backups, copy, kill_masters, upload};
use crate::common::SHORT_LEASES;

/// The record of each salvaged file, by its path.
type Listed = BTreeMap<String, Value>;

fn operate(cluster: &Cluster, line: &str) -> Vec<u8> {
    cluster.operator().args(line.split(' ')).run().ok().stdout
}

fn read(cluster: &Cluster, path: &str) -> Vec<u8> {
    cluster.gabion().args(["cat", path]).run().ok().stdout
}

fn salvage(cluster: &Cluster) -> Tool {
    cluster.operator().args(["admin", "salvage", "--to", "/salvaged"])
}

fn listed(salvage: Tool) -> Listed {
    let lines = salvage.args(["-o", "jsonl"]).run().ok().text();
    let records = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    records
        .map(|record| (record["path"].as_str().unwrap().to_owned(), record))
        .collect()
}

/// Loses the masters, and restores m1 from the backup, or without one.
fn restore(cluster: &mut Cluster, has_backup: bool) {
    kill_masters(cluster);
    let restore = cluster
        .server_program("gabion-master")
        .args(["restore", "--keep-access", "--apply", "--config"]);
    let restore = restore.arg(&cluster.node("m1").config);
    match has_backup {
        true => restore.arg("--from").arg(backups(cluster)).run().ok(),
        false => restore.arg("--empty").run().ok(),
    };
    cluster.start("m1");
    cluster.wait_ready();
}

/// Asserts that the file which had `path` has come back with these bytes and notes.
#[track_caller]
fn assert_salvaged(cluster: &Cluster, listed: &Listed, path: &str, bytes: &[u8], notes: &[&str]) {
    let path = format!("/salvaged/by-path{path}");
    let record = listed.get(&path).unwrap_or_else(|| panic!("no {path} in {listed:#?}"));
    assert_eq!(record["notes"], serde_json::json!(notes), "{path}");
    assert!(read(cluster, &path) == bytes, "{path} has other bytes");
}

/// Returns the length and CRC of each salvaged file.
fn contents(cluster: &Cluster) -> Vec<Found> {
    let found = survey(cluster, "/salvaged").into_values();
    found.filter(|found| *found != Found::Directory).collect()
}

#[test]
fn every_kind_of_write_since_the_backup_comes_back() {
    let mut cluster = Cluster::plan().masters(1).master_tables(SHORT_LEASES).start();
    let known = [upload(&cluster, "/edited", 3000), upload(&cluster, "/untouched", 10)];
    let large = content::bytes(1, 3 * MIB + 5);
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    let begin = async |path: &str| {
        let options = CreateOptions::default().chunk_bytes(MIB);
        let created = client
            .create(&fs_path(path), options.length_hint(large.len() as u64))
            .await;
        let mut writer = created.unwrap();
        writer.write(&large[..3 * MIB as usize]).await.unwrap();
        writer
    };
    // The backup has this upload's first chunks, and takes the others for garbage.
    let mut late = cluster.runtime().block_on(begin("/late"));
    back_up(&cluster).run().ok();
    assert!(listed(salvage(&cluster)).is_empty(), "nothing is lost yet");

    cluster.runtime().block_on(async {
        late.write(&large[3 * MIB as usize..]).await.unwrap();
        late.finish().await.unwrap();
        for text in ["first", "second"] {
            let options = CreateOptions::default().replace(true).length_hint(text.len() as u64);
            gabion_tests::load::put(&client, "/replaced", text.as_bytes(), options)
                .await
                .unwrap();
        }
        let edited = client.open_file(&fs_path("/edited")).await.unwrap();
        edited.append(large[..2 * MIB as usize + 1].to_vec()).await.unwrap();
        edited.append("tail").await.unwrap();
        edited.write_at(2998, "across").await.unwrap();
    });
    let before = cluster.chunk_files();
    let unfinished = cluster.runtime().block_on(begin("/unfinished"));
    until("the unfinished upload has chunks", DEADLINE, || {
        (cluster.chunk_files() > before).then_some(())
    });
    let (_, streamed) = upload(&cluster, "/d/streamed", MIB + 1);
    restore(&mut cluster, true);
    drop(unfinished);

    let planned = until("the lease of the open upload has ended", DEADLINE, || {
        let run = salvage(&cluster).run();
        run.unlike(4, &["still consider the upload to be in progress"])
            .map(|_| listed(salvage(&cluster)))
    });
    assert!(cluster.stat("/salvaged").is_none(), "that was only the plan");
    assert_eq!(
        listed(salvage(&cluster).args(["--memory", "1"])),
        planned,
        "a scan for each file finds the same"
    );
    Procedure::read("recover/salvage.md", "Salvage files", "m1").run(&mut cluster);
    assert!(listed(salvage(&cluster)).is_empty());
    assert_eq!(contents(&cluster).len(), planned.len());

    let mut edited = [&known[0].1, &large[..2 * MIB as usize + 1], b"tail"].concat();
    edited[2998..3004].copy_from_slice(b"across");
    let notes = ["edited", "appended", "from-backup", "end-unknown"];
    assert_salvaged(&cluster, &planned, "/edited", &edited, &notes);
    assert_salvaged(&cluster, &planned, "/late", &large, &[]);
    assert_salvaged(&cluster, &planned, "/d/streamed", &streamed, &["end-unknown"]);
    assert_salvaged(&cluster, &planned, "/replaced", b"second", &[]);
    let older = planned
        .keys()
        .find_map(|path| path.strip_prefix("/salvaged/by-path/replaced~"));
    assert_salvaged(
        &cluster,
        &planned,
        &format!("/replaced~{}", older.unwrap()),
        b"first",
        &["superseded"],
    );
    let notes = operate(&cluster, "xattr get /salvaged/by-path/unfinished user.salvage");
    assert!(String::from_utf8(notes).unwrap().contains("incomplete"));
    assert_right(&cluster, &known);
    cluster.assert_clean();
}

#[test]
fn a_wrong_clock_does_not_pass_an_old_file_off_as_the_newest() {
    if let Some(why) = clock::missing() {
        skip("a_wrong_clock_does_not_pass_an_old_file_off_as_the_newest", &why);
        return;
    }
    let mut cluster = Cluster::plan().masters(1).start();
    for (text, offset) in [("old", "+0d"), ("new", "-40d")] {
        let mut writer = cluster.gabion().args(["upload", "--force", "-", "/f"]);
        for (name, value) in clock::wrong_by(offset) {
            writer = writer.env(name, value);
        }
        writer.run_with(text.as_bytes()).ok();
    }
    restore(&mut cluster, false);

    let found = listed(salvage(&cluster).arg("--apply"));
    assert_salvaged(&cluster, &found, "/f", b"new", &[]);
    let inode = found.keys().find_map(|path| path.strip_prefix("/salvaged/by-path/f~"));
    let other = format!("/f~{}", inode.unwrap());
    assert_salvaged(&cluster, &found, &other, b"old", &["superseded"]);
}

#[test]
fn what_a_mount_and_an_s3_gateway_have_written_comes_back_under_its_name() {
    let mut cluster = Cluster::plan().masters(1).start();
    let bytes = content::bytes(1, 3 * MIB);
    let s3 = Gateway::start(&cluster, &[]);
    s3.create_bucket("data");
    s3.request("PUT", "/data/d/small").body("small").ok();
    s3.request("PUT", "/data/large").body(&bytes).ok();
    let id = s3.request("POST", "/data/multi?uploads").ok().one("UploadId");
    for (number, body) in [(10, "two"), (9, "one")] {
        let target = format!("/data/multi?uploadId={id}&partNumber={number}");
        s3.request("PUT", &target).body(body).ok();
    }
    drop(s3);
    let has_mount = mount::is_possible(&[]);
    if has_mount {
        let script = "mkdir -p a/b; seq 100000 >a/b/numbers; echo one >log; echo two >>log
            printf XY | dd of=a/b/numbers bs=1 seek=4 conv=notrunc status=none";
        Mount::start(&cluster, &[]).run(script);
    }
    restore(&mut cluster, false);

    let found = listed(salvage(&cluster).arg("--apply"));
    assert_salvaged(&cluster, &found, "/s3/data/d/small", b"small", &[]);
    assert_salvaged(&cluster, &found, "/s3/data/large", &bytes, &[]);
    let parts = format!("/salvaged/by-path/s3/data/multi.parts-{id}");
    assert_eq!(cluster.names(&parts), ["00009", "00010"]);
    operate(&cluster, &format!("concat {parts}/00009 {parts}/00010 /multi"));
    assert_eq!(read(&cluster, "/multi"), b"onetwo");
    if has_mount {
        let mut numbers: String = (1..=100_000).map(|number| format!("{number}\n")).collect();
        numbers.replace_range(4..6, "XY");
        assert_salvaged(
            &cluster,
            &found,
            "/a/b/numbers",
            numbers.as_bytes(),
            &["edited", "end-unknown"],
        );
        assert_eq!(read(&cluster, "/salvaged/by-path/log"), b"one\ntwo\n");
    }
}

#[test]
fn hints_survive_repair_and_compaction_and_a_silent_chunkserver_is_reported() {
    let mut cluster = Cluster::plan().masters(1).start();
    let single = |cluster: &Cluster, path: &str| {
        let upload = cluster.gabion().args(["upload", "--replicas", "1", "-", path]);
        cluster.placing_on(&["c1"], || upload.run_with(path.as_bytes()).ok());
    };
    single(&cluster, "/repaired");
    single(&cluster, "/only-on-c1");
    operate(&cluster, "setrep 3 /repaired");
    cluster.await_exact(&cluster.chunks_of([&"/repaired".to_owned()]), 3);
    upload(&cluster, "/log", 0);
    cluster.runtime().block_on(async {
        let client = connect(&cluster.access()).await;
        let log = client.open_file(&fs_path("/log")).await.unwrap();
        for record in 0..10u8 {
            log.append(vec![record; 100]).await.unwrap();
        }
    });
    // Only the hint of the compacted chunk has this name.
    operate(&cluster, "mv /log /rotated");
    until("the log is compacted", DEADLINE, || {
        matches!(cluster.query(&Query::Merges), Ok(Response::Merges(merges)) if merges.done > 0).then_some(())
    });
    let compacted = read(&cluster, "/rotated");
    restore(&mut cluster, false);
    cluster.kill("c1");

    // The command waits this long for c1, but the same limit applies to each request that must succeed.
    let hurried = || salvage(&cluster).args(["--wait", "10s", "--apply"]);
    hurried().run().fails(5, &["c1", "--force"]);
    assert!(cluster.stat("/salvaged").is_none());
    let forced = hurried().arg("--force").run().ok();
    assert!(forced.stderr.contains("chunks that are stored only on c1"), "{forced}");
    assert_eq!(cluster.names("/salvaged/by-path"), ["repaired", "rotated"]);
    assert_eq!(read(&cluster, "/salvaged/by-path/repaired"), b"/repaired");
    assert!(read(&cluster, "/salvaged/by-path/rotated").starts_with(&compacted));

    cluster.start("c1");
    cluster.wait_ready();
    let later = listed(salvage(&cluster).arg("--apply"));
    assert_eq!(Vec::from_iter(later.keys()), ["/salvaged/by-path/only-on-c1"]);
    cluster.await_whole(DEADLINE);
    cluster.assert_undamaged();
}

#[test]
fn no_acknowledged_write_is_lost_or_doubled_when_the_command_and_the_leader_are_killed() {
    let mut cluster = Cluster::plan().masters(1).start();
    let load = Load::start(&cluster, 3);
    load.await_progress(120, DEADLINE);
    let ledger = load.stop().ledger;
    // Files that are still there, under whichever name.
    let mut expected = survey(&cluster, "/load");
    assert!(ledger.judge(&expected).is_empty());
    expected.retain(|_, found| matches!(found, Found::File { len: 1.., .. }));
    restore(&mut cluster, false);
    let planned = listed(salvage(&cluster));

    // With so little memory, each file takes a scan of its own.
    let slow = |cluster: &Cluster| salvage(cluster).args(["--apply", "--memory", "1"]).start();
    let await_more = |cluster: &Cluster| {
        let before = cluster.status().files;
        until("another file is salvaged", DEADLINE, || {
            (cluster.status().files > before || before == planned.len() as u64).then_some(())
        });
    };
    let mut killed = slow(&cluster);
    await_more(&cluster);
    killed.signal(Signal::KILL);
    killed.wait();
    // A killed run can still have a command on its way. Two runs overtake each other in the same way, and far more often.
    let surviving = [slow(&cluster), slow(&cluster)];
    await_more(&cluster);
    cluster.kill("m1");
    cluster.start("m1");
    for run in surviving {
        run.wait().ok();
    }
    assert!(listed(salvage(&cluster).arg("--apply")).is_empty());

    let found = contents(&cluster);
    assert_eq!(found.len(), planned.len());
    assert!(expected.values().all(|file| found.contains(file)));
    let written = ledger.records().into_iter().filter_map(|record| match record.deed {
        Deed::Put(found) if record.answer == Answer::Ok => Some(found),
        _ => None,
    });
    assert!(
        BTreeSet::from_iter(found).is_subset(&written.collect()),
        "a file was invented"
    );
    cluster.wait_ready();
    cluster.assert_clean();
}

#[test]
fn a_file_of_many_extents_appears_only_when_it_is_whole() {
    let mut cluster = Cluster::plan().masters(1).start();
    upload(&cluster, "/scattered", 0);
    let mut expected = vec![0; 1399];
    cluster.runtime().block_on(async {
        let client = connect(&cluster.access()).await;
        let file = client.open_file(&fs_path("/scattered")).await.unwrap();
        let range = |offset: usize| {
            expected[offset] = offset as u8 | 1;
            let (offset, bytes) = (offset as u64, vec![expected[offset]].into());
            RangeWrite::Data { offset, bytes }
        };
        let ranges = (0..1400).step_by(2).map(range).collect();
        file.write_ranges(ranges, None, ChangeOptions::default()).await.unwrap();
    });
    restore(&mut cluster, false);
    // The quota admits the first step, and refuses the second.
    operate(&cluster, "mkdir /salvaged");
    operate(&cluster, "quota set /salvaged --bytes 1200");
    salvage(&cluster).arg("--apply").run().fails(9, &["/salvaged"]);
    assert_eq!(cluster.names("/salvaged"), [".unfinished"]);
    assert_eq!(cluster.names("/salvaged/.unfinished").len(), 1);

    operate(&cluster, "quota set /salvaged --bytes 1MiB");
    let found = listed(salvage(&cluster).arg("--apply"));
    assert_salvaged(&cluster, &found, "/scattered", &expected, &["gaps", "end-unknown"]);
    assert_eq!(
        found["/salvaged/by-path/scattered"]["gaps"].as_array().unwrap().len(),
        699
    );
    assert!(cluster.names("/salvaged/.unfinished").is_empty());
    assert!(listed(salvage(&cluster).arg("--apply")).is_empty());
    cluster.assert_clean();
}

#[test]
fn a_chunk_comes_back_from_the_intact_blocks_of_its_quarantined_replicas() {
    let mut cluster = Cluster::plan().masters(1).start();
    let (path, bytes) = upload(&cluster, "/damaged", MIB - 1);
    // No replica is repaired in place on a draining server, and there is no server for a new one.
    for server in ["c1", "c2", "c3"] {
        operate(&cluster, &format!("admin server drain {server} --force --apply"));
    }
    for (block, server) in (0..).zip(["c1", "c2", "c3"]) {
        damage::flip_logged_bit(&cluster.node(server).dir, &bytes, block * BLOCK_BYTES as u64);
    }
    assert_eq!(cluster.verify().arg("replicas").run().code(), 7);
    until("all replicas are quarantined", DEADLINE, || {
        (cluster.await_finding("REPLICAS_DAMAGED", 7)["count"] == 3).then_some(())
    });
    restore(&mut cluster, false);

    let found = listed(salvage(&cluster).arg("--apply"));
    assert_salvaged(&cluster, &found, &path, &bytes, &["quarantined", "end-unknown"]);
}

#[test]
fn the_intact_blocks_of_a_lone_quarantined_replica_come_back() {
    let mut cluster = Cluster::plan().masters(1).start();
    let bytes = content::bytes(1, MIB);
    let upload = cluster.gabion().args(["upload", "--replicas", "1", "-", "/lone"]);
    upload.run_with(&bytes).ok();
    let chunk = cluster.locate("/lone").extents[0].chunk;
    let file = ["c1", "c2", "c3"]
        .iter()
        .find_map(|name| cluster.chunk_file(name, chunk));
    damage::flip_bit(&file.unwrap(), BLOCK_BYTES as u64);
    assert_eq!(cluster.verify().arg("replicas").run().code(), 7);
    restore(&mut cluster, false);

    let (found, path) = (listed(salvage(&cluster).arg("--apply")), "/salvaged/by-path/lone");
    assert_eq!(found[path]["notes"], serde_json::json!(["quarantined", "end-unknown"]));
    assert_eq!(cluster.gabion().args(["cat", path]).run().code(), 7);
    assert!(operate(&cluster, &format!("head -c 64KiB {path}")) == bytes[..BLOCK_BYTES]);
    assert!(operate(&cluster, &format!("tail -c 896KiB {path}")) == bytes[2 * BLOCK_BYTES..]);
    assert!(listed(salvage(&cluster)).is_empty());
}

#[test]
fn a_recovery_does_without_the_chunkservers_that_the_operator_names_and_no_others() {
    let plan = Cluster::plan().masters(1).chunkservers(4);
    let mut cluster = plan.short_timeouts(Detect::Chunkservers).start();
    back_up(&cluster).run().ok();
    operate(&cluster, "admin server drain c4 --apply --wait");
    cluster.kill("c4");
    operate(&cluster, "admin server remove c4 --apply");
    let (path, bytes) = upload(&cluster, "/later", 1000);
    restore(&mut cluster, true);
    let run = |line: &str| cluster.operator().args(line.split(' ')).run();
    run("admin restore status --until-compared").fails(5, &["c4"]);
    run("admin salvage --to /salvaged --apply --without c3 --wait 5s").fails(5, &["c4", "--without"]);
    run("admin restore finish --apply --without c3").fails(4, &["c4", "--without"]);

    let found = listed(salvage(&cluster).args(["--apply", "--without", "c4"]));
    assert_salvaged(&cluster, &found, &path, &bytes, &[]);
    run("admin restore status --until-compared --without c4").ok();
    run("admin restore finish --apply --without c4").ok();
    run("admin server remove c4 --apply").ok();
}

#[test]
fn a_file_that_ends_in_a_hole_keeps_its_length() {
    let mut cluster = Cluster::plan().masters(1).start();
    let (image, mut bytes) = (cluster.scratch("image"), content::bytes(1, 2 * MIB));
    std::fs::write(&image, &bytes).unwrap();
    let file = std::fs::File::options().write(true).open(&image).unwrap();
    file.set_len(20 * MIB).unwrap();
    bytes.resize(20 * MIB as usize, 0);
    cluster.gabion().arg("upload").arg(&image).arg("/image").run().ok();
    restore(&mut cluster, false);
    listed(salvage(&cluster).arg("--apply"));
    assert!(read(&cluster, "/salvaged/by-path/image") == bytes);
    assert!(listed(salvage(&cluster)).is_empty());
}

#[test]
fn the_data_of_fba1805_is_salvaged_by_inode_number() {
    let data = released::FBA1805.data();
    let kept: Value = serde_json::from_str(&std::fs::read_to_string(data.join("contents.json")).unwrap()).unwrap();
    let _host = released::hold_host();
    let dir = released::unpack(&data.join("data.tar.gz"));
    let mut cluster = Cluster::plan().plain().host(released::HOST).left_in(dir).prepare();
    cluster.start_all();
    cluster.wait_ready();
    restore(&mut cluster, false);

    listed(salvage(&cluster).arg("--apply"));
    assert_eq!(cluster.names("/salvaged"), ["by-inode"]);
    let found = contents(&cluster);
    for path in [
        "/docs/one",
        "/docs/letters/moved",
        "/docs/letters/new",
        "/media/song",
        "/media/single",
        "/media/two",
        "/copies/film",
        "/kept/tree/a/large",
        "/mounted/copied",
    ] {
        let read = &kept["tree"][path]["read"];
        let original = Found::File {
            len: read["bytes"].as_u64().unwrap(),
            crc: u32::from_str_radix(read["crc32"].as_str().unwrap(), 16).unwrap(),
        };
        assert!(found.contains(&original), "{path} has not come back");
    }
    assert!(listed(salvage(&cluster)).is_empty());
    cluster.await_whole(DEADLINE);
    cluster.assert_clean();
}

#[test]
fn masters_that_were_put_back_salvage_without_a_restore_and_bad_arguments_are_refused() {
    let mut cluster = Cluster::plan().masters(1).start();
    let known = [upload(&cluster, "/known", 500)];
    let (dir, old) = (cluster.node("m1").dir.clone(), cluster.scratch("m1"));
    cluster.stop("m1");
    copy(&dir, &old);
    cluster.start("m1");
    cluster.wait_ready();
    let (_, lost) = upload(&cluster, "/lost", 2 * MIB + 5);
    cluster.stop("m1");
    copy(&old, &dir);
    cluster.start("m1");
    cluster.wait_ready();

    let as_client = cluster.gabion().args(["admin", "salvage", "--to", "/salvaged"]);
    as_client.run().fails(6, &["operator"]);
    let into_file = cluster.operator().args(["admin", "salvage", "--to", "/known/"]).run();
    assert!(
        into_file.code() != 0 && into_file.stderr.contains("it is a file"),
        "{into_file}"
    );
    let chunk_files = cluster.chunk_files();
    let found = listed(salvage(&cluster).arg("--apply"));
    assert_salvaged(&cluster, &found, "/lost", &lost, &["end-unknown"]);
    assert_eq!(cluster.chunk_files(), chunk_files, "nothing was copied");
    assert_right(&cluster, &known);
    cluster.await_no_finding("CHUNKS_FORGOTTEN");
    cluster.assert_clean();
}
