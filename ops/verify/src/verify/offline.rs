//! Checks the directory of a stopped server by its own checksums, without any other process.
//!
//! Nothing is written. A directory that is in use by a running process is refused, because its files change while they are read.

use std::fs::{File, TryLockError};
use std::path::Path;

use gabion_chunkserver::storage::DiskError;
use gabion_client::terminal::{Columns, Failure, Format, Table, print, text};
use gabion_protocol::ErrorCode;
use gabion_protocol::output::note;
use gabion_raft::offline::{self, OfflineError};
use gabion_state::rows::{MemoryRows, RowsError};
use gabion_state::{Command, check};
use serde::Serialize;

use super::{Severity, cell};

/// Most findings that a report lists; a disk that is lost has millions.
const FINDINGS_MAX: usize = 1000;

/// Something that was found in the directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The part of the directory: the log, the state, or the kind of a finding about chunks.
    pub place: String,
    /// The chunk or file, if the finding is about one.
    pub object: Option<String>,
    /// A description for people.
    pub what: String,
    /// Whether something is lost that was acknowledged; what a crash may leave behind is no damage.
    pub is_damage: bool,
}

/// The content of a directory, and what is wrong with it.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// The role of the directory's server: `master` or `chunkserver`.
    pub role: &'static str,
    /// The path of the directory.
    pub directory: String,
    /// Names and values of what was checked, for the summary.
    pub facts: Vec<(&'static str, String)>,
    /// The findings, a thousand at most.
    pub findings: Vec<Finding>,
    /// Number of findings beyond these.
    pub findings_more: u64,
    /// Number of findings that are damage, listed or not.
    #[serde(skip)]
    damaged: u64,
}

impl Report {
    fn new(role: &'static str, directory: &Path) -> Self {
        Self {
            role,
            directory: directory.display().to_string(),
            ..Self::default()
        }
    }

    fn add(&mut self, finding: Finding) {
        self.damaged += u64::from(finding.is_damage);
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(finding);
        } else {
            self.findings_more += 1;
        }
    }

    fn damage(&mut self, place: &str, what: impl ToString) {
        self.add(Finding {
            place: place.to_owned(),
            object: None,
            what: what.to_string(),
            is_damage: true,
        });
    }

    fn fact(&mut self, name: &'static str, value: impl ToString) {
        self.facts.push((name, value.to_string()));
    }

    fn summary(&self) -> String {
        let facts: Vec<_> = self
            .facts
            .iter()
            .map(|(name, value)| format!("{name} {value}"))
            .collect();
        let damaged = self.damaged;
        let harmless = (self.findings.len() as u64 + self.findings_more).saturating_sub(damaged);
        let verdict = match (damaged, harmless) {
            (0, 0) => "is intact".to_owned(),
            (0, harmless) => format!("is intact, with {}", text::count(harmless, "harmless finding")),
            (damaged, _) => format!("is DAMAGED, with {}", text::count(damaged, "problem")),
        };
        format!(
            "the {} directory {} {verdict} ({})",
            self.role,
            self.directory,
            facts.join(", ")
        )
    }

    fn table(&self) -> Table {
        Columns::of(&self.findings)
            .words("place", |finding| &finding.place)
            .words("object", |finding| cell(finding.object.as_deref()))
            .names("found", |finding| &finding.what)
            .table()
    }
}

/// Checks `directory`, and prints what it found.
///
/// # Errors
/// [`Failure`] if `directory` is no server's directory or in use; with exit code 7 if it is damaged.
pub fn run(directory: &Path, format: Format, quiet: bool) -> Result<(), Failure> {
    let report = verify(directory)?;
    print(format, &report, &report.findings, || report.table())?;
    if !quiet {
        note(report.summary());
    }
    super::end((report.damaged > 0).then_some(Severity::Damaged))
}

/// Checks `directory` as that of a chunkserver or of a master, by what it holds. Fails with `NotFound` if it is neither.
fn verify(directory: &Path) -> Result<Report, Failure> {
    let has = |name: &str| directory.join(name).exists();
    if has("disk.id") || (has("index") && has("data")) {
        return verify_chunkserver(directory);
    }
    if has("raft") || has("identity") {
        return verify_master(directory);
    }
    std::fs::metadata(directory).map_err(|error| Failure::local("read", directory.display(), &error))?;
    Err(Failure::code(
        ErrorCode::NotFound,
        format!(
            "{} is not the data directory of a master or chunkserver",
            directory.display()
        ),
        "specify a directory that is listed in a master's `dir` setting or a chunkserver's `dirs` setting",
    ))
}

/// Takes the lock that a master holds while it runs. The file is opened read-only, so that a copy on a read-only disk
/// can be checked, too. A directory without a lock file was never used.
fn lock(directory: &Path) -> Result<Option<File>, Failure> {
    let path = directory.join("lock");
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && directory.is_dir() => return Ok(None),
        Err(error) => return Err(Failure::local("open", path.display(), &error)),
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => {
            let holder = std::fs::read_to_string(&path).unwrap_or_default();
            Err(in_use(directory, &format!("process {}", holder.trim())))
        }
        Err(TryLockError::Error(error)) => Err(Failure::local("lock", path.display(), &error)),
    }
}

fn in_use(directory: &Path, holder: &str) -> Failure {
    Failure::code(
        ErrorCode::Conflict,
        format!("{} is in use by {}", directory.display(), text::printable(holder)),
        "stop that server first, or check the running cluster with `gabion-verify masters` and `gabion-verify \
         replicas`",
    )
}

/// Checks every record and every block of every sealed chunk, and compares files and records.
fn verify_chunkserver(directory: &Path) -> Result<Report, Failure> {
    let found = gabion_chunkserver::offline::verify(directory).map_err(|error| match error {
        DiskError::Locked { holder, .. } => in_use(directory, &holder),
        error => Failure::code(
            ErrorCode::LocalFile,
            error.to_string(),
            "check the path and its permissions",
        ),
    })?;
    let mut report = Report::new("chunkserver", directory);
    report.fact("sealed chunks", found.sealed);
    report.fact("open chunks", found.open);
    report.fact("good bytes", found.bytes_good);
    report.findings_more = found.findings_more;
    for finding in found.findings {
        let path = finding.path.map(|path| path.display().to_string());
        report.add(Finding {
            place: finding.kind.to_string(),
            object: finding.chunk.map(|chunk| chunk.to_string()).or(path),
            what: finding.what,
            is_damage: finding.kind.is_damage(),
        });
    }
    // Those beyond the list of that report count as well.
    report.damaged = found.damaged;
    Ok(report)
}

/// Checks log entries and rows by their checksums, decodes each row and command, and then checks the invariants of the rows.
fn verify_master(directory: &Path) -> Result<Report, Failure> {
    let _lock = lock(directory)?;
    let mut report = Report::new("master", directory);
    let mut rows = MemoryRows::default();
    let row = |key: &[u8], value: &[u8]| {
        check::row_decodes(key, value).map_err(|why| RowsError::Corrupt {
            key: gabion_protocol::keys::hex(key),
            why,
        })?;
        rows.0.insert(key.to_vec(), value.to_vec());
        Ok(())
    };
    let command = |bytes: &[u8]| Command::decode(bytes).map(drop).map_err(|error| error.to_string());
    match offline::verify(directory, row, command) {
        Ok(found) => {
            report.fact("entries", found.entries);
            report.fact("rows", found.rows);
            report.fact("term", found.term);
            report.fact("applied", found.applied);
            report.fact("state", found.state_hash);
        }
        Err(error) => {
            report.damage(place_of(&error), error);
            return Ok(report);
        }
    }
    match check::check(&rows) {
        Ok(checked) => checked
            .findings
            .into_iter()
            .for_each(|what| report.damage("state", what)),
        Err(error) => report.damage("state", error),
    }
    Ok(report)
}

fn place_of(error: &OfflineError) -> &'static str {
    match error {
        OfflineError::Log(_) | OfflineError::Command { .. } | OfflineError::Gap { .. } => "log",
        _ => "state",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strange_directory_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(run(directory.path(), Format::Table, true).unwrap_err().exit_code(), 3);
        assert_eq!(
            run(Path::new("/absent"), Format::Table, true).unwrap_err().exit_code(),
            3
        );
    }

    #[test]
    fn a_directory_in_use_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("lock"), "4711\n").unwrap();
        let held = File::open(directory.path().join("lock")).unwrap();
        held.lock().unwrap();
        let refused = lock(directory.path()).unwrap_err();
        assert_eq!(refused.exit_code(), 4);
        assert!(refused.report().unwrap().contains("process 4711"));
        drop(held);
        assert!(lock(directory.path()).unwrap().is_some());
    }

    #[test]
    fn summaries_are_pinned() {
        let mut report = Report::new("master", Path::new("/srv/m1"));
        report.fact("entries", 5);
        report.fact("rows", 7);
        assert_eq!(
            report.summary(),
            "the master directory /srv/m1 is intact (entries 5, rows 7)"
        );
        report.damage("log", "entry 3 does not have its checksum");
        assert!(report.summary().contains(" is DAMAGED, with 1 problem ("));
        assert_eq!(
            report.table().to_string(),
            "PLACE  OBJECT  FOUND\nlog    -       entry 3 does not have its checksum\n"
        );
    }
}
