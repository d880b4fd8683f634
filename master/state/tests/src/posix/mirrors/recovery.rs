//! Rollbacks without space, quotas, locked data, repairs and the allowed key.

use gabion_protocol::access::Right;
use gabion_protocol::messages::master::{Damage, QuotaChange, QuotaLimits, Retention, RetentionMode, VersionChange};
use gabion_state::key::{ChunkKey, SnapshotKey};
use gabion_state::mirrors::{condition, damage};

use super::*;

fn pair() -> (World, World) {
    pair_at(5)
}

impl World {
    pub(super) fn change_versions(&mut self, at: &str, change: VersionChange) {
        let (path, change) = (path(at), change.into());
        self.run(ClientCommand::ChangeAttributes { path, change }).unwrap();
    }

    pub(super) fn retain(&mut self, at: &str, until_ms: i64) {
        let retention = Some(Retention {
            mode: RetentionMode::Compliance,
            until_ms,
        });
        self.change_versions(
            at,
            VersionChange::Retention {
                retention,
                bypass_governance: false,
            },
        );
    }

    fn limit(&mut self, at: &str, bytes: u64) {
        let change = QuotaChange::Set(QuotaLimits {
            bytes: Some(bytes),
            entries: None,
        });
        self.run(ClientCommand::SetQuota { path: path(at), change }).unwrap();
    }

    /// Returns the paths of the files in each locked snapshot.
    fn locked_files(&self) -> Vec<String> {
        let all = key::scan_prefix::<SnapshotKey>(&self.machine.rows, SnapshotKey::ALL, usize::MAX).unwrap();
        let mut files = Vec::new();
        for (row, _) in all.iter().filter(|(_, snapshot)| snapshot.deadlines.lock.is_some()) {
            let top = self.kept();
            assert_eq!(row.root, self.inode_at(&top), "{} is locked", row.name);
            let is_file = |ino| key::get(&self.machine.rows, &TotalKey(ino)).unwrap().is_none();
            let found = self.walk(&top).into_iter().filter(|(_, ino)| is_file(*ino));
            files.extend(found.map(|(at, _)| at.replacen(&top, &format!("{top}/.snapshot/{}", row.name), 1)));
        }
        files
    }

    /// Returns the only directory beside the mirror's that a round has created.
    fn kept(&self) -> String {
        let all = key::scan_prefix::<DentryKey>(&self.machine.rows, &DentryKey::prefix(Ino::ROOT), usize::MAX).unwrap();
        let kept = Vec::from_iter(all.into_iter().filter(|(row, _)| row.name.starts_with(KEPT_PREFIX)));
        assert_eq!(kept.len(), 1, "{kept:?}");
        format!("/{}", kept[0].0.name)
    }

    pub(super) fn fail_back(&mut self, promoted: &mut Self) {
        promoted.act(MirrorAction::Promote).unwrap();
        self.reverse(promoted);
        self.complete(promoted);
        self.assert_shows(&promoted.dump());
    }

    /// Lets all chunkservers report the first chunk of the file `at` as damaged.
    fn lose(&mut self, at: &str) {
        let chunk = key::require(&self.machine.rows, &ExtentKey::at(self.inode_at(at), 0))
            .unwrap()
            .chunk;
        for replica in key::require(&self.machine.rows, &ChunkKey(chunk)).unwrap().replicas {
            let (server, found) = (
                replica.server,
                vec![Damage {
                    chunk,
                    replica: replica.number,
                    what: String::new(),
                }],
            );
            self.machine.apply(&Command::DamageFound { server, found }).0.unwrap();
        }
        self.chunks.remove(&chunk);
    }

    /// Lists the damage in the base, in pages of one row.
    fn damage(&self, answers: bool) -> Vec<(String, bool)> {
        let (base, mut all, mut after) = (self.mirror().base, Vec::new(), None);
        loop {
            let (end, budget) = ((self.end(), &base), Budget { rows: 1, bytes: 1 });
            let page = damage::page(&self.machine.rows, end, after, budget, Some(&|_| answers)).unwrap();
            all.extend(
                page.ranges
                    .into_iter()
                    .map(|range| (range.path.to_string(), range.is_lost)),
            );
            after = page.next;
            if after.is_none() {
                return all;
            }
        }
    }

    fn repair(&mut self, at: &str, bytes: &[u8]) -> Result<Outcome, Refusal> {
        let EditAction::Write(RangeChanges { chunk: Some(chunk), .. }) = self.write(0, bytes) else {
            unreachable!("a write has a chunk");
        };
        let (snapshot, file) = (self.mirror().base, self.inode_at(at));
        self.act(MirrorAction::Repair(Box::new(Replacement {
            snapshot,
            file,
            offset: 0,
            chunk,
        })))
    }
}

#[test]
fn a_rollback_writes_no_chunk_and_ignores_quotas() {
    let (mut source, mut target) = pair();
    for at in ["/m/deleted", "/m/grown", "/m/pieces"] {
        put(&mut source, at, b"old");
    }
    (0..600).for_each(|offset| drop(source.write_at("/m/pieces", offset, b"x").unwrap()));
    target.follow(&mut source);
    source.run(remove("/m/deleted", false)).unwrap();
    source.edit_at("/m/pieces", truncate(1)).unwrap();
    (0..600).for_each(|offset| drop(source.write_at("/m/grown", offset, b"y").unwrap()));
    source.limit("/m", 1);
    let chunks = source.chunks.len();
    source.fail_back(&mut target);
    assert_eq!(source.chunks.len(), chunks);
}

#[test]
fn a_quota_judges_the_result_of_a_round() {
    let (mut source, mut target) = pair();
    source.run(mkdir("/m/team")).unwrap();
    put(&mut source, "/m/team/z", b"sixsix");
    target.follow(&mut source);
    for at in ["/m", "/m/team"] {
        target.limit(at, 10);
    }
    source.run(remove("/m/team/z", false)).unwrap();
    put(&mut source, "/m/team/a", b"ten, fully");
    target.follow(&mut source);

    // Neither a result that is too large nor more data than announced gets past the quota.
    for (announced, bytes) in [(11, &b"x"[..]), (1, &b"xx"[..])] {
        let mut target = target.fork();
        target.advance(RoundAction::Begin(MirrorSnapshot {
            totals: [2, 1, announced],
            ..source.mirror().base
        }));
        let EditAction::Write(changes) = target.write(0, bytes) else {
            unreachable!("this is a write");
        };
        let entry = Some(EntryChange {
            placement: Placement::New(NodeKind::File),
            node: None,
        });
        let content = Some((changes, ContentEnd::Continues(9)));
        let action = RoundAction::Apply(vec![Step {
            path: path("/b"),
            entry,
            new_file: None,
            content,
        }]);
        let refusal = target.act(MirrorAction::Round {
            writer: target.mirror().writer,
            action,
        });
        assert_eq!(refusal.unwrap_err().code(), ErrorCode::QuotaExceeded);
    }
}

#[test]
fn a_quota_counts_the_hard_links_of_a_round_once() {
    let (mut source, mut target) = pair_at(6);
    put(&mut source, "/m/z", b"sixsix");
    target.follow(&mut source);
    target.limit("/m", 10);
    source.run(remove("/m/z", false)).unwrap();
    put(&mut source, "/m/a", b"ten, fully");
    let file = source.inode_at("/m/a");
    source.edit_at("/m/b", EditAction::HardLink { file }).unwrap();
    target.follow(&mut source);

    // A result that is really too large never becomes the base.
    put(&mut source, "/m/c", b"x");
    target.begin(&mut source);
    assert!(target.receive(&source, UNLIMITED, usize::MAX));
    let finish = MirrorAction::Round {
        writer: target.mirror().writer,
        action: RoundAction::Finish,
    };
    let refusal = (0..10).find_map(|_| target.act(finish.clone()).err());
    assert_eq!(refusal.unwrap().code(), ErrorCode::QuotaExceeded);
    target.limit("/m", 11);
    target.advance(RoundAction::Finish);
    assert!(target.mirror().round.is_none());
    target.assert_shows(&source.dump());
}

#[test]
fn a_deleted_directory_keeps_its_snapshots_beside_the_mirror() {
    let (mut source, mut target) = pair();
    target.follow(&mut source);
    for at in ["/m/a", "/m/a/late"] {
        source.run(mkdir(at)).unwrap();
    }
    put(&mut source, "/m/a/late/f", b"data");
    source
        .run(ClientCommand::CreateSnapshot {
            path: path("/m/a/late"),
            name: "s".to_owned(),
        })
        .unwrap();
    source.fail_back(&mut target);
    source.reclaim_all();
    assert_eq!(
        source.read(Ino::ROOT, &format!("{}/late/.snapshot/s/f", source.kept())),
        b"data"
    );
}

/// Returns a pair with the versioned directory `/m/records`, whose files `extended` and `same` are mirrored.
fn pair_with_records(has_lock: bool) -> (World, World) {
    let (mut source, mut target) = pair();
    source.run(mkdir("/m/records")).unwrap();
    source.change_versions("/m/records", VersionChange::Enable);
    for at in ["/m/other", "/m/records/extended", "/m/records/same"] {
        put(&mut source, at, b"old");
    }
    if has_lock {
        source.change_versions("/m/records", VersionChange::ObjectLock(None));
        source.retain("/m/records/same", 1 << 30);
    }
    target.follow(&mut source);
    source.change_versions("/m/records", VersionChange::ObjectLock(None));
    source.retain("/m/records/extended", 1 << 31);
    put(&mut source, "/m/records/late", b"late");
    source.retain("/m/records/late", 1 << 31);
    (source, target)
}

#[test]
fn a_failback_locks_only_the_retained_versions_that_it_harms() {
    for has_lock in [true, false] {
        let (mut source, mut target) = pair_with_records(has_lock);
        source.fail_back(&mut target);
        let (kept, files) = (source.kept(), source.locked_files());
        assert_eq!(
            files,
            ["extended", "late"].map(|name| format!("{kept}/.snapshot/retained/records/{name}"))
        );
        source.run(remove(&format!("{kept}/records"), true)).unwrap();
        source
            .run(ClientCommand::RemoveSnapshot {
                path: path(&kept),
                name: "retained".to_owned(),
            })
            .unwrap_err();
        source.reclaim_all();
        assert_eq!(source.read(Ino::ROOT, &files[0]), b"old");
        assert_eq!(source.read(Ino::ROOT, &files[1]), b"late");
    }
}

#[test]
fn removing_the_mirror_during_a_rescue_keeps_the_retained_version() {
    let (mut source, mut target) = pair_with_records(true);
    target.act(MirrorAction::Promote).unwrap();
    let diverged = source.reverse(&target);
    source.receive(&target, UNLIMITED, usize::MAX);
    source.advance(RoundAction::Finish);
    assert!(source.stat(Ino::ROOT, "/m/records/late").is_none());
    source.act(MirrorAction::Remove).unwrap();
    source
        .run(ClientCommand::RemoveSnapshot {
            path: path("/m"),
            name: diverged.clone(),
        })
        .unwrap_err();
    assert_eq!(
        source.read(Ino::ROOT, &format!("/m/.snapshot/{diverged}/records/late")),
        b"late"
    );
}

#[test]
fn a_repair_reaches_snapshots_and_changes_only_lost_data() {
    let (mut source, mut target) = pair();
    for at in ["/m/intact", "/m/lost", "/out/lost"] {
        put(&mut source, at, b"abcdef");
    }
    source
        .run(ClientCommand::CreateSnapshot {
            path: path("/m"),
            name: "older".to_owned(),
        })
        .unwrap();
    target.follow(&mut source);
    source.lose("/m/lost");
    source.lose("/out/lost");
    source.write_at("/m/lost", 2, b"X").unwrap();
    assert_eq!(source.damage(true), [("/lost".to_owned(), true)]);
    assert_eq!(
        source.damage(false),
        [("/intact".to_owned(), false), ("/lost".to_owned(), true)]
    );
    for (at, bytes, code) in [
        ("/m/intact", b"abcdef", ErrorCode::PreconditionFailed),
        ("/m/lost", b"forged", ErrorCode::ChecksumMismatch),
        ("/out/lost", b"abcdef", ErrorCode::NotFound),
    ] {
        assert_eq!(source.repair(at, bytes).unwrap_err().code(), code, "{at}");
    }
    source.repair("/m/lost", b"abcdef").unwrap();
    source.machine.check();
    assert_eq!(source.damage(true), []);
    assert_eq!(source.read(Ino::ROOT, "/m/lost"), b"abXdef");
    assert_eq!(source.read(Ino::ROOT, "/m/.snapshot/older/lost"), b"abcdef");
    assert_eq!(target.follow(&mut source), (1, 1));
}

#[test]
fn the_allowed_key_can_run_rounds_but_change_nothing_else() {
    let (mut source, _) = pair();
    let (end, base) = (source.end(), source.mirror().base);
    source.act(MirrorAction::Allow(Some("peer".to_owned()))).unwrap();
    for name in ["peer", "reader"] {
        source.machine.change_keys(access::grant(name, "/m", Right::Read));
    }
    let mut act = |name, action| {
        let op = ClientCommand::Mirror(Box::new(MirrorCommand { end, action }));
        let plain = Client::new(&source.machine, source.machine.index).command(op);
        let sender = Sender {
            key: access::identity(name),
            user: None,
        };
        let request = plain.client_request().unwrap().clone();
        source
            .machine
            .apply(&sent_by(sender, request))
            .0
            .map(drop)
            .map_err(|refusal| refusal.code())
    };
    let report = MirrorAction::Report(Observation::BothWritable(true));
    for action in [
        MirrorAction::Offer,
        MirrorAction::Confirm(base.clone()),
        MirrorAction::Withdraw(base.clone()),
        report,
    ] {
        assert_eq!(act("reader", action.clone()), Err(ErrorCode::WrongRole), "{action:?}");
        act("peer", action).unwrap();
    }
    let reverse = MirrorAction::Reverse {
        common: base.clone(),
        copy: base,
    };
    for action in [
        MirrorAction::Demote,
        MirrorAction::Remove,
        MirrorAction::Allow(None),
        MirrorAction::AcceptMove,
        reverse,
    ] {
        assert_eq!(act("peer", action.clone()), Err(ErrorCode::WrongRole), "{action:?}");
    }
}

#[test]
fn a_promoted_end_ignores_the_failure_of_an_earlier_round() {
    let (mut source, mut target) = pair();
    target.follow(&mut source);
    let error = |world: &mut World| {
        let (error, displacement) = (Some("timeout".to_owned()), None);
        world
            .act(MirrorAction::Report(Observation::Round { error, displacement }))
            .unwrap();
        condition::show(&world.machine.rows, world.end()).unwrap().error
    };
    assert!(error(&mut source).is_some() && error(&mut target).is_some());
    target.act(MirrorAction::Promote).unwrap();
    assert_eq!(error(&mut target), None);
}

#[test]
fn a_swap_displaces_the_mirror_even_if_a_round_runs_between_the_renames() {
    let (mut source, _) = pair();
    let end = source.end();
    let act = |world: &mut World, action| {
        world
            .run(ClientCommand::Mirror(Box::new(MirrorCommand { end, action })))
            .unwrap()
    };
    let displacement = |world: &World| condition::show(&world.machine.rows, end).unwrap().displacement;
    source.run(rename("/m", "/discarded", false)).unwrap();
    act(&mut source, MirrorAction::Offer);
    assert_eq!(displacement(&source), None);
    source.run(rename("/out", "/m", false)).unwrap();
    assert_eq!(
        displacement(&source),
        Some(Displacement {
            former: path("/m"),
            current: path("/discarded")
        })
    );
    act(&mut source, MirrorAction::AcceptMove);
    assert_eq!(displacement(&source), None);
}

#[test]
fn a_repair_covers_the_versions_and_copies_in_the_directory_and_no_others() {
    let (mut source, mut target) = pair_at(6);
    source.change_versions("/m", VersionChange::Enable);
    put(&mut source, "/m/f", b"data");
    source.change_versions("/m/f", VersionChange::EndDraft);
    target.follow(&mut source);
    source.write_at("/m/f", 4, b"more").unwrap();
    for to in ["/m/copy", "/outside"] {
        let sources = vec![path("/m/f")];
        let edit = mutation(Ino::ROOT, to, EditAction::Compose { sources }).edit;
        source.run(ClientCommand::Edit(Box::new(edit))).unwrap();
    }
    source.lose("/m/f");
    let lost = |world: &World| {
        let (mut all, mut after) = (Vec::new(), None::<Vec<u8>>);
        loop {
            let (page, next) = damage::lost_extents(&world.machine.rows, world.end(), after.as_deref()).unwrap();
            all.extend(page.into_iter().map(|extent| (extent.file, extent.offset)));
            let Some(next) = next else { return all };
            after = Some(next);
        }
    };
    let (mut copies, outside) = (lost(&source), source.inode_at("/outside"));
    assert_eq!(copies.len(), 3);
    copies.push((outside, 0));
    let chunk_outside = |world: &World| {
        key::require(&world.machine.rows, &ExtentKey::at(outside, 0))
            .unwrap()
            .chunk
    };
    let before = chunk_outside(&source);
    let EditAction::Write(RangeChanges { chunk: Some(chunk), .. }) = source.write(0, b"data") else {
        unreachable!("a write has a chunk");
    };
    let (snapshot, file) = (source.mirror().base, source.inode_at("/m/f"));
    let replacement = Box::new(Replacement {
        snapshot,
        file,
        offset: 0,
        chunk,
    });
    source.act(MirrorAction::RepairWithCopies(replacement, copies)).unwrap();
    assert_eq!((lost(&source), chunk_outside(&source)), (Vec::new(), before));
    assert_eq!(source.read(Ino::ROOT, "/m/copy"), b"datamore");
    source.machine.check();
}

#[test]
fn no_end_of_a_mirror_can_become_part_of_a_versioned_directory() {
    let (mut source, mut target) = pair_at(6);
    let enable = |at: &str| {
        let (path, change) = (path(at), VersionChange::Enable.into());
        ClientCommand::ChangeAttributes { path, change }
    };
    let refused = Refusal::Mirror(reply::MirrorRefusal::InVersioned);
    source.run(enable("/out")).unwrap();
    assert_eq!(source.run(rename("/m", "/out/m", false)).unwrap_err(), refused);
    source.run(mkdir("/above")).unwrap();
    source.run(rename("/m", "/above/m", false)).unwrap();
    assert_eq!(source.run(enable("/above")).unwrap_err(), refused);
    source.run(enable("/above/m")).unwrap();

    target.run(mkdir("/out/t")).unwrap();
    let (root, peer) = (target.inode_at("/out/t"), target.mirror().peer);
    let action = MirrorAction::Create(NewMirror {
        name: "t".to_owned(),
        role: MirrorRole::Target,
        peer,
        max_lag_ms: 1,
        adopts: false,
    });
    let end = MirrorEnd { root, id: 8 };
    target
        .run(ClientCommand::Mirror(Box::new(MirrorCommand { end, action })))
        .unwrap();
    assert_eq!(target.run(enable("/out")).unwrap_err(), refused);
}

#[test]
fn a_source_in_a_versioned_directory_from_before_the_upgrade_keeps_sending() {
    let (mut source, _) = pair_at(5);
    let end = source.end();
    source.change_versions("/out", VersionChange::Enable);
    source.run(rename("/m", "/out/m", false)).unwrap();
    source.machine.apply(&Command::SetLevel { level: 6 }).0.unwrap();
    let mut act = |action| source.run(ClientCommand::Mirror(Box::new(MirrorCommand { end, action })));
    act(MirrorAction::Offer).unwrap();
    act(MirrorAction::Demote).unwrap_err();
}
