//! `gabion admin raft`: the Raft group of the masters.

use gabion_client::terminal::{Columns, Failure, Table, or_dash};
use gabion_protocol::messages::master::{Overview, OverviewParts};
use gabion_protocol::{ErrorCode, MasterId};
use serde::Serialize;

use crate::admin::watch::status::MasterRecord;
use crate::args::{Printing, RaftAdd, RaftRemove, TransferLeader};
use crate::context::Context;
use crate::print::print_table;

#[derive(Serialize)]
pub(crate) struct RaftRecord {
    leader: Option<u64>,
    term: u64,
    last_log: u64,
    applied: u64,
    snapshot: Option<u64>,
    masters: Vec<RaftMember>,
}

/// A master as the leader sees it, and as it describes itself.
#[derive(Serialize)]
struct RaftMember {
    #[serde(flatten)]
    seen_by_leader: MasterRecord,
    answers: bool,
    term: Option<u64>,
    last_log: Option<u64>,
    applied: Option<u64>,
    snapshot: Option<u64>,
    /// Why it does not answer.
    error: Option<String>,
}

pub(crate) async fn record(context: &Context) -> Result<RaftRecord, Failure> {
    let status = context.operator.status().await?;
    // All are asked at once: a silent master must not delay the others.
    let asked = status.master_infos().map(|master| async {
        let own = context.operator.status_of(master.id, OverviewParts::default()).await;
        let error = own.as_ref().err().map(ToString::to_string);
        let own = own.ok();
        RaftMember {
            seen_by_leader: MasterRecord::new(master, &status),
            answers: own.is_some(),
            term: own.as_ref().map(|own| own.term),
            last_log: own.as_ref().map(|own| own.last_log),
            applied: own.as_ref().map(|own| own.applied),
            snapshot: own.and_then(|own| own.snapshot),
            error,
        }
    });
    Ok(RaftRecord {
        leader: status.leader.map(|leader| leader.0),
        term: status.term,
        last_log: status.last_log,
        applied: status.applied,
        snapshot: status.snapshot,
        masters: futures_util::future::join_all(asked).await,
    })
}

pub(crate) async fn status(context: &Context, printing: Printing) -> Result<(), Failure> {
    let record = record(context).await?;
    print_table(printing.output, &record, &raft_table(&record))?;
    for member in &record.masters {
        if let Some(error) = &member.error {
            context.say(&format!("m{} is not responding: {error}", member.seen_by_leader.id));
        }
    }
    Ok(())
}

fn raft_table(record: &RaftRecord) -> Table {
    Columns::of(&record.masters)
        .words("master", |member| format!("m{}", member.seen_by_leader.id))
        .words("role", |member| member.seen_by_leader.role)
        .words("answers", |member| if member.answers { "yes" } else { "no" })
        .numbers("term", |member| or_dash(member.term))
        .numbers("log", |member| or_dash(member.last_log))
        .numbers("applied", |member| or_dash(member.applied))
        .numbers("snapshot", |member| or_dash(member.snapshot))
        .numbers("lag", |member| or_dash(member.seen_by_leader.lag))
        .names("masters", |member| &member.seen_by_leader.raft_address)
        .table()
}

pub(crate) async fn add(context: &Context, add: RaftAdd) -> Result<(), Failure> {
    let status = context.operator.status().await?;
    // An interrupted attempt leaves a learner, and must be repeatable.
    if status
        .master_infos()
        .any(|master| master.id.0 == add.id && master.voter)
    {
        return Err(Failure::code(
            ErrorCode::Exists,
            format!("cannot add m{}: it is already a member", add.id),
            "list the members with `gabion admin raft status`; a master that has lost its directory must rejoin with a \
             new id",
        ));
    }
    let mut replaced = String::new();
    if let Some(id) = add.replaces {
        require_member(&status, id)?;
        replaced = format!("; then remove m{id} permanently");
    }
    context.say(&format!(
        "plan: add m{} ({}), and make it a voter once it has copied the metadata{replaced}\n{}",
        add.id,
        add.raft,
        votes(&status, 1, add.replaces)
    ));
    if !add.apply {
        return context.not_applied();
    }
    let (id, replaces) = (MasterId(add.id), add.replaces.map(MasterId));
    context.operator.add_master(id, add.raft, add.client, replaces).await?;
    context.say(&format!("m{} is now a voter", add.id));
    Ok(())
}

pub(crate) async fn remove(context: &Context, remove: RaftRemove) -> Result<(), Failure> {
    let status = context.operator.status().await?;
    require_member(&status, remove.id)?;
    let (id, votes) = (MasterId(remove.id), votes(&status, 0, Some(remove.id)));
    context.say(&format!("plan: remove m{id}; its id can never be used again\n{votes}"));
    if !remove.apply {
        return context.not_applied();
    }
    context.operator.remove_master(id).await?;
    context.say(&format!("removed m{id}; you can now stop it and delete its directory"));
    Ok(())
}

fn require_member(status: &Overview, id: u64) -> Result<(), Failure> {
    if status.master_infos().any(|master| master.id.0 == id) {
        return Ok(());
    }
    let known: Vec<_> = status.master_infos().map(|master| format!("m{}", master.id)).collect();
    Err(Failure::code(
        ErrorCode::NotFound,
        format!("there is no master m{id}"),
        format!("the masters are {}", known.join(", ")),
    ))
}

/// Describes what a change does to the number of voters.
fn votes(status: &Overview, added: usize, removed: Option<u64>) -> String {
    let voters = status.master_infos().filter(|master| master.voter);
    let now = voters.clone().count();
    let then = added + voters.filter(|master| Some(master.id.0) != removed).count();
    let spare = then.saturating_sub(1) / 2;
    format!("      voters: {now} now, {then} after the change (enough to tolerate the failure of {spare})")
}

pub(crate) async fn transfer_leader(context: &Context, transfer: TransferLeader) -> Result<(), Failure> {
    if let Some(to) = transfer.to {
        require_member(&context.operator.status().await?, to)?;
    }
    context.operator.transfer_leader(transfer.to.map(MasterId)).await?;
    let leader = context.operator.status().await?.leader;
    context.say(&leader.map_or_else(
        || "no leader has been elected yet".to_owned(),
        |leader| format!("m{leader} is now the leader"),
    ));
    Ok(())
}

pub(crate) async fn snapshot(context: &Context) -> Result<(), Failure> {
    context.operator.build_snapshot().await?;
    context.say("the leader is creating a Raft snapshot; to check on it, run `gabion admin raft status`");
    Ok(())
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::master::{MasterInfo, Status};
    use gabion_protocol::{ClusterId, StateTime};

    use super::*;

    #[test]
    fn plans_count_votes_and_strangers_are_told() {
        let master = |id: u64| MasterInfo {
            id: MasterId(id),
            raft_address: format!("h{id}:7101"),
            client_address: format!("h{id}:7001"),
            voter: true,
            matched: None,
        };
        let status = Status {
            cluster: ClusterId([7; 16]),
            answered_by: MasterId(2),
            leader: Some(MasterId(2)),
            term: 4,
            last_log: 100,
            applied: 99,
            snapshot: None,
            now: StateTime(5),
            level: 1,
            masters: [1, 2, 3].map(master).to_vec(),
            servers: vec![],
            files: 3,
            directories: 1,
            bytes: 5,
            copies: vec![],
            under_replicated: 0,
            damaged: 0,
        };
        let status = Overview::from_status(status, 0);
        assert_eq!(
            votes(&status, 0, Some(1)),
            "      voters: 3 now, 2 after the change (enough to tolerate the failure of 0)"
        );
        assert!(
            votes(&status, 0, Some(4)).contains("3 after the change"),
            "it has no vote"
        );
        assert_eq!(
            votes(&status, 1, Some(1)),
            "      voters: 3 now, 3 after the change (enough to tolerate the failure of 1)"
        );
        assert_eq!(require_member(&status, 9).unwrap_err().exit_code(), 3);
    }
}
