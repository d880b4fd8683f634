//! The S3 gateway keeps S3's promises, refuses what is wrong, and outlives the servers behind it.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod access;
mod answers;
mod bad_requests;
mod bucket_rows;
mod cors;
mod delegates;
mod documents;
mod encryption;
mod faults;
mod folders;
mod forms;
mod headers;
mod https;
pub(crate) mod key_policies;
mod keys;
mod lifecycle;
mod listing;
mod multipart;
mod object_lock;
mod objects;
mod policies;
mod proxies;
mod public;
mod races;
mod restores;
mod settings;
mod shortcuts;
mod signatures;
mod version_model;
mod versions;

use gabion_client::{At, AttributeFilter, AttributeUpdate, ChangeOptions, Client, Config, Ino, Settings};
use gabion_protocol::messages::master::{Edit, EditAction, FileTime, Mutation, MutationTimes};
use gabion_tests::Cluster;
use gabion_tests::cluster::Borrowed;
use gabion_tests::cluster::fs_path;
use gabion_tests::s3::{Exchange, Gateway, Request, Response};
use serde_json::{Value, json};

/// A `--wait` that a test can wait out. It also limits the requests that must succeed, so it has to outlast an election.
const SHORT_WAIT: &str = "10s";

/// Returns a cluster, and a gateway with the bucket `data`.
fn start(arguments: &[&str]) -> (Borrowed, Gateway) {
    let cluster = Cluster::borrowed();
    let s3 = Gateway::start(&cluster, arguments);
    s3.create_bucket("data");
    (cluster, s3)
}

/// As [`start`], on a cluster that no later test uses. A test needs that if it leaves versions behind.
fn start_alone(arguments: &[&str]) -> (Cluster, Gateway) {
    let cluster = Cluster::plan().masters(1).chunkservers(3).start();
    let s3 = Gateway::start(&cluster, arguments);
    s3.create_bucket("data");
    (cluster, s3)
}

/// As [`start_alone`], at the last feature level at which the masters record no ages. Only there can a test
/// [backdate](Attributes::backdate) a file.
fn start_without_ages() -> (Cluster, Gateway) {
    let plan = Cluster::plan().masters(1).chunkservers(3);
    let cluster = plan.previous_level().start();
    let s3 = Gateway::start(&cluster, &[]);
    s3.create_bucket("data");
    (cluster, s3)
}

/// Starts another gateway, whose clock is wrong by `offset`.
fn start_with_clock(cluster: &Cluster, offset: &str) -> Gateway {
    let variables = gabion_tests::clock::wrong_by(offset)
        .into_iter()
        .map(|(name, value)| format!("{name}={value} "));
    let (wrapper, program) = (cluster.path().join(format!("s3{offset}")), cluster.program("gabion-s3"));
    let script = format!(
        "#!/bin/sh\n{}exec {} \"$@\"\n",
        String::from_iter(variables),
        program.display()
    );
    // A file that this process had open for writing could still be busy in the child of another test.
    let installed = std::process::Command::new("sh")
        .args(["-c", r#"printf %s "$1" >"$2" && chmod +x "$2""#, "sh", &script])
        .arg(&wrapper)
        .status();
    assert!(installed.unwrap().success());
    Gateway::start_program(cluster, &wrapper, &[])
}

fn set_versioning(s3: &Gateway, status: &str) -> Request {
    let document = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
    s3.request("PUT", "/data?versioning").body(document)
}

/// Sends a request that must succeed, and returns the id of the version that it concerns.
#[track_caller]
fn version_of(request: Request) -> String {
    let id = request.ok().header("x-amz-version-id").to_owned();
    assert_ne!(id, "", "{}", request.head());
    id
}

/// Stores an object and returns its ETag.
#[track_caller]
fn put(s3: &Gateway, path: &str, body: impl AsRef<[u8]>) -> String {
    s3.request("PUT", path).body(body).ok().header("etag").to_owned()
}

#[track_caller]
fn get(s3: &Gateway, path: &str) -> Response {
    s3.request("GET", path).ok()
}

fn copy(s3: &Gateway, from: &str, to: &str) -> Request {
    s3.request("PUT", to).header("x-amz-copy-source", from)
}

/// Sends `text` as it is.
fn raw(s3: &Gateway, text: &str) -> Response {
    Exchange::open(s3.address, text).response()
}

/// Sends the head of `request`, and returns when the gateway has checked it and asks for the body.
#[track_caller]
fn admitted(request: Request) -> Exchange {
    let mut exchange = request.header("expect", "100-continue").begin();
    assert_eq!(exchange.response_head().status, 100);
    exchange
}

/// Declares the body of `request` to be unsigned chunks of `length` bytes in all, followed by their CRC32.
fn in_chunks(request: Request, length: u64) -> Request {
    request
        .header("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER")
        .header("content-encoding", "aws-chunked")
        .header("x-amz-trailer", "x-amz-checksum-crc32")
        .header("x-amz-decoded-content-length", length)
}

/// Begins a multipart upload, and returns the target of further requests for it.
fn begin_upload(s3: &Gateway, path: &str) -> String {
    format!(
        "{path}?uploadId={}",
        s3.request("POST", &format!("{path}?uploads")).ok().one("UploadId")
    )
}

/// Stores a part, and returns its element for the list of parts.
#[track_caller]
fn put_part(s3: &Gateway, upload: &str, number: u64, body: impl AsRef<[u8]>) -> String {
    part(number, &put(s3, &format!("{upload}&partNumber={number}"), body))
}

fn part(number: u64, etag: &str) -> String {
    format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>")
}

fn complete(s3: &Gateway, upload: &str, parts: &[&str]) -> Request {
    s3.request("POST", upload).body(format!(
        "<CompleteMultipartUpload>{}</CompleteMultipartUpload>",
        parts.concat()
    ))
}

fn delete_many(s3: &Gateway, keys: &[&str]) -> Request {
    let objects: String = keys
        .iter()
        .map(|key| format!("<Object><Key>{key}</Key></Object>"))
        .collect();
    s3.request("POST", "/data?delete")
        .body(format!("<Delete>{objects}</Delete>"))
}

/// Returns a statement of a policy for the bucket `data`. `who` is `*` or an access key, and `what` follows the bucket's ARN.
fn statement(effect: &str, who: &str, actions: &[&str], what: &str) -> Value {
    let principal = if who == "*" {
        who.to_owned()
    } else {
        format!("arn:aws:iam:::user/{who}")
    };
    let actions = Vec::from_iter(actions.iter().map(|action| format!("s3:{action}")));
    let resource = format!("arn:aws:s3:::data{what}");
    json!({ "Effect": effect, "Principal": { "AWS": principal }, "Action": actions, "Resource": resource })
}

fn put_policy(s3: &Gateway, statements: &[Value]) -> Request {
    let policy = json!({ "Version": "2012-10-17", "Statement": statements });
    s3.request("PUT", "/data?policy").body(policy.to_string())
}

/// Changes the attributes and the names of files behind the back of the gateways.
struct Attributes<'a>(&'a tokio::runtime::Runtime, At, Client);

impl<'a> Attributes<'a> {
    fn new(cluster: &'a Cluster) -> Self {
        let access = cluster.access();
        let config = Config::with_settings(Settings {
            masters: Some(access.masters),
            key_file: Some(access.key_file),
            wait: None,
        });
        let client = cluster.runtime().block_on(Client::connect(config.unwrap())).unwrap();
        Self(cluster.runtime(), client.at(Ino::ROOT), client)
    }

    /// Creates a hard link.
    fn link(&self, from: &str, to: &str) {
        let found = self.0.block_on(self.1.stat(&fs_path(from), AttributeFilter::None));
        let file = found.unwrap().entry.ino;
        self.edit(to, EditAction::HardLink { file }, None);
    }

    /// Swaps two names in one step.
    fn exchange(&self, first: &str, second: &str) {
        let (other_base, other) = (Ino::ROOT, fs_path(second));
        self.edit(first, EditAction::Exchange { other_base, other }, None);
    }

    /// Sets the times of the last modification and of the last change, as a mount with a wrong clock would.
    fn backdate(&self, path: &str, ms: i64) {
        let now = FileTime::from_ms(ms);
        let (modified, accessed) = (Some(now), None);
        self.edit(
            path,
            EditAction::Update,
            Some(MutationTimes {
                now,
                modified,
                accessed,
            }),
        );
    }

    fn edit(&self, path: &str, action: EditAction, times: Option<MutationTimes>) {
        let edit = Edit {
            base: Ino::ROOT,
            path: fs_path(path),
            action,
            options: ChangeOptions::default(),
        };
        let times = times.unwrap_or_else(|| MutationTimes {
            now: FileTime::from_ms(gabion_protocol::process::wall_ms()),
            modified: None,
            accessed: None,
        });
        self.0.block_on(self.2.mutate(vec![Mutation { edit, times }])).unwrap();
    }

    fn update(&self, path: &str, attributes: AttributeUpdate) {
        let options = ChangeOptions {
            attributes,
            ..ChangeOptions::default()
        };
        self.0.block_on(self.1.update(&fs_path(path), options)).unwrap();
    }
}
