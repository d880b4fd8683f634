//! What a user of 0.4.0 did with a cluster, done again: the same exit codes, the same data on standard output, the same fields in JSON
//! documents.
//!
//! Each file in `sessions` is read line by line. A command begins with `$ ` and is run by bash in a directory that looks like a
//! checkout, so that `ops/cluster` is there and its cluster is made there. One after `$$ ` takes long, and is run with the full
//! sizes only. One after `M$ ` is run only on a machine that can mount. Below a command stands what it answered:
//!
//! * `? 3`: its exit code, if it is another than 0;
//! * a JSON document that says what each field holds: `"text"`, `"number"`, `"bool"`, `"null"`, or several of them
//!   (`"text or null"`), or a certain word (`"=file"`). A field whose name ends in `?` may be missing. All items of a list are
//!   like the one that is shown. Others may have been added to the fields;
//! * any other lines: all of its standard output. Without them it may say what it likes, as tables for people do.

use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use gabion_tests::binaries::binary;
use gabion_tests::command::{Outcome, Tool};
use gabion_tests::{long, mount, own_host};
use serde_json::{Map, Value};

/// A command and what it said.
#[derive(Default)]
struct Step {
    line: usize,
    command: &'static str,
    takes_long: bool,
    needs_mount: bool,
    code: i32,
    output: Vec<&'static str>,
}

fn steps(session: &'static str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for (number, line) in session.lines().enumerate() {
        if let Some((prompt @ ("$" | "$$" | "M$"), command)) = line.split_once(' ') {
            steps.push(Step {
                line: number + 1,
                command,
                takes_long: prompt == "$$",
                needs_mount: prompt == "M$",
                ..Step::default()
            });
        } else if !line.is_empty() && !line.starts_with('#') {
            let step = steps.last_mut().expect("a command comes before what it said");
            match line.strip_prefix("? ") {
                Some(code) => step.code = code.parse().expect("an exit code is a number"),
                None => step.output.push(line),
            }
        }
    }
    steps
}

impl Step {
    /// What is not as it was.
    fn differences(&self, outcome: &Outcome) -> Vec<String> {
        if let Some(why) = outcome.unlike(self.code, &[]) {
            return vec![why];
        }
        let recorded = self.output.join("\n");
        let documents: Result<Vec<Value>, _> = serde_json::Deserializer::from_slice(&outcome.stdout)
            .into_iter()
            .collect();
        match documents {
            Ok(documents) if documents.iter().any(Value::is_object) => {
                let recorded: Value = serde_json::from_str(&recorded).unwrap_or_else(|_| Value::Object(Map::new()));
                let mut differences = Vec::new();
                if recorded.as_object().is_some_and(Map::is_empty) {
                    differences.push("what its fields hold is not recorded".to_owned());
                }
                for document in &documents {
                    compare("", &recorded, document, &mut differences);
                }
                if !differences.is_empty() {
                    let shown: Vec<_> = documents
                        .iter()
                        .map(|document| described(document).to_string())
                        .collect();
                    differences.push(shown.join("\n"));
                }
                differences
            }
            _ if self.output.is_empty() || outcome.text().lines().eq(self.output.iter().copied()) => Vec::new(),
            _ => vec![format!("{recorded}\nwas what it said: {outcome}")],
        }
    }
}

/// The word for what a field holds.
fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "text",
        Value::Array(_) => "list",
        Value::Object(_) => "object",
    }
}

/// A document as it would be recorded.
fn described(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.first().map(described).into_iter().collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, value)| (name.clone(), described(value)))
            .collect(),
        value => kind(value).into(),
    }
}

/// Adds to `differences` what of `recorded` is not in `found`.
fn compare(path: &str, recorded: &Value, found: &Value, differences: &mut Vec<String>) {
    match (recorded, found) {
        (Value::Object(fields), Value::Object(found)) => {
            for (name, recorded) in fields {
                let (name, optional) = name
                    .strip_suffix('?')
                    .map_or((name.as_str(), false), |name| (name, true));
                match found.get(name) {
                    Some(found) => compare(&format!("{path}.{name}"), recorded, found, differences),
                    None if optional => {}
                    None => differences.push(format!("{path}.{name} is missing")),
                }
            }
        }
        (Value::Array(recorded), Value::Array(found)) => {
            let Some(recorded) = recorded.first() else { return };
            if found.is_empty() {
                differences.push(format!("{path} is empty"));
            }
            for item in found {
                compare(&format!("{path}[]"), recorded, item, differences);
            }
        }
        (Value::String(kinds), found) => {
            let fits = |word: &str| match word.strip_prefix('=') {
                Some(word) => found.as_str() == Some(word),
                None => kind(found) == word,
            };
            if !kinds.split(" or ").any(fits) {
                differences.push(format!("{path} was {kinds}, and is {found}"));
            }
        }
        (recorded, found) if recorded == found => {}
        (recorded, found) => differences.push(format!("{path} was {recorded}, and is {found}")),
    }
}

/// A directory that looks like a checkout, and the cluster that `ops/cluster` makes in it.
struct Checkout {
    directory: tempfile::TempDir,
    base_port: u16,
    host: String,
    cleaner: Child,
}

/// Where 300 ports in a row are free, below those that the system gives to connections.
fn free_ports() -> u16 {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let first = 10_000 + (std::process::id() % 60) as u16 * 300;
    let bases = (first..28_000).step_by(300).chain((10_000..first).step_by(300));
    let nodes = [1, 2, 3, 101, 102, 103, 201, 202, 203, 204];
    let mut free = bases.filter(|base| nodes.iter().all(|node| is_free(base + node)));
    free.next().expect("some ports are free")
}

fn programs() -> PathBuf {
    binary("gabion").parent().expect("programs are in a directory").into()
}

impl Checkout {
    fn new() -> Self {
        let directory = tempfile::Builder::new()
            .prefix("gabion-test-")
            .tempdir()
            .expect("a temporary directory can be made");
        // Cargo runs tests where their package is.
        let ops = Path::new("../ops")
            .canonicalize()
            .expect("the scripts lie beside the tests");
        symlink(ops, directory.path().join("ops")).expect("a link can be made");
        // Servers that ops/cluster starts outlive it, and must not outlive this test, however that ends: its end of the pipe
        // is closed then.
        let cleaner = Command::new("bash")
            .args([
                "-c",
                "read -r; umount -l mounted; for dir in .gabion*; do \
                 for node in $(cat $dir/nodes); do GABION_DIR=$dir ops/cluster kill $node; done; done",
            ])
            .current_dir(directory.path())
            .env("GABION_BIN", programs())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .expect("bash starts");
        Self {
            directory,
            base_port: free_ports(),
            host: own_host(),
            cleaner,
        }
    }

    /// Runs a command line. `settings` are read before it, so that one command can leave variables to the next.
    fn run(&self, command: &str) -> Outcome {
        // A busy machine must not make a chunkserver look unresponsive. The first session sets `lost` to 30 s. The repair
        // benchmark waits for a lost server, so its cluster keeps the default timeouts.
        let (suspect, lost) = match command.contains(" heal ") {
            true => ("2s", "15s"),
            false => ("30s", "10m"),
        };
        // Nor must a client leave out a busy chunkserver, except in the benchmark that pauses one.
        let stall_timeout = if command.contains(" failover ") { "" } else { "20s" };
        Tool::new(Path::new("/bin/bash"))
            .args(["-c", command])
            .directory(self.directory.path())
            .env("BASH_ENV", self.directory.path().join("settings"))
            .env("GABION_BIN", programs())
            .env("GABION_MASTER_TIMING__SUSPECT", suspect)
            .env("GABION_MASTER_TIMING__LOST", lost)
            .env("GABION_MASTER_RAFT__HEARTBEAT", "500ms")
            // The sessions were recorded in clusters that began open.
            .env("GABION_MASTER_CLUSTER__DEFAULT_ACCESS", "full")
            .env("GABION_STALL_TIMEOUT", stall_timeout)
            .env("HOME", self.directory.path())
            .without("XDG_CONFIG_HOME")
            // Nor must a nearly full disk make the cluster look unhealthy.
            .env("GABION_MASTER_HEALTH__FREE_PERCENT", "0")
            .env("HOST", &self.host)
            .env("PORT", self.base_port.to_string())
            .run()
    }
}

impl Drop for Checkout {
    fn drop(&mut self) {
        drop(self.cleaner.stdin.take());
        let _ = self.cleaner.wait();
    }
}

#[test]
fn files() {
    replay("files.txt", include_str!("sessions/files.txt"));
}

#[test]
fn gateways() {
    replay("gateways.txt", include_str!("sessions/gateways.txt"));
}

#[test]
fn administration() {
    replay("administration.txt", include_str!("sessions/administration.txt"));
}

#[test]
fn versions() {
    replay("versions.txt", include_str!("sessions/versions.txt"));
}

#[test]
fn storage() {
    replay("storage.txt", include_str!("sessions/storage.txt"));
}

fn replay(file: &str, session: &'static str) {
    let mut steps = steps(session);
    let can_mount = steps.iter().any(|step| step.needs_mount) && mount::is_possible(&[]);
    steps.retain(|step| (long() || !step.takes_long) && (can_mount || !step.needs_mount));
    let checkout = Checkout::new();
    let mut wrong = Vec::new();
    for step in &steps {
        let differences = step.differences(&checkout.run(step.command));
        if !differences.is_empty() {
            let Step { line, command, .. } = step;
            wrong.push(format!("{file}:{line}: {command}\n{}", differences.join("\n")));
        }
        // Without a cluster each command waits in vain.
        if wrong.len() == 10 {
            break;
        }
    }
    assert!(
        wrong.is_empty(),
        "{} commands go otherwise:\n\n{}",
        wrong.len(),
        wrong.join("\n\n")
    );
}
