//! No confined key can fill a table that all keys share.

use gabion_protocol::limits::{DELEGATIONS_MAX, HOLDERS_MAX, KEY_SESSIONS_MAX, KEY_UPLOADS_MAX, SNAPSHOTS_MAX};
use gabion_protocol::messages::master::mirrors::{
    MIRRORS_MAX, MirrorAction, MirrorCommand, MirrorEnd, MirrorPeer, MirrorRole, NewMirror,
};
use gabion_protocol::messages::master::{HOLDER_SEQUENCE_FIRST, HolderCommand, TreeCopy, WriteBack};

use gabion_protocol::locks::{LockClass, LockRange, LockRanges, LockTarget};
use gabion_protocol::messages::master::GrantChange;

use super::*;
use gabion_state::access::room::nearly_full;
use gabion_state::key::{
    ChargeKey, Delegation, DelegationKey, Held, Holdings, HoldingsKey, LockHolder, LockHolderKey, Value as _,
    WriteBackState,
};

/// The subdirectories of each team. Spreading snapshots over them keeps their rows small.
const DIRECTORIES: usize = 100;

/// Returns a cluster at `level` in which the keys `ann` and `bob` manage a directory of their name.
fn teams(level: u32) -> Machine {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level }).0.unwrap();
    for key in ["ann", "bob"] {
        run(&mut machine, "root", mkdir(&format!("/{key}"))).unwrap();
        for number in 0..DIRECTORIES {
            run(&mut machine, "root", mkdir(directory(key, number).as_str())).unwrap();
        }
        machine.change_keys(grant(key, &format!("/{key}"), Right::Manage));
    }
    machine
}

fn directory(key: &str, number: usize) -> FsPath {
    path(&format!("/{key}/{}", number % DIRECTORIES))
}

fn run_in(machine: &mut Machine, session: &mut Client, key: &str, op: ClientCommand) -> Result<Outcome, Refusal> {
    let request = session.command(op).client_request().unwrap().clone();
    let (key, user) = (identity(key), None);
    let sender = Sender { key, user };
    machine.apply(&sent_by(sender, request)).0
}

fn run(machine: &mut Machine, key: &str, op: ClientCommand) -> Result<Outcome, Refusal> {
    let mut session = Client::new(machine, machine.index);
    run_in(machine, &mut session, key, op)
}

/// Lets `key` run the commands that `op` returns until one is refused. Returns how many have succeeded, and the refusal.
fn fill(machine: &mut Machine, key: &str, op: impl Fn(usize) -> ClientCommand) -> (usize, Refusal) {
    let refused = |number| Some((number, run(machine, key, op(number)).err()?));
    (0..).find_map(refused).unwrap()
}

fn too_many(table: SharedTable, count: usize) -> (usize, Refusal) {
    let held = count as u64;
    (count, Refusal::KeyHasTooMany { table, held })
}

fn snapshot(key: &str, name: &str, number: usize) -> ClientCommand {
    let (path, name) = (directory(key, number), format!("{name}{number}"));
    ClientCommand::CreateSnapshot { path, name }
}

fn copy(key: &str, number: usize) -> ClientCommand {
    ClientCommand::CopyTree(TreeCopy::Begin {
        source: directory(key, number),
        to: path(&format!("/{key}/copy{number}")),
        parents: false,
        keep_times: false,
    })
}

#[test]
fn a_key_gets_half_of_the_snapshots_and_no_number_of_them_stops_copies() {
    let machine = &mut teams(LEVEL_KNOWN);
    let filled = fill(machine, "ann", |number| snapshot("ann", "a", number));
    assert_eq!(filled, too_many(SharedTable::Snapshots, SNAPSHOTS_MAX / 2));
    run(machine, "bob", snapshot("bob", "b", 0)).unwrap();
    let (path, name) = (directory("bob", 0), "b0".to_owned());
    run(machine, "bob", ClientCommand::RemoveSnapshot { path, name }).unwrap();

    assert_eq!(nearly_full(&machine.rows).unwrap(), []);
    let filled = fill(machine, "root", |number| snapshot("ann", "r", number));
    assert_eq!(filled, (SNAPSHOTS_MAX / 2, Refusal::Snapshot(SnapshotRefusal::TooMany)));
    let full = ("manual snapshots".to_owned(), "10000 of 10000 are in use".to_owned());
    assert_eq!(nearly_full(&machine.rows).unwrap(), [full]);
    for number in 100..2090 {
        run(machine, "root", copy("ann", number)).unwrap();
    }
    let filled = fill(machine, "ann", |number| copy("ann", number));
    assert_eq!(filled, too_many(SharedTable::Copies, 5));
    run(machine, "bob", copy("bob", 0)).unwrap();
}

fn mirror(machine: &Machine, key: &str) -> impl Fn(usize) -> ClientCommand + use<> {
    let ino = |number| read::stat(&machine.rows, &directory(key, number)).unwrap().ino;
    let (roots, key) = (Vec::from_iter((0..DIRECTORIES).map(ino)), key.to_owned());
    move |number| {
        let (cluster, root) = (CLUSTER, roots[number % DIRECTORIES]);
        let action = MirrorAction::Create(NewMirror {
            name: format!("{key}{number}"),
            role: MirrorRole::Source,
            peer: MirrorPeer { cluster, root: Ino(0) },
            max_lag_ms: 1,
            adopts: false,
        });
        let end = MirrorEnd { root, id: number as _ };
        ClientCommand::Mirror(Box::new(MirrorCommand { end, action }))
    }
}

#[test]
fn each_key_gets_half_of_the_mirrors_that_are_left_once_the_level_allows_it() {
    let machine = &mut teams(LEVEL_KNOWN);
    for (key, count) in [("ann", MIRRORS_MAX / 2), ("bob", MIRRORS_MAX / 4)] {
        let create = mirror(machine, key);
        assert_eq!(fill(machine, key, create), too_many(SharedTable::Mirrors, count));
    }
    let older = &mut teams(4);
    let create = mirror(older, "ann");
    assert_eq!(fill(older, "ann", create).0, MIRRORS_MAX);
}

#[test]
fn the_snapshots_that_mirrors_leave_behind_count_for_their_key() {
    let machine = &mut teams(LEVEL_KNOWN);
    fill(machine, "root", |number| snapshot("ann", "a", number));
    for number in 0..1980 {
        run(machine, "root", copy("bob", number)).unwrap();
    }
    let (cluster, root) = (CLUSTER, read::stat(&machine.rows, &path("/ann")).unwrap().ino);
    let create = MirrorAction::Create(NewMirror {
        name: "m".to_owned(),
        role: MirrorRole::Target,
        peer: MirrorPeer { cluster, root: Ino(0) },
        max_lag_ms: 1,
        adopts: true,
    });
    let (commands, refusal) = fill(machine, "ann", |number| {
        let action = [&create, &MirrorAction::Remove][number % 2].clone();
        let end = MirrorEnd {
            root,
            id: (number / 2) as _,
        };
        ClientCommand::Mirror(Box::new(MirrorCommand { end, action }))
    });
    assert!(matches!(refusal, Refusal::KeyHasTooMany { .. }), "{refusal:?}");
    assert_eq!(
        commands,
        2 * 10,
        "it leaves ten behind, and the other snapshots do not count"
    );
    run(machine, "bob", copy("bob", 1980)).unwrap();
}

/// Stores `count` holders of `ann` with this many `delegations` each. Opening them one by one would take quadratic time.
fn add_holders(machine: &mut Machine, count: usize, delegations: u64) {
    let holder = LockHolder {
        key: identity("ann"),
        description: String::new(),
        opened_ms: 0,
        grants: 0,
        write_back: WriteBackState {
            delegations,
            ..WriteBackState::default()
        },
    };
    for number in 0..count as u64 {
        let row = LockHolderKey(HolderId(u64::MAX - number));
        machine.rows.0.insert(row.encode(), holder.encode());
    }
}

fn open_holder() -> ClientCommand {
    let description = String::new();
    ClientCommand::Holder(HolderCommand::Open { description })
}

#[test]
fn a_key_gets_half_of_the_holders() {
    let machine = &mut teams(LEVEL_KNOWN);
    add_holders(machine, HOLDERS_MAX / 2 - 1, 0);
    let (_, refusal) = too_many(SharedTable::Holders, HOLDERS_MAX / 2);
    assert_eq!(fill(machine, "ann", |_| open_holder()), (1, refusal));
    run(machine, "bob", open_holder()).unwrap();
}

#[test]
fn a_key_gets_half_of_the_delegations() {
    let machine = &mut teams(LEVEL_KNOWN);
    add_holders(machine, 1, DELEGATIONS_MAX as u64 / 2 - 1);
    let used = Delegation::Below(DELEGATIONS_MAX as u64 / 2 - 1);
    machine.rows.0.insert(DelegationKey(Ino::ROOT).encode(), used.encode());
    let mut delegate = |key, number| {
        let Ok(Outcome::Holder(holder)) = run(machine, key, open_holder()) else {
            panic!("no holder");
        };
        let session = &mut Client::new(machine, machine.index);
        session.sequence = HOLDER_SEQUENCE_FIRST - 1;
        run_in(
            machine,
            session,
            key,
            ClientCommand::Holder(HolderCommand::Join(holder)),
        )
        .unwrap();
        let step = WriteBack::Delegate {
            version: 1,
            directory: read::stat(&machine.rows, &directory(key, number)).unwrap().ino,
            process: Incarnation([1; 16]),
        };
        run_in(machine, session, key, ClientCommand::WriteBack(step)).err()
    };
    let refusals = [delegate("ann", 0), delegate("ann", 1), delegate("bob", 0)];
    assert_eq!(refusals, [None, Some(Refusal::NotDelegable), None]);
}

#[test]
fn a_key_has_a_limited_number_of_sessions_and_uploads() {
    let machine = &mut teams(LEVEL_KNOWN);
    let (row, mut session) = (HoldingsKey(identity("ann")), Client::new(machine, 1 << 40));
    let upload = |name: &str| ClientCommand::ResumeUpload {
        path: path(name),
        options: options(),
        owner: identity("ann"),
        keep_ms: 0,
    };
    run_in(machine, &mut session, "ann", upload("/ann/a")).unwrap();
    let real = key::require(&machine.rows, &row).unwrap();
    assert_eq!((real.sessions, real.uploads), (1, 1));
    assert_eq!(
        ChargeKey(Held::Upload(Ino(5))).encode(),
        [69, 1, 0, 0, 0, 0, 0, 0, 0, 5]
    );
    assert_eq!((row.encode(), real.encode()), (b"\x44\x02ann".to_vec(), vec![1, 1, 1]));

    let full = Holdings {
        sessions: KEY_SESSIONS_MAX,
        uploads: KEY_UPLOADS_MAX,
    };
    machine.rows.0.insert(row.encode(), full.encode());
    let refused = |table, held| Err(Refusal::KeyHasTooMany { table, held });
    assert_eq!(
        run(machine, "ann", mkdir("/ann/d")),
        refused(SharedTable::Sessions, full.sessions)
    );
    assert_eq!(
        run_in(machine, &mut session, "ann", upload("/ann/b")),
        refused(SharedTable::Uploads, full.uploads)
    );
    run_in(machine, &mut session, "ann", mkdir("/ann/d")).unwrap();
    run(machine, "bob", upload("/bob/a")).unwrap();

    machine.rows.0.insert(row.encode(), real.encode());
    while key::get(&machine.rows, &row).unwrap().is_some() {
        assert!(machine.now().0 < 3_600_000, "they have not expired");
        machine.tick(1000);
    }
    machine.check();
}

#[test]
fn a_key_has_a_limited_number_of_locked_files() {
    let machine = &mut teams(LEVEL_KNOWN);

    add_holders(machine, 26, 0);
    let mut lock = |holder: HolderId, grants: u64| {
        let (path, options) = (path(&format!("/ann/f{}", machine.index)), options());
        let file = entry(run(machine, "ann", ClientCommand::CreateFile { path, options })).ino;
        let mut row = key::require(&machine.rows, &LockHolderKey(holder)).unwrap();
        row.grants = grants;
        machine.rows.0.insert(LockHolderKey(holder).encode(), row.encode());
        let mut ranges = LockRanges::default();
        ranges.set(LockRange {
            start: 0,
            end: 1,
            is_exclusive: false,
        });
        let target = LockTarget {
            file,
            class: LockClass::Fcntl,
        };
        let change = GrantChange {
            holder,
            target,
            version: 1,
            ranges,
        };
        let key = identity("ann");
        machine
            .apply(&Command::Locks(gabion_state::locks::LockCommand::Change {
                key,
                change,
            }))
            .0
            .is_ok()
    };
    assert!((0..25).all(|number| lock(HolderId(u64::MAX - number), 9900)));
    let last = HolderId(u64::MAX - 25);
    assert_eq!([2400, 2500, 99].map(|grants| lock(last, grants)), [true, false, true]);
}
