//! Several teams share one cluster: a key can use only the directories that it was granted, a revoked key can do nothing, and
//! the audit trail says who removed what.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod audit;
mod defaults;
mod gateway;
mod grants;
mod keys;
mod modified_client;
mod mount;
mod people;
mod procedures;
mod restores;
pub(crate) mod roots;
mod tls;

use gabion_protocol::keys::{KeyFile, KeyOwner};
use gabion_protocol::net::{Connection, Dialer, dial};
use gabion_protocol::{ErrorCode, WireError};
use gabion_tests::cluster::Access;
use gabion_tests::command::{Outcome, Tool};
use gabion_tests::{Cluster, DEADLINE};

/// The exit code of a command that is not authorised.
const DENIED: i32 = 6;

/// Runs `gabion` with the words of `line` as an operator, and asserts that it succeeds.
#[track_caller]
fn operate(cluster: &Cluster, line: &str) -> Outcome {
    cluster.operator().args(line.split(' ')).run().ok()
}

/// Returns the audit records that `options` select, each as `KEY ACTION PATH [TO] [for USER]`.
#[track_caller]
fn trail(cluster: &Cluster, options: &str) -> Vec<String> {
    let listing = operate(cluster, format!("admin audit -o json {options}").trim()).json();
    let describe = |record: &serde_json::Value| {
        let fields = ["key", "action", "path", "to"].map(|field| record[field].as_str());
        let user = record["claimed_user"].as_str().map(|user| format!(" for {user}"));
        Vec::from_iter(fields.into_iter().flatten()).join(" ") + &user.unwrap_or_default()
    };
    listing["records"].as_array().unwrap().iter().map(describe).collect()
}

/// Returns the code of the error that `answer` must be.
#[track_caller]
fn code<T: std::fmt::Debug>(answer: Result<T, WireError>) -> ErrorCode {
    answer.unwrap_err().code
}

/// The holder of a key.
struct User(Access);

impl User {
    fn new(cluster: &Cluster, role: &str, name: &str) -> Self {
        Self(Access {
            key_file: cluster.issue(role, name, &format!("{name}.key")),
            ..cluster.access()
        })
    }

    /// Returns `gabion` with the words of `line`.
    fn tool(&self, cluster: &Cluster, line: &str) -> Tool {
        self.0.tool(&cluster.program("gabion")).args(line.split(' '))
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    fn may(&self, cluster: &Cluster, line: &str) -> String {
        self.tool(cluster, line).run_with(b"text").ok().text()
    }

    /// Runs a command that must be denied.
    #[track_caller]
    fn may_not(&self, cluster: &Cluster, line: &str) -> Outcome {
        self.tool(cluster, line)
            .run_with(b"text")
            .fails(DENIED, &["WRONG_ROLE"])
    }

    /// Opens a connection to one master, to send it requests that no released program would send.
    fn dial(&self, cluster: &Cluster, master: &str) -> Result<Connection, WireError> {
        let file = KeyFile::load(&self.0.key_file).unwrap();
        let KeyOwner::One(identity) = file.holder.clone() else {
            panic!("an issued key has one holder");
        };
        let dialer = Dialer {
            identity,
            key: file.key.clone(),
            ..cluster.dialer()
        };
        let address = &cluster.node(master).address;
        cluster.runtime().block_on(dial(address, &dialer, DEADLINE))
    }
}

/// Creates two teams, and returns a member of each. Ann manages `/teams/a` and reads `/shared`, and Bob manages `/teams/b`.
/// The files `/teams/b/secret` and `/shared/notes` contain the word `text`.
fn two_teams(cluster: &Cluster) -> (User, User) {
    let [ann, bob] = ["ann", "bob"].map(|name| User::new(cluster, "client", name));
    operate(cluster, "mkdir -p /teams/a /teams/b /shared");
    ann.may(cluster, "upload - /shared/notes");
    for grant in ["ann /teams/a --manage", "ann /shared --read", "bob /teams/b --manage"] {
        operate(cluster, &format!("admin key grant {grant} --apply"));
    }
    // A cluster whose upgrade is unfinished refuses this, because it remembers no loss.
    let _ = cluster
        .operator()
        .args(["admin", "key", "forget", "ann", "--apply"])
        .run();
    bob.may(cluster, "upload - /teams/b/secret");
    (ann, bob)
}
