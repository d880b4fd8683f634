//! The commands that prepare a target for a promotion: `takeover`, `check` and `rehearse`.

use gabion_client::procedures::mirror::{self, End, Gap, MirrorInfo, MirrorRole};
use gabion_client::terminal::{Failure, Output, text};
use gabion_client::{Client, ClientTls, ErrorCode};
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::rough_span;

use super::peer;
use super::roles::show_plan;
use crate::args::mirror::{Check, Rehearse, Takeover};
use crate::context::Context;
use crate::print::object;
use crate::print::print_record;

pub(super) async fn takeover(context: &Context, arguments: Takeover) -> Result<(), Failure> {
    let Takeover {
        change,
        s3,
        except_keys,
        off,
        peer,
    } = arguments;
    // The command sends a secret to both clusters.
    let client = Client::connect_lazily(context.config.clone().with_tls(Some(ClientTls::Require))).await?;
    let mut end = End::find(&client, &change.name).await?;
    end.check_operator()?;
    let (name, here) = (&change.name, end.info().path.clone());
    if off {
        let is_active = end.condition().await?.are_guests_active;
        let cut = is_active.then(|| format!("end the access of the other site's keys to {here}"));
        show_plan(
            cut.into_iter()
                .chain(["stop exchanging keys and settings with the other site".to_owned()]),
        )?;
        if !change.apply {
            return context.not_applied();
        }
        end.end_takeover().await?;
        context.say(
            "turned the takeover off; do that at the other site too, or its rounds will fail while it is the target",
        );
        return Ok(());
    }
    let mut other = end.peer(&peer::connect(context, &peer.required()?, 0).await?).await?;
    other.check_operator()?;
    let there = other.info().path.clone();
    let place = s3.as_ref().map(|root| mirror::s3_place(&there, root)).transpose()?;
    let steps = [
        format!(
            "with each round, copy the client keys that may use {there} at the other site, and its quotas and schedules"
        ),
        format!("let those keys work in {here} once an operator promotes it, and in rehearsals"),
    ];
    let for_s3 = s3.map(|root| {
        format!("do the same for the S3 keys of {root}, with their secrets, and for the settings of the buckets")
    });
    show_plan(steps.into_iter().chain(for_s3))?;
    if !change.apply {
        return context.not_applied();
    }
    let paired = mirror::take_over(&mut end, &mut other, place, &except_keys).await;
    paired.inspect_err(|_| context.say("rounds may fail until you repeat this command"))?;
    context.say(&match end.info().state.role {
        MirrorRole::Target => format!("the next round takes them over; then run `gabion mirror check {name}`"),
        _ => "the rounds will take them over when this cluster is the target".to_owned(),
    });
    Ok(())
}

fn severity(gap: &Gap) -> &'static str {
    if gap.is_problem { "problem" } else { "note" }
}

pub(super) async fn check(context: &Context, Check { name, printing }: Check) -> Result<(), Failure> {
    let end = End::find(&context.client, &name).await?;
    let (found, lag) = (mirror::readiness(&end).await?, end.info().state.lag(wall_ms()));
    let problems = found.gaps.iter().filter(|gap| gap.is_problem).count() as u64;
    let missing = found.gaps.iter().map(|gap| {
        object()
            .with("code", &gap.code)
            .with("severity", severity(gap))
            .with("text", &gap.text)
    });
    let record = object()
        .with("ready", problems == 0)
        .with("lag_seconds", lag.as_secs())
        .with("keys", found.keys)
        .with("s3_keys", found.s3_keys)
        .with("quotas", found.quotas)
        .with("schedules", found.schedules)
        .with("buckets", found.buckets)
        .list("missing", missing)
        .with("more_missing", found.more_gaps);
    print_record(printing.output, &record, &|output| {
        output.line(&format!("lag          {}", rough_span(lag)))?;
        for (label, number) in [
            ("client keys", found.keys),
            ("S3 keys", found.s3_keys),
            ("buckets", found.buckets),
            ("quotas", found.quotas),
            ("schedules", found.schedules),
        ] {
            output.line(&format!("{label:<12} {number}"))?;
        }
        for gap in &found.gaps {
            output.line(&format!("{:<12} {}", severity(gap), text::printable(&gap.text)))?;
        }
        match found.more_gaps {
            0 => Ok(()),
            more => output.line(&format!("and {more} more")),
        }
    })?;
    if problems > 0 {
        let message = format!("the mirror is not ready: it has {}", text::count(problems, "problem"));
        return Err(Failure::code(ErrorCode::Conflict, message, "fix them, and check again"));
    }
    context.say("the mirror is ready for a promotion");
    Ok(())
}

/// Warns of the keys and settings that a promotion of `end` would lack. A failure to find them never prevents a promotion.
pub(super) async fn warn_of_gaps(context: &Context, end: &End) {
    let lines = match mirror::takeover_gaps(end).await {
        Ok(found) => Vec::from_iter(found.gaps.into_iter().filter(|gap| gap.is_problem).map(|gap| gap.text)),
        Err(error) => vec![format!("cannot check the keys and settings: {error}")],
    };
    for line in lines {
        context.say(&format!("warning: {}", text::printable(&line)));
    }
}

/// Says how the other site's keys get to work at the promoted `end`, if it has taken them over.
pub(super) async fn show_guests(context: &Context, end: &End) -> Result<(), Failure> {
    let (condition, MirrorInfo { cluster, state, .. }) = (end.condition().await?, end.info());
    if condition.are_guests_waiting {
        context.say(&format!(
            "warning: the other site's keys do not work here until an operator runs `gabion mirror promote {} --apply`",
            state.name
        ));
    } else if condition.are_guests_active {
        context.say(&format!(
            "the other site's keys work here now; their holders set GABION_CLUSTER={cluster}"
        ));
    }
    Ok(())
}

pub(super) async fn rehearse(context: &Context, Rehearse { name, end }: Rehearse) -> Result<(), Failure> {
    if end {
        let top = mirror::rehearsal_directory(&name)?;
        context.say(&match mirror::end_rehearsal(&context.client, &name).await? {
            true => format!("ended the rehearsal, and deleted {top}"),
            false => format!("the mirror {name} has no rehearsal"),
        });
        return Ok(());
    }
    let mut target = End::find(&context.client, &name).await?;
    let copy = context
        .until_stopped(async { Ok(mirror::begin_rehearsal(&mut target).await?) })
        .await?;
    let mut output = Output::stdout();
    output.line(&text::printable(copy.as_str()))?;
    output.flush()?;
    warn_of_gaps(context, &target).await;
    context.say(&format!(
        "this copy is writable; holders of the other site's keys set GABION_CLUSTER={}\nend the rehearsal with `gabion mirror rehearse {name} --end`",
        target.info().cluster
    ));
    Ok(())
}
