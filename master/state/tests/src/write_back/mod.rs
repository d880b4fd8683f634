//! Delegations: whatever another client is answered, it would have got the same answer after the holder's queue, and that queue
//! still applies afterwards. Each queued mutation runs once.

use gabion_protocol::access::Right;
use gabion_protocol::limits::RESERVED_INODES;
use gabion_protocol::messages::master::mirrors::{
    MirrorAction, MirrorCommand, MirrorEnd, MirrorPeer, MirrorRole, NewMirror,
};
use gabion_protocol::messages::master::{
    AttributeFilter, ChangeOptions, Edit, EditAction, FileTime, HOLDER_SEQUENCE_FIRST, HolderCommand, KeyQuery,
    MetadataQuery, MetadataRead, Mutation, MutationTimes, Query, QueuedMutation, QuotaChange, QuotaLimits,
    SnapshotQuery, TreeCopy, WriteBack,
};
use proptest::prelude::*;
use proptest::sample::select;

use super::access::{grant, identity};
use super::*;
use gabion_state::events::note;
use gabion_state::locks::LockCommand;
use gabion_state::read::key_listing;

mod recalls;

const PROCESS: Incarnation = Incarnation([1; 16]);
const OTHER_PROCESS: Incarnation = Incarnation([2; 16]);
/// The directory that the tests delegate. The file `/out/g` is another name of its file `g`, and `/out/l` leads into it.
const TOP: &str = "/up/top";
const INSIDE: [&str; 6] = [
    "/up/top/f",
    "/up/top/g",
    "/up/top/n",
    "/up/top/d",
    "/up/top/d/f",
    "/up/top/n/n",
];
const OUTSIDE: [&str; 11] = [
    "/", "/up", TOP, "/up/n", "/out", "/out/f", "/out/g", "/out/n", "/out/d", "/out/l", "/out/l/n",
];

/// A session of a key.
struct Peer {
    key: &'static str,
    session: Client,
}

impl Peer {
    fn new(machine: &Machine, key: &'static str) -> Self {
        let session = Client::new(machine, machine.index);
        Self { key, session }
    }

    /// Returns a new session of `key` that has joined `holder`, or else a new holder.
    fn joining(machine: &mut Machine, key: &'static str, holder: Option<HolderId>) -> (Self, HolderId) {
        let holder = holder.unwrap_or_else(|| {
            let description = String::new();
            match Self::new(machine, key).run(machine, ClientCommand::Holder(HolderCommand::Open { description })) {
                Ok(Outcome::Holder(holder)) => holder,
                other => panic!("{other:?}"),
            }
        });
        let mut peer = Self::new(machine, key);
        peer.session.sequence = HOLDER_SEQUENCE_FIRST - 1;
        peer.run(machine, ClientCommand::Holder(HolderCommand::Join(holder)))
            .unwrap();
        (peer, holder)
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

    fn step(&mut self, machine: &mut Machine, step: WriteBack) -> Result<Outcome, Refusal> {
        self.run(machine, ClientCommand::WriteBack(step))
    }

    fn delegate(&mut self, machine: &mut Machine, version: u64, at: &str) -> Result<(), Refusal> {
        let step = WriteBack::Delegate {
            version,
            directory: ino(machine, at),
            process: PROCESS,
        };
        self.step(machine, step).map(drop)
    }

    fn delegate_with_snapshots(&mut self, machine: &mut Machine, version: u64, at: &str) -> Result<Outcome, Refusal> {
        let step = WriteBack::DelegateWithSnapshots {
            version,
            directory: ino(machine, at),
            process: PROCESS,
        };
        self.step(machine, step)
    }

    fn reserve(&mut self, machine: &mut Machine, version: u64) -> u64 {
        match self.step(machine, WriteBack::Reserve { version }) {
            Ok(Outcome::Inodes(inodes)) => inodes.start,
            other => panic!("{other:?}"),
        }
    }
}

fn ino(machine: &Machine, at: &str) -> Ino {
    read::stat(&machine.rows, &path(at)).unwrap().ino
}

fn mutation(at: &str, action: EditAction) -> Mutation {
    let mut options = ChangeOptions::default();
    options.attributes.mode = (action == EditAction::Update).then_some(0o700);
    let edit = Edit {
        base: Ino::ROOT,
        path: path(at),
        action,
        options,
    };
    let times = MutationTimes {
        now: FileTime::from_ms(9),
        modified: None,
        accessed: None,
    };
    Mutation { edit, times }
}

fn create_file() -> EditAction {
    let options = UploadOptions {
        replace: false,
        parents: false,
        ..options()
    };
    EditAction::CreateFile { options, chunk: None }
}

fn snapshot(at: &str) -> ClientCommand {
    let (path, name) = (path(at), "s".to_owned());
    ClientCommand::CreateSnapshot { path, name }
}

fn store(first: u64, mutations: &[QueuedMutation]) -> WriteBack {
    let mutations = mutations.to_vec();
    WriteBack::Store { first, mutations }
}

fn machine() -> Machine {
    let mut machine = Machine::new();
    let level = 4;
    machine.apply(&Command::SetLevel { level }).0.unwrap();
    let mut peer = Peer::new(&machine, "root");
    let files = ["/up/top/f", "/up/top/g", "/out/f"].map(|at| ClientCommand::Mutate(vec![mutation(at, create_file())]));
    let directories = ["/up", TOP, "/up/top/d", "/out", "/out/d"].map(mkdir);
    for op in directories.into_iter().chain(files).chain([snapshot("/out/d")]) {
        peer.run(&mut machine, op).unwrap();
    }
    let (file, target) = (ino(&machine, "/up/top/g"), TOP.to_owned());
    let links = vec![
        mutation("/out/g", EditAction::HardLink { file }),
        mutation("/out/l", EditAction::Symlink { target }),
    ];
    peer.run(&mut machine, ClientCommand::Mutate(links)).unwrap();
    machine
}

fn allow_snapshots(machine: &mut Machine) {
    let level = 5;
    machine.apply(&Command::SetLevel { level }).0.unwrap();
}

/// Returns the names, kinds and modes below `at`, with the snapshots.
fn tree(rows: &MemoryRows, at: &FsPath) -> Vec<String> {
    let mut found = Vec::new();
    let snapshot = path(&format!("{}/.snapshot/s", at.as_str().trim_end_matches('/')));
    if !at.is_in_snapshot() && read::stat(rows, &snapshot).is_ok() {
        found = tree(rows, &snapshot);
    }
    for entry in read_entries(rows, at, None, 1000).unwrap().entries {
        let below = at.join(&entry.name).unwrap();
        found.push(format!("{below} {:?} {:o}", entry.kind, entry.mode));
        if entry.is_directory() {
            found.extend(tree(rows, &below));
        }
    }
    found
}

/// Returns the queue of those of `wishes` that succeed.
fn queue(machine: &Machine, holder: HolderId, mut next: u64, wishes: &[(u8, &str, &str)]) -> Vec<QueuedMutation> {
    let (mut trial, mut queue) = (machine.fork(), Vec::new());
    let (mut peer, _) = Peer::joining(&mut trial, "ann", Some(holder));
    for (kind, at, from) in wishes {
        // A mount never queues a change of a file that has a name elsewhere, which a snapshot there could not notice.
        if *kind == 3 && read::stat(&trial.rows, &path(at)).is_ok_and(|found| found.ino == ino(machine, "/out/g")) {
            continue;
        }
        let (from_base, from, replace) = (Ino::ROOT, path(from), true);
        let (parents, mode) = (false, 0o755);
        let action = match kind {
            0 => create_file(),
            1 => EditAction::Mkdir {
                parents,
                mode: mode.into(),
            },
            2 => EditAction::Remove,
            3 => EditAction::Update,
            _ => EditAction::Rename {
                from_base,
                from,
                replace,
            },
        };
        let (mutation, new) = (mutation(at, action), (*kind < 2).then_some(Ino(next)));
        let queued = [QueuedMutation { mutation, new }];
        if peer.step(&mut trial, store(queue.len() as u64, &queued)).is_ok() {
            queue.extend(queued);
            next += 1;
        }
    }
    queue
}

/// Makes the paths in `queue` begin at `top`, which is the inode of [`TOP`]. A mount's paths never begin outside the delegation.
fn below(top: Ino, mut queue: Vec<QueuedMutation>) -> Vec<QueuedMutation> {
    for edit in queue.iter_mut().map(|queued| &mut queued.mutation.edit) {
        (edit.base, edit.path) = (top, path(&edit.path.as_str()[TOP.len()..]));
    }
    queue
}

/// Returns the report that `queue` has stalled, with the inodes that a mount would name.
fn stall(machine: &Machine, version: u64, queue: &[QueuedMutation]) -> WriteBack {
    let find = |at: &FsPath| read::stat(&machine.rows, at).ok().map(|found| found.ino);
    let (mut inodes, mut directories) = (Vec::new(), Vec::new());
    for Edit { path, action, .. } in queue.iter().map(|queued| &queued.mutation.edit) {
        let source = match action {
            EditAction::Rename { from, .. } => Some(from),
            _ => None,
        };
        for at in [path].into_iter().chain(source) {
            inodes.extend(find(at));
            directories.extend(at.parent_and_name().and_then(|(parent, _)| find(&parent)));
        }
    }
    WriteBack::Stall {
        version,
        inodes,
        directories,
    }
}

fn other_command(machine: &Machine, kind: u8, at: &str, other: &str) -> ClientCommand {
    let mutate = |action| ClientCommand::Mutate(vec![mutation(at, action)]);
    let file = read::stat(&machine.rows, &path(other)).map_or(Ino(0), |entry| entry.ino);
    match kind {
        0 => mkdir(at),
        1 => remove(at, false),
        2 => remove(at, true),
        3 => discard(at),
        4 => rename(other, at, true),
        5 => snapshot(at),
        6 => mutate(create_file()),
        7 => mutate(EditAction::Update),
        8 => mutate(EditAction::HardLink { file }),
        9 => {
            let mut by_inode = mutation("/", EditAction::Update);
            by_inode.edit.base = file;
            ClientCommand::Mutate(vec![by_inode])
        }
        10 => ClientCommand::CopyTree(TreeCopy::Begin {
            source: path(other),
            to: path(at),
            parents: false,
            keep_times: true,
        }),
        _ => ClientCommand::SetQuota {
            path: path(at),
            change: QuotaChange::Set(QuotaLimits {
                bytes: None,
                entries: Some(1),
            }),
        },
    }
}

/// Returns the answer to a query, without the totals and times that may lag.
fn answer(rows: &dyn Rows, query: &Query) -> Option<Vec<String>> {
    let filter = AttributeFilter::for_stat();
    let describe = |found: gabion_protocol::messages::master::Metadata| {
        let links = found
            .posix
            .filter(|_| !found.entry.is_directory())
            .map(|stat| stat.links);
        format!(
            "{} {} {:o} {links:?}",
            found.entry.name, found.entry.ino, found.entry.mode
        )
    };
    Some(match query {
        Query::Stat { path } => vec![describe(read::metadata::stat(rows, Ino::ROOT, path, &filter).ok()?)],
        Query::List { path, .. } => {
            let page = read::metadata::list(rows, path, None, (1000, usize::MAX), &filter).ok()?;
            page.entries.into_iter().map(describe).collect()
        }
        Query::Keys { path, keys } => {
            let (names, bytes) = (1000, usize::MAX);
            let page = key_listing::list(rows, path, keys, key_listing::Budget { names, bytes }).ok()?;
            vec![format!("{page:?}")]
        }
        Query::Metadata(query) => {
            let page = read::metadata::list_stored(rows, query, None, usize::MAX).ok()?;
            page.entries.into_iter().map(describe).collect()
        }
        Query::AboutSnapshots(SnapshotQuery::Diff { older, newer, .. }) => {
            Vec::from_iter(diffs::reported(rows, older.as_str(), newer.as_str()))
        }
        other => unreachable!("{other:?}"),
    })
}

fn stored_entries(at: &str) -> MetadataQuery {
    MetadataQuery {
        base: Ino::ROOT,
        path: path(at),
        filter: AttributeFilter::for_stat(),
        no_symlinks: false,
        read: MetadataRead::ListStored { after: None },
    }
}

fn queries(at: &str) -> [Query; 4] {
    let keys = |is_recursive| Query::Keys {
        path: path(at),
        keys: KeyQuery {
            is_recursive,
            ..KeyQuery::default()
        },
    };
    let (path, after, limit) = (path(at), None, 1000);
    [
        keys(true),
        keys(false),
        Query::Stat { path: path.clone() },
        Query::List { path, after, limit },
    ]
}

/// Returns the answer to `query` from `process`, or `None` if it has to wait.
fn answer_at_once(machine: &Machine, query: &Query, process: Incarnation) -> Option<Option<Vec<String>>> {
    let observed = Observed::new(&machine.rows);
    let answer = answer(&observed, query);
    let conflict = conflicts::of_query(&machine.rows, query, observed.take(), Some(process)).unwrap();
    conflict.is_none().then_some(answer)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(320)))]

    #[test]
    fn a_request_that_does_not_wait_commutes_with_the_queue(
        wishes in proptest::collection::vec((0u8..5, select(&INSIDE[..]), select(&INSIDE[..])), 1..12),
        other in select([&INSIDE[..], &OUTSIDE[..]].concat()),
        is_stalled: bool,
        is_upgraded: bool,
        snapshots in proptest::sample::subsequence(&[TOP, "/up/top/d"][..], 0..=2),
    ) {
        let mut before = machine();
        allow_snapshots(&mut before);
        if is_upgraded {
            before.apply(&Command::SetLevel { level: LEVEL_KNOWN }).0.unwrap();
        }
        for at in snapshots {
            Peer::new(&before, "root").run(&mut before, snapshot(at)).unwrap();
        }
        let (mut mount, holder) = Peer::joining(&mut before, "ann", None);
        let first = mount.reserve(&mut before, 1);
        mount.delegate_with_snapshots(&mut before, 2, TOP).unwrap();
        let queue = queue(&before, holder, first, &wishes);
        if is_stalled {
            let report = stall(&before, 3, &queue);
            mount.step(&mut before, report).unwrap();
        }
        let stored = mount.command(ClientCommand::WriteBack(store(0, &below(ino(&before, TOP), queue))));
        let mut after = before.fork();
        after.apply(&stored).0.unwrap();
        for at in INSIDE.into_iter().chain(OUTSIDE) {
            for query in queries(at) {
                if let Some(early) = answer_at_once(&before, &query, OTHER_PROCESS) {
                    prop_assert_eq!(early, answer(&after.rows, &query), "{:?}", query);
                }
            }
            if let Some(Some(part)) = answer_at_once(&before, &Query::Metadata(stored_entries(at)), OTHER_PROCESS) {
                let whole = answer(&after.rows, &queries(at)[3]).unwrap();
                prop_assert!(part.iter().all(|entry| whole.contains(entry)), "{:?} {:?}", part, whole);
            }
            for kind in 0..12 {
                let command = Peer::new(&before, "root").command(other_command(&before, kind, at, other));
                let (mut early, mut late) = (before.fork(), after.fork());
                let result = early.apply(&command).0.map(drop);
                if matches!(result, Err(Refusal::Delegated { .. })) {
                    continue;
                }
                prop_assert_eq!(early.apply(&stored).0, Ok(Outcome::Done), "{:?}", command);
                // A copy would be finished later, from what its first step has pinned.
                prop_assert!(kind != 10 || result.is_err() || !path(other).holds(&path(TOP)), "{:?}", command);
                prop_assert_eq!(result, late.apply(&command).0.map(drop), "{:?}", command);
                prop_assert_eq!(tree(&early.rows, &path("/")), tree(&late.rows, &path("/")), "{:?}", command);
                early.check();
            }
        }
    }
}

#[test]
fn work_beside_a_delegation_goes_on_and_the_holder_recalls_only_what_changes_its_path() {
    let mut machine = machine();
    let (mut mount, _) = Peer::joining(&mut machine, "ann", None);
    mount.delegate(&mut machine, 1, TOP).unwrap();
    let mut other = Peer::new(&machine, "root");
    for op in [mkdir("/up/n"), remove("/out/f", false), snapshot("/out")] {
        other.run(&mut machine, op).unwrap();
    }
    let waits = |at: &str, process| queries(at).map(|query| answer_at_once(&machine, &query, process).is_none());
    assert_eq!(waits("/up", OTHER_PROCESS), [true, true, false, false]);
    assert_eq!(waits(TOP, OTHER_PROCESS)[2..], [false, true]);
    assert_eq!(waits("/up/top/missing", OTHER_PROCESS), [true; 4]);
    assert_eq!(waits("/up/top/missing", PROCESS), [false; 4]);
    mount
        .run(&mut machine, rename("/up/top/d", "/up/top/e", false))
        .unwrap();
    for op in [
        rename("/up", "/down", false),
        rename("/out/d", "/up/top/d", false),
        snapshot("/up/top/e"),
    ] {
        assert!(matches!(mount.run(&mut machine, op), Err(Refusal::Delegated { .. })));
    }
    machine.check();
}

#[test]
fn a_holder_learns_whether_a_subdirectory_has_snapshots() {
    let mut machine = machine();
    let (mut mount, _) = Peer::joining(&mut machine, "ann", None);
    allow_snapshots(&mut machine);
    Peer::new(&machine, "root").run(&mut machine, snapshot(TOP)).unwrap();
    // Older mounts would queue the removal of a directory with snapshots.
    assert_eq!(mount.delegate(&mut machine, 2, "/out"), Err(Refusal::NotDelegable));
    let answers = ["/", TOP, "/out"].map(|at| mount.delegate_with_snapshots(&mut machine, 3, at));
    assert!(
        matches!(
            answers,
            [
                Err(Refusal::NotDelegable),
                Ok(Outcome::Delegated(_)),
                Ok(Outcome::DelegatedAboveSnapshots(_))
            ]
        ),
        "{answers:?}"
    );
    machine.check();
}

#[test]
fn a_tree_is_delegated_above_the_source_of_a_mirror_but_not_above_its_target() {
    for (role, refusal) in [
        (MirrorRole::Source, None),
        (MirrorRole::Target, Some(Refusal::NotDelegable)),
    ] {
        let mut machine = machine();
        allow_snapshots(&mut machine);
        let (cluster, root) = (CLUSTER, ino(&machine, "/up/top/d"));
        let action = MirrorAction::Create(NewMirror {
            name: "m".to_owned(),
            role,
            peer: MirrorPeer { cluster, root: Ino(0) },
            max_lag_ms: 1,
            adopts: false,
        });
        let end = MirrorEnd { root, id: 7 };
        let create = ClientCommand::Mirror(Box::new(MirrorCommand { end, action }));
        Peer::new(&machine, "root").run(&mut machine, create).unwrap();
        let (mut mount, _) = Peer::joining(&mut machine, "ann", None);
        assert_eq!(mount.delegate_with_snapshots(&mut machine, 1, "/up").err(), refusal);
    }
}

/// The masters have seen no change since the snapshot, so the diff reads nothing below the directory that it compares.
#[test]
fn a_diff_with_the_live_tree_waits_for_a_delegation_that_it_would_skip() {
    let mut machine = machine();
    Peer::new(&machine, "root").run(&mut machine, snapshot("/")).unwrap();
    let (mut mount, _) = Peer::joining(&mut machine, "ann", None);
    mount.delegate(&mut machine, 1, TOP).unwrap();
    let waits = ["/up", TOP, "/up/top/d", "/out"].map(|at| {
        let (older, newer, after) = (path(&format!("/.snapshot/s{at}")), path(at), None);
        let query = Query::AboutSnapshots(SnapshotQuery::Diff { older, newer, after });
        conflicts::reads_files(&query) && answer_at_once(&machine, &query, OTHER_PROCESS).is_none()
    });
    assert_eq!(waits, [true, true, true, false]);
}

#[test]
fn only_removals_and_reads_pass_a_stalled_queue() {
    let mut machine = machine();
    let (mut mount, holder) = Peer::joining(&mut machine, "ann", None);
    let first = mount.reserve(&mut machine, 1);
    mount.delegate(&mut machine, 2, TOP).unwrap();
    let (top, new) = (ino(&machine, TOP), "/up/top/d/f");
    let queue = queue(&machine, holder, first, &[(0, new, new)]);
    let report = stall(&machine, 3, &queue);
    mount.step(&mut machine, report).unwrap();
    let mut other = Peer::new(&machine, "root");
    for op in [
        mkdir("/up/top/n"),
        remove("/up/top/d", true),
        remove(new, false),
        discard(TOP),
    ] {
        assert!(matches!(other.run(&mut machine, op), Err(Refusal::Delegated { .. })));
    }
    let lists = |at: &str| answer_at_once(&machine, &queries(at)[3], OTHER_PROCESS).is_some();
    assert_eq!([lists(TOP), lists("/up/top/d")], [true, false]);
    other.run(&mut machine, remove("/up/top/f", false)).unwrap();
    other.run(&mut machine, discard("/up/top/g")).unwrap();

    other.run(&mut machine, remove("/up", true)).unwrap();
    assert!(!delegations::exist(&machine.rows).unwrap());
    mount.step(&mut machine, store(0, &below(top, queue))).unwrap();
    machine.check();
    let (version, directories) = (4, vec![top]);
    mount
        .step(&mut machine, WriteBack::Return { version, directories })
        .unwrap();
    assert_eq!(key::get(&machine.rows, &key::BacklogKey(holder)).unwrap(), None);
}

#[test]
fn a_snapshot_can_be_removed_to_make_room_for_a_stalled_queue() {
    let mut machine = machine();
    allow_snapshots(&mut machine);
    let mut other = Peer::new(&machine, "root");
    other.run(&mut machine, snapshot("/up/top/d")).unwrap();
    let (mut mount, holder) = Peer::joining(&mut machine, "ann", None);
    let first = mount.reserve(&mut machine, 1);
    mount.delegate_with_snapshots(&mut machine, 2, TOP).unwrap();
    let wishes = ["/up/top/n", "/up/top/d/f"].map(|new| (0, new, new));
    let report = stall(&machine, 3, &queue(&machine, holder, first, &wishes));
    mount.step(&mut machine, report).unwrap();
    let (path, name) = (path("/up/top/d"), "s".to_owned());
    other
        .run(&mut machine, ClientCommand::RemoveSnapshot { path, name })
        .unwrap();
    machine.check();
}

#[test]
fn the_entries_that_a_stalled_queue_leaves_alone_can_be_listed() {
    let mut machine = machine();
    let (mut mount, holder) = Peer::joining(&mut machine, "ann", None);
    mount.delegate(&mut machine, 1, TOP).unwrap();
    let listed = |machine: &Machine| answer_at_once(machine, &Query::Metadata(stored_entries(TOP)), OTHER_PROCESS);
    assert_eq!(listed(&machine), None, "a queue that can be stored is recalled");
    let queue = queue(&machine, holder, 0, &[(2, "/up/top/d", TOP), (3, "/up/top/f", TOP)]);
    let report = stall(&machine, 2, &queue);
    mount.step(&mut machine, report).unwrap();
    assert_eq!(listed(&machine).flatten().map(|entries| entries.len()), Some(1));
    // With room for one entry, the first two pages have nothing to show.
    let page = read::metadata::list_stored(&machine.rows, &stored_entries(TOP), None, 1).unwrap();
    assert_eq!((page.entries[0].entry.name.as_str(), page.more), ("g", false));
}

#[test]
fn a_command_that_has_waited_runs_once_the_holder_has_ended() {
    let mut machine = machine();
    let (mut mount, holder) = Peer::joining(&mut machine, "ann", None);
    mount.delegate(&mut machine, 1, TOP).unwrap();
    mount.delegate(&mut machine, 2, "/out/l").unwrap_err();
    let waiting = Peer::new(&machine, "root").command(remove("/up", true));
    assert!(matches!(machine.apply(&waiting).0, Err(Refusal::Delegated { .. })));
    machine
        .apply(&Command::Locks(LockCommand::Evict { holder, event: None }))
        .0
        .unwrap();
    assert!(!delegations::exist(&machine.rows).unwrap());
    machine.apply(&waiting).0.unwrap();
    assert_eq!(mount.step(&mut machine, store(0, &[])), Err(Refusal::HolderEnded));
    machine.check();
}

#[test]
fn delegations_do_not_overlap_and_need_the_right_to_write() {
    let mut machine = machine();
    let (change, event) = (grant("bob", "/up", Right::Read), note("KEYS_CHANGED", "changed", 1));
    let by = identity("root");
    machine.apply(&Command::ChangeKeys { by, change, event }).0.unwrap();
    let [mut ann, mut bob, mut cat] = ["ann", "bob", "cat"].map(|key| Peer::joining(&mut machine, key, None).0);
    assert!(matches!(
        bob.delegate(&mut machine, 1, TOP),
        Err(Refusal::Denied { .. })
    ));
    ann.delegate(&mut machine, 1, TOP).unwrap();
    for at in ["/", "/up", TOP, "/up/top/d", "/out", "/out/d", "/out/f"] {
        assert_eq!(cat.delegate(&mut machine, 1, at), Err(Refusal::NotDelegable), "{at}");
    }
    let (version, directories) = (1, vec![ino(&machine, TOP)]);
    cat.step(&mut machine, WriteBack::Return { version, directories })
        .unwrap();
    assert!(
        delegations::exist(&machine.rows).unwrap(),
        "only its holder returns a delegation"
    );
    machine.check();
}

#[test]
fn a_step_that_is_repeated_in_another_session_does_no_harm() {
    let mut machine = machine();
    let (mut mount, holder) = Peer::joining(&mut machine, "ann", None);
    let (mut late, _) = Peer::joining(&mut machine, "ann", Some(holder));
    let first = mount.reserve(&mut machine, 1);
    assert_eq!(late.reserve(&mut machine, 1), first);
    mount.delegate(&mut machine, 3, TOP).unwrap();
    late.delegate(&mut machine, 3, TOP).unwrap();
    let (version, directories) = (2, vec![ino(&machine, TOP)]);
    let overtaken = late.step(&mut machine, WriteBack::Return { version, directories });
    assert_eq!(overtaken, Err(Refusal::OutOfOrder));

    let (at, other) = ("/up/top/n", "/up/top/f");
    let queue = queue(&machine, holder, first, &[(0, at, at), (4, other, at), (0, at, at)]);
    assert_eq!(
        mount.step(&mut machine, store(1, &queue[1..])),
        Err(Refusal::OutOfOrder)
    );
    mount.step(&mut machine, store(0, &queue[..2])).unwrap();
    for _ in 0..2 {
        late.step(&mut machine, store(0, &queue)).unwrap();
        mount.step(&mut machine, store(0, &queue[..1])).unwrap();
    }
    assert_eq!([other, at].map(|at| ino(&machine, at).0), [first, first + 2]);

    for number in [first, first + 1, first + RESERVED_INODES] {
        let (mutation, new) = (mutation("/up/top/d/f", create_file()), Some(Ino(number)));
        let reused = mount.step(&mut machine, store(3, &[QueuedMutation { mutation, new }]));
        assert_eq!(reused, Err(Refusal::OutOfOrder));
    }
    machine.check();
}

#[test]
fn a_search_of_the_trash_by_path_waits_for_the_queue() {
    use gabion_protocol::messages::master::TrashRef;
    use gabion_state::write_back::footprint;

    let mut machine = machine();
    let (mut peer, _) = Peer::joining(&mut machine, "ann", None);
    peer.delegate(&mut machine, 1, TOP).unwrap();
    let top = Some(ino(&machine, TOP));
    for (at, expected) in [("/up/top/f", top), ("/up/top/n/n", top), ("/up", top), ("/out/f", None)] {
        let within = TrashRef::Within {
            path: path(at),
            at_ms: None,
        };
        for what in [TrashRef::Path(path(at)), within] {
            let query = Query::Trashed { what };
            assert!(conflicts::reads_files(&query));
            let found = conflicts::of_query(
                &machine.rows,
                &query,
                footprint::Footprint::default(),
                Some(OTHER_PROCESS),
            );
            assert_eq!(found.unwrap(), expected, "{at}");
        }
    }
}
