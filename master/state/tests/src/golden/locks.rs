//! File locks and their holders: rows, commands and replies.

use gabion_protocol::locks::{LockClass, LockRange, LockRanges, LockScope, LockTarget};
use gabion_protocol::messages::master::{GrantChange, HolderCommand};

use super::*;
use crate::access::identity;
use gabion_state::events::note;
use gabion_state::locks::LockCommand;

#[rustfmt::skip]
pub(super) fn all(golden: &mut Golden) {
    let (holder, key, description) = (HolderId(300), || identity("ann"), || "d".to_owned());
    let [flock, target] = LockClass::ALL.map(|class| LockTarget { file: Ino(0x1234), class });
    let ranges = || LockRanges::from_iter([LockRange::whole(false), LockRange { start: 0, end: 5, is_exclusive: true }]);
    golden.row("meta.initial_lock_scope", &InitialLockScopeKey, &InitialLockScope(LockScope::Cluster));
    let write_back = WriteBackState { delegations: 4, version: 5, stored: 6, inodes: 7..8 };
    let row = LockHolder { key: key(), description: description(), opened_ms: -2, grants: 3, write_back };
    golden.row("lock_holder", &LockHolderKey(holder), &row);
    golden.row("lock_grant", &LockGrantKey { target, holder }, &LockGrant { version: 7, ranges: ranges() });
    golden.row("holder_grant", &HolderGrantKey { holder, target: flock }, &KeyOnly);
    golden.row("session_holder", &SessionHolderKey(SESSION), &SessionHolder(holder));

    let change = GrantChange { holder, target, version: 7, ranges: ranges() };
    golden.command("locks.begin", &Command::Locks(LockCommand::Begin(LockScope::Local)));
    golden.command("locks.change", &Command::Locks(LockCommand::Change { key: key(), change }));
    golden.command("locks.evict", &Command::Locks(LockCommand::Evict { holder, event: Some(note("A", "b", 1)) }));
    golden.client("holder.open", ClientCommand::Holder(HolderCommand::Open { description: description() }));
    golden.client("holder.join", ClientCommand::Holder(HolderCommand::Join(holder)));
    golden.client("holder.close", ClientCommand::Holder(HolderCommand::Close(holder)));
    golden.reply("holder", Ok(Outcome::Holder(holder)));
    golden.reply("refused.HolderEnded", Err(Refusal::HolderEnded));
    golden.reply("refused.Locked", Err(Refusal::Locked));
}
