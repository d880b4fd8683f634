//! `gabion versions`: lists, restores, locks and deletes the versions of files.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use gabion_client::procedures::mirror;
use gabion_client::terminal::{Columns, Failure, Format, Output, Tally, or_dash, print, text, time};
use gabion_client::versions::{
    DefaultRetention, Governance, Retention, RetentionMode, RetentionPeriod, VersionChange, VersionId, VersionInfo,
    Versioning,
};
use gabion_client::{AttributeFilter, ChangeOptions, ErrorCode, FsPath, Ino, KeyQuery};
use gabion_protocol::config::Span;
use gabion_protocol::messages::master::Computed;
use serde::Serialize;

use crate::args::history::versions::{Chosen, Enable, Expire, List, Remove, Status, Versions};
use crate::context::{Context, is_absent};
use crate::each::finish;
use crate::print::{Named, print_text};

pub(crate) async fn run(context: &Context, command: Versions) -> Result<(), Failure> {
    match command {
        Versions::Enable(arguments) => enable(context, arguments).await,
        Versions::Suspend(arguments) => {
            require_versioned(context, &arguments.path).await?;
            update(context, &arguments.path, VersionChange::Suspend.into()).await
        }
        Versions::Status(arguments) => status(context, arguments).await,
        Versions::List(arguments) => list(context, arguments).await,
        Versions::Restore(arguments) => Box::pin(super::restore::from_versions(context, arguments)).await,
        Versions::Rm(arguments) => Box::pin(remove(context, arguments)).await,
        Versions::Expire(arguments) => expire(context, arguments).await,
        Versions::Retain(arguments) => {
            let retention = arguments.mode.zip(arguments.until).filter(|_| !arguments.clear);
            let change = VersionChange::Retention {
                retention: retention.map(|(mode, until_ms)| Retention { mode, until_ms }),
                bypass_governance: arguments.bypass_governance,
            };
            lock(context, arguments.chosen, change).await
        }
        Versions::Hold(arguments) => lock(context, arguments.chosen, VersionChange::LegalHold(!arguments.lift)).await,
    }
}

async fn enable(context: &Context, enable: Enable) -> Result<(), Failure> {
    let mut options = ChangeOptions::from(VersionChange::Enable);
    if enable.object_lock {
        let default = enable.mode.zip(enable.days.map(RetentionPeriod::Days));
        let default = default.map(|(mode, period)| DefaultRetention { mode, period });
        options
            .attributes
            .changes
            .push(VersionChange::ObjectLock(default).into());
    }
    update(context, &enable.path, options).await?;
    let (top, _) = context.client.resolve(&enable.path).await?;
    for end in mirror::list(&context.client).await? {
        if end.info().path != top && top.holds(&end.info().path) {
            let name = text::printable(&end.info().state.name);
            context.say(&format!(
                "warning: the mirror {name} copies only current files, and cannot switch or fail back; mirror all of {top} instead"
            ));
        }
    }
    Ok(())
}

async fn expire(context: &Context, expire: Expire) -> Result<(), Failure> {
    let (path, _) = context.client.resolve(&expire.path).await?;
    if let Some((top, _)) = versioned_directory(context, &path)
        .await?
        .filter(|(top, _)| *top != path)
    {
        let message = format!("an expiry applies to the whole versioned directory, which is {top}");
        return Err(Failure::code(
            ErrorCode::InvalidArgument,
            message,
            "name that directory",
        ));
    }
    let after_ms = expire.after.filter(|_| !expire.never).map(Span::millis);
    update(context, &path, VersionChange::Expiry(after_ms).into()).await
}

async fn update(context: &Context, path: &FsPath, options: ChangeOptions) -> Result<(), Failure> {
    let (path, _) = context.client.resolve(path).await?;
    context.client.at(Ino::ROOT).update(&path, options).await?;
    Ok(())
}

async fn lock(context: &Context, Chosen { path, version }: Chosen, change: VersionChange) -> Result<(), Failure> {
    let Some(id) = version else {
        // The masters would lock the S3 key of such a directory, but none of its files.
        if context.client.resolve(&path).await?.1.is_directory() {
            let message = format!(
                "{} is a directory, and this command locks only files",
                text::printable(path.as_str())
            );
            return Err(Failure::code(
                ErrorCode::InvalidArgument,
                message,
                "name each file in it",
            ));
        }
        return update(context, &path, change.into()).await;
    };
    context
        .client
        .at(Ino::ROOT)
        .update_version(&path, id, change.into())
        .await?;
    Ok(())
}

/// Returns the versioned directory at or above `path`, which need not exist.
pub(super) async fn versioned_directory(
    context: &Context,
    path: &FsPath,
) -> Result<Option<(FsPath, Versioning)>, Failure> {
    let (names, mut next) = (context.client.at(Ino::ROOT), Some(path.clone()));
    while let Some(mut path) = next {
        match context.client.resolve(&path).await {
            Err(error) if is_absent(&error) => {}
            resolved => {
                path = resolved?.0;
                if let Some(settings) = names
                    .stat(&path, AttributeFilter::None.and_versions())
                    .await?
                    .versioning()
                {
                    return Ok(Some((path, settings)));
                }
            }
        }
        next = path.parent_and_name().map(|(above, _)| above);
    }
    Ok(None)
}

/// Fails unless `path` is versioned. The masters would treat any other file as a null version, and delete it on request.
async fn require_versioned(context: &Context, path: &FsPath) -> Result<(), Failure> {
    let message = format!("{path} is not in a versioned directory that this key can read");
    let failure = || {
        Failure::code(
            ErrorCode::InvalidArgument,
            message,
            "enable versioning with `gabion versions enable`",
        )
    };
    versioned_directory(context, path).await?.map(drop).ok_or_else(failure)
}

/// The settings for a path, as JSON.
#[derive(Serialize)]
struct StatusRecord {
    directory: Option<String>,
    /// `off`, `enabled` or `suspended`.
    versioning: &'static str,
    object_lock: bool,
    default_mode: Option<RetentionMode>,
    default_days: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_after_ms: Option<u64>,
}

async fn status(context: &Context, status: Status) -> Result<(), Failure> {
    let (path, _) = context.client.resolve(&status.path).await?;
    let (directory, settings) = versioned_directory(context, &path).await?.unzip();
    let default = settings.and_then(|settings| settings.default_retention);
    let mut expire_after_ms = None;
    if let Some(directory) = &directory {
        let filter = AttributeFilter::None.and(Computed::Settings);
        let found = context.client.at(Ino::ROOT).stat(directory, filter).await?;
        expire_after_ms = found.settings.and_then(|own| own.version_expiry_ms);
    }
    let record = StatusRecord {
        directory: directory.map(String::from),
        versioning: settings.map_or(
            "off",
            |settings| if settings.is_suspended { "suspended" } else { "enabled" },
        ),
        object_lock: settings.is_some_and(|settings| settings.has_object_lock),
        default_mode: default.map(|default| default.mode),
        default_days: default.map(|default| default.period.days()),
        expire_after_ms,
    };
    let shown = format!(
        "directory          {}\nversioning         {}\nobject lock        {}\ndefault retention  {}\n{}",
        or_dash(record.directory.as_deref().map(text::printable)),
        record.versioning,
        if record.object_lock { "enabled" } else { "off" },
        or_dash(default.map(|default| format!(
            "{} in {} mode",
            text::count(default.period.days(), "day"),
            default.mode
        ))),
        expire_after_ms.map_or_else(String::new, |ms| format!(
            "expire after       {}\n",
            Span::from_millis(ms)
        )),
    );
    print_text(status.printing.output, &record, &shown)
}

/// A version that a listing has found.
struct Found {
    path: FsPath,
    version: VersionInfo,
    bytes: u64,
    is_latest: bool,
}

/// Lists the versions of the file at a path, and then those below that path. It may have been a file and a directory in turn.
struct Listing<'a> {
    context: &'a Context,
    /// The queries that are left, the next one last. One with a prefix is for that key alone.
    queries: Vec<(FsPath, KeyQuery)>,
}

impl<'a> Listing<'a> {
    async fn of(context: &'a Context, path: &FsPath) -> Result<Self, Failure> {
        require_versioned(context, path).await?;
        let all = KeyQuery {
            attributes: AttributeFilter::None.and_symlinks(),
            ..KeyQuery::default()
        };
        let mut queries = vec![(path.clone(), all.clone())];
        match context
            .client
            .at(Ino::ROOT)
            .find_version(path, None, all.attributes.clone())
            .await
        {
            Ok(_) => queries.extend(path.parent_and_name().map(|(above, name)| {
                (
                    above,
                    KeyQuery {
                        prefix: name.to_owned(),
                        is_recursive: false,
                        ..all
                    },
                )
            })),
            Err(error) if is_absent(&error) => drop(
                context
                    .client
                    .list_versions(
                        path,
                        KeyQuery {
                            limit: 1,
                            ..KeyQuery::default()
                        },
                    )
                    .await?,
            ),
            Err(error) => return Err(error.into()),
        }
        Ok(Self { context, queries })
    }

    async fn next_page(&mut self) -> Result<Option<Vec<Found>>, Failure> {
        self.context.check_stopped()?;
        let Some((directory, query)) = self.queries.pop() else {
            return Ok(None);
        };
        let page = match self.context.client.list_versions(&directory, query.clone()).await {
            Err(error) if is_absent(&error) => return Ok(Some(Vec::new())),
            page => page?,
        };
        let mut found = Vec::new();
        for listed in page.versions {
            let Some(file) = listed
                .metadata
                .filter(|_| query.prefix.is_empty() || listed.key == query.prefix)
            else {
                return Ok(Some(found));
            };
            let original = VersionInfo {
                created_ms: file.entry.modified_ms,
                ..VersionInfo::default()
            };
            found.push(Found {
                path: gabion_client::objects::path_of(&directory, &listed.key)?,
                version: file.version_info().unwrap_or(original),
                bytes: file.entry.length,
                is_latest: listed.is_latest,
            });
        }
        if let after @ Some(_) = page.next {
            self.queries.push((directory, KeyQuery { after, ..query }));
        }
        Ok(Some(found))
    }
}

/// A version, as JSON.
#[derive(Serialize)]
struct Record {
    path: String,
    version: String,
    /// `current`, `draft`, `old` or `marker`.
    state: &'static str,
    latest: bool,
    created: String,
    bytes: u64,
    retention_mode: Option<RetentionMode>,
    retain_until: Option<String>,
    legal_hold: bool,
    #[serde(skip)]
    info: VersionInfo,
}

impl From<Found> for Record {
    fn from(
        Found {
            path,
            version,
            bytes,
            is_latest,
        }: Found,
    ) -> Self {
        Self {
            path: path.into(),
            version: version.id().to_string(),
            state: match version {
                VersionInfo { is_marker: true, .. } => "marker",
                VersionInfo { is_old: true, .. } => "old",
                VersionInfo { is_draft: true, .. } => "draft",
                _ => "current",
            },
            latest: is_latest,
            created: text::rfc3339(version.created_ms),
            bytes,
            retention_mode: version.retention.map(|retention| retention.mode),
            retain_until: version.retention.map(|retention| text::rfc3339(retention.until_ms)),
            legal_hold: version.has_legal_hold,
            info: version,
        }
    }
}

async fn list(context: &Context, list: List) -> Result<(), Failure> {
    let (mut listing, mut records) = (Listing::of(context, &list.path).await?, Vec::new());
    while let Some(page) = listing.next_page().await? {
        records.extend(page.into_iter().map(Record::from));
        if list.printing.output == Format::Jsonl {
            let mut output = Output::stdout();
            records
                .drain(..)
                .try_for_each(|record| output.object(Format::Jsonl, &record))?;
            output.flush()?;
        }
    }
    print(list.printing.output, &Named("versions", &records), &records, || {
        Columns::of(&records)
            .words("version", |record| &record.version)
            .words("state", |record| record.state)
            .words("created", |record| time::local(record.info.created_ms))
            .sizes("size", list.printing.bytes, |record| record.bytes)
            .words("lock", |record| describe_lock(&record.info))
            .names("path", |record| &record.path)
            .table()
    })
}

fn describe_lock(version: &VersionInfo) -> String {
    let retention = version
        .retention
        .map(|retention| format!("{} until {}", retention.mode, time::local(retention.until_ms)));
    let hold = version.has_legal_hold.then(|| "legal hold".to_owned());
    or_dash(
        retention
            .into_iter()
            .chain(hold)
            .reduce(|retention, hold| format!("{retention}, {hold}")),
    )
}

async fn remove(context: &Context, remove: Remove) -> Result<(), Failure> {
    let names = context.client.at(Ino::ROOT);
    let governance = if remove.bypass_governance {
        Governance::Bypass
    } else {
        Governance::Respect
    };
    if let Some(id) = remove.version {
        require_versioned(context, &remove.path).await?;
        names
            .delete_version(&remove.path, id, governance, ChangeOptions::default())
            .await?;
        return Ok(());
    }
    let (mut listing, mut tally) = (Listing::of(context, &remove.path).await?, Tally::default());
    // A file's newest version goes last, and only if no other is left. Otherwise an old one would become current.
    let (mut waiting, mut failed) = (None::<Found>, BTreeSet::<String>::new());
    loop {
        let page = listing.next_page().await?;
        let is_end = page.is_none();
        let (mut newest, older): (Vec<Found>, Vec<Found>) = waiting
            .take()
            .into_iter()
            .chain(page.unwrap_or_default())
            .partition(|found| found.is_latest);
        // The next page may have more versions of the last file.
        waiting = newest.pop_if(|_| !is_end);
        // Below the history of a symlink, an old marker can be all that keeps a file from becoming current.
        let (markers, contents) = older.into_iter().partition(|found| found.version.is_marker);
        for mut batch in [contents, markers, newest] {
            batch.retain(|found| remove.all || remove.old && found.version.is_old);
            batch.retain(|found| !(found.is_latest && failed.contains(found.path.as_str())));
            let deletions = batch.iter().map(|found| {
                let id = VersionId::Number(found.version.number);
                Box::pin(names.delete_version(&found.path, id, governance, ChangeOptions::default()))
            });
            for (found, result) in batch.iter().zip(join_all(deletions).await) {
                match result {
                    Ok(_) => tally.succeeded(),
                    Err(error) => {
                        failed.insert(found.path.as_str().to_owned());
                        tally.failed(format!("{} {}", found.path, found.version.id()), error.into());
                    }
                }
            }
        }
        if is_end || tally.is_hopeless() {
            break;
        }
    }
    context.say(&format!("deleted {}", text::count(tally.done, "version")));
    finish(tally, "version", "deleted")
}
