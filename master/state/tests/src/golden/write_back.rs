//! Delegations and queued mutations: rows, commands and replies.

use gabion_protocol::messages::master::{
    ChangeOptions, Defaults, Delegated, Edit, EditAction, FileTime, Mutation, MutationTimes, QueuedMutation, WriteBack,
};

use super::*;

pub(super) fn refusals() -> [Refusal; 3] {
    let directory = Ino(300);
    [
        Refusal::Delegated { directory },
        Refusal::NotDelegable,
        Refusal::OutOfOrder,
    ]
}

#[rustfmt::skip]
pub(super) fn all(golden: &mut Golden) {
    let (version, directory, process, now) = (7, Ino(300), Incarnation([7; 16]), FileTime::new(300, 7));
    golden.row("delegation.here", &DelegationKey(Ino(0x1234)), &Delegation::Here { holder: HolderId(300), process });
    golden.row("delegation.below", &DelegationKey(Ino(1)), &Delegation::Below(2));
    let [roots, inodes, directories, above] = [2, 3, 4, 5].map(|ino| [Ino(ino)].into());
    golden.row("backlog", &BacklogKey(HolderId(300)), &Backlog { roots, inodes, directories, above });
    let edit = Edit { base: directory, path: path("/a"), action: EditAction::Remove, options: ChangeOptions::default() };
    let mutation = Mutation { edit, times: MutationTimes { now, modified: None, accessed: Some(now) } };
    for (name, step) in [
        ("delegate", WriteBack::Delegate { version, directory, process }),
        ("delegate_with_snapshots", WriteBack::DelegateWithSnapshots { version, directory, process }),
        ("return", WriteBack::Return { version, directories: vec![directory] }),
        ("reserve", WriteBack::Reserve { version }),
        ("stall", WriteBack::Stall { version, inodes: vec![Ino(3)], directories: vec![directory] }),
        ("store", WriteBack::Store { first: 7, mutations: vec![QueuedMutation { mutation, new: Some(directory) }] }),
    ] {
        golden.client(&format!("write_back.{name}"), ClientCommand::WriteBack(step));
    }
    let delegated = Delegated { path: path("/a"), above: vec![Ino::ROOT], defaults: Defaults { replicas: 3, chunk_bytes: 64 << 20 } };
    golden.reply("delegated", Ok(Outcome::Delegated(Box::new(delegated.clone()))));
    golden.reply("delegated_above_snapshots", Ok(Outcome::DelegatedAboveSnapshots(Box::new(delegated))));
    golden.reply("returned", Ok(Outcome::Returned));
    golden.reply("inodes", Ok(Outcome::Inodes(7..8)));
    for (name, refusal) in ["Delegated", "NotDelegable", "OutOfOrder"].into_iter().zip(refusals()) {
        golden.reply(&format!("refused.{name}"), Err(refusal));
    }
}
