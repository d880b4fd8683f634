//! Tells the user what is left out or public as soon as it is found, and sums the rest up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::Client;
use gabion_client::terminal::failure::PARTIAL;
use gabion_client::terminal::text::{count, printable, rate, size};
use gabion_client::terminal::{Failure, Format, Output};
use gabion_protocol::output::note;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;
use tokio_util::task::AbortOnDropHandle;

use super::args::Arguments;

const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

/// What a line of the report is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub(super) enum Finding {
    /// Something is not copied, or not as it is.
    Omitted,
    /// Something can be used without a key.
    Public,
    /// The source no longer has something that was imported.
    Gone,
    /// Nothing is lost, but the user should know.
    Note,
}

#[derive(Debug, Default, Clone, Copy, Serialize)]
pub(super) struct Totals {
    pub(super) keys: u64,
    /// Versions that are copied, without delete markers.
    pub(super) copied: u64,
    pub(super) markers: u64,
    pub(super) bytes: u64,
    pub(super) unchanged: u64,
    /// Versions whose tags, ACL or lock have changed.
    pub(super) updated: u64,
    pub(super) deleted: u64,
    pub(super) omitted: u64,
}

pub(super) struct Report {
    is_json: bool,
    is_quiet: bool,
    is_dry_run: bool,
    began: Instant,
    totals: Mutex<Totals>,
    /// Remarks that apply to many versions, each with their number.
    remarks: Mutex<BTreeMap<&'static str, u64>>,
    /// Standard output, or the reason why it cannot be written.
    output: Mutex<Result<Output, Failure>>,
}

impl Report {
    pub(super) fn new(options: &Arguments) -> Self {
        Self {
            is_json: options.json,
            is_quiet: options.quiet,
            is_dry_run: !options.apply,
            began: Instant::now(),
            totals: Mutex::default(),
            remarks: Mutex::default(),
            output: Mutex::new(Ok(Output::stdout())),
        }
    }

    pub(super) fn count(&self, change: impl FnOnce(&mut Totals)) {
        change(&mut self.totals.lock());
    }

    /// Counts a version to which `remark` applies.
    pub(super) fn remark(&self, remark: &'static str) {
        *self.remarks.lock().entry(remark).or_default() += 1;
    }

    /// Prints a line about `subject`, which is a key or a setting.
    pub(super) fn add(&self, finding: Finding, subject: &str, text: &str) {
        let word = finding.to_string();
        self.count(|totals| totals.omitted += u64::from(finding == Finding::Omitted));
        let line = format!("{word:7}  {}: {}", printable(subject), printable(text));
        self.print(&line, &json!({"finding": word, "subject": subject, "text": text}));
    }

    /// Tells that something about `subject` is not copied, or not as it is.
    pub(super) fn omit(&self, subject: &str, text: &str) {
        self.add(Finding::Omitted, subject, text);
    }

    fn print(&self, line: &str, object: &serde_json::Value) {
        let mut output = self.output.lock();
        let Ok(open) = &mut *output else { return };
        let printed = if self.is_json {
            open.object(Format::Jsonl, object)
        } else {
            open.line(line)
        };
        if let Err(failure) = printed.and_then(|()| open.flush()) {
            *output = Err(failure);
        }
    }

    /// Prints the progress regularly, until the result is dropped.
    pub(super) fn show_progress(self: &Arc<Self>) -> Option<AbortOnDropHandle<()>> {
        let report = Arc::clone(self);
        let show = async move {
            loop {
                tokio::time::sleep(PROGRESS_PERIOD).await;
                let Totals {
                    keys, copied, bytes, ..
                } = *report.totals.lock();
                let done = match report.is_dry_run {
                    true => "to copy".to_owned(),
                    false => format!("copied, at {}", rate(bytes, report.began.elapsed())),
                };
                note(format_args!(
                    "{} compared; {} with {} {done}",
                    count(keys, "key"),
                    count(copied, "version"),
                    size(bytes)
                ));
            }
        };
        (!self.is_quiet).then(|| AbortOnDropHandle::new(tokio::spawn(show)))
    }

    /// Prints the summary. Fails if anything was left out.
    pub(super) async fn finish(&self, client: &Client) -> Result<(), Failure> {
        for (remark, versions) in std::mem::take(&mut *self.remarks.lock()) {
            self.add(Finding::Note, &count(versions, "version"), remark);
        }
        let (layout, totals) = (client.defaults().await?, *self.totals.lock());
        let Totals {
            unchanged,
            updated,
            deleted,
            omitted,
            bytes,
            ..
        } = totals;
        let mut summary = format!(
            "{} {} with {} and {}; {unchanged} unchanged, {updated} updated, {deleted} deleted, {omitted} omitted",
            if self.is_dry_run { "would copy" } else { "copied" },
            count(totals.copied, "version"),
            size(bytes),
            count(totals.markers, "delete marker"),
        );
        let (needed, free) = (
            bytes.saturating_mul(layout.replicas.into()),
            client.capacity(layout).await?.bytes_free,
        );
        if self.is_dry_run {
            let replicas = count(layout.replicas.into(), "replica");
            summary += &format!(
                "\nthis needs {} on the disks with {replicas}; the cluster has room for {} of objects",
                size(needed),
                size(free)
            );
            summary += "\nnothing was changed; add --apply to import the bucket";
        }
        self.print(
            &summary,
            &json!({"dry_run": self.is_dry_run, "totals": totals, "disk_bytes": needed, "free_bytes": free}),
        );
        std::mem::replace(&mut *self.output.lock(), Ok(Output::stdout()))?;
        match omitted {
            0 => Ok(()),
            _ => Err(Failure::Told { exit_code: PARTIAL }),
        }
    }
}
