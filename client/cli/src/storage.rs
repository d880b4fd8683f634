//! `gabion storage`: sets the policies that choose between SSDs and hard disks, and shows where files are.

use gabion_client::terminal::{Columns, Failure, or_dash, text};
use gabion_protocol::FsPath;
use gabion_protocol::StorageClass::{self, Hdd, Ssd};
use gabion_protocol::config::Span;
use gabion_protocol::messages::master::{StorageDirectory, StorageUsage};
use gabion_protocol::{ErrorCode, StoragePolicy};
use serde::Serialize;

use crate::args::space::storage::{Storage, StorageClear, StorageSet, StorageStatus};
use crate::context::Context;
use crate::print::object;
use crate::print::print_text;

pub(crate) async fn run(context: &Context, command: Storage) -> Result<(), Failure> {
    match command {
        Storage::Set(arguments) => set(context, arguments).await,
        Storage::Status(arguments) => status(context, arguments).await,
        Storage::Clear(arguments) => clear(context, arguments).await,
    }
}

fn disks(class: StorageClass) -> &'static str {
    match class {
        Ssd => "SSDs",
        Hdd => "hard disks",
    }
}

async fn set(context: &Context, arguments: StorageSet) -> Result<(), Failure> {
    let StorageSet {
        path,
        class,
        then,
        after,
    } = arguments;
    let policy = match (class, then.zip(after)) {
        (_, None) => StoragePolicy::Keep(class),
        (Ssd, Some((Hdd, after))) => StoragePolicy::Age {
            after_ms: after.millis(),
        },
        (_, Some((then, _))) => {
            let message = format!("files cannot age from {class} to {then}");
            let help = "use `--class ssd --then hdd`, or leave out --then and --after";
            return Err(Failure::code(ErrorCode::InvalidArgument, message, help));
        }
    };
    let space = context.operator.space_by_class().await?;
    context.operator.set_storage_policy(&path, Some(policy)).await?;
    let later = after.map(|after| format!(", and move to hard disks once they have been unchanged for {after}"));
    let path = text::printable(path.as_str());
    context.say(&format!(
        "files in {path} will be stored on {}{}",
        disks(class),
        later.unwrap_or_default()
    ));
    if let Some(missing) = [class, policy.final_class()]
        .into_iter()
        .find(|class| space.of(*class).bytes_total == 0)
    {
        context.say(&format!(
            "the policy has no effect yet, because no chunkserver has reported any {}; if one has them, list them in its \
             setting `{missing}_dirs`",
            disks(missing)
        ));
    }
    Ok(())
}

async fn clear(context: &Context, arguments: StorageClear) -> Result<(), Failure> {
    if let Some(inherited) = context.operator.set_storage_policy(&arguments.path, None).await? {
        let (path, parent) = (
            text::printable(arguments.path.as_str()),
            text::printable(&inherited.path),
        );
        context.say(&format!("files in {path} now follow the policy of {parent}"));
    }
    Ok(())
}

/// Returns the class of new files, and the class to which they move later if they do.
fn classes(policy: StoragePolicy) -> (StorageClass, Option<StorageClass>) {
    match policy.after_ms() {
        Some(_) => (Ssd, Some(policy.final_class())),
        None => (policy.final_class(), None),
    }
}

fn policy_json(StorageDirectory { path, policy, .. }: &StorageDirectory) -> impl Serialize {
    let (class, then) = classes(*policy);
    object()
        .with("directory", path)
        .with("class", class)
        .with("then", then)
        .with("after_ms", policy.after_ms())
}

async fn status(context: &Context, arguments: StorageStatus) -> Result<(), Failure> {
    let (path, _) = context.client.resolve(&arguments.path).await?;
    let (own, bytes) = context
        .until_stopped(async { Ok(context.operator.storage_usage(&path).await?) })
        .await?;
    let all = context.operator.storage_policies().await?;
    let policies = policies_for(&path, own.as_ref(), all, |policy| &policy.path);
    let records = policies.iter().map(policy_json);
    let record = object()
        .with("path", &path)
        .list("policies", records)
        .with("bytes", &bytes);
    let shown = render(&path, &policies, &bytes, arguments.printing.bytes);
    print_text(arguments.printing.output, &record, &shown)
}

/// Returns the policies that matter to `path`, sorted by directory: the one that it has or inherits, and those below it.
pub(crate) fn policies_for<P: PartialEq>(
    path: &FsPath,
    own: Option<&P>,
    mut all: Vec<P>,
    directory: fn(&P) -> &str,
) -> Vec<P> {
    let inside = format!("{}/", path.as_str().trim_end_matches('/'));
    all.retain(|policy| directory(policy).starts_with(&inside) || Some(policy) == own);
    all.sort_by(|one, other| directory(one).cmp(directory(other)));
    all
}

fn render(path: &FsPath, policies: &[StorageDirectory], bytes: &StorageUsage, exact: bool) -> String {
    let policies = match policies.is_empty() {
        true => format!("No policy applies to {}.\n", text::printable(path.as_str())),
        false => Columns::of(policies)
            .words("class", |one| classes(one.policy).0)
            .words("then", |one| or_dash(classes(one.policy).1))
            .words("after", |one| or_dash(one.policy.after_ms().map(Span::from_millis)))
            .names("directory", |one| &one.path)
            .text(),
    };
    let mut rows = vec![(bytes.ssd, "on SSDs"), (bytes.hdd, "on hard disks")];
    let others = [
        (bytes.to_ssd, "waiting to move to SSDs"),
        (bytes.to_hdd, "waiting to move to hard disks"),
        (bytes.small, "in small chunks, which ignore policies"),
        (bytes.unknown, "on chunkservers that have not reported their classes"),
    ];
    rows.extend(others.into_iter().filter(|(bytes, _)| *bytes > 0));
    let states = Columns::of(&rows)
        .sizes("size", exact, |(bytes, _)| *bytes)
        .words("replicas", |(_, state)| state);
    format!("{policies}\n{}", states.text())
}
