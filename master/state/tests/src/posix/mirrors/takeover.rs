//! A target takes over keys, quotas and schedules. Nothing may open access early, outside the mirror, or after a withdrawal.

use gabion_protocol::access::Right;
use gabion_protocol::keys::{Identity, Secret};
use gabion_protocol::messages::master::{
    KeyChange, Period, QuotaChange, QuotaLimits, S3Key, S3KeyChange, S3Scope, ScheduleRule, SnapshotChange, TrashRef,
};
use gabion_state::access::keys::{self, Standing};
use gabion_state::key::{QuotaKey, ScheduleKey, TakenKey, TakeoverKey};
use gabion_state::mirrors::condition;
use gabion_state::mirrors::takeover::{export, guests, readiness, s3_keys};
use gabion_state::reply::MirrorRefusal;

use super::*;
use crate::access::{grant, identity};
use crate::random::Random;

const HOME: ClusterId = ClusterId([1; 16]);
const AWAY: ClusterId = ClusterId([2; 16]);
const KEYS: [&str; 4] = ["ann", "ann-2", "bob", "ci"];
const PLACES: [&str; 5] = ["/", "/m", "/m/a", "/m/b", "/out"];

pub(super) fn guest(name: &str) -> Identity {
    identity(name).as_guest(HOME)
}

pub(super) fn takeover(action: TakeoverAction) -> MirrorAction {
    MirrorAction::Takeover(action)
}

/// Returns a source, and a target that accepts its keys.
pub(super) fn sites() -> (World, World) {
    sites_at(6)
}

pub(super) fn sites_at(level: u32) -> (World, World) {
    let [mut home, mut away] = [HOME, AWAY].map(|cluster| {
        let mut world = World::of(Machine::of(cluster), level);
        world.sender = Some(identity("root"));
        for directory in ["/other", "/m", "/out"].into_iter().skip(usize::from(cluster == HOME)) {
            world.run(mkdir(directory)).unwrap();
        }
        world
    });
    connect(&mut home, &mut away, "m");
    for directory in ["/m/a", "/m/b"] {
        home.run(mkdir(directory)).unwrap();
    }
    (home, away)
}

/// Creates the mirror `name` between the directories `/m`, and turns its takeover on.
pub(super) fn connect(home: &mut World, away: &mut World, name: &str) {
    let [at_home, at_away] = [(&*home, HOME), (&*away, AWAY)].map(|(world, cluster)| MirrorPeer {
        cluster,
        root: world.end().root,
    });
    for (world, role, peer) in [(home, MirrorRole::Source, at_away), (away, MirrorRole::Target, at_home)] {
        let (name, max_lag_ms, adopts) = (name.to_owned(), 1, false);
        world
            .act(MirrorAction::Create(NewMirror {
                name,
                role,
                peer,
                max_lag_ms,
                adopts,
            }))
            .unwrap();
        let (secret, accepts_keys) = (Secret([9; 32]), role == MirrorRole::Target);
        world
            .act(takeover(TakeoverAction::Pair {
                secret,
                accepts_keys,
                s3: None,
                excluded: vec!["mirror".to_owned()],
            }))
            .unwrap();
    }
}

impl World {
    /// Offers a snapshot, and returns its items in pages that examine `rows` rows each.
    fn offer_items(&mut self, rows: usize) -> Vec<SealedPage> {
        self.act(MirrorAction::Offer).unwrap();
        self.items(&self.mirror().offered.unwrap(), rows)
    }

    fn items(&self, snapshot: &MirrorSnapshot, rows: usize) -> Vec<SealedPage> {
        self.items_with(snapshot, rows, read::level(&self.machine.rows).unwrap() > 5)
    }

    pub(super) fn items_with(&self, snapshot: &MirrorSnapshot, rows: usize, has_people: bool) -> Vec<SealedPage> {
        let own = read::cluster(&self.machine.rows).unwrap().unwrap().cluster;
        let secrets = |holder: &Identity, _| vec![(holder.as_guest(own), Secret([0x5e; 32]))];
        let (mut pages, mut after, budget) = (Vec::new(), None, Budget { rows, ..UNLIMITED });
        loop {
            let (page, secret) = export::page(
                &self.machine.rows,
                (self.end(), snapshot),
                (after.as_ref(), has_people),
                budget,
                &secrets,
            )
            .unwrap();
            pages.push(page.seal(&secret, [pages.len() as u8; 12]));
            after = page.until;
            let is_new = matches!(after, Some((ItemKind::AccountWithdrawal, _)));
            assert!(has_people || !is_new, "the previous release cannot read this position");
            if after.is_none() {
                return pages;
            }
        }
    }

    pub(super) fn try_round(&mut self, action: RoundAction) -> Result<(), Refusal> {
        let writer = self.mirror().writer;
        self.act(MirrorAction::Round { writer, action }).map(drop)
    }

    pub(super) fn import(&mut self, source: &mut Self, rows: usize) {
        for page in source.offer_items(rows) {
            self.advance(RoundAction::Import(page));
        }
        if condition::show(&source.machine.rows, source.end())
            .unwrap()
            .are_guests_active
        {
            for page in self.items(&self.mirror().base, rows) {
                source.act(takeover(TakeoverAction::Refresh(page))).unwrap();
            }
        }
    }

    pub(super) fn follow_with_items(&mut self, source: &mut Self, rows: usize) {
        self.import(source, rows);
        self.follow(source);
        source.machine.check();
    }

    /// Makes this former source follow the `promoted` site, and then takes the role back.
    pub(super) fn return_from(&mut self, promoted: &mut Self) {
        self.reverse(promoted);
        self.complete(promoted);
        promoted.act(MirrorAction::Demote).unwrap();
        self.follow_with_items(promoted, 2);
        self.act(MirrorAction::Promote).unwrap();
        promoted.reverse(self);
        promoted.complete(self);
    }

    pub(super) fn run_as(&mut self, key: Identity, op: ClientCommand) -> Result<Outcome, Refusal> {
        let plain = Client::new(&self.machine, self.machine.index + 100).command(op);
        let (sender, request) = (Sender { key, user: None }, plain.client_request().unwrap().clone());
        self.machine.apply(&sent_by(sender, request)).0
    }

    pub(super) fn right(&self, key: &Identity, at: &str) -> Option<Right> {
        match keys::standing(&self.machine.rows, key).unwrap() {
            Standing::Full => Some(Right::Manage),
            Standing::Confined(rights) => [Right::Manage, Right::Write, Right::Read]
                .into_iter()
                .find(|right| rights.allows(*right, &path(at))),
            Standing::Revoked => None,
        }
    }

    fn rights(&self, key: fn(&str) -> Identity) -> BTreeMap<(&'static str, &'static str), Option<Right>> {
        let all = KEYS.into_iter().flat_map(|name| PLACES.map(|at| (name, at)));
        all.map(|(name, at)| ((name, at), self.right(&key(name), at))).collect()
    }

    fn quota(&self, at: &str) -> Option<u64> {
        key::get(&self.machine.rows, &QuotaKey(self.inode_at(at)))
            .unwrap()?
            .bytes
    }

    fn set_quota(&mut self, at: &str, bytes: u64) {
        let (bytes, entries) = (Some(bytes), None);
        let (path, change) = (path(at), QuotaChange::Set(QuotaLimits { bytes, entries }));
        self.run(ClientCommand::SetQuota { path, change }).unwrap();
    }

    /// Returns for how many days each rule of a schedule keeps its snapshots.
    fn schedule(&self, at: &str) -> Vec<u64> {
        let schedule = key::get(&self.machine.rows, &ScheduleKey(self.inode_at(at))).unwrap();
        Vec::from_iter(
            schedule
                .unwrap_or_default()
                .rules
                .iter()
                .map(|(rule, _)| rule.keep_ms / 86_400_000),
        )
    }

    fn set_schedule(&mut self, at: &str, days: u64, locked: bool) -> Result<Outcome, Refusal> {
        let (period, keep_ms) = (Period::Minutes(60), days * 86_400_000);
        let (path, change) = (
            path(at),
            SnapshotChange::Schedule(vec![ScheduleRule {
                period,
                keep_ms,
                locked,
            }]),
        );
        self.run(ClientCommand::KeepSnapshots { path, change })
    }

    pub(super) fn gaps(&self) -> Vec<String> {
        let gaps = readiness::show(&self.machine.rows, self.end())
            .unwrap()
            .gaps
            .into_iter();
        gaps.map(|gap| gap.code).filter(|code| code != "DEFAULT_FULL").collect()
    }
}

fn random_change(random: &mut Random, places: &[&str], may_grant: bool) -> KeyChange {
    let (name, at) = (KEYS[random.below(KEYS.len())], places[random.below(places.len())]);
    match random.below(if may_grant { 40 } else { 12 }) {
        0 => KeyChange::Revoke(identity(name)),
        1..12 => KeyChange::Withdraw {
            names: vec![name.to_owned()],
            path: path(at),
        },
        _ => grant(name, at, [Right::Read, Right::Write, Right::Manage][random.below(3)]),
    }
}

#[test]
fn guests_have_the_rights_of_the_last_round_and_no_withdrawal_is_undone() {
    let mut reductions = 0;
    for seed in 0..scaled(400) {
        let level = [5, 6][seed as usize % 2];
        let (mut random, (mut home, mut away)) = (Random(u64::from(seed) + 1), sites_at(level));
        for name in KEYS {
            home.machine
                .change_keys(grant(name, PLACES[random.below(PLACES.len())], Right::Write));
        }
        for _ in 0..3 {
            for _ in 0..=random.below(3) {
                for _ in 0..4 {
                    home.machine.change_keys(random_change(&mut random, &PLACES, true));
                }
                away.follow_with_items(&mut home, 1 + random.below(7));
                assert!(
                    away.rights(guest).values().all(Option::is_none),
                    "seed {seed}: a guest works before the promotion"
                );
            }
            let mut expected = home.rights(identity);
            for ((_, at), right) in &mut expected {
                right.take_if(|_| !at.starts_with("/m"));
            }
            for _ in 0..2 {
                home.machine.change_keys(random_change(&mut random, &PLACES, false));
            }
            away.act(MirrorAction::Promote).unwrap();
            assert_eq!(away.rights(guest), expected, "seed {seed}");

            // The operator uses the usual names.
            for _ in 0..3 {
                away.machine
                    .change_keys(random_change(&mut random, &PLACES[1..4], false));
            }
            let (at_home, at_away) = (home.rights(identity), away.rights(guest));
            home.return_from(&mut away);
            for (place @ (name, at), right) in home.rights(identity) {
                let is_untouched = PLACES.iter().all(|at| at_away[&(name, *at)] == expected[&(name, *at)]);
                assert!(right <= at_home[&place], "seed {seed}: {place:?} has gained access");
                assert!(
                    !at.starts_with("/m") || right <= at_away[&place],
                    "seed {seed}: {place:?} has got access back"
                );
                reductions += u32::from(!is_untouched && right < at_home[&place]);
            }
            assert!(
                away.rights(guest).values().all(Option::is_none),
                "seed {seed}: a guest works after the failback"
            );
        }
    }
    assert!(reductions > 50, "only {reductions} withdrawals went home");
}

#[test]
fn a_withdrawal_at_the_target_outlasts_the_rounds_and_concerns_only_that_grant() {
    let (mut home, mut away) = sites();
    for (name, at) in [("ann", "/m/a"), ("ann", "/m/b"), ("ann", "/out"), ("bob", "/m")] {
        home.machine.change_keys(grant(name, at, Right::Manage));
    }
    away.follow_with_items(&mut home, 100);
    let (names, place) = (vec!["ann".to_owned()], path("/m/a"));
    away.machine.change_keys(KeyChange::Withdraw { names, path: place });
    away.machine.change_keys(grant("ann", "/out", Right::Write));
    home.machine.change_keys(grant("ann", "/m/a", Right::Write));
    away.follow_with_items(&mut home, 100);
    away.act(MirrorAction::Promote).unwrap();
    let rights = |world: &World, key| ["/m/a", "/m/b", "/out"].map(|at| world.right(&key, at));
    assert_eq!(rights(&away, guest("ann")), [None, Some(Right::Manage), None]);
    home.return_from(&mut away);
    assert_eq!(
        rights(&home, identity("ann")),
        [None, Some(Right::Manage), Some(Right::Manage)]
    );
    assert_eq!(
        rights(&home, identity("bob")),
        [Some(Right::Manage), Some(Right::Manage), None]
    );
}

#[test]
fn the_mirrors_process_cannot_read_forge_skip_or_replay_the_items() {
    let (mut home, mut away) = sites();
    home.machine.change_keys(grant("mallory", "/m", Right::Write));
    let old = home.offer_items(100).remove(0);
    assert!(!old.bytes.windows(7).any(|part| part == b"mallory" || part == [0x5e; 7]));
    let refused = |refusal| Err(Refusal::Mirror(refusal));
    assert_eq!(
        away.try_round(RoundAction::Begin(home.mirror().offered.unwrap())),
        refused(MirrorRefusal::ItemsMissing)
    );
    let mut forged = old.clone();
    forged.bytes[20] ^= 1;
    assert_eq!(
        away.try_round(RoundAction::Import(forged)),
        refused(MirrorRefusal::NotPaired)
    );
    away.follow_with_items(&mut home, 100);
    assert_eq!(
        Vec::from_iter(guests::secrets(&away.machine.rows).unwrap().into_keys()),
        [guest("mallory")]
    );

    home.machine.change_keys(KeyChange::Revoke(identity("mallory")));
    let last = home.offer_items(1).pop().unwrap();
    assert_eq!(away.try_round(RoundAction::Import(last)), Err(Refusal::OutOfOrder));
    away.follow_with_items(&mut home, 100);
    assert_eq!(
        away.try_round(RoundAction::Import(old.clone())),
        Err(Refusal::OutOfOrder)
    );
    // A change of roles does not reset the order.
    away.act(MirrorAction::Promote).unwrap();
    let (common, copy) = (
        away.mirror().base,
        MirrorSnapshot {
            revision: 0,
            ..away.mirror().received.unwrap()
        },
    );
    away.act(MirrorAction::Reverse { common, copy }).unwrap();
    away.complete(&home);
    assert_eq!(away.try_round(RoundAction::Import(old)), Err(Refusal::OutOfOrder));
    assert!(guests::secrets(&away.machine.rows).unwrap().is_empty());
}

#[test]
fn changes_at_home_reach_the_promoted_site_with_each_round() {
    let (mut home, mut away) = sites();
    for name in ["ann", "mirror"] {
        home.machine.change_keys(grant(name, "/m", Right::Write));
    }
    away.follow_with_items(&mut home, 100);
    assert_eq!(away.gaps(), ["KEY_EXCLUDED"]);
    away.act(MirrorAction::Promote).unwrap();
    home.reverse(&away);
    home.complete(&away);
    let rights = |away: &World| ["ann", "bob", "mirror"].map(|name| away.right(&guest(name), "/m"));
    assert_eq!(rights(&away), [Some(Right::Write), None, None]);
    home.machine.change_keys(KeyChange::Revoke(identity("ann")));
    home.machine.change_keys(grant("bob", "/", Right::Read));
    home.follow_with_items(&mut away, 1);
    assert_eq!(rights(&away), [None, Some(Right::Read), None]);
}

#[test]
fn a_grant_that_the_other_site_has_withdrawn_counts_as_lost() {
    let (mut home, mut away) = sites();
    for (name, at) in [("ann", "/m/a"), ("ann", "/m/b"), ("bob", "/m/a"), ("bob", "/m/b")] {
        home.machine.change_keys(grant(name, at, Right::Read));
    }
    away.follow_with_items(&mut home, 100);
    away.act(MirrorAction::Promote).unwrap();
    home.reverse(&away);
    home.complete(&away);
    for (world, name) in [(&mut home, "ann"), (&mut away, "bob")] {
        let (names, path) = (vec![name.to_owned()], path("/m/a"));
        world.machine.change_keys(KeyChange::Withdraw { names, path });
    }
    home.follow_with_items(&mut away, 100);
    for (world, key) in [(&away, guest("ann")), (&home, identity("bob"))] {
        let lost = keys::restriction(&world.machine.rows, &key).unwrap().lost;
        assert_eq!(Vec::from_iter(lost), [path("/m/a")], "{key}");
    }
}

#[test]
fn a_failback_suspends_only_the_histories_below_the_mirror() {
    let (mut home, mut away) = sites();
    for at in ["/m/.snapshot", "/m/a", "/m/a/.snapshot"] {
        home.machine.change_keys(grant("ann", at, Right::Read));
    }
    away.follow_with_items(&mut home, 100);
    away.act(MirrorAction::Promote).unwrap();
    home.reverse(&away);
    let suspended = keys::restriction(&home.machine.rows, &identity("ann"))
        .unwrap()
        .suspended;
    assert_eq!(Vec::from_iter(suspended), [path("/m/a/.snapshot")]);
}

#[test]
fn only_an_operator_activates_the_guests_and_they_outlast_the_mirror() {
    let (mut home, mut away) = sites();
    home.machine.change_keys(grant("ann", "/m/a", Right::Write));
    away.machine.change_keys(grant("mirror", "/m", Right::Manage));
    away.follow_with_items(&mut home, 100);
    let end = away.end();
    let command = |action| ClientCommand::Mirror(Box::new(MirrorCommand { end, action }));
    for action in [TakeoverAction::Unpair, TakeoverAction::Rehearse(Some(path("/out")))] {
        let refusal = away.run_as(identity("mirror"), command(takeover(action))).unwrap_err();
        assert_eq!(refusal.code(), ErrorCode::WrongRole);
    }
    away.run_as(identity("mirror"), command(MirrorAction::Promote)).unwrap();
    away.run_as(guest("ann"), mkdir("/m/a/early")).unwrap_err();
    for (action, directory) in [
        (MirrorAction::Promote, "/m/a/promoted"),
        (MirrorAction::Remove, "/m/a/removed"),
    ] {
        away.act(action).unwrap();
        away.run_as(guest("ann"), mkdir(directory)).unwrap();
        away.machine.check();
    }
}

#[test]
fn settings_fit_the_last_complete_round_and_leave_with_the_role() {
    let (mut home, mut away) = sites();
    for (at, bytes) in [("/", 900), ("/m", 500), ("/m/a", 100), ("/m/b", 200)] {
        home.set_quota(at, bytes);
    }
    for at in ["/m", "/m/a"] {
        home.set_schedule(at, 2, false).unwrap();
    }
    away.set_schedule("/m", 3, true).unwrap();
    assert_eq!(away.gaps(), ["TAKEOVER_PENDING"]);
    away.follow_with_items(&mut home, 1);
    assert_eq!(away.gaps(), ["OUTER_QUOTA"]);
    let settings = |world: &World| ["/m", "/m/a", "/m/b"].map(|at| (world.quota(at), world.schedule(at)));
    let own = [(None, vec![3]), (None, vec![]), (None, vec![])];
    assert_eq!(settings(&away), own);

    // The items of the next round arrive, but its files do not.
    for (from, to) in [("/m/a", "/m/c"), ("/m/b", "/m/a"), ("/m/c", "/m/b")] {
        home.run(rename(from, to, false)).unwrap();
    }
    away.import(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(
        settings(&away),
        [(Some(500), vec![3, 2]), (Some(100), vec![2]), (Some(200), vec![])]
    );

    away.set_quota("/m/b", 300);
    home.return_from(&mut away);
    assert_eq!(
        settings(&home),
        [(Some(500), vec![2]), (Some(100), vec![2]), (Some(300), vec![])]
    );
    assert_eq!(settings(&away), [(None, vec![3]), (None, vec![]), (Some(300), vec![])]);
}

#[test]
fn a_failback_keeps_the_changes_that_either_site_has_made_to_quotas() {
    let (mut home, mut away) = sites();
    home.run(mkdir("/m/c")).unwrap();
    let directories = ["/m/a", "/m/b", "/m/c"];
    for at in directories {
        home.set_quota(at, 100);
    }
    away.follow_with_items(&mut home, 1);
    home.set_quota("/m/a", 50);
    away.act(MirrorAction::Promote).unwrap();
    away.set_quota("/m/b", 200);
    let (path, change) = (path("/m/c"), QuotaChange::Clear);
    away.run(ClientCommand::SetQuota { path, change }).unwrap();
    home.return_from(&mut away);
    assert_eq!(directories.map(|at| home.quota(at)), [Some(50), Some(200), None]);
    away.follow_with_items(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(directories.map(|at| away.quota(at)), [Some(50), Some(200), None]);
}

#[test]
fn a_rehearsal_opens_only_its_copy_and_refuses_what_would_outlast_it() {
    let (mut home, mut away) = sites();
    home.machine.change_keys(grant("ann", "/m/a", Right::Manage));
    home.set_quota("/m/a", 100);
    away.follow_with_items(&mut home, 100);
    let stored = |world: &World| {
        let rows = &world.machine.rows;
        let items = key::scan_prefix::<TakenKey>(rows, TakenKey::ALL, usize::MAX).unwrap();
        (
            items,
            key::scan_prefix::<TakeoverKey>(rows, TakeoverKey::ALL, usize::MAX).unwrap(),
            world.dump(),
        )
    };
    let before = stored(&away);
    for directory in ["/r", "/r/m", "/r/m/a", "/r/m/b"] {
        away.run(mkdir(directory)).unwrap();
    }
    away.act(takeover(TakeoverAction::Rehearse(Some(path("/r"))))).unwrap();
    let rights = |world: &World| ["/m/a", "/r/m/a", "/r/m/b"].map(|at| world.right(&guest("ann"), at));
    assert_eq!(rights(&away), [None, Some(Right::Manage), None]);
    assert_eq!((away.quota("/r/m/a"), away.quota("/m/a")), (Some(100), None));
    let change = gabion_protocol::messages::master::VersionChange::Enable.into();
    for refused in [
        away.set_schedule("/r/m/a", 1, true),
        away.run(ClientCommand::ChangeAttributes {
            path: path("/r/m/a"),
            change,
        }),
    ] {
        assert_eq!(refused, Err(Refusal::Mirror(MirrorRefusal::InRehearsal)));
    }
    away.act(takeover(TakeoverAction::Rehearse(None))).unwrap();
    assert_eq!((rights(&away), stored(&away)), ([None; 3], before));
    away.act(takeover(TakeoverAction::Unpair)).unwrap();
    assert!(keys::all(&away.machine.rows).unwrap().is_empty() && stored(&away).1.is_empty());
    away.machine.check();
}

#[test]
fn a_suspended_grant_stays_at_home_and_a_promoted_site_suspends_its_own() {
    let (mut home, mut away) = sites();
    for at in ["/m/a", "/m/b"] {
        home.machine.change_keys(grant("ann", at, Right::Write));
    }
    away.follow_with_items(&mut home, 100);
    let replace = |world: &mut World, at: &str| {
        world.run(rename(at, &format!("{at}.old"), false)).unwrap();
        world.run(mkdir(at)).unwrap();
    };
    replace(&mut home, "/m/a");
    away.follow_with_items(&mut home, 100);
    away.act(MirrorAction::Promote).unwrap();
    let rights = |world: &World| ["/m/a", "/m/b"].map(|at| world.right(&guest("ann"), at));
    assert_eq!(rights(&away), [None, Some(Right::Write)]);
    replace(&mut away, "/m/b");
    assert_eq!(rights(&away), [None; 2]);
    away.run(rename("/m/b.old", "/m/b", true)).unwrap();
    assert_eq!(rights(&away), [None, Some(Right::Write)]);
    away.machine.check();
}

#[test]
fn a_new_grant_waits_for_its_files_and_a_withdrawal_does_not() {
    let (mut home, mut away) = sites();
    for name in ["ann", "ci"] {
        home.machine.change_keys(grant(name, "/m/a", Right::Write));
    }
    away.follow_with_items(&mut home, 1);
    let (names, place) = (vec!["ci".to_owned()], path("/m/a"));
    home.machine.change_keys(KeyChange::Withdraw { names, path: place });
    home.machine.change_keys(grant("ann", "/m", Right::Manage));
    home.machine.change_keys(grant("bob", "/m/b", Right::Read));
    let after_promotion = |away: &World| {
        let mut away = away.fork();
        away.act(MirrorAction::Promote).unwrap();
        away.machine.check();
        let places = [("ann", "/m/a"), ("ann", "/m/b"), ("bob", "/m/b"), ("ci", "/m/a")];
        places.map(|(name, at)| away.right(&guest(name), at))
    };
    away.import(&mut home, 1);
    away.begin(&mut home);
    away.advance(RoundAction::Undo);
    away.complete(&home);
    assert_eq!(after_promotion(&away), [Some(Right::Write), None, None, None]);
    away.follow_with_items(&mut home, 1);
    let granted = [Some(Right::Manage), Some(Right::Manage), Some(Right::Read), None];
    assert_eq!(after_promotion(&away), granted);

    // This grant is newer than the snapshot of its round.
    home.act(MirrorAction::Offer).unwrap();
    home.machine.change_keys(grant("ci", "/m/a", Right::Read));
    away.follow_with_items(&mut home, 1);
    assert_eq!(after_promotion(&away), granted);
    away.follow_with_items(&mut home, 1);
    assert_eq!(after_promotion(&away)[3], Some(Right::Read));
}

#[test]
fn a_new_grant_does_not_open_the_older_copy_of_a_rehearsal() {
    let (mut home, mut away) = sites();
    away.follow_with_items(&mut home, 100);
    for directory in ["/r", "/r/m", "/r/m/a"] {
        away.run(mkdir(directory)).unwrap();
    }
    away.act(takeover(TakeoverAction::Rehearse(Some(path("/r"))))).unwrap();
    home.machine.change_keys(grant("ann", "/m/a", Right::Write));
    away.follow_with_items(&mut home, 100);
    assert_eq!(away.right(&guest("ann"), "/r/m/a"), None);
    away.act(takeover(TakeoverAction::Rehearse(None))).unwrap();
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(away.right(&guest("ann"), "/m/a"), Some(Right::Write));
}

#[test]
fn a_guest_finds_nothing_in_the_trash_that_a_round_has_put_there() {
    let (mut home, mut away) = sites();
    for at in ["/m/a/former", "/m/a/own"] {
        home.edit_at(at, create_file()).unwrap();
    }
    away.follow_with_items(&mut home, 100);
    let former = away.inode_at("/m/a/former");
    home.run(rename("/m/a/former", "/out/former", false)).unwrap();
    home.machine.change_keys(grant("ann", "/m/a", Right::Write));
    away.follow_with_items(&mut home, 100);
    away.act(MirrorAction::Promote).unwrap();
    away.run(discard("/m/a/own")).unwrap();
    away.machine.change_keys(grant("bob", "/m/a", Right::Write));
    for (name, is_shown) in [(guest("ann").id, false), ("bob".to_owned(), true)] {
        away.machine.read_as(&name, |rows| {
            for page in [
                read::trash(rows, None, 9).unwrap(),
                read::trash_below(rows, &path("/m/a"), None, 9).unwrap(),
            ] {
                assert_eq!(page.entries.len(), 1 + usize::from(is_shown), "{name}");
            }
            for what in [TrashRef::Ino(former), TrashRef::Path(path("/m/a/former"))] {
                assert_eq!(read::trashed(rows, &what).is_ok(), is_shown, "{name}");
            }
            assert_eq!(read::inode(rows, former).is_ok(), is_shown, "{name}");
        });
    }
}

#[test]
fn a_new_s3_key_waits_for_its_files() {
    let (mut home, mut away) = sites();
    for world in [&mut home, &mut away] {
        let pair = TakeoverAction::Pair {
            secret: Secret([9; 32]),
            accepts_keys: false,
            s3: Some(S3Place::Parent),
            excluded: Vec::new(),
        };
        world.act(takeover(pair)).unwrap();
    }
    away.follow_with_items(&mut home, 100);
    let add_key = |home: &mut World, name: &str| {
        let (scope, value) = (S3Scope::Bucket("m".to_owned()), Secret(Vec::new()));
        let (name, key, replaces) = (
            name.to_owned(),
            S3Key {
                scope,
                value,
                owner: None,
            },
            None,
        );
        let (root, change) = (FsPath::root(), Box::new(S3KeyChange::Put { name, key, replaces }));
        home.run(ClientCommand::ChangeS3Keys { root, change }).unwrap();
    };
    let after_promotion = |away: &World| {
        let mut away = away.fork();
        away.act(MirrorAction::Promote).unwrap();
        let served = s3_keys::guests(&away.machine.rows, &identity("root"), &FsPath::root(), "", usize::MAX);
        Vec::from_iter(served.unwrap().into_iter().map(|(key, _)| key.name))
    };
    add_key(&mut home, "early");
    away.import(&mut home, 100);
    assert_eq!(after_promotion(&away), [""; 0]);
    // This key is newer than the snapshot on offer.
    add_key(&mut home, "late");
    away.follow_with_items(&mut home, 100);
    assert_eq!(after_promotion(&away), ["early"]);
    away.follow_with_items(&mut home, 100);
    assert_eq!(after_promotion(&away), ["early", "late"]);
}
