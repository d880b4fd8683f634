//! `gabion ec`: sets the policies for erasure coding, and shows what they have achieved.

use std::time::Duration;

use gabion_client::terminal::{Columns, Failure, text};
use gabion_protocol::ErrorCode;
use gabion_protocol::FsPath;
use gabion_protocol::config::Span;
use gabion_protocol::messages::master::{DirectoryPolicy, ErasureUsage};
use serde::Serialize;

use crate::args::space::erasure::{Erasure, ErasureClear, ErasureDecode, ErasureSet, ErasureStatus};
use crate::context::Context;
use crate::print::object;
use crate::print::print_text;
use crate::storage::policies_for;

pub(crate) async fn run(context: &Context, command: Erasure) -> Result<(), Failure> {
    match command {
        Erasure::Set(arguments) => set(context, arguments).await,
        Erasure::Status(arguments) => status(context, arguments).await,
        Erasure::Clear(arguments) => clear(context, arguments).await,
        Erasure::Decode(arguments) => decode(context, arguments).await,
    }
}

async fn set(context: &Context, arguments: ErasureSet) -> Result<(), Failure> {
    let (path, after) = (&arguments.path, Duration::from_millis(arguments.after.millis()));
    let setting = context
        .operator
        .set_erasure_policy(path, arguments.scheme, after, arguments.ignore_racks);
    if let Some(set) = setting.await? {
        let scheme = set.policy.scheme;
        context.say(&format!(
            "files in {} will be encoded as {scheme} once they have been unchanged for {}; they will then take about {:.1} times \
             their size and survive the loss of {} chunkservers",
            text::printable(&set.path),
            arguments.after,
            scheme.shards() as f64 / scheme.data() as f64,
            scheme.parity(),
        ));
    }
    Ok(())
}

async fn clear(context: &Context, arguments: ErasureClear) -> Result<(), Failure> {
    if let Some(inherited) = context.operator.clear_erasure_policy(&arguments.path).await? {
        context.say(&format!(
            "files in {} will still be encoded, because the policy of {} applies to them",
            text::printable(arguments.path.as_str()),
            text::printable(&inherited.path)
        ));
    }
    Ok(())
}

async fn decode(context: &Context, arguments: ErasureDecode) -> Result<(), Failure> {
    let path = &arguments.path;
    if !arguments.recursive && context.client.resolve(path).await?.1.is_directory() {
        let (message, help) = (
            format!("cannot decode {path}: it is a directory"),
            "add -R to decode all files in it",
        );
        return Err(Failure::code(ErrorCode::IsDirectory, message, help));
    }
    let before = context
        .until_stopped(async { Ok(context.operator.decode(path).await?) })
        .await?;
    let path = text::printable(path.as_str());
    context.say(&match before.encoded + before.decoding {
        0 => format!("nothing in {path} is encoded"),
        bytes => format!(
            "decoding {} in {path}; follow the progress with `gabion ec status`",
            text::size(bytes)
        ),
    });
    Ok(())
}

async fn status(context: &Context, arguments: ErasureStatus) -> Result<(), Failure> {
    let (path, _) = context.client.resolve(&arguments.path).await?;
    let (own, bytes) = context
        .until_stopped(async { Ok(context.operator.erasure_usage(&path).await?) })
        .await?;
    let all = context.operator.erasure_policies().await?;
    let policies = policies_for(&path, own.as_ref(), all, |policy| &policy.path);
    let records = policies.iter().map(policy_json);
    let record = object()
        .with("path", &path)
        .list("policies", records)
        .with("bytes", &bytes);
    let shown = render(&path, &policies, &bytes, arguments.printing.bytes);
    print_text(arguments.printing.output, &record, &shown)
}

fn policy_json(DirectoryPolicy { path, policy, .. }: &DirectoryPolicy) -> impl Serialize {
    object()
        .with("directory", path)
        .with("scheme", policy.scheme.to_string())
        .with("after_ms", policy.after_ms)
        .with("ignore_racks", policy.ignores_racks)
}

fn render(path: &FsPath, policies: &[DirectoryPolicy], bytes: &ErasureUsage, exact: bool) -> String {
    let racks = |is_ignored| if is_ignored { "ignored" } else { "respected" };
    let policies = match policies.is_empty() {
        true => format!("No policy applies to {}.\n", text::printable(path.as_str())),
        false => Columns::of(policies)
            .words("scheme", |one| one.policy.scheme)
            .words("after", |one| Span::from_millis(one.policy.after_ms))
            .words("racks", |one| racks(one.policy.ignores_racks))
            .names("directory", |one| &one.path)
            .text(),
    };
    let saving = format!(
        "encoded, which saves {} of disk space",
        text::size_or_bytes(bytes.saved, exact)
    );
    let mut rows = vec![(bytes.encoded, saving.as_str())];
    let others = [
        (bytes.decoding, "being decoded"),
        (bytes.queued, "waiting to be encoded"),
        (bytes.recent, "waiting, because the files have changed recently"),
        (
            bytes.too_few_servers,
            "waiting, because too few chunkservers or racks are available",
        ),
        (bytes.too_small, "skipped, because the chunks are too small"),
        (
            bytes.little_saving,
            "skipped, because encoding would save too little space",
        ),
        (
            bytes.many_replicas,
            "skipped, because the replicas survive more failures than the scheme would",
        ),
        (bytes.no_policy, "replicated, because no policy applies"),
    ];
    rows.extend(others.into_iter().filter(|(bytes, _)| *bytes > 0));
    let states = Columns::of(&rows)
        .sizes("size", exact, |(bytes, _)| *bytes)
        .words("state", |(_, state)| state);
    format!("{policies}\n{}", states.text())
}
