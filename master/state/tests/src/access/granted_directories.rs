//! A grant works only while its directory is at the granted path.

use super::*;

fn cluster(mut machine: Machine) -> (Machine, KeyClient) {
    let mut root = KeyClient::new(&machine, "root", 1);
    root.put(&mut machine, "/t/a/f");
    root.put(&mut machine, "/t/ab/f");
    (machine, root)
}

fn reads(machine: &Machine, name: &str, at: &str) -> bool {
    machine.check();
    machine.read_as(name, |rows| rows.rights().unwrap().allows(Right::Read, &path(at)))
}

fn trash(machine: &Machine, name: &str) -> Vec<String> {
    let page = machine.read_as(name, |rows| read::trash(rows, None, 10).unwrap());
    let mut paths = Vec::from_iter(page.entries.iter().map(|entry| entry.path.to_string()));
    paths.sort();
    paths
}

/// Creates the directory `at` as a restore does.
fn make_again(at: &str, former: Ino) -> ClientCommand {
    let mut options = ChangeOptions::default();
    options.attributes.changes.push(AttributeChange::Restores(former));
    let (parents, mode) = (false, 0o755.into());
    edit((Ino::ROOT, path(at)), EditAction::Mkdir { parents, mode }, options)
}

#[test]
fn the_grants_of_keys_people_and_groups_wait_for_their_directory() {
    let (mut machine, mut root) = cluster(Machine::with_access_control());
    for name in ["ann", "web/bob", "web/group:lab"] {
        for at in ["/t/a", "/t/a/.snapshot", "/t/ab"] {
            machine.change_keys(grant(name, at, Right::Read));
        }
    }
    let (person, groups) = (identity("web/eve"), vec!["lab".to_owned()]);
    machine.apply(&Command::SetGroups { person, groups }).0.unwrap();
    for (op, expected) in [
        (rename("/t/a", "/old", false), [false, false, true]),
        (mkdir("/t/a"), [false, false, true]),
        (rename("/old", "/t/a", true), [true; 3]),
        (rename("/t", "/u", false), [false; 3]),
        (create("/t/a/f"), [false; 3]),
        (remove("/t", true), [false; 3]),
        (rename("/u", "/t", false), [true; 3]),
        (remove("/t/a", true), [false, false, true]),
    ] {
        root.run_all(&mut machine, [op.clone()]);
        for name in ["ann", "web/bob", "web/eve"] {
            let found = ["/t/a", "/t/a/.snapshot/s", "/t/ab"].map(|at| reads(&machine, name, at));
            assert_eq!(found, expected, "{name} after {op:?}");
        }
    }
    root.run_all(&mut machine, [mkdir("/t/a")]);
    machine.change_keys(grant("ann", "/t/a", Right::Read));
    assert!(reads(&machine, "ann", "/t/a") && !reads(&machine, "web/bob", "/t/a"));
    machine.change_keys(withdraw("web/bob", "/t/a"));
    machine.check();
}

#[test]
fn a_grant_that_resumes_does_not_show_the_trash_of_the_directory_that_had_its_path() {
    let (mut machine, mut root) = cluster(Machine::with_access_control());
    for (name, at) in [
        ("ann", "/t/a"),
        ("web/group:lab", "/t/a"),
        ("boss", "/t/a"),
        ("boss", "/t"),
    ] {
        machine.change_keys(grant(name, at, Right::Write));
    }
    let (person, groups) = (identity("web/eve"), vec!["lab".to_owned()]);
    machine.apply(&Command::SetGroups { person, groups }).0.unwrap();
    root.run_all(&mut machine, [discard("/t/a/f"), rename("/t/a", "/old", false)]);
    let secret = root.put(&mut machine, "/t/a/secret");
    root.run_all(&mut machine, [create("/t/a/gone"), discard("/t/a/gone")]);
    root.run_all(&mut machine, [discard("/t/a"), rename("/old", "/t/a", false)]);
    root.run_all(&mut machine, [create("/t/a/g"), discard("/t/a/g")]);
    machine.check();

    assert_eq!(trash(&machine, "boss"), ["/t/a", "/t/a/f", "/t/a/g", "/t/a/gone"]);
    let (path, at_ms) = (path("/t/a/secret"), None);
    let inside = TrashRef::Within { path, at_ms };
    let find = |name| machine.read_as(name, |rows| read::trashed(rows, &inside).ok().map(|found| found.id.ino));
    assert_eq!(find("boss"), Some(secret));
    for name in ["ann", "web/eve"] {
        assert_eq!(trash(&machine, name), ["/t/a/f", "/t/a/g"], "{name}");
        assert_eq!(find(name), None, "{name}");
    }
    let mut ann = KeyClient::new(&machine, "ann", 2);
    ann.run(&mut machine, restore("/t/a/gone", None)).unwrap_err();
    ann.run_all(&mut machine, [restore("/t/a/f", None)]);
}

#[test]
fn a_new_grant_does_not_show_the_trash_of_the_directories_that_had_its_path() {
    let (mut machine, mut root) = cluster(Machine::with_access_control());
    machine.change_keys(grant("ann", "/t/a", Right::Write));
    root.run_all(&mut machine, [discard("/t/a/f"), discard("/t/a")]);
    root.run_all(&mut machine, [create("/t/a/between"), discard("/t/a/between")]);
    // The last directory gets the path through its parent, after a removal there.
    root.run_all(&mut machine, [rename("/t", "/old", false), create("/t/a/last")]);
    root.run_all(&mut machine, [create("/u/a/own"), discard("/t/a/last")]);
    root.run_all(&mut machine, [remove("/t", true), rename("/u", "/t", false)]);
    root.run_all(&mut machine, [discard("/t/a/own")]);
    for name in ["ann", "bob"] {
        machine.change_keys(grant(name, "/t/a", Right::Write));
    }
    machine.check();
    assert_eq!(trash(&machine, "ann"), ["/t/a", "/t/a/f", "/t/a/own"]);
    assert_eq!(trash(&machine, "bob"), ["/t/a/own"]);
    let mut bob = KeyClient::new(&machine, "bob", 2);
    bob.run(&mut machine, restore("/t/a/f", None)).unwrap_err();
    bob.run_all(&mut machine, [restore("/t/a/own", None)]);
}

#[test]
fn only_the_restore_of_the_same_directory_resumes_a_grant() {
    let (mut machine, mut root) = cluster(Machine::with_access_control());
    machine.change_keys(grant("ann", "/t/a", Right::Read));
    let [own, other] = ["/t/a", "/t/ab"].map(|at| machine.ino(at));
    for former in [own, other].into_iter().cycle().take(40) {
        root.run_all(&mut machine, [remove("/t/a", true), make_again("/t/a", former)]);
        assert_eq!(reads(&machine, "ann", "/t/a"), former == own);
    }
}

#[test]
fn a_grant_without_a_directory_takes_the_first_one_unless_the_upgrade_has_found_it_so() {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: LEVEL_KNOWN - 1 }).0.unwrap();
    let (mut machine, mut root) = cluster(machine);
    for at in ["/t/a", "/t/gone"] {
        machine.change_keys(grant("ann", at, Right::Read));
    }
    let found = |machine: &Machine| ["/t/a", "/t/gone", "/t/new"].map(|at| reads(machine, "ann", at));
    root.run_all(&mut machine, [remove("/t/a", true), mkdir("/t/a")]);
    assert_eq!(found(&machine), [true, true, false]);
    machine.apply(&Command::SetLevel { level: LEVEL_KNOWN }).0.unwrap();
    machine.change_keys(grant("ann", "/t/new", Right::Read));
    root.run_all(&mut machine, ["/t/gone", "/t/new"].map(mkdir));
    assert_eq!(found(&machine), [true, false, true]);
    for at in ["/t/a", "/t/new"] {
        root.run_all(&mut machine, [remove(at, true), mkdir(at)]);
    }
    assert_eq!(found(&machine), [false; 3]);
}

#[test]
fn a_grant_without_a_directory_does_not_take_one_that_is_restored_in_place() {
    let in_place = |action| {
        let mut options = ChangeOptions::default();
        options.attributes.changes.push(AttributeChange::InPlace);
        edit((Ino::ROOT, path("/t")), action, options)
    };
    let (parents, mode) = (false, 0o755.into());
    let (from_base, from, replace) = (Ino::ROOT, path("/old"), false);
    let rename_back = EditAction::Rename {
        from_base,
        from,
        replace,
    };
    for (removal, comeback, has_entries) in [
        (discard("/t"), restore("/t", None), true),
        (rename("/t", "/old", false), in_place(rename_back), true),
        (discard("/t"), in_place(EditAction::Mkdir { parents, mode }), false),
    ] {
        let (mut machine, mut root) = cluster(Machine::with_access_control());
        root.run_all(&mut machine, [removal]);
        let grants = [("ann", "/t"), ("bob", "/t/a"), ("eve", "/t/new")];
        for (name, at) in grants {
            machine.change_keys(grant(name, at, Right::Read));
        }
        root.run_all(&mut machine, [comeback.clone(), create("/t/a/g"), mkdir("/t/new")]);
        let found = grants.map(|(name, at)| reads(&machine, name, at));
        assert_eq!(found, [false, !has_entries, true], "{comeback:?}");
        machine.change_keys(grant("ann", "/t", Right::Read));
        assert!(reads(&machine, "ann", "/t"));
    }

    let (mut machine, mut root) = cluster(Machine::with_access_control());
    machine.change_keys(grant("ann", "/u/a", Right::Read));
    root.run_all(&mut machine, [discard("/t"), restore("/t", Some("/u"))]);
    assert!(reads(&machine, "ann", "/u/a"));
}

#[test]
fn a_grant_does_not_show_a_file_that_had_its_path() {
    let (mut machine, mut root) = cluster(Machine::with_access_control());
    for (name, at) in [("ann", "/t/a"), ("boss", "/t/a"), ("boss", "/t")] {
        machine.change_keys(grant(name, at, Right::Write));
    }
    root.run_all(&mut machine, [rename("/t/a", "/old", false)]);
    root.put(&mut machine, "/t/a");
    root.run_all(&mut machine, [discard("/t/a"), rename("/old", "/t/a", false)]);
    assert_eq!(["ann", "boss"].map(|name| trash(&machine, name).len()), [0, 1]);
}

#[test]
fn a_key_keeps_its_trash_while_its_directory_comes_and_goes() {
    let (mut machine, mut root) = cluster(Machine::with_access_control());
    machine.change_keys(grant("ann", "/t/a", Right::Write));
    root.run_all(&mut machine, [discard("/t/a/f")]);
    for _ in 0..1100 {
        root.run_all(&mut machine, [rename("/t/a", "/old", false)]);
        root.run_all(&mut machine, [rename("/old", "/t/a", false)]);
    }
    assert_eq!(trash(&machine, "ann"), ["/t/a/f"]);
    machine.check();
    machine.change_keys(withdraw("ann", "/t/a"));
    machine.check();
}

#[test]
fn a_grant_does_not_read_a_file_that_had_its_path_by_number() {
    for removal in [discard("/t"), remove("/t/a", false)] {
        let (mut machine, mut root) = cluster(Machine::with_access_control());
        machine.change_keys(grant("ann", "/t/a", Right::Write));
        root.run_all(&mut machine, [rename("/t/a", "/old", false)]);
        root.put(&mut machine, "/t/a");
        let file = machine.ino("/t/a");
        root.run_all(&mut machine, [removal.clone()]);
        root.put(&mut machine, "/t/other");
        root.run_all(&mut machine, [rename("/old", "/t/a", false)]);
        let check = |rows: &dyn Rows| read::rights::check_right(rows, file, &path("/"), Right::Read).is_ok();
        assert!(reads(&machine, "ann", "/t/a"));
        assert!(!machine.read_as("ann", check), "{removal:?}");
    }
}

#[test]
fn a_person_sees_no_strangers_trash_whichever_of_their_grant_and_their_consoles_is_narrower() {
    for (console, person) in [("/t/a", "/t"), ("/t", "/t/a"), ("/t/a", "/")] {
        let (mut machine, mut root) = cluster(Machine::with_access_control());
        for (name, at) in [("web", console), ("web/ann", person)] {
            machine.change_keys(grant(name, at, Right::Write));
        }
        root.run_all(&mut machine, [discard("/t/a/f"), rename("/t", "/old", false)]);
        root.put(&mut machine, "/t/a/secret");
        let removals = [discard("/t/a/secret"), rename("/t", "/other", false)];
        root.run_all(&mut machine, removals);
        root.run_all(&mut machine, [rename("/old", "/t", false)]);
        assert_eq!(trash(&machine, "web/ann"), ["/t/a/f"], "{console} and {person}");
    }
}
