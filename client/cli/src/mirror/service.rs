//! `gabion mirror run`: one update, or one per interval. Also `gabion mirror repair`.

use std::path::Path;
use std::time::{Duration, Instant};

use gabion_client::procedures::mirror::{self, End, MirrorRole, Repairs};
use gabion_client::terminal::{Failure, text};
use gabion_client::{Client, Config, ErrorCode};
use gabion_protocol::keys::KeyFile;
use gabion_protocol::output::note;
use serde_json::json;

use super::{peer, status};
use crate::args::mirror::{Repair, Run};
use crate::context::Context;
use crate::print::print_json;

/// The longest pause after a failed round.
const RETRY: Duration = Duration::from_secs(10);
/// The shortest pause after another process has taken the mirror over. That process may be switching the roles.
const YIELD: Duration = Duration::from_secs(60);

/// A client that follows its key file.
struct Connection {
    config: Config,
    client: Client,
}

impl Connection {
    /// Replaces the client if the key file has changed. A file that cannot be read may be half written, so the old key stays in use.
    async fn reread_key(&mut self, context: &Context) {
        let Some(path) = self.config.key_file().map(Path::to_owned) else {
            return;
        };
        let mut config = self.config.clone();
        let loaded = KeyFile::load(&path).map(|key| key.for_cluster(config.key.cluster).unwrap_or(key));
        let connected = match loaded {
            Ok(key) if key.to_text() == config.key.to_text() => return,
            Ok(key) => {
                config.key = key;
                Client::connect_lazily(config.clone())
                    .await
                    .map_err(|error| error.to_string())
            }
            Err(error) => Err(error.to_string()),
        };
        match connected {
            Ok(client) => {
                *self = Self { config, client };
                context.say(&format!("using the new key in {}", path.display()));
            }
            Err(error) => note(format!("warning: keeping the previous key: {error}")),
        }
    }
}

pub(super) async fn run(context: &Context, run: Run) -> Result<(), Failure> {
    if run.every.0.is_zero() {
        return Err(Failure::usage("--every must not be zero", "use a duration such as 5m"));
    }
    let config = peer::config(context, &run.link.peer, run.link.bwlimit.0)?;
    let mut peer = Connection {
        client: Client::connect_lazily(config.clone()).await?,
        config,
    };
    if run.once {
        return update(
            context,
            &run,
            End::find(&context.client, &run.name).await?,
            &peer.client,
        )
        .await;
    }
    let mut own = Connection {
        config: context.config.clone(),
        client: context.client.clone(),
    };
    let mut was_target = true;
    loop {
        let (began, mut interval) = (Instant::now(), run.every.0);
        own.reread_key(context).await;
        peer.reread_key(context).await;
        let result = match End::find(&own.client, &run.name).await {
            Ok(end) if end.info().state.role == MirrorRole::Target => {
                was_target = true;
                update(context, &run, end, &peer.client).await
            }
            Ok(mut end) => {
                if std::mem::take(&mut was_target) {
                    context.say("this cluster is the source; waiting until it becomes the target");
                }
                // After a promotion, the former source may return at any time.
                if end.info().state.received.is_some() {
                    interval = interval.min(RETRY);
                }
                let repairs = mirror::watch(&mut end, &peer.client, &context.stop).await;
                repairs
                    .map_err(Failure::from)
                    .and_then(|repairs| show_repairs(context, &repairs))
            }
            Err(error) if error.is_not_found() => return Err(error.into()),
            Err(error) => Err(error.into()),
        };
        context.check_stopped()?;
        let pause = match &result {
            Ok(()) => interval.saturating_sub(began.elapsed()),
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
    if run.start_over {
        let mut source = target.peer(peer).await?;
        mirror::abandon_round(&mut source, &mut target).await?;
    }
    let report = mirror::pull(&mut target, peer, &context.stop).await?;
    context.say(&format!(
        "{} is up to date: {} changed, {} received in {}",
        run.name,
        text::count(report.entries, "entry"),
        text::size(report.bytes),
        text::span(began.elapsed())
    ));
    if report.repaired > 0 {
        context.say(&format!("repaired {}", text::count(report.repaired, "file")));
    }
    if report.damaged_at_source > 0 {
        let files = text::count(report.damaged_at_source, "file");
        note(format!(
            "warning: the source cannot read {files}; run `gabion mirror repair {}` there",
            run.name
        ));
    }
    status::warn(&run.name, &target.condition().await?);
    print_json(
        run.printing.output,
        &json!({ "entries": report.entries, "bytes": report.bytes, "repaired": report.repaired }),
    )
}

/// Prints the repaired files, and fails if others are still damaged.
fn show_repairs(context: &Context, repairs: &Repairs) -> Result<(), Failure> {
    for path in &repairs.repaired {
        context.say(&format!("repaired {}", text::printable(path.as_str())));
    }
    Ok(repairs.check()?)
}

pub(super) async fn repair(context: &Context, Repair { name, link }: Repair) -> Result<(), Failure> {
    let client = peer::connect(context, &link.peer, link.bwlimit.0).await?;
    let end = End::find(&context.client, &name).await?;
    let repairs = mirror::repair(&end, &end.peer(&client).await?, &context.stop).await?;
    show_repairs(context, &repairs)?;
    context.say("this cluster knows of no damage in the files of the last complete round");
    Ok(())
}
