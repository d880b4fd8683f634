//! `gabion mirror run`: one update, or one per interval.

use std::time::{Duration, Instant};

use gabion_client::procedures::mirror::{self, End, MirrorRole};
use gabion_client::terminal::{Failure, text};
use gabion_client::{Client, ErrorCode};
use gabion_protocol::output::note;
use serde_json::json;

use super::peer;
use crate::args::mirror::Run;
use crate::context::Context;
use crate::print::print_json;

/// The longest pause after a failed round.
const RETRY: Duration = Duration::from_secs(10);
/// The shortest pause after another process has taken the mirror over. That process may be switching the roles.
const YIELD: Duration = Duration::from_secs(60);

pub(super) async fn run(context: &Context, run: Run) -> Result<(), Failure> {
    if run.every.0.is_zero() {
        return Err(Failure::usage("--every must not be zero", "use a duration such as 5m"));
    }
    let peer = peer::connect(context, &run.link.peer, run.link.bwlimit.0).await?;
    if run.once {
        return update(context, &run, End::find(&context.client, &run.name).await?, &peer).await;
    }
    let mut was_target = true;
    loop {
        let began = Instant::now();
        let result = match End::find(&context.client, &run.name).await {
            Ok(end) if end.info().state.role == MirrorRole::Target => {
                was_target = true;
                update(context, &run, end, &peer).await
            }
            Ok(_) => {
                if std::mem::take(&mut was_target) {
                    context.say("this cluster is the source; waiting until it becomes the target");
                }
                Ok(())
            }
            Err(error) if error.is_not_found() => return Err(error.into()),
            Err(error) => Err(error.into()),
        };
        context.check_stopped()?;
        let pause = match &result {
            Ok(()) => run.every.0.saturating_sub(began.elapsed()),
            Err(failure) if failure.is(ErrorCode::HolderEnded) => run.every.0.max(YIELD),
            Err(_) => run.every.0.min(RETRY),
        };
        if let Some(report) = result.err().and_then(|failure| failure.report()) {
            note(format!("{}\ntrying again in {}", report.trim_end(), text::span(pause)));
        }
        context.sleep(pause).await?;
    }
}

async fn update(context: &Context, run: &Run, mut target: End, peer: &Client) -> Result<(), Failure> {
    let began = Instant::now();
    let mut source = target.peer(peer).await?;
    if run.start_over {
        mirror::abandon_round(&mut source, &mut target).await?;
    }
    let report = mirror::update(&mut source, &mut target, &context.stop).await?;
    context.say(&format!(
        "{} is up to date: {} changed, {} received in {}",
        run.name,
        text::count(report.entries, "entry"),
        text::size(report.bytes),
        text::span(began.elapsed())
    ));
    print_json(
        run.printing.output,
        &json!({ "entries": report.entries, "bytes": report.bytes }),
    )
}
