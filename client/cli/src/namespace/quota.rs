//! `gabion quota`: shows and sets how much directories may hold.

use gabion_client::terminal::{Columns, Failure, Table, or_dash, print, text};
use gabion_client::{QuotaChange, QuotaLimits, QuotaReport, QuotaUse};
use gabion_protocol::messages::master::DirectoryQuota;
use serde::Serialize;

use crate::args::{PrintingSizes, QuotaClear, QuotaGet, QuotaSet};
use crate::context::Context;
use crate::each::for_all;
use crate::print::Named;
use crate::print::object;

/// A limit and its use, as JSON. Fields are renamed only with a new schema number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Record {
    /// The directory that has the quota, or the directory of the query even if it has none.
    directory: String,
    /// `bytes` or `entries`.
    of: &'static str,
    limit: Option<u64>,
    used: u64,
    reserved: u64,
    left: Option<u64>,
    /// Whether writes into the directory of the query reach this limit first.
    binds: bool,
}

/// A limit in the list of all quotas, as JSON.
#[derive(Debug, Serialize)]
struct Listed<'a> {
    directory: &'a str,
    /// `bytes` or `entries`.
    of: &'static str,
    limit: u64,
    used: u64,
    reserved: u64,
    left: u64,
    /// The share of the limit that is used or reserved, rounded down.
    percent: u64,
}

pub(crate) async fn set(context: &Context, set: QuotaSet) -> Result<(), Failure> {
    let limits = QuotaLimits {
        bytes: set.bytes.map(|size| size.0),
        entries: set.entries,
    };
    context.client.set_quota(&set.path, QuotaChange::Set(limits)).await?;
    let report = context.client.quota(&set.path).await?;
    for record in records(&report) {
        let is_full = record.directory == report.path.as_str() && record.left == Some(0);
        if is_full {
            context.say(&format!(
                "{} has reached its quota ({} of {} used, {} reserved) and cannot grow until you remove something",
                text::printable(&record.directory),
                shown(record.of, record.used, false),
                shown(record.of, record.limit.unwrap_or_default(), false),
                shown(record.of, record.reserved, false),
            ));
        }
    }
    Ok(())
}

pub(crate) async fn clear(context: &Context, clear: QuotaClear) -> Result<(), Failure> {
    for_all(&clear.paths, "quota", "cleared", async |path| {
        Ok(context.client.set_quota(path, QuotaChange::Clear).await?)
    })
    .await
}

pub(crate) async fn get(context: &Context, get: QuotaGet) -> Result<(), Failure> {
    let report = context.client.quota(&get.path).await?;
    let records = records(&report);
    let listing = object().with("path", &report.path).with("quotas", &records);
    print(get.printing.output, &listing, &records, || {
        table(&records, get.printing.bytes)
    })
}

pub(crate) async fn list(context: &Context, printing: PrintingSizes) -> Result<(), Failure> {
    let (quotas, mut records) = (context.operator.quotas().await?, Vec::new());
    for DirectoryQuota { path, usage, .. } in &quotas {
        for (of, limit, used, reserved) in [
            ("bytes", usage.limits.bytes, usage.bytes, usage.reserved_bytes),
            ("entries", usage.limits.entries, usage.entries, usage.reserved_entries),
        ] {
            let taken = used.saturating_add(reserved);
            records.extend(limit.map(|limit| Listed {
                directory: path,
                of,
                limit,
                used,
                reserved,
                left: limit.saturating_sub(taken),
                percent: QuotaUse::percent_of(taken, limit),
            }));
        }
    }
    print(printing.output, &Named("quotas", &records), &records, || {
        Columns::of(&records)
            .words("of", |record| record.of)
            .numbers("limit", |record| shown(record.of, record.limit, printing.bytes))
            .numbers("used", |record| shown(record.of, record.used, printing.bytes))
            .numbers("reserved", |record| shown(record.of, record.reserved, printing.bytes))
            .numbers("left", |record| shown(record.of, record.left, printing.bytes))
            .numbers("use", |record| format!("{} %", record.percent))
            .names("directory", |record| record.directory)
            .table()
    })
}

/// Returns the records of the directory itself, then the limits of those above, the nearest first.
fn records(report: &QuotaReport) -> Vec<Record> {
    let all = || std::iter::once(&report.own).chain(&report.above);
    let least = |left: fn(&QuotaUse) -> Option<u64>| all().filter_map(left).min();
    let (least_bytes, least_entries) = (least(QuotaUse::bytes_left), least(QuotaUse::entries_left));
    let mut records = Vec::new();
    for (up, usage) in all().enumerate() {
        let directory = above(report.path.as_str(), usage.depth);
        let bytes = Record {
            directory: directory.clone(),
            of: "bytes",
            limit: usage.limits.bytes,
            used: usage.bytes,
            reserved: usage.reserved_bytes,
            left: usage.bytes_left(),
            binds: usage.bytes_left().is_some() && usage.bytes_left() == least_bytes,
        };
        let entries = Record {
            directory,
            of: "entries",
            limit: usage.limits.entries,
            used: usage.entries,
            reserved: usage.reserved_entries,
            left: usage.entries_left(),
            binds: usage.entries_left().is_some() && usage.entries_left() == least_entries,
        };
        let is_shown = |one: &Record| up == 0 || one.limit.is_some();
        records.extend([bytes, entries].into_iter().filter(is_shown));
    }
    records
}

/// Returns the path of the first `depth` names of `path`.
fn above(path: &str, depth: u16) -> String {
    let names: Vec<&str> = path.split('/').skip(1).take(usize::from(depth)).collect();
    format!("/{}", names.join("/"))
}

fn shown(of: &str, number: u64, exact: bool) -> String {
    match of {
        "bytes" => text::size_or_bytes(number, exact),
        _ => number.to_string(),
    }
}

fn table(records: &[Record], exact: bool) -> Table {
    let cell = |record: &Record, number: Option<u64>| or_dash(number.map(|number| shown(record.of, number, exact)));
    Columns::of(records)
        .words("of", |record| record.of)
        .numbers("limit", |record| cell(record, record.limit))
        .numbers("used", |record| shown(record.of, record.used, exact))
        .numbers("reserved", |record| shown(record.of, record.reserved, exact))
        .numbers("left", |record| cell(record, record.left))
        .words("binds", |record| if record.binds { "yes" } else { "-" })
        .names("directory", |record| &record.directory)
        .table()
}

#[cfg(test)]
mod tests {
    use gabion_protocol::FsPath;

    use super::*;

    fn report() -> QuotaReport {
        let usage = |depth, bytes, entries| QuotaUse {
            depth,
            limits: QuotaLimits { bytes, entries },
            bytes: 6 << 20,
            entries: 7,
            reserved_bytes: 1 << 20,
            reserved_entries: 1,
        };
        QuotaReport {
            path: FsPath::parse("/a/b").unwrap(),
            own: usage(2, Some(10 << 20), None),
            above: vec![usage(1, Some(8 << 20), Some(100)), usage(0, None, Some(8))],
        }
    }

    #[test]
    fn quotas_are_pinned_and_the_one_that_binds_is_told() {
        let expected = "\
OF         LIMIT     USED  RESERVED     LEFT  BINDS  DIRECTORY
bytes     10 MiB  6.0 MiB   1.0 MiB  3.0 MiB  -      /a/b
entries        -        7         1        -  -      /a/b
bytes    8.0 MiB  6.0 MiB   1.0 MiB  1.0 MiB  yes    /a
entries      100        7         1       92  -      /a
entries        8        7         1        0  yes    /
";
        assert_eq!(table(&records(&report()), false).to_string(), expected);
        let json = serde_json::to_string(&records(&report())[0]).unwrap();
        let expected = r#"{"directory":"/a/b","of":"bytes","limit":10485760,"used":6291456,"reserved":1048576,"left":3145728,"binds":false}"#;
        assert_eq!(json, expected);
    }
}
