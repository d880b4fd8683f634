//! Compares the states of all masters: one log entry makes each of them hash its state at that very index.

use std::time::Duration;

use futures_util::future::join_all;
use gabion_client::terminal::{Columns, Failure, Format, Table, or_dash, print, text};
use gabion_client::{Client, MasterId};
use gabion_protocol::keys::hex;
use gabion_protocol::output::note;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use super::Severity;

/// Pause between two queries to a master that has not applied the index yet; masters do not notify when they have.
const PAUSE: Duration = Duration::from_millis(50);

/// The answer of one master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Answer {
    /// The id of the master.
    pub master: u64,
    /// The address where it listens to clients.
    pub address: String,
    /// SHA-256 of its state at the index, in hexadecimal; `None` if it gave no hash.
    pub hash: Option<String>,
    /// The last log index that it has applied.
    pub applied: Option<u64>,
    /// The reason why there is no hash.
    pub error: Option<String>,
    /// Whether the master answers, but has no hash yet.
    #[serde(skip)]
    pub is_busy: bool,
}

/// The answers of all masters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Answers {
    /// Whether the hashes of all masters that answered are equal.
    pub equal: bool,
    /// The log index at which the states were hashed.
    pub index: u64,
    /// One answer for each master.
    pub masters: Vec<Answer>,
}

impl Answers {
    fn new(index: u64, masters: Vec<Answer>) -> Self {
        let mut hashes = masters.iter().filter_map(|answer| answer.hash.as_ref());
        let first = hashes.next();
        let equal = hashes.all(|hash| Some(hash) == first);
        Self { equal, index, masters }
    }

    fn findings(&self) -> impl Iterator<Item = Severity> {
        let differ = (!self.equal).then_some(Severity::Damaged);
        let silent = self
            .masters
            .iter()
            .filter(|answer| answer.hash.is_none())
            .map(|_| Severity::Incomplete);
        differ.into_iter().chain(silent)
    }

    fn summary(&self) -> String {
        let answered = self.masters.iter().filter(|answer| answer.hash.is_some()).count() as u64;
        let total = self.masters.len() as u64;
        let index = self.index;
        match (self.equal, answered) {
            (_, 0) => format!("no master reported a metadata hash for log index {index}"),
            (true, _) => format!(
                "{answered} of {} have the same state at log index {index}",
                text::count(total, "master")
            ),
            (false, _) => format!(
                "the masters' metadata DIFFERS at log index {index}; stop writing to the cluster, and keep the data \
                 directories of all masters"
            ),
        }
    }

    /// Returns advice if a master was still answering but was not ready, which is normal in a large cluster.
    fn advice(&self) -> Option<&'static str> {
        let is_busy = |answer: &Answer| answer.is_busy;
        let advice =
            "each master reads all its metadata for this check; to allow more time, use an option such as --wait 10m";
        (self.equal && self.masters.iter().any(is_busy)).then_some(advice)
    }

    fn table(&self) -> Table {
        Columns::of(&self.masters)
            .words("master", |answer| format!("m{}", answer.master))
            .numbers("applied", |answer| or_dash(answer.applied))
            .words("state", |answer| match (&answer.hash, &answer.error) {
                (Some(hash), _) => hash.chars().take(16).collect(),
                (None, error) => text::printable(error.as_deref().unwrap_or("unknown")),
            })
            .words("address", |answer| &answer.address)
            .table()
    }
}

/// Compares the states of all masters, and prints the answers. Each master has `wait` to reach the log index and hash its state.
///
/// # Errors
/// [`Failure`] if the masters cannot be told to hash their states; with exit code 7 if states differ, 8 if a master gave no hash.
pub async fn run(client: &Client, wait: Duration, format: Format, quiet: bool) -> Result<(), Failure> {
    let index = client.operator().mark_hash().await?;
    let status = client.operator().status().await?;
    let deadline = Instant::now() + wait;
    // All masters are queried at the same time, so that one that does not answer takes no time from the others.
    let asked = status
        .master_infos()
        .map(|master| ask(client, master.id, &master.client_address, index, deadline));
    let answers = Answers::new(index, join_all(asked).await);
    print(format, &answers, &answers.masters, || answers.table())?;
    if !quiet {
        note(answers.summary());
        answers.advice().into_iter().for_each(note);
    }
    super::end(answers.findings())
}

async fn ask(client: &Client, master: MasterId, address: &str, index: u64, deadline: Instant) -> Answer {
    let mut answer = Answer {
        master: master.0,
        address: address.to_owned(),
        hash: None,
        applied: None,
        error: Some("timed out".to_owned()),
        is_busy: false,
    };
    while let Ok(reply) = timeout_at(deadline, client.operator().state_hash(master, index)).await {
        match reply {
            Ok((hash, applied)) => {
                answer.applied = Some(applied);
                answer.hash = hash.map(|hash| hex(&hash));
                answer.error = Some(format!("has not reported a hash for log index {index} yet"));
                answer.is_busy = true;
            }
            Err(error) => (answer.error, answer.is_busy) = (Some(error.to_string()), false),
        }
        if answer.hash.is_some() {
            (answer.error, answer.is_busy) = (None, false);
            break;
        }
        if Instant::now() + PAUSE >= deadline {
            break;
        }
        sleep(PAUSE).await;
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(master: u64, hash: Option<&str>) -> Answer {
        Answer {
            master,
            address: format!("h{master}:7001"),
            hash: hash.map(str::to_owned),
            applied: hash.map(|_| 10),
            error: hash.is_none().then(|| "connection refused".to_owned()),
            is_busy: false,
        }
    }

    fn judged(hashes: &[Option<&str>]) -> (u8, Answers) {
        let answers = Answers::new(9, (1..).zip(hashes).map(|(id, hash)| answer(id, *hash)).collect());
        let code = crate::verify::end(answers.findings()).map_or_else(|failure| failure.exit_code(), |()| 0);
        (code, answers)
    }

    #[test]
    fn equal_differing_and_silent_masters_are_distinguished() {
        let (code, answers) = judged(&[Some("aa"), Some("aa"), Some("aa")]);
        assert_eq!(
            (code, answers.summary().as_str()),
            (0, "3 of 3 masters have the same state at log index 9")
        );
        let (code, answers) = judged(&[Some("aa"), None, Some("aa")]);
        assert_eq!(
            (code, answers.summary().as_str()),
            (8, "2 of 3 masters have the same state at log index 9")
        );
        let (code, answers) = judged(&[Some("aa"), None, Some("bb")]);
        assert_eq!(code, 7);
        assert!(answers.summary().contains("DIFFER"));
        assert_eq!(judged(&[None, None]).0, 8);
    }

    #[test]
    fn more_time_is_advised_only_for_a_master_that_answers() {
        let advice = |second| Answers::new(9, vec![answer(1, Some("aa")), second]).advice();
        let died = Answer {
            applied: Some(10),
            ..answer(2, None)
        };
        let busy = Answer {
            is_busy: true,
            ..died.clone()
        };
        assert_eq!(advice(died), None);
        assert!(advice(busy).is_some_and(|advice| advice.contains("--wait")));
        assert_eq!((advice(answer(2, None)), advice(answer(2, Some("aa")))), (None, None));
    }

    #[test]
    fn the_table_is_pinned() {
        let (_, answers) = judged(&[Some("0123456789abcdef0123"), None]);
        let expected = "\
MASTER  APPLIED  STATE               ADDRESS
m1           10  0123456789abcdef    h1:7001
m2            -  connection refused  h2:7001
";
        assert_eq!(answers.table().to_string(), expected);
    }
}
