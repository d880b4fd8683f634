//! `gabion admin restore`: what an operator does in a cluster whose masters were restored.

use std::time::Duration;

use gabion_client::procedures::salvage;
use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Failure, Format, Output, text};
use gabion_protocol::ErrorCode;
use gabion_protocol::messages::master::RestoreStatus;

use crate::admin::chunks::missing_files::{self};
use crate::args::admin::recovery::{self, RestoreFinish};
use crate::context::Context;
use crate::print::object;

/// Time between two looks at the comparison.
const POLL: Duration = Duration::from_millis(500);

async fn last_restore(context: &Context) -> Result<RestoreStatus, Failure> {
    let never = || {
        Failure::code(
            ErrorCode::NotFound,
            "this cluster has never been restored",
            "to learn how to restore the masters, run `gabion-master restore --help`",
        )
    };
    context.operator.restore_status().await?.ok_or_else(never)
}

/// Tells the operator if the client keys are still suspended. Masters that cannot answer that have suspended none.
async fn remind_of_suspension(context: &Context) {
    let plan = context.operator.resume_keys(false).await;
    if plan.is_ok_and(|plan| !plan.changes.is_empty()) {
        context.say("All client keys are suspended. To review their access, run: gabion admin key resume");
    }
}

fn names(servers: &[String]) -> String {
    text::printable(&servers.join(", ")).into_owned()
}

/// Returns sentences about what makes the results uncertain.
fn doubts(status: &RestoreStatus) -> Vec<String> {
    let silent = "These chunkservers are down, so their replicas are not counted";
    let comparing = "The replicas on these chunkservers are still being compared with the restored metadata";
    let sentence =
        |(doubt, servers): (&str, &Vec<String>)| (!servers.is_empty()).then(|| format!("{doubt}: {}.", names(servers)));
    let doubts = [(silent, &status.silent), (comparing, &status.comparing)];
    doubts.into_iter().filter_map(sentence).collect()
}

pub(crate) async fn status(context: &Context, arguments: recovery::RestoreStatus) -> Result<(), Failure> {
    let mut status = last_restore(context).await?;
    if arguments.until_compared && !status.comparing.is_empty() {
        context.say(&format!(
            "waiting until the replicas on these chunkservers have been compared with the restored metadata: {}",
            names(&status.comparing)
        ));
        while !status.comparing.is_empty() {
            context.sleep(POLL).await?;
            status = last_restore(context).await?;
        }
    }
    status.silent.retain(|name| !arguments.gone.without.contains(name));
    let (format, mut output) = (arguments.printing.output, Output::stdout());
    let missing = missing_files::find(context).await?;
    let count = missing.len() as u64;
    if format == Format::Json {
        let record = object()
            .with("timeline", status.timeline.0)
            .with("restored", Moment(status.restored_ms))
            .with("state_of", status.state_of_ms.map(Moment))
            .with("open", status.is_open)
            .with("silent_servers", &status.silent)
            .with("comparing_servers", &status.comparing)
            .with("unclaimed_replicas", status.unclaimed)
            .list("missing", missing.iter().map(missing_files::file_json));
        output.object(format, &record)?;
    } else {
        missing_files::print(&mut output, format, &missing)?;
    }
    output.flush()?;
    context.say(&summary(&status, count).join("\n"));
    remind_of_suspension(context).await;
    let code = match (count, doubts(&status).is_empty()) {
        (0, true) => return Ok(()),
        (0, false) => ErrorCode::Busy,
        _ => ErrorCode::Missing,
    };
    Err(Failure::Told {
        exit_code: code.exit_code(),
    })
}

fn summary(status: &RestoreStatus, missing: u64) -> Vec<String> {
    let state = status.state_of_ms.map(|ms| format!("their state as of {}", Moment(ms)));
    let state = state.unwrap_or_else(|| "an empty state".to_owned());
    let mut lines = vec![format!(
        "At {}, the masters were restored to {state}.",
        Moment(status.restored_ms)
    )];
    lines.extend(doubts(status));
    lines.push(match missing {
        0 => "No files have missing chunks.".to_owned(),
        _ => format!(
            "Chunks are missing from {}. If all chunkservers are up, these files were deleted, changed, compacted or \
             erasure-coded after the backup. `gabion admin salvage` can recover all but the deleted ones.",
            text::count(missing, "file")
        ),
    });
    if status.is_open && status.unclaimed > 0 {
        lines.push(format!(
            "The chunkservers hold {} of chunks that are unknown to the masters. To recover files from these chunks, \
             run: gabion admin salvage --to /salvaged",
            text::count(status.unclaimed, "replica")
        ));
    }
    if status.is_open {
        lines.push("No chunks will be deleted until you run: gabion admin restore finish".to_owned());
    } else {
        lines.push("The restore is finished.".to_owned());
    }
    lines
}

pub(crate) async fn finish(context: &Context, arguments: RestoreFinish) -> Result<(), Failure> {
    let mut status = last_restore(context).await?;
    if !status.is_open {
        context.say("the restore is already finished");
        return Ok(());
    }
    let may_have_shards = status.unclaimed > 0 || !doubts(&status).is_empty();
    status.silent.retain(|name| !arguments.gone.without.contains(name));
    let doubts = doubts(&status);
    if !doubts.is_empty() && !arguments.force {
        return Err(Failure::code(
            ErrorCode::Conflict,
            format!("the restore cannot be finished yet. {}", doubts.join(" ")),
            "start all chunkservers and run `gabion admin restore status --until-compared`. If one is permanently \
             gone, add --without NAME; --force ignores all of them",
        ));
    }
    let stripes = match may_have_shards && !arguments.discard_shards {
        true => {
            let options = salvage::Options::default()
                .force(arguments.force)
                .without(arguments.gone.without);
            let control = context.control();
            Box::pin(salvage::count_lost_stripes(&context.client, &options, &control)).await?
        }
        false => 0,
    };
    if stripes > 0 {
        let message = format!(
            "the restore cannot be finished yet, because the shards of {} in restored files would be deleted. These files were \
             erasure-coded after the backup.",
            text::count(stripes, "chunk")
        );
        let help = "reattach the shards with `gabion admin salvage --to /salvaged --apply`, or add --discard-shards to lose these files";
        return Err(Failure::code(ErrorCode::Conflict, message, help));
    }
    context.say(&format!(
        "plan: resume deleting unused chunks. Uploads that were in progress at the time of the backup will be deleted \
         immediately, and {} of unknown chunks will be deleted once the `inventory.keep_unknown` period has passed. \
         You cannot salvage them afterwards.",
        text::count(status.unclaimed, "replica")
    ));
    if !arguments.apply {
        return context.not_applied();
    }
    context.operator.finish_restore().await?;
    context.say("finished the restore");
    remind_of_suspension(context).await;
    Ok(())
}
