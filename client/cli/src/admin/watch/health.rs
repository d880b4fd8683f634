//! `gabion admin health`: what is wrong, what that means, and what to type next.

use std::time::{Duration, Instant};

use gabion_client::terminal::{Failure, Output};
use gabion_protocol::health::checks::{EXIT_WARNING, NO_LEADER};
use gabion_protocol::health::{Check, HealthRecord, Overview, Severity, render};

use crate::args::admin::health::{Health, Muting};
use crate::context::Context;
use crate::print::print_text;

/// Time between two requests while the command waits: half of the time for which masters keep an overview.
const POLL: Duration = Duration::from_millis(500);

pub(crate) async fn run(context: &Context, arguments: Health) -> Result<(), Failure> {
    if let Some(muting) = arguments.muting {
        return mute(context, muting).await;
    }
    let wait = arguments.wait.map_or(Duration::ZERO, |wait| wait.0);
    let overview = context.until_stopped(settled(context, wait)).await?;
    print_text(
        arguments.printing.output,
        &HealthRecord::new(&overview),
        &render(&overview, arguments.detail),
    )?;
    let waited_in_vain = arguments.wait.filter(|_| !overview.is_settled());
    if let Some(wait) = waited_in_vain {
        context.say(&format!("the cluster did not recover within {wait}"));
    }
    let exit_code = match overview.exit_code() {
        _ if overview.leader.is_none() => NO_LEADER.exit_code,
        0 if waited_in_vain.is_some() => EXIT_WARNING,
        0 => return Ok(()),
        exit_code => exit_code,
    };
    Err(Failure::Told { exit_code })
}

/// Returns the first overview in which the cluster is settled, or the last one after `wait`. During an election it waits
/// for the outcome in any case, so that a cluster without a leader is not called well.
async fn settled(context: &Context, wait: Duration) -> Result<Overview, Failure> {
    let began = Instant::now();
    loop {
        let overview = context.client.operator().overview().await?;
        let mut notes = overview
            .findings
            .iter()
            .filter(|finding| finding.severity == Severity::Note);
        let is_electing = notes.any(|finding| finding.code == NO_LEADER.code);
        let wait = if is_electing {
            wait.max(2 * NO_LEADER.grace)
        } else {
            wait
        };
        if overview.is_settled() || began.elapsed() >= wait {
            return Ok(overview);
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn mute(context: &Context, muting: Muting) -> Result<(), Failure> {
    let operator = context.client.operator();
    match muting {
        Muting::Mute { check, span } => {
            operator.mute(check.code, span.0).await?;
            context.say(&format!("muted {} for {span}, or until it gets worse", check.code));
        }
        Muting::Unmute { check } => {
            operator.mute(check.code, Duration::ZERO).await?;
            context.say(&format!("unmuted {}", check.code));
        }
    }
    Ok(())
}

/// Prints what the table of checks says about `check`.
pub(crate) fn explain(check: &Check) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.bytes(check.explain().as_bytes())?;
    output.flush()
}
