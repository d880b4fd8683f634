//! File locks: two holders are never granted conflicting ranges, and a holder that has ended changes nothing.

use gabion_protocol::access::Right;
use gabion_protocol::locks::{LockClass, LockRange, LockRanges, LockTarget};
use gabion_protocol::messages::master::{GrantChange, HOLDER_SEQUENCE_FIRST, HolderCommand, KeyChange};
use proptest::prelude::*;

use super::access::{grant, identity};
use super::*;
use gabion_state::events::note;
use gabion_state::key::{HolderGrantKey, LockGrantKey, LockHolderKey, Value as _};
use gabion_state::locks::{LockCommand, grants, holders};
use gabion_state::recovery::RecoveryStep;

/// The number of bytes of a file in the model.
const BYTES: usize = 6;
const EXCLUSIVE: LockRange = LockRange::whole(true);
const SHARED: LockRange = LockRange::whole(false);

fn machine() -> Machine {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: 3 }).0.unwrap();
    machine
}

fn change_keys(machine: &mut Machine, change: KeyChange) {
    let (by, event) = (identity("root"), note("KEYS_CHANGED", "changed", 1));
    machine.apply(&Command::ChangeKeys { by, change, event }).0.unwrap();
}

fn evict(machine: &mut Machine, holder: HolderId) {
    let command = Command::Locks(LockCommand::Evict { holder, event: None });
    machine.apply(&command).0.unwrap();
}

/// A mount with a holder, and a session that has joined it.
struct Mount {
    key: &'static str,
    holder: HolderId,
    session: Client,
    version: u64,
}

impl Mount {
    fn new(machine: &mut Machine, key: &'static str) -> Self {
        let mut mount = Self {
            key,
            holder: HolderId(0),
            session: Client::new(machine, machine.index),
            version: 0,
        };
        let description = "test".to_owned();
        match mount.run(machine, ClientCommand::Holder(HolderCommand::Open { description })) {
            Ok(Outcome::Holder(holder)) => mount.holder = holder,
            other => panic!("{other:?}"),
        }
        mount.join(machine).unwrap();
        mount
    }

    /// Continues in a new session.
    fn join(&mut self, machine: &mut Machine) -> Result<Outcome, Refusal> {
        self.session = Client::new(machine, machine.index);
        self.session.sequence = HOLDER_SEQUENCE_FIRST - 1;
        self.run(machine, ClientCommand::Holder(HolderCommand::Join(self.holder)))
    }

    fn command(&mut self, op: ClientCommand) -> Command {
        let (key, user) = (identity(self.key), None);
        let request = self.session.command(op).client_request().unwrap().clone();
        let sender = Sender { key, user };
        sent_by(sender, request)
    }

    fn run(&mut self, machine: &mut Machine, op: ClientCommand) -> Result<Outcome, Refusal> {
        machine.apply(&self.command(op)).0
    }

    fn change(&mut self, target: LockTarget, ranges: LockRanges) -> Command {
        self.version += 1;
        let change = GrantChange {
            holder: self.holder,
            target,
            version: self.version,
            ranges,
        };
        let key = identity(self.key);
        Command::Locks(LockCommand::Change { key, change })
    }

    fn lock(&mut self, machine: &mut Machine, file: Ino, range: Option<LockRange>) -> Result<(), Refusal> {
        let class = LockClass::Flock;
        let command = self.change(LockTarget { file, class }, range.into_iter().collect());
        machine.apply(&command).0.map(drop)
    }
}

/// For each byte, whether it is locked, and whether the lock is exclusive.
type Bytes = [Option<bool>; BYTES];

fn ranges(bytes: &Bytes) -> LockRanges {
    let range = |(at, byte): (u64, &Option<bool>)| {
        byte.map(|is_exclusive| LockRange {
            start: at,
            end: at,
            is_exclusive,
        })
    };
    (0..).zip(bytes).filter_map(range).collect()
}

#[derive(Debug, Clone)]
enum Step {
    /// A mount sends a change, which arrives at once unless it is delayed.
    Change(usize, usize, Bytes, bool),
    /// A change that was sent earlier arrives, perhaps for the second time.
    Deliver(prop::sample::Index),
    Evict(usize),
    Close(usize),
    Remount(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let byte = prop_oneof![4 => Just(None), 2 => Just(Some(false)), 1 => Just(Some(true))];
    let bytes = prop_oneof![4 => prop::array::uniform6(byte), 1 => Just([None; BYTES])];
    prop_oneof![
        12 => (0..3usize, 0..3usize, bytes, prop::bool::weighted(0.2))
            .prop_map(|(mount, target, bytes, is_delayed)| Step::Change(mount, target, bytes, is_delayed)),
        4 => any::<prop::sample::Index>().prop_map(Step::Deliver),
        1 => (0..3usize).prop_map(Step::Evict),
        1 => (0..3usize).prop_map(Step::Close),
        2 => (0..3usize).prop_map(Step::Remount),
    ]
}

/// The holders that exist, each with the version and the bytes of its grant on every target.
#[derive(Default)]
struct Model(std::collections::BTreeMap<HolderId, [(u64, Bytes); 3]>);

impl Model {
    fn change(&mut self, holder: HolderId, target: usize, version: u64, bytes: Bytes) -> Result<Outcome, Refusal> {
        let clashes = |other: &Bytes| {
            bytes
                .iter()
                .zip(other)
                .any(|pair| matches!(pair, (Some(a), Some(b)) if *a || *b))
        };
        let is_blocked = self
            .0
            .iter()
            .any(|(id, other)| *id != holder && clashes(&other[target].1));
        let own = &mut self.0.get_mut(&holder).ok_or(Refusal::HolderEnded)?[target];
        if own.1 == [None; BYTES] || own.0 < version {
            *own = if is_blocked {
                return Err(Refusal::Locked);
            } else {
                (version, bytes)
            };
        }
        Ok(Outcome::Done)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(512)))]

    #[test]
    fn grants_and_fences_agree_with_a_model(steps in proptest::collection::vec(step(), 0..60)) {
        let targets = [(70, LockClass::Flock), (70, LockClass::Fcntl), (71, LockClass::Flock)]
            .map(|(file, class)| LockTarget { file: Ino(file), class });
        let (mut machine, mut model, mut sent) = (machine(), Model::default(), Vec::new());
        let mut mounts = ["ann", "ann", "bob"].map(|key| Mount::new(&mut machine, key));
        model.0.extend(mounts.iter().map(|mount| (mount.holder, Default::default())));
        for step in steps {
            let mut arriving = None;
            match step {
                Step::Change(mount, target, bytes, is_delayed) => {
                    let mount = &mut mounts[mount];
                    let command = mount.change(targets[target], ranges(&bytes));
                    sent.push((command, mount.holder, target, mount.version, bytes));
                    arriving = sent.last().filter(|_| !is_delayed);
                }
                Step::Deliver(index) => arriving = (!sent.is_empty()).then(|| index.get(&sent)),
                Step::Evict(mount) => {
                    evict(&mut machine, mounts[mount].holder);
                    model.0.remove(&mounts[mount].holder);
                }
                Step::Close(mount) => {
                    let holder = mounts[mount].holder;
                    let closed = mounts[mount].run(&mut machine, ClientCommand::Holder(HolderCommand::Close(holder)));
                    prop_assert_eq!(closed.is_ok(), model.0.remove(&holder).is_some());
                }
                Step::Remount(mount) => {
                    mounts[mount] = Mount::new(&mut machine, mounts[mount].key);
                    model.0.insert(mounts[mount].holder, Default::default());
                }
            }
            if let Some((command, holder, target, version, bytes)) = arriving {
                prop_assert_eq!(machine.apply(command).0, model.change(*holder, *target, *version, *bytes));
            }
            for (number, target) in targets.into_iter().enumerate() {
                let stored = grants::on(&machine.rows, target).unwrap().into_iter().map(|(id, grant)| (id, grant.ranges));
                let expected = model.0.iter().map(|(id, grants)| (*id, ranges(&grants[number].1)));
                prop_assert_eq!(Vec::from_iter(stored), Vec::from_iter(expected.filter(|(_, ranges)| !ranges.is_empty())));
            }
            for mount in &mut mounts {
                let refusal = mount.run(&mut machine, ClientCommand::Renew { uploads: Vec::new() }).err();
                prop_assert_eq!(refusal, (!model.0.contains_key(&mount.holder)).then_some(Refusal::HolderEnded));
            }
        }
        machine.check();
        machine.tick(2 * SETTINGS.session_ms);
        machine.check();
    }
}

#[test]
fn an_evicted_holder_gets_stored_replies_but_runs_nothing_new() {
    let mut machine = machine();
    let mut mount = Mount::new(&mut machine, "ann");
    let (early, late) = (mount.command(mkdir("/early")), mount.command(mkdir("/late")));
    let reply = machine.apply(&early);
    evict(&mut machine, mount.holder);
    assert_eq!(machine.apply(&early), reply);
    assert_eq!(machine.apply(&late).0, Err(Refusal::HolderEnded));
    // Neither a new session nor a new holder lifts the fence.
    let other = HolderCommand::Join(Mount::new(&mut machine, "ann").holder);
    assert_eq!(
        mount.run(&mut machine, ClientCommand::Holder(other)),
        Err(Refusal::HolderEnded)
    );
    assert_eq!(mount.join(&mut machine), Err(Refusal::HolderEnded));
    assert_eq!(mount.run(&mut machine, mkdir("/late")), Err(Refusal::HolderEnded));
    assert!(read::stat(&machine.rows, &path("/late")).is_err());
}

#[test]
fn a_restore_ends_all_holders_and_fences_the_sessions_that_it_has_forgotten() {
    let mut machine = machine();
    let mut known = Mount::new(&mut machine, "ann");
    known.lock(&mut machine, Ino(70), Some(EXCLUSIVE)).unwrap();
    let backup = machine.rows.clone();
    let mut forgotten = Mount::new(&mut machine, "bob");
    machine.rows = backup;
    let restore = RecoveryStep::Restore {
        timeline: Timeline(1 << 20),
        restored_ms: 0,
        state_of_ms: None,
    };
    machine.apply(&Command::Recovery(restore)).0.unwrap();
    let mut new = Mount::new(&mut machine, "bob");
    assert!(new.holder > forgotten.holder);
    new.lock(&mut machine, Ino(70), Some(EXCLUSIVE)).unwrap();
    for mount in [&mut known, &mut forgotten] {
        assert_eq!(mount.run(&mut machine, mkdir("/a")), Err(Refusal::HolderEnded));
    }
    machine.check();
}

#[test]
fn locks_obey_the_grants_of_keys() {
    let mut machine = machine();
    let mut client = Client::new(&machine, 0);
    let [own, readable, hidden] = ["/own/f", "/readable/f", "/hidden/f"].map(|at| client.put(&mut machine, at, 0).ino);
    change_keys(&mut machine, grant("ann", "/own", Right::Write));
    change_keys(&mut machine, grant("ann", "/readable", Right::Read));
    let [mut ann, mut bob] = ["ann", "bob"].map(|key| Mount::new(&mut machine, key));
    let gone = |file| Err(Refusal::FileGone { file });

    ann.lock(&mut machine, own, Some(EXCLUSIVE)).unwrap();
    ann.lock(&mut machine, readable, Some(SHARED)).unwrap();
    let denied = ann.lock(&mut machine, readable, Some(EXCLUSIVE));
    assert!(matches!(denied, Err(Refusal::Denied { .. })), "{denied:?}");
    // The answer reveals neither that the file exists nor that it is locked.
    bob.lock(&mut machine, hidden, Some(EXCLUSIVE)).unwrap();
    for file in [hidden, Ino(9999)] {
        assert_eq!(ann.lock(&mut machine, file, Some(SHARED)), gone(file));
    }

    // Another key can neither use nor end the holder.
    let mut thief = Mount::new(&mut machine, "bob");
    thief.holder = ann.holder;
    assert_eq!(thief.lock(&mut machine, own, None), Err(Refusal::HolderEnded));
    for command in [HolderCommand::Close, HolderCommand::Join] {
        let command = ClientCommand::Holder(command(ann.holder));
        assert_eq!(thief.run(&mut machine, command), Err(Refusal::HolderEnded));
    }

    // A lock on a file that has left the grants can still be weakened and released.
    bob.run(&mut machine, rename("/own/f", "/hidden/g", false)).unwrap();
    ann.lock(&mut machine, own, Some(SHARED)).unwrap();
    assert_eq!(ann.lock(&mut machine, own, Some(EXCLUSIVE)), gone(own));
    ann.lock(&mut machine, own, None).unwrap();

    assert_eq!(bob.lock(&mut machine, readable, Some(EXCLUSIVE)), Err(Refusal::Locked));
    change_keys(&mut machine, KeyChange::Revoke(identity("ann")));
    bob.lock(&mut machine, readable, Some(EXCLUSIVE)).unwrap();
    assert_eq!(holders::page(&machine.rows, None, 9).unwrap().len(), 2);
    machine.check();
}

#[test]
fn the_check_finds_conflicting_and_orphaned_grants() {
    let mut machine = machine();
    let [mut ann, mut bob] = ["ann", "bob"].map(|key| Mount::new(&mut machine, key));
    let (file, class, holder) = (Ino(70), LockClass::Flock, bob.holder);
    let target = LockTarget { file, class };
    ann.lock(&mut machine, file, Some(SHARED)).unwrap();
    bob.lock(&mut machine, file, Some(SHARED)).unwrap();
    let exclusive = key::LockGrant {
        version: 1,
        ranges: [EXCLUSIVE].into_iter().collect(),
    };
    for (row, value, finding) in [
        (
            LockGrantKey { target, holder }.encode(),
            Some(exclusive.encode()),
            "conflict",
        ),
        (LockGrantKey { target, holder }.encode(), None, "wrong count"),
        (HolderGrantKey { holder, target }.encode(), None, "index of locks"),
        (LockHolderKey(holder).encode(), None, "has locks, but is missing"),
    ] {
        let mut rows = machine.rows.clone();
        rows.0.remove(&row);
        rows.0.extend(value.map(|value| (row, value)));
        let findings = check(&rows).unwrap().findings;
        assert!(findings.iter().any(|found| found.contains(finding)), "{findings:?}");
    }
}
