//! How a download is put into place: where links lead, into pipes and devices, and what is there after a kill or a power cut.
//!
//! What must never happen: a link or a device that is replaced by a file, a name that leads to a part of a file or to nothing
//! where there was one, a partial file left beside the target.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::fs::{read, write};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};

use gabion_tests::binaries::binary;
use gabion_tests::cluster::Cluster;
use gabion_tests::command::{Tool, left_in};
use gabion_tests::disk::SmallDisk;
use gabion_tests::skip::skip;
use gabion_tests::{DEADLINE, MIB, content, scaled, until};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::Signal;

use crate::common::kill_unless_ended;

fn download(cluster: &Cluster, options: &[&str], from: &str, to: &Path) -> Tool {
    let tool = cluster.gabion().arg("download").args(options);
    tool.arg(from).arg(to)
}

/// Limits a download of 48 MiB or more so that a test has over 20 seconds to interrupt it.
const SLOWLY: &str = "--bwlimit=2M";

/// Stores `length` random bytes, and returns them.
fn store(cluster: &Cluster, seed: u64, length: u64, to: &str) -> Vec<u8> {
    let bytes = content::bytes(seed, length);
    let upload = cluster.gabion().args(["upload", "--chunk-size", "1MiB", "-", to]);
    cluster.assert_stored(upload.run_with(&bytes));
    bytes
}

fn directory(cluster: &Cluster, name: &str) -> PathBuf {
    let directory = cluster.scratch(name);
    std::fs::create_dir(&directory).unwrap();
    directory
}

#[test]
fn bytes_arrive_where_a_link_leads() {
    let cluster = Cluster::plan().masters(1).start();
    cluster.assert_stored(cluster.gabion().args(["upload", "-", "/f"]).run_with(b"new"));
    cluster.gabion().args(["chmod", "640", "/f"]).run().ok();
    let dir = directory(&cluster, "here");
    let at = |name: &str| dir.join(name);
    std::fs::create_dir(at("d")).unwrap();
    write(at("d/there"), "old").unwrap();
    for (link, to) in [
        ("one", "d/there"),
        ("chain", "one"),
        ("dangling", "d/absent"),
        ("circle", "round"),
        ("round", "circle"),
    ] {
        symlink(to, at(link)).unwrap();
    }
    for (link, file) in [("one", "d/there"), ("chain", "d/there"), ("dangling", "d/absent")] {
        for options in [&["-f"][..], &["-f", "--resume"], &["-f", "--preserve"]] {
            let before = read(at(file)).ok();
            download(&cluster, &[], "/f", &at(link)).run().fails(4, &["exists"]);
            assert_eq!(read(at(file)).ok(), before, "nothing is replaced unasked");
            download(&cluster, options, "/f", &at(link)).run().ok();
            assert_eq!(read(at(file)).unwrap(), b"new", "{link} {options:?}");
            assert!(at(link).is_symlink(), "{link} {options:?}");
            write(at(file), "old").unwrap();
        }
        let told = at(file).metadata().unwrap();
        assert_eq!(told.mode() & 0o777, 0o640, "what is preserved is told of the file");
    }
    let circle = download(&cluster, &["-f"], "/f", &at("circle")).run();
    circle.fails(1, &["circle", "symbolic links"]);
    let names: Vec<_> = left_in(&at("d")).into_iter().map(|(path, _)| path).collect();
    assert_eq!(names, [Path::new("absent"), Path::new("there")]);

    // Below a directory the user did not choose the name: whoever could write there laid the link.
    symlink("../one", at("d/f")).unwrap();
    download(&cluster, &["-f"], "/f", &at("d")).run().ok();
    assert!(!at("d/f").is_symlink() && read(at("d/f")).unwrap() == b"new");
    assert_eq!(read(at("one")).unwrap(), b"old");
}

#[test]
fn pipes_and_devices_take_the_bytes_as_they_come() {
    let cluster = Cluster::plan().masters(1).start();
    let bytes = store(&cluster, 1, 3 * MIB + 5, "/f");
    let dir = directory(&cluster, "here");
    let (pipe, link) = (dir.join("pipe"), dir.join("link"));
    mknodat(CWD, &pipe, FileType::Fifo, Mode::from_raw_mode(0o600), 0).unwrap();
    symlink("pipe", &link).unwrap();
    // Nothing is replaced, so that nobody needs to be asked.
    for (options, target) in [
        (&["-q"][..], &pipe),
        (&["-f"], &pipe),
        (&["-f"], &link),
        (&["-p"], &link),
    ] {
        let running = download(&cluster, options, "/f", target).start();
        // Unlike a read of our own, it is ended should the download never open the pipe.
        let came = Tool::new(Path::new("/bin/cat")).arg(&pipe).run().ok().stdout;
        running.wait().ok();
        assert!(came == bytes, "{options:?} {}", target.display());
        assert!(pipe.metadata().unwrap().file_type().is_fifo() && link.is_symlink());
    }
    for target in ["/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"] {
        let outcome = download(&cluster, &["-f"], "/f", Path::new(target)).run().ok();
        assert!(outcome.stdout == bytes, "{target}");
    }
    let null = Path::new("/dev/null");
    let before = null.metadata().unwrap();
    download(&cluster, &["-f", "--preserve", "--sync"], "/f", null)
        .run()
        .ok();
    let after = null.metadata().unwrap();
    assert!(after.file_type().is_char_device());
    assert_eq!((after.mode(), after.mtime()), (before.mode(), before.mtime()));
    let resumed = download(&cluster, &["--resume"], "/f", null).run();
    resumed.fails(2, &["cannot be read back", "--resume"]);
    assert_eq!(left_in(&dir).len(), 2);
}

/// What others write to the same place before and after stays: the file is neither cut nor written over.
#[test]
fn standard_output_is_shared_with_other_programs() {
    let cluster = Cluster::plan().masters(1).start();
    cluster.assert_stored(cluster.gabion().args(["upload", "-", "/f"]).run_with(b"middle "));
    let out = cluster.scratch("out");
    write(&out, "before ").unwrap();
    let script = "exec >> \"$2\" 3>&1; \"$1\" get -q /f /dev/stdout; \"$1\" get -q /f /dev/fd/3; printf after";
    let shell = cluster.access().tool(Path::new("/bin/sh")).args(["-c", script, "sh"]);
    shell.arg(binary("gabion")).arg(&out).run().ok();
    assert_eq!(std::fs::read_to_string(&out).unwrap(), "before middle middle after");
}

/// A plain download is killed in the middle: nothing is under the name, and nothing beside it.
#[test]
fn a_killed_download_leaves_nothing() {
    let cluster = Cluster::plan().masters(1).start();
    store(&cluster, 2, 64 * MIB, "/big");
    let dir = directory(&cluster, "here");
    for round in 1..=scaled(2, 20) {
        let mut running = download(&cluster, &[SLOWLY], "/big", &dir.join("big")).start();
        until("some bytes have come", DEADLINE, || {
            (running.written_in(&dir) >= round * MIB).then_some(())
        });
        running.signal(Signal::KILL);
        assert_eq!(running.wait().code(), 128 + 9);
        assert_eq!(left_in(&dir), []);
    }
}

/// Downloads onto an existing file are killed at any moment: it is the old one or the new one, and no partial file is left.
#[test]
fn a_kill_while_replacing_leaves_the_old_or_the_new_file() {
    let cluster = Cluster::plan().masters(1).start();
    let new = store(&cluster, 3, 48 * MIB + 1, "/big");
    let old = content::bytes(4, 5 * MIB);
    let dir = directory(&cluster, "here");
    let target = dir.join("big");
    write(&target, &old).unwrap();
    let mut slow = download(&cluster, &["-f", SLOWLY], "/big", &target).start();
    until("some bytes have come", DEADLINE, || {
        (slow.written_in(&dir) > 0).then_some(())
    });
    slow.signal(Signal::KILL);
    assert_eq!(slow.wait().code(), 128 + 9);
    assert!(read(&target).unwrap() == old && left_in(&dir).len() == 1);

    // These kills are spread over the duration of a download, to hit its last steps too. Any of them may come too late.
    let replace = || download(&cluster, &["-f"], "/big", &target);
    let whole = replace().run().ok().took;
    let rounds = scaled(5_u32, 100);
    for round in 1..=rounds {
        write(&target, &old).unwrap();
        let running = replace().start();
        std::thread::sleep(whole.mul_f64(f64::from(round) / f64::from(rounds)));
        let ended = kill_unless_ended(running);
        let was_killed = ended.code() == 128 + 9;
        assert!(was_killed || ended.code() == 0, "{ended}");
        let found = read(&target).unwrap();
        assert!(found == new || was_killed && found == old, "{} bytes", found.len());
        // Linux cannot link a file over another one, so the complete file has a hidden name just before the rename.
        for (name, _) in left_in(&dir) {
            let path = dir.join(name);
            if path != target {
                assert!(found == old && read(&path).unwrap() == new, "{}", path.display());
                std::fs::remove_file(path).unwrap();
            }
        }
    }
}

/// The power fails after a download onto an existing file, with and without its name on the disk: never is it empty or half.
#[test]
fn a_power_cut_after_replacing_leaves_the_old_or_the_new_file() {
    const NAME: &str = "a_power_cut_after_replacing_leaves_the_old_or_the_new_file";
    let disk = match SmallDisk::cannot_cut_power().map_or_else(|| SmallDisk::new(256 * MIB), Err) {
        Ok(disk) => disk,
        Err(why) => return skip(NAME, &why),
    };
    let cluster = Cluster::plan().masters(1).start();
    let new = store(&cluster, 5, 70 * MIB + 1, "/big");
    let old = content::bytes(6, 3 * MIB);
    let target = disk.path().join("big");
    let sync = || std::fs::File::open(disk.path()).unwrap().sync_all().unwrap();
    for round in 0..scaled(4, 30) {
        let options = [&["-f"][..], &["-f", "--resume"]][round / 2 % 2];
        write(&target, &old).unwrap();
        std::fs::File::open(&target).unwrap().sync_all().unwrap();
        sync();
        download(&cluster, options, "/big", &target).run().ok();
        let is_on_disk = round % 2 == 0;
        if is_on_disk {
            sync();
        }
        disk.cut_power();
        disk.remount();
        let found = read(&target).unwrap();
        assert!(
            found == new || !is_on_disk && found == old,
            "{} bytes in round {round}",
            found.len()
        );
    }
}
