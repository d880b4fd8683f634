//! Mirrors: rows, commands and replies.

use gabion_protocol::messages::master::mirrors as m;
use gabion_protocol::messages::master::{self, FileTime, RangeChanges, SpecialFile};
use gabion_state::reply::MirrorRefusal;

use super::*;

#[rustfmt::skip]
pub(super) fn all(golden: &mut Golden) {
    use m::{MirrorAction as Action, NodeKind, Placement, RoundAction};
    let snapshot = || m::MirrorSnapshot { name: "s".to_owned(), revision: 300, created_ms: 7, totals: [1, 2, 3] };
    let (end, peer) = (m::MirrorEnd { root: Ino(300), id: 7 }, || m::MirrorPeer { cluster: CLUSTER, root: Ino(4) });
    let kinds = [m::RoundKind::Receive(snapshot()), m::RoundKind::Undo(snapshot()), m::RoundKind::Rejoin(snapshot())];
    for (role, kind) in [m::MirrorRole::Source, m::MirrorRole::Demoted, m::MirrorRole::Target].into_iter().zip(kinds) {
        let cursor = Some(m::Cursor { path: path("/a"), offset: Some(7) });
        let round = Some(m::Round { kind, began: 300, cursor, is_applied: true, entries: 2, bytes: 3 });
        let state = m::MirrorState { name: "m".to_owned(), role, peer: peer(), max_lag_ms: 7, base: snapshot(), received: Some(snapshot()), offered: None, round, writer: 9 };
        let row = Mirror { state, reserved: vec![1..2, 7..8], swept: Some((Ino(4), "a".to_owned())), notes: MirrorNotes::default(), pending: PendingWork::default(), granted_paths: [].into() };
        golden.row(&format!("mirror.{}", role.name()), &MirrorKey { root: end.root, id: end.id }, &row);
        let info = Box::new(m::MirrorInfo { cluster: CLUSTER, end, path: path("/a"), state: row.state });
        golden.reply(&format!("mirror.{}", role.name()), Ok(Outcome::Mirror(m::MirrorAnswer::End(info))));
    }
    golden.row("read_only_trees", &ReadOnlyTreesKey, &ReadOnlyTrees([Ino(300)].into()));
    let time = FileTime::new(300, 7);
    let node = m::Node { mode: 0o644, modified: time, accessed: Some(time), entries_modified: None, attributes: master::Attributes::default(), versions: None };
    let kinds = [NodeKind::Directory, NodeKind::File, NodeKind::Special(SpecialFile::Fifo), NodeKind::Symlink("t".to_owned())];
    let others = [Placement::Removed, Placement::Kept, Placement::LinkToNew(path("/b")), Placement::LinkToOld(path("/b")), Placement::Moved(path("/b"))];
    let step = |placement, node| m::Step { path: path("/a"), entry: Some(m::EntryChange { placement, node }), new_file: None, content: None };
    let mut steps = Vec::from_iter(kinds.map(Placement::New).into_iter().chain(others).map(|placement| step(placement, None)));
    for end in [m::ContentEnd::Continues(7), m::ContentEnd::Complete { length: 7, crc: Some(8), generation: None }] {
        let content = Some((RangeChanges { lease: None, chunk: None, ranges: Vec::new(), length: None }, end));
        let new_file = Some(m::NewFile { ino: Ino(300), replicas: 3, chunk_bytes: 7 });
        steps.push(m::Step { new_file, content, ..step(Placement::Kept, Some(Box::new(node.clone()))) });
    }
    let rounds = [RoundAction::Begin(snapshot()), RoundAction::Undo, RoundAction::Reserve, RoundAction::Apply(steps), RoundAction::Finish];
    let actions = [
        Action::Create(m::NewMirror { name: "m".to_owned(), role: m::MirrorRole::Target, peer: peer(), max_lag_ms: 7, adopts: true }),
        Action::Remove, Action::SetMaxLag(7), Action::Offer, Action::Confirm(snapshot()), Action::Withdraw(snapshot()), Action::Demote,
        Action::Promote, Action::Reverse { common: snapshot(), copy: m::MirrorSnapshot { revision: 1, ..snapshot() } }, Action::Attach,
    ];
    for (number, action) in actions.into_iter().chain(rounds.map(|action| Action::Round { writer: 9, action })).enumerate() {
        golden.client(&format!("mirror.{number}"), ClientCommand::Mirror(Box::new(m::MirrorCommand { end, action })));
    }
    golden.reply("mirror.inodes", Ok(Outcome::Mirror(m::MirrorAnswer::Inodes(7..8))));
    golden.reply("mirror.applied", Ok(Outcome::Mirror(m::MirrorAnswer::Applied(7))));
    use MirrorRefusal as Is;
    for refusal in [
        Is::ReadOnly, Is::Unknown, Is::Name, Is::NameTaken, Is::Overlap, Is::Role(m::MirrorRole::Target), Is::Superseded, Is::Incomplete,
        Is::SnapshotNeeded, Is::NoCommonSnapshot, Is::Differs, Is::InVersioned,
    ] {
        golden.reply(&format!("refused.Mirror.{refusal:?}"), Err(Refusal::Mirror(refusal)));
    }
}

#[rustfmt::skip]
pub(super) fn recovery(golden: &mut Golden) {
    use m::{MirrorAction as Action, Observation};
    let snapshot = || m::MirrorSnapshot { name: "s".to_owned(), revision: 300, created_ms: 7, totals: [1, 2, 3] };
    let (end, peer) = (m::MirrorEnd { root: Ino(300), id: 7 }, m::MirrorPeer { cluster: CLUSTER, root: Ino(4) });
    let (text, moved) = (|| Some("e".to_owned()), || Some(m::Displacement { former: path("/a"), current: path("/b") }));
    let deadline = Deadline { wall_ms: 7, state: StateTime(300) };
    let state = m::MirrorState { name: "m".to_owned(), role: m::MirrorRole::Source, peer, max_lag_ms: 7, base: snapshot(), received: None, offered: None, round: None, writer: 9 };
    let rescue = Rescue { harmed_until: Some(deadline), copies: Some((Ino(4), deadline)) };
    let notes = MirrorNotes { error: text(), are_both_writable: true, peer_displacement: moved(), paths: vec![path("/a")], allowed_key: text(), rescue };
    let row = Mirror { state, reserved: Vec::new(), swept: None, notes, pending: PendingWork::default(), granted_paths: [].into() };
    golden.row("mirror.notes", &MirrorKey { root: end.root, id: end.id }, &row);
    let pending = PendingWork { closed: vec![ClosedInode { ino: Ino(4), depth: 2, mode: 0o755 }], raising: Some((Ino(5), 300)), overdrawn: [Ino(6)].into() };
    golden.row("mirror.pending", &MirrorKey { root: end.root, id: end.id }, &Mirror { pending, granted_paths: [path("/b")].into(), ..row });
    let task = RescueKey { root: end.root, revision: Revision(7), task: RescueTask::COPY, ino: Ino(4) };
    golden.row("mirror.rescue", &task, &RescueTask { after: "a".to_owned(), copy: Some((Ino(5), 300)) });
    golden.row("schedule.paths", &ScheduleKey(end.root), &Schedule { rules: Vec::new(), paths: vec![path("/a")] });
    let seal = Seal { chunk: CHUNK, generation: Generation(1), file_offset: 0, length: 300, crc: 7, members: vec![SERVER] };
    let chunk = master::SealedChunk { upload: Ino(2), generation: UploadGeneration(1), seal };
    let entry = Some(m::EntryChange { placement: m::Placement::Kept, node: None });
    for (name, action) in [
        ("round", Action::Report(Observation::Round { error: text(), displacement: moved() })),
        ("both_writable", Action::Report(Observation::BothWritable(true))),
        ("allow", Action::Allow(text())),
        ("accept_move", Action::AcceptMove),
        ("repair", Action::Repair(Box::new(m::Replacement { snapshot: snapshot(), file: Ino(4), offset: 7, chunk }))),
        ("revert", Action::Round { writer: 9, action: m::RoundAction::Revert(vec![m::Reversal { path: path("/a"), entry, has_content: true }]) }),
    ] {
        golden.client(&format!("mirror.{name}"), ClientCommand::Mirror(Box::new(m::MirrorCommand { end, action })));
    }
    golden.reply("refused.Mirror.NotLost", Err(Refusal::Mirror(MirrorRefusal::NotLost)));
}

#[rustfmt::skip]
pub(super) fn takeover(golden: &mut Golden) {
    use gabion_protocol::access::{DirectoryGrant, Right};
    use gabion_protocol::keys::Secret;
    use m::{Item, ItemKind, MirrorAction, Omission, S3Place, TakeoverAction as Action};
    let (end, secret, name) = (m::MirrorEnd { root: Ino(300), id: 7 }, || Secret([9; 32]), || "a".to_owned());
    let limits = master::QuotaLimits { bytes: Some(300), entries: None };
    let rules = || vec![master::ScheduleRule { period: master::Period::Minutes(60), keep_ms: 300, locked: true }];
    let takeover = Takeover {
        cluster: CLUSTER, pairing: Some((7, secret())), accepts_keys: true, s3: Some(S3Place::Inside(path("/s3"))), path: path("/a"), excluded: [name()].into(), items: 2,
        progress: Some((300, (ItemKind::Quota, name()))), imported: Some(3), had_round: true, round_began: 4, newest: Some((Timeline(1), 5)), was_source: true, diverged: [Ino(5)].into(), is_active: false,
        rehearsal: Some(Rehearsal { top: Ino(6), withdrawn: [name()].into() }),
    };
    golden.row("takeover", &TakeoverKey { root: end.root, tag: 0x0102_0304 }, &takeover);
    let omissions = [Omission::NotAccepted, Omission::Guest, Omission::WideS3Key, Omission::OuterQuota, Omission::OuterSchedule, Omission::Excluded];
    let items = [
        Item::Key { secrets: vec![(Identity { role: Role::Client, id: name() }, secret())], grants: vec![DirectoryGrant { path: path("/a"), right: Right::Write }], is_outdated: true },
        Item::KeyWithdrawal { is_revoked: true, reduced: vec![(path("/a"), Some(Right::Read))] },
        Item::S3Key { number: 300, text: Secret(vec![1]) }, Item::S3Withdrawal(300), Item::Quota(path("/a"), limits), Item::Schedule(path("/a"), rules()),
        Item::Bucket { path: path("/a"), records: vec![(name(), vec![1])], stamps: vec![(name(), true)] },
    ];
    let place = TakenKey { root: end.root, tag: 0x0102_0304, kind: ItemKind::Quota as u8, name: name() };
    for (kind, replaced) in [("quota", Replaced::Quota(None, limits)), ("rules", Replaced::Rules(rules()))] {
        let taken = Taken { item: Some(items[4].clone()), awaits: Some(300), former: None, is_withdrawn: true, replaced: Some((Ino(4), replaced)), ..Taken::default() };
        golden.row(&format!("taken.{kind}"), &place, &taken);
    }
    let kinds = ItemKind::ALL.into_iter().take(8).cycle().map(|kind| (kind, name()));
    let items = kinds.zip(items.into_iter().chain(omissions.map(Item::Omitted)).chain([Item::UnchangedQuota(path("/a"), limits), Item::QuotaRemoval(path("/a"))])).collect();
    let page = m::ItemPage { to: m::MirrorPeer { cluster: CLUSTER, root: Ino(4) }, snapshot: 300, age: (Timeline(1), 5), has_only_keys: true, after: Some((ItemKind::Key, name())), until: None, items };
    let sealed = page.seal(&secret(), [3; 12]);
    assert_eq!(sealed.open(&secret()), Some(page));
    for (name, action) in [
        ("pair", MirrorAction::Takeover(Action::Pair { secret: secret(), accepts_keys: true, s3: Some(S3Place::Parent), excluded: vec![name()] })),
        ("refresh", MirrorAction::Takeover(Action::Refresh(m::SealedPage { nonce: [3; 12], bytes: vec![1] }))),
        ("unpair", MirrorAction::Takeover(Action::Unpair)),
        ("rehearse", MirrorAction::Takeover(Action::Rehearse(Some(path("/a"))))),
        ("withdraw_s3_key", MirrorAction::Takeover(Action::WithdrawS3Key(name()))),
        ("import", MirrorAction::Round { writer: 9, action: m::RoundAction::Import(sealed) }),
    ] {
        golden.client(&format!("mirror.{name}"), ClientCommand::Mirror(Box::new(m::MirrorCommand { end, action })));
    }
    use MirrorRefusal as Is;
    for refusal in [Is::NeedsOperator, Is::NotPaired, Is::ItemsMissing, Is::InRehearsal, Is::OutsideMirror] {
        golden.reply(&format!("refused.Mirror.{refusal:?}"), Err(Refusal::Mirror(refusal)));
    }
}
