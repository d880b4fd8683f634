//! Each test lists all the states that a power cut may leave, and requires that each of them occurs.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::thread;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn sync(path: impl AsRef<Path>) {
    File::open(path).unwrap().sync_all().unwrap();
}

/// Creates a durable file, and returns it open at its end.
fn store(path: &Path, content: &str) -> File {
    let mut file = File::create(path).unwrap();
    file.write_all(content.as_bytes()).unwrap();
    sync(path);
    sync(path.parent().unwrap());
    file
}

fn describe(dir: &Path) -> String {
    let entries = names::list(dir)
        .unwrap()
        .into_iter()
        .map(|(name, (path, _))| match path.is_dir() {
            true => format!("{}({})", name.display(), describe(&path)),
            false => format!("{}={}", name.display(), fs::read_to_string(path).unwrap()),
        });
    Vec::from_iter(entries).join(" ")
}

/// Runs `work` on many new disks, and cuts their power. That must have the same effects after a crash of the process.
#[track_caller]
fn assert_outcomes(expected: &[&str], work: impl Fn(&Path)) {
    for crashes_first in [false, true] {
        let outcomes = (0..150).map(|_| {
            let top = tempfile::tempdir().unwrap();
            let [first, second, last] = ["1", "2", "3"].map(|name| top.path().join(name));
            fs::create_dir(&first).unwrap();
            mount(&first, 1 << 20);
            work(&first);
            if crashes_first {
                move_to_copy(&first, &second, false);
                assert_eq!(describe(&second), describe(&first));
            }
            move_to_copy(if crashes_first { &second } else { &first }, &last, true);
            describe(&last)
        });
        assert_eq!(
            BTreeSet::from_iter(outcomes),
            expected.iter().map(ToString::to_string).collect()
        );
    }
}

/// Runs `work` while a sync of `path` is in progress.
fn during_sync(path: &Path, work: impl FnOnce()) {
    set_sync_time(SECOND / 2);
    thread::scope(|scope| {
        scope.spawn(|| sync(path));
        thread::sleep(SECOND / 4);
        work();
    });
    set_sync_time(Duration::ZERO);
}

#[crate::test]
fn a_sync_covers_only_earlier_writes() {
    assert_outcomes(&["f=Abc", "f=ABc", "f=Abcd", "f=ABcd"], |dir| {
        let file = store(&dir.join("f"), "ab");
        file.write_all_at(b"Abc", 0).unwrap();
        during_sync(&dir.join("f"), || {
            file.write_all_at(b"B", 1).unwrap();
            file.write_all_at(b"d", 3).unwrap();
        });
    });
}

#[crate::test]
fn a_short_overwrite_can_tear_at_the_end_of_a_page() {
    let padding = ".".repeat(file::PAGE_BYTES as usize - 1);
    let outcomes = ["ab", "Ab", "aB", "AB"].map(|end| format!("f={padding}{end}"));
    assert_outcomes(&outcomes.each_ref().map(String::as_str), |dir| {
        let file = store(&dir.join("f"), &format!("{padding}ab"));
        file.write_all_at(b"AB", padding.len() as u64).unwrap();
    });
}

#[crate::test]
fn a_sync_covers_only_earlier_names() {
    assert_outcomes(&["early()", "early() late()"], |dir| {
        fs::create_dir(dir.join("early")).unwrap();
        during_sync(dir, || fs::create_dir(dir.join("late")).unwrap());
    });
}

#[crate::test]
fn a_second_sync_does_not_make_up_for_a_failed_one() {
    assert_outcomes(&["f=a\0", "f=Ab"], |dir| {
        let file = store(&dir.join("f"), "a");
        file.write_all_at(b"Ab", 0).unwrap();
        set_faults(
            dir,
            Faults {
                write_error_percent: 100,
                ..Faults::default()
            },
        );
        assert_eq!(file.sync_all().unwrap_err().raw_os_error(), Some(libc::EIO));
        set_faults(dir, Faults::default());
        file.sync_all().unwrap();
    });
}

#[crate::test]
fn a_replacement_needs_both_syncs() {
    let replace = |dir: &Path, syncs_file: bool, syncs_directory: bool| {
        store(&dir.join("f"), "1");
        fs::write(dir.join("new"), "2").unwrap();
        if syncs_file {
            sync(dir.join("new"));
        }
        fs::rename(dir.join("new"), dir.join("f")).unwrap();
        if syncs_directory {
            sync(dir);
        }
    };
    assert_outcomes(&["f=1", "f=1 new=2", "f=2"], |dir| replace(dir, true, false));
    assert_outcomes(&["f=", "f=2"], |dir| replace(dir, false, true));
    assert_outcomes(&["f=2"], |dir| replace(dir, true, true));
}

#[crate::test]
fn links_and_removals_can_be_undone() {
    assert_outcomes(&["d() f=1", "d() f=1 g=1", "d() g=1", "g=1"], |dir| {
        fs::create_dir(dir.join("d")).unwrap();
        store(&dir.join("f"), "1");
        fs::hard_link(dir.join("f"), dir.join("g")).unwrap();
        fs::remove_file(dir.join("f")).unwrap();
        fs::remove_dir_all(dir.join("d")).unwrap();
    });
}

#[crate::test]
fn a_synced_file_is_lost_with_its_new_directory() {
    assert_outcomes(&["", "d(f=1)"], |dir| {
        fs::create_dir(dir.join("d")).unwrap();
        store(&dir.join("d/f"), "1");
    });
}

#[crate::test]
fn a_move_to_another_directory_is_atomic() {
    assert_outcomes(&["a(f=1) b()", "b(a(f=1))"], |dir| {
        fs::create_dir(dir.join("a")).unwrap();
        fs::create_dir(dir.join("b")).unwrap();
        store(&dir.join("a/f"), "1");
        sync(dir);
        fs::rename(dir.join("a"), dir.join("b/a")).unwrap();
    });
}
