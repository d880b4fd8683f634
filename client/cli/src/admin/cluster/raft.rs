//! `gabion admin raft`: the Raft group of the masters.

use gabion_client::terminal::{Columns, Failure, or_dash};
use gabion_protocol::messages::master::{MasterInfo, Overview, OverviewParts};
use gabion_protocol::{ErrorCode, MasterId};
use serde::Serialize;

use crate::admin::watch::status::{lag, log_json, master_json, role};
use crate::args::{Printing, RaftAdd, RaftRemove, TransferLeader};
use crate::context::Context;
use crate::print::{object, print_table, to_value};

/// A master as the leader sees it, and as it describes itself.
struct Member {
    info: MasterInfo,
    own: Result<Overview, gabion_client::Error>,
}

impl Member {
    /// Returns a figure from the master's own answer.
    fn figure(&self, read: fn(&Overview) -> Option<u64>) -> Option<u64> {
        self.own.as_ref().ok().and_then(read)
    }
}

/// Asks all masters at once, so that a silent one does not delay the others.
async fn members(context: &Context, status: &Overview) -> Vec<Member> {
    let asked = status.master_infos().map(async |info| Member {
        info: info.clone(),
        own: context.operator.status_of(info.id, OverviewParts::default()).await,
    });
    futures_util::future::join_all(asked).await
}

fn group_json(status: &Overview, members: &[Member]) -> impl Serialize {
    let masters = members.iter().map(|member| {
        object()
            .and(master_json(&member.info, status))
            .with("answers", member.own.is_ok())
            .with("term", member.figure(|own| Some(own.term)))
            .with("last_log", member.figure(|own| Some(own.last_log)))
            .with("applied", member.figure(|own| Some(own.applied)))
            .with("snapshot", member.figure(|own| own.snapshot))
            .with("error", member.own.as_ref().err().map(ToString::to_string))
    });
    object().and(log_json(status)).list("masters", masters)
}

/// Returns what `gabion admin raft status -o json` prints.
pub(crate) async fn record(context: &Context) -> Result<serde_json::Value, Failure> {
    let status = context.operator.status().await?;
    to_value(group_json(&status, &members(context, &status).await))
}

pub(crate) async fn status(context: &Context, printing: Printing) -> Result<(), Failure> {
    let status = context.operator.status().await?;
    let members = members(context, &status).await;
    let table = Columns::of(&members)
        .words("master", |member| format!("m{}", member.info.id))
        .words("role", |member| role(&member.info, &status))
        .words("answers", |member| if member.own.is_ok() { "yes" } else { "no" })
        .numbers("term", |member| or_dash(member.figure(|own| Some(own.term))))
        .numbers("log", |member| or_dash(member.figure(|own| Some(own.last_log))))
        .numbers("applied", |member| or_dash(member.figure(|own| Some(own.applied))))
        .numbers("snapshot", |member| or_dash(member.figure(|own| own.snapshot)))
        .numbers("lag", |member| or_dash(lag(&member.info, &status)))
        .names("masters", |member| &member.info.raft_address);
    print_table(printing.output, &group_json(&status, &members), &table.table())?;
    for member in &members {
        if let Err(error) = &member.own {
            context.say(&format!("m{} is not responding: {error}", member.info.id));
        }
    }
    Ok(())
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
    use gabion_protocol::messages::master::Status;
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
