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
        let row = Mirror { state, reserved: vec![1..2, 7..8], swept: Some((Ino(4), "a".to_owned())), notes: MirrorNotes::default() };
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
    golden.row("mirror.notes", &MirrorKey { root: end.root, id: end.id }, &Mirror { state, reserved: Vec::new(), swept: None, notes });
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
