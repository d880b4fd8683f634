//! What a target's operators have withdrawn or granted outlasts the moves of directories at either site.

use gabion_protocol::access::Right;
use gabion_protocol::keys::{Identity, Secret};
use gabion_protocol::messages::master::KeyChange;
use gabion_state::access::keys;

use super::takeover::{guest, sites, takeover};
use super::*;
use crate::access::{grant, identity};

/// Returns two sites after a round that has found the grants on `/m/a` suspended. Before that, the target has withdrawn the one of
/// `ann`, and has reduced the one of `bob`.
fn with_dormant_withdrawals() -> (World, World) {
    let (mut home, mut away) = sites();
    for (name, at) in [("ann", "/m/a"), ("bob", "/m/a"), ("bob", "/m/b"), ("ci", "/m/a")] {
        home.machine.change_keys(grant(name, at, Right::Write));
    }
    away.follow_with_items(&mut home, 1);
    withdraw(&mut away, "ann", "/m/a");
    away.machine.change_keys(grant("bob", "/m/a", Right::Read));
    home.run(rename("/m/a", "/out/a", false)).unwrap();
    away.follow_with_items(&mut home, 1);
    (home, away)
}

fn rights_on_a(world: &World, key: fn(&str) -> Identity) -> [Option<Right>; 3] {
    ["ann", "bob", "ci"].map(|name| world.right(&key(name), "/m/a"))
}

#[test]
fn a_withdrawal_at_the_target_outlasts_a_suspension_at_home() {
    let left = [None, Some(Right::Read), Some(Right::Write)];
    for rounds in [0, 2] {
        let (mut home, mut away) = with_dormant_withdrawals();
        for _ in 0..rounds {
            away.follow_with_items(&mut home, 1);
        }
        home.run(rename("/out/a", "/m/a", false)).unwrap();
        for _ in 0..=rounds {
            away.follow_with_items(&mut home, 1);
        }
        away.act(MirrorAction::Promote).unwrap();
        assert_eq!(rights_on_a(&away, guest), left);
        home.return_from(&mut away);
        assert_eq!(rights_on_a(&home, identity), left);
    }
}

#[test]
fn a_failback_takes_home_the_withdrawal_of_a_suspended_grant() {
    let (mut home, mut away) = with_dormant_withdrawals();
    away.act(MirrorAction::Promote).unwrap();
    home.return_from(&mut away);
    home.run(rename("/out/a", "/m/a", false)).unwrap();
    assert_eq!(
        rights_on_a(&home, identity),
        [None, Some(Right::Read), Some(Right::Write)]
    );

    // Both sites agree now, so a new grant counts.
    home.machine.change_keys(grant("ann", "/m/a", Right::Write));
    away.follow_with_items(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(away.right(&guest("ann"), "/m/a"), Some(Right::Write));
}

#[test]
fn what_the_target_has_granted_does_not_pass_to_the_directory_that_a_round_brings() {
    let (mut home, mut away) = sites();
    for (name, at) in [("ann", "/m/b"), ("bob", "/m/a")] {
        home.machine.change_keys(grant(name, at, Right::Read));
    }
    away.follow_with_items(&mut home, 100);
    for name in ["ann", "bob", "ci"] {
        away.machine.change_keys(grant(name, "/m/a", Right::Write));
    }
    assert_eq!(away.right(&identity("ci"), "/m/a"), Some(Right::Write));
    home.run(rename("/m/a", "/out/a", false)).unwrap();
    home.run(mkdir("/m/a")).unwrap();
    home.machine.change_keys(grant("bob", "/m/a", Right::Read));
    away.follow_with_items(&mut home, 100);
    let mut promoted = away.fork();
    promoted.act(MirrorAction::Promote).unwrap();
    assert_eq!(rights_on_a(&promoted, guest), [None; 3]);
    assert_eq!(rights_on_a(&promoted, identity), [None; 3]);

    home.machine.change_keys(grant("ann", "/m/a", Right::Read));
    away.follow_with_items(&mut home, 100);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(away.right(&guest("ann"), "/m/a"), Some(Right::Read));
}

fn withdraw(world: &mut World, name: &str, at: &str) {
    let (names, path) = (vec![name.to_owned()], path(at));
    world.machine.change_keys(KeyChange::Withdraw { names, path });
}

/// Returns two sites after a round that has brought grants on `/m/a`.
fn with_grants() -> (World, World) {
    let (mut home, mut away) = sites();
    for name in ["ann", "bob", "ci"] {
        home.machine.change_keys(grant(name, "/m/a", Right::Write));
    }
    away.follow_with_items(&mut home, 1);
    (home, away)
}

#[test]
fn the_target_can_withdraw_and_revoke_what_is_suspended_at_home_already() {
    for rounds in [0, 1] {
        let (mut home, mut away) = with_grants();
        home.run(rename("/m/a", "/out/a", false)).unwrap();
        away.follow_with_items(&mut home, 1);
        withdraw(&mut away, "ann", "/m/a");
        away.machine.change_keys(KeyChange::Revoke(identity("bob")));
        home.run(rename("/out/a", "/m/a", false)).unwrap();
        for _ in 0..rounds {
            away.follow_with_items(&mut home, 1);
        }
        away.act(MirrorAction::Promote).unwrap();
        let resumed = (rounds > 0).then_some(Right::Write);
        assert_eq!(rights_on_a(&away, guest), [None, None, resumed]);
        home.return_from(&mut away);
        let granted = ["ann", "bob", "ci"].map(|name| {
            let own = keys::restriction(&home.machine.rows, &identity(name)).unwrap();
            !own.is_revoked && !own.grants.unwrap().is_empty()
        });
        assert_eq!(granted, [false, false, true]);
    }
}

#[test]
fn the_target_can_withdraw_a_grant_that_awaits_its_round() {
    let (mut home, mut away) = sites();
    for name in ["ann", "ci"] {
        home.machine.change_keys(grant(name, "/m/a", Right::Write));
    }
    away.import(&mut home, 1);
    withdraw(&mut away, "ann", "/m/a");
    away.follow_with_items(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(rights_on_a(&away, guest), [None, None, Some(Right::Write)]);
}

#[test]
fn a_withdrawal_reaches_a_grant_that_has_stayed_at_the_former_path_of_the_source() {
    let (mut home, mut away) = sites();
    move_root(&mut home, "/m", "/n");
    for name in ["ann", "ci"] {
        home.machine.change_keys(grant(name, "/n/a", Right::Write));
    }
    home.run(rename("/n", "/m", false)).unwrap();
    away.follow_with_items(&mut home, 1);
    withdraw(&mut away, "ann", "/m/a");
    away.act(MirrorAction::Promote).unwrap();
    home.return_from(&mut away);
    home.run(rename("/m", "/n", false)).unwrap();
    let rights = ["ann", "ci"].map(|name| home.right(&identity(name), "/n/a"));
    assert_eq!(rights, [None, Some(Right::Write)]);
}

#[test]
fn a_withdrawal_outlasts_an_accepted_move_and_many_further_ones() {
    for is_accepted in [true, false] {
        let (mut home, mut away) = sites();
        move_root(&mut home, "/m", "/n");
        for name in ["ann", "ci"] {
            home.machine.change_keys(grant(name, "/n/a", Right::Write));
        }
        home.run(rename("/n", "/m", false)).unwrap();
        away.follow_with_items(&mut home, 1);
        withdraw(&mut away, "ann", "/m/a");
        if is_accepted {
            home.act(MirrorAction::AcceptMove).unwrap();
        } else {
            for other in ["/n1", "/n2", "/n3", "/n4"] {
                move_root(&mut home, "/m", other);
                home.run(rename(other, "/m", false)).unwrap();
            }
        }
        away.follow_with_items(&mut home, 1);
        away.act(MirrorAction::Promote).unwrap();
        home.return_from(&mut away);
        home.run(rename("/m", "/n", false)).unwrap();
        let rights = ["ann", "ci"].map(|name| home.right(&identity(name), "/n/a"));
        assert_eq!(rights, [None, Some(Right::Write)]);
    }
}

#[test]
fn a_withdrawal_reaches_a_grant_above_a_former_path_but_none_for_another_directory_there() {
    let (mut home, mut away) = sites();
    move_root(&mut home, "/m", "/out/m");
    home.run(rename("/out/m", "/m", false)).unwrap();
    home.run(mkdir("/out/m")).unwrap();
    for (name, at) in [("ann", "/out"), ("bob", "/out/m"), ("ci", "/out")] {
        home.machine.change_keys(grant(name, at, Right::Write));
    }
    away.follow_with_items(&mut home, 1);
    for name in ["ann", "bob"] {
        withdraw(&mut away, name, "/m");
    }
    away.act(MirrorAction::Promote).unwrap();
    home.return_from(&mut away);
    assert_eq!(home.right(&identity("bob"), "/out/m"), Some(Right::Write));
    home.run(rename("/out/m", "/out/old", false)).unwrap();
    home.run(rename("/m", "/out/m", false)).unwrap();
    let rights = ["ann", "bob", "ci"].map(|name| home.right(&identity(name), "/out/m"));
    assert_eq!(rights, [None, None, Some(Right::Write)]);
}

/// Moves the mirror's directory, and lets the end notice that.
fn move_root(world: &mut World, from: &str, to: &str) {
    let (root, action) = (world.inode_at(from), MirrorAction::Promote);
    let end = MirrorEnd { root, ..world.end() };
    world.run(rename(from, to, false)).unwrap();
    let command = Box::new(MirrorCommand { end, action });
    world.run(ClientCommand::Mirror(command)).unwrap();
    world.machine.check();
}

#[test]
fn the_grants_of_guests_keep_their_directories_when_the_root_moves() {
    let (mut home, mut away) = with_grants();
    home.machine.change_keys(grant("ann", "/m/b", Right::Read));
    away.follow_with_items(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    away.run(rename("/m/a", "/m/old", false)).unwrap();
    away.run(mkdir("/m/a")).unwrap();
    move_root(&mut away, "/m", "/n");
    let rights = |world: &World| ["/n/a", "/n/b"].map(|at| world.right(&guest("ann"), at));
    assert_eq!(rights(&away), [None, Some(Right::Read)]);
    away.run(rename("/n/old", "/n/a", true)).unwrap();
    assert_eq!(rights(&away), [Some(Right::Write), Some(Right::Read)]);
}

#[test]
fn a_withdrawal_reaches_a_grant_that_has_yet_to_follow_the_root() {
    let (_, mut away) = with_grants();
    away.act(MirrorAction::Promote).unwrap();
    away.run(rename("/m", "/between", false)).unwrap();
    withdraw(&mut away, "ann", "/between/a");
    move_root(&mut away, "/between", "/n");
    let rights = ["ann", "ci"].map(|name| away.right(&guest(name), "/n/a"));
    assert_eq!(rights, [None, Some(Right::Write)]);
}

#[test]
fn an_adoption_suspends_the_grants_below_its_directory() {
    let (_, mut away) = with_grants();
    let peer = away.mirror().peer;
    away.act(MirrorAction::Remove).unwrap();
    for (name, at) in [("ann", "/m/a"), ("bob", "/m"), ("ci", "/m/a")] {
        away.machine.change_keys(grant(name, at, Right::Write));
    }
    away.act(MirrorAction::Create(NewMirror {
        name: "again".to_owned(),
        role: MirrorRole::Target,
        peer,
        max_lag_ms: 1,
        adopts: true,
    }))
    .unwrap();
    away.machine.check();
    away.machine.change_keys(grant("ci", "/m/a", Right::Read));
    let rights = [None, Some(Right::Write), Some(Right::Read)];
    assert_eq!(rights_on_a(&away, identity), rights);
}

#[test]
fn a_withdrawal_at_the_target_outlasts_a_resynchronisation() {
    let (mut home, mut away) = sites();
    for name in ["ann", "bob", "ci"] {
        home.machine.change_keys(grant(name, "/m/a", Right::Write));
    }
    let mut fresh = home.fork();
    away.follow_with_items(&mut home, 1);
    withdraw(&mut away, "ann", "/m/a");
    away.machine.change_keys(grant("bob", "/m/a", Right::Read));
    let peer = away.mirror().peer;
    away.act(MirrorAction::Remove).unwrap();
    away.machine.check();
    for (from, to) in [("/m/a", "/out/a"), ("/m/b", "/out/b")] {
        away.run(rename(from, to, false)).unwrap();
    }
    away.act(MirrorAction::Create(NewMirror {
        name: "again".to_owned(),
        role: MirrorRole::Target,
        peer,
        max_lag_ms: 1,
        adopts: false,
    }))
    .unwrap();
    away.act(takeover(TakeoverAction::Pair {
        secret: Secret([9; 32]),
        accepts_keys: true,
        s3: None,
        excluded: Vec::new(),
    }))
    .unwrap();
    away.follow_with_items(&mut fresh, 1);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(rights_on_a(&away, guest), [None, Some(Right::Read), Some(Right::Write)]);
}
