//! A complete listing never lacks a name that an earlier one had, unless an operator has accepted the loss.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::limits::GRANTS_MAX;
use gabion_protocol::messages::master::{AttributeFilter, Computed, ConnectionKind, KeyUse};

use super::*;

const PLACES: [&str; 6] = ["/", "/a", "/a/b", "/a/b/c", "/a/e", "/d"];

/// Returns the names that `ann` sees in `at`, unless the listing is refused.
fn complete_listing(machine: &Machine, at: &str) -> Option<BTreeSet<String>> {
    let filter = AttributeFilter::for_stat().and(Computed::Complete);
    let list = |rows: &dyn Rows| read::metadata::list(rows, &path(at), None, (99, usize::MAX), &filter);
    let entries = machine.read_as("ann", list).ok()?.entries;
    Some(entries.into_iter().map(|found| found.entry.name).collect())
}

fn forget(at: &str) -> KeyChange {
    let (names, path) = (vec!["ann".to_owned()], path(at));
    KeyChange::Forget { names, path }
}

/// Returns an open cluster that `ann` has used.
fn cluster() -> (Machine, KeyClient) {
    let mut machine = Machine::with_access_control();
    let mut root = KeyClient::new(&machine, "root", 1);
    root.run_all(&mut machine, PLACES[1..].iter().map(|at| mkdir(at)));
    root.run_all(&mut machine, [snapshot("/a")]);
    let kind = ConnectionKind {
        level: 6,
        root: 1,
        is_encrypted: true,
    };
    let (time_ms, address) = (1, "h".to_owned());
    let uses = vec![(identity("ann"), KeyUse { time_ms, address, kind })];
    machine.apply(&Command::KeysUsed(uses)).0.unwrap();
    (machine, root)
}

#[test]
fn no_name_disappears_from_a_complete_listing() {
    for seed in 0..50 {
        let ((mut machine, _), mut random) = (cluster(), fastrand::Rng::with_seed(seed));
        let mut seen = BTreeMap::<&str, BTreeSet<String>>::new();
        for step in 0..30 {
            for at in PLACES.into_iter().chain(["/a/b/.snapshot", "/a/e/.snapshot"]) {
                if let Some(names) = complete_listing(&machine, at) {
                    let before = seen.insert(at, names.clone()).unwrap_or_default();
                    assert!(
                        before.is_subset(&names),
                        "seed {seed}, step {step}: {at} had {before:?}"
                    );
                }
            }
            let at = PLACES[random.usize(..PLACES.len())];
            machine.change_keys(match random.u8(..12) {
                0..4 => grant("ann", at, Right::Read),
                4 => grant("ann", "/a/b/.snapshot", Right::Read),
                5..9 => withdraw("ann", at),
                9 => withdraw("ann", "/a/b/.snapshot"),
                10 => KeyChange::Default(DefaultAccess::None),
                _ => {
                    seen.clear();
                    forget("/")
                }
            });
        }
    }
}

#[test]
fn a_loss_fails_only_the_listings_that_it_changes_and_only_until_it_is_accepted() {
    let (mut machine, _) = cluster();
    let refused = |machine: &Machine| {
        let listings = ["/", "/a", "/a/b"].into_iter();
        Vec::from_iter(listings.filter(|at| complete_listing(machine, at).is_none()))
    };
    for (change, expected) in [
        (grant("ann", "/a/b", Right::Read), &["/", "/a"][..]),
        (forget("/"), &[]),
        (grant("ann", "/a/e", Right::Read), &[]),
        (withdraw("ann", "/a/e"), &["/a"]),
        (forget("/d"), &["/a"]),
        (grant("ann", "/a/e", Right::Read), &[]),
        (withdraw("ann", "/a/e"), &["/a"]),
        (forget("/a"), &[]),
        (grant("ann", "/a/b/.snapshot", Right::Read), &[]),
        (withdraw("ann", "/a/b/.snapshot"), &[]),
        (grant("ann", "/a/e/.snapshot", Right::Read), &[]),
        (withdraw("ann", "/a/e/.snapshot"), &["/a"]),
    ] {
        machine.change_keys(change.clone());
        assert_eq!(refused(&machine), expected, "{change:?}");
    }
}

#[test]
fn many_losses_take_little_room_and_none_is_forgotten() {
    let (mut machine, mut root) = cluster();
    for change in [grant("ann", "/a/b", Right::Read), forget("/")] {
        machine.change_keys(change);
    }
    let others = (0..2 * GRANTS_MAX).map(|number| format!("/d/{number}"));
    root.run_all(&mut machine, others.clone().map(|at| mkdir(&at)));
    for at in ["/a/e".to_owned()].into_iter().chain(others) {
        machine.change_keys(grant("ann", &at, Right::Read));
        machine.change_keys(withdraw("ann", &at));
        assert_eq!(complete_listing(&machine, "/a"), None);
        assert!(keys::restriction(&machine.rows, &identity("ann")).unwrap().lost.len() <= GRANTS_MAX);
    }
}

#[test]
fn the_size_of_a_directory_above_the_grants_is_that_of_what_the_key_sees() {
    let (mut machine, mut root) = cluster();
    for at in ["/a/b/f", "/a/b/c/f", "/a/e/f", "/a/hidden", "/d/hidden"] {
        root.put(&mut machine, at);
    }
    for at in ["/a/b", "/a/b/c", "/a/b/.snapshot", "/a/e"] {
        machine.change_keys(grant("ann", at, Right::Read));
    }
    let bytes = 3 * read::stat(&machine.rows, &path("/a/b/f")).unwrap().length;
    let seen = ["/", "/a"].map(|at| machine.read_as("ann", |rows| read::stat(rows, &path(at)).unwrap()));
    assert_eq!(
        seen.map(|entry| (entry.length, entry.children)),
        [(bytes, 7), (bytes, 6)]
    );
}

#[test]
fn a_snapshot_above_a_history_has_the_totals_of_what_the_key_can_read() {
    let (mut machine, mut root) = cluster();
    for at in ["/d/own/f", "/d/own/below/f", "/d/hidden"] {
        root.put(&mut machine, at);
    }
    root.run_all(&mut machine, [snapshot("/d")]);
    for at in ["/d/own", "/d/own/.snapshot", "/d/own/below/.snapshot"] {
        machine.change_keys(grant("ann", at, Right::Read));
    }
    let page = machine.read_as("ann", |rows| read::snapshots(rows, None, None, 9).unwrap());
    assert_eq!(
        Vec::from_iter(page.snapshots.iter().map(|snapshot| snapshot.files)),
        [2]
    );
}
