//! The commands that create and remove mirrors, and change their direction.

use gabion_client::Error;
use gabion_client::procedures::mirror::{self, End, Goal, MirrorInfo, MirrorRole, Stage};
use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Failure, Output, text};
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::rough_span;

use super::{peer, takeover};
use crate::args::mirror::{Change, Create, Remove, Set, Switch};
use crate::context::Context;

pub(super) fn show_plan(steps: impl IntoIterator<Item = String>) -> Result<(), Failure> {
    let mut output = Output::stdout();
    for (number, step) in (1..).zip(steps) {
        output.line(&format!("{number}. {}", text::printable(&step)))?;
    }
    output.flush()
}

/// Returns this cluster's end of the mirror `name`. Fails unless the key may change it, so that a dry run fails too.
async fn find_managed(context: &Context, name: &str) -> Result<End, Failure> {
    let end = End::find(&context.client, name).await?;
    end.check_managed().await?;
    Ok(end)
}

async fn show_kept(context: &Context, end: &End) -> Result<(), Failure> {
    for path in end.kept_directories().await? {
        context.say(&text::printable(&format!(
            "{path} keeps snapshots or retained versions that the mirror has removed"
        )));
    }
    Ok(())
}

async fn show_diverged(context: &Context, end: &End) -> Result<(), Failure> {
    show_kept(context, end).await?;
    for name in end.diverged_snapshots().await? {
        let path = &end.info().path;
        context.say(&text::printable(&format!(
            "the changes that were never mirrored are in the snapshot {path}@{name}"
        )));
    }
    Ok(())
}

pub(super) async fn create(context: &Context, create: Create) -> Result<(), Failure> {
    let Create {
        name,
        source,
        target,
        adopt,
        max_lag,
        allow_key,
        peer,
    } = create;
    let peer = peer::connect(context, &peer, 0).await?;
    let at_source = |error: Error| error.context("at the source");
    if peer.operator().status().await.map_err(at_source)?.cluster == context.operator.status().await?.cluster {
        let help = "give --peer-masters and --peer-key-file of the other cluster; within one cluster, use snapshots";
        return Err(Failure::usage(
            "the source and the target are in the same cluster",
            help,
        ));
    }
    peer.stat(&source).await.map_err(at_source)?;
    context.client.create_dir_all(&target).await?;
    let (source, target) = ((&peer, &source), (&context.client, &target));
    let mut end = match adopt {
        true => mirror::adopt(&name, source, target, max_lag.0).await?,
        false => mirror::create(&name, source, target, max_lag.0).await?,
    };
    if let Some(key) = allow_key.as_deref() {
        let allowed = async {
            end.allow_key(Some(key)).await?;
            end.peer(&peer).await?.allow_key(Some(key)).await
        };
        let advice = "the mirror exists; run `gabion mirror set --allow-key` at both sites";
        Box::pin(allowed).await.inspect_err(|_| context.say(advice))?;
    }
    show_diverged(context, &end).await?;
    context.say(&format!(
        "created the mirror {name}; start copying with `gabion mirror run {name}`"
    ));
    Ok(())
}

pub(super) async fn set(context: &Context, set: Set) -> Result<(), Failure> {
    let mut end = End::find(&context.client, &set.name).await?;
    if let Some(max_lag) = set.max_lag {
        end.set_max_lag(max_lag.0).await?;
    }
    if let Some(key) = set.allow_key.as_deref() {
        end.allow_key(Some(key).filter(|key| !key.is_empty())).await?;
    }
    if set.accept_move {
        end.accept_move().await?;
    }
    Ok(())
}

/// Describes the files of `end` that cannot be read, if there are any.
async fn damage(end: &End) -> Result<Option<String>, Failure> {
    let files = mirror::damaged_files(end).await?;
    Ok(files
        .first()
        .map(|first| format!("{}, such as {first}", text::count(files.len() as u64, "damaged file"))))
}

/// Damage never prevents a promotion, and neither does a failure to look for it.
async fn warn_of_damage(context: &Context, end: &End) {
    let line = match damage(end).await {
        Ok(None) => return,
        Ok(Some(files)) => format!("this copy has {files}; run `gabion mirror repair` when the other site returns"),
        Err(failure) => format!("cannot check this copy for damage: {}", failure.line()),
    };
    context.say(&format!("warning: {}", text::printable(&line)));
}

pub(super) async fn promote(context: &Context, change: Change) -> Result<(), Failure> {
    let mut end = find_managed(context, &change.name).await?;
    mirror::check_promotion(&end)?;
    let MirrorInfo { path, state, .. } = end.info().clone();
    let (time, lag) = (Moment(state.synced_ms()), rough_span(state.lag(wall_ms())));
    let unfinished = state
        .round
        .as_ref()
        .filter(|round| !round.is_applied && state.received.is_some());
    let undo = unfinished.map(|round| {
        format!(
            "roll back the unfinished round, which has changed {}",
            text::count(round.entries, "entry")
        )
    });
    show_plan(undo.into_iter().chain([match (state.role, &state.received) {
        (MirrorRole::Source, _) => format!("do nothing, because {path} is writable already"),
        (MirrorRole::Demoted, _) => format!("make {path} writable again, without asking the other site for its role"),
        (MirrorRole::Target, None) => format!("finish the first round, and make {path} writable"),
        (MirrorRole::Target, Some(_)) => {
            format!("make {path} writable, without the source's changes since {time} ({lag} ago)")
        }
    }]))?;
    if state.role == MirrorRole::Target {
        takeover::warn_of_gaps(context, &end).await;
    }
    if !change.apply {
        warn_of_damage(context, &end).await;
        return context.not_applied();
    }
    mirror::promote(&mut end, &context.stop).await?;
    context.say(match state.role {
        MirrorRole::Target => {
            "the directory is writable; when the other site returns, run `gabion mirror failback` there"
        }
        MirrorRole::Source | MirrorRole::Demoted => "the directory is writable",
    });
    takeover::show_guests(context, &end).await?;
    warn_of_damage(context, &end).await;
    show_kept(context, &end).await
}

pub(super) async fn switch(context: &Context, Switch { change, link }: Switch, goal: Goal) -> Result<(), Failure> {
    let local = find_managed(context, &change.name).await?;
    let peer = local
        .peer(&peer::connect(context, &link.peer, link.bwlimit.0).await?)
        .await?;
    let (here, there) = (local.info().path.clone(), peer.info().path.clone());
    let common = Moment(peer.info().state.synced_ms());
    let plan = mirror::plan_switch(local.clone(), peer, goal)?;
    if plan.stages().is_empty() {
        context.say("this cluster is the source already");
        return show_diverged(context, &local).await;
    }
    Box::pin(plan.check()).await?;
    // A running service may have replaced the snapshot since, and has then repaired the files itself.
    let repair = damage(&local).await.ok().flatten();
    show_plan(plan.stages().iter().map(|stage| match stage {
        Stage::Rejoin => format!("make {here} read-only, save it in a snapshot, and roll it back to {common}"),
        Stage::CatchUp => "copy the changes from the other cluster".to_owned(),
        Stage::DemotePeer => match &repair {
            Some(files) => format!("repair {files}, and make {there} read-only in the other cluster"),
            None => format!("make {there} read-only in the other cluster"),
        },
        Stage::Promote => format!("make {here} writable"),
        Stage::ReversePeer => "make the other cluster the target".to_owned(),
    }))?;
    if goal == Goal::Switch {
        takeover::warn_of_gaps(context, &local).await;
    }
    if !change.apply {
        return context.not_applied();
    }
    let applied = plan.apply(&context.stop).await;
    applied.inspect_err(|_| context.say("the plan is incomplete; run the same command again to continue"))?;
    show_diverged(context, &local).await?;
    if let Some(files) = damage(&End::find(&context.client, &change.name).await?)
        .await
        .ok()
        .flatten()
    {
        context.say(&text::printable(&format!("warning: this cluster still has {files}")));
    }
    if goal != Goal::Follow {
        takeover::show_guests(context, &local).await?;
    }
    context.say(match goal {
        Goal::Follow => "this cluster is the target now; make sure that `gabion mirror run` is running here",
        _ => "this cluster is the source now; make sure that `gabion mirror run` is running at the other site",
    });
    Ok(())
}

pub(super) async fn remove(context: &Context, Remove { change, no_rollback }: Remove) -> Result<(), Failure> {
    let mut end = find_managed(context, &change.name).await?;
    let MirrorInfo { path, state, .. } = end.info();
    let rolls_back = state.can_roll_back() && !no_rollback;
    let round = state
        .round
        .as_ref()
        .map(|_| match (state.can_roll_back(), no_rollback) {
            (true, false) => "roll back the unfinished round".to_owned(),
            (true, true) => format!("leave the round unfinished, and keep the snapshot {}", state.base.name),
            (false, _) => "keep the files that have arrived, of which the last may be incomplete".to_owned(),
        });
    let guests = end.condition().await?.are_guests_active;
    show_plan(
        round
            .into_iter()
            .chain(guests.then(|| "let the other site's keys keep working, until you revoke them".to_owned()))
            .chain([format!("end the mirror in this cluster, and leave {path} writable")]),
    )?;
    if !change.apply {
        return context.not_applied();
    }
    if rolls_back {
        let undone = mirror::roll_back(&mut end, &context.stop).await;
        undone.inspect_err(|_| context.say("the rollback is incomplete; try again, or add --no-rollback"))?;
    }
    end.remove().await?;
    context.say("removed the mirror from this cluster; remove it at the other site too");
    Ok(())
}
