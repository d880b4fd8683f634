//! An S3 gateway in front of a test cluster.

mod certificate;
mod form;
mod http;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};

pub use certificate::Certificate;
pub use form::Form;
pub use http::{Exchange, Request, Response, encode};

use crate::cluster::Access;
use crate::command::Tool;
use crate::process::{self, Process};
use crate::{Cluster, DEADLINE, KIB, until};

/// An access key.
#[derive(Debug, Clone)]
pub struct Key {
    /// Its name.
    pub id: String,
    /// Its secret.
    pub secret: String,
}

/// A gateway that serves `/s3`. It is killed when this is dropped. All calls panic if they fail.
#[derive(Debug)]
pub struct Gateway {
    /// Where it listens, also after a restart.
    pub address: SocketAddr,
    /// The key of its first start, which may do everything.
    pub key: Key,
    /// Its process.
    pub process: Process,
    launcher: Launcher,
}

#[derive(Debug)]
struct Launcher {
    program: PathBuf,
    access: Access,
    arguments: Vec<String>,
    log: PathBuf,
}

impl Launcher {
    fn start(&self) -> Process {
        let mut command = process::command(&self.program, None);
        command
            .args(&self.arguments)
            .env("GABION_MASTERS", self.access.masters.join(","))
            .env("GABION_KEY_FILE", &self.access.key_file)
            .env("GABION_STALL_TIMEOUT", self.access.stall_timeout_text())
            .env("XDG_CONFIG_HOME", self.log.with_file_name("no-config"));
        let starts = || process::read_log(&self.log).matches("S3 endpoint: ").count();
        let before = starts();
        let mut process = Process::start("gabion-s3", command, &self.log);
        until("the gateway listens", DEADLINE, || {
            assert!(process.ended().is_none(), "the gateway has ended: {}", process.log());
            (starts() > before).then_some(())
        });
        process
    }

    fn keys(&self) -> Tool {
        let root = self.arguments.iter().skip_while(|word| *word != "--root").take(2);
        self.access.tool(&self.program).arg("keys").args(root)
    }

    fn key(&self, arguments: &[&str]) -> Key {
        let json = self.keys().args(arguments).arg("--json").run().ok().json();
        let [id, secret] =
            ["access_key_id", "secret_access_key"].map(|name| json[name].as_str().expect(name).to_owned());
        Key { id, secret }
    }
}

impl Gateway {
    /// Starts a gateway with more `arguments`, and waits until it listens.
    #[must_use]
    pub fn start(cluster: &Cluster, arguments: &[&str]) -> Self {
        Self::start_program(cluster, &cluster.program("gabion-s3"), arguments)
    }

    /// As [`Self::start`], with another build of the gateway.
    #[must_use]
    pub fn start_program(cluster: &Cluster, program: &Path, arguments: &[&str]) -> Self {
        Self::start_with(cluster, cluster.access(), program, arguments)
    }

    /// As [`Self::start_program`], with another key or other masters.
    #[must_use]
    pub fn start_with(cluster: &Cluster, access: Access, program: &Path, arguments: &[&str]) -> Self {
        // Tests choose lower numbers for their own spare addresses.
        static NEXT: AtomicU16 = AtomicU16::new(1000);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let address = cluster.spare_address(number);
        let launcher = Launcher {
            program: program.to_owned(),
            access,
            arguments: [&["--listen", &address], arguments]
                .concat()
                .into_iter()
                .map(str::to_owned)
                .collect(),
            log: cluster.path().join(format!("s3-{number}.log")),
        };
        let first_key = arguments.iter().skip_while(|word| **word != "--access-key-id").nth(1);
        let first_key = first_key.copied().unwrap_or("gabion");
        Self {
            address: address.parse().expect("clusters have numeric addresses"),
            process: launcher.start(),
            key: launcher.key(&["show", first_key]),
            launcher,
        }
    }

    /// Returns its URL.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Kills it, and waits for its end.
    pub fn kill(&mut self) {
        self.process.kill();
        self.process.wait(DEADLINE);
    }

    /// Starts it again after it has ended.
    pub fn restart(&mut self) {
        self.process = self.launcher.start();
    }

    /// Returns the command `gabion-s3 keys`.
    #[must_use]
    pub fn keys(&self) -> Tool {
        self.launcher.keys()
    }

    /// Makes a key with the `arguments` of `keys add`.
    #[must_use]
    pub fn add_key(&self, arguments: &[&str]) -> Key {
        self.launcher.key(&[&["add"], arguments].concat())
    }

    /// Creates a bucket.
    pub fn create_bucket(&self, name: &str) {
        self.request("PUT", &format!("/{name}")).ok();
    }

    /// Begins a request for `target`: a path and a query, both percent-encoded.
    pub fn request(&self, method: &str, target: &str) -> Request {
        Request::new(self.address, self.key.clone(), method, target)
    }

    /// Begins an HTML form that uploads the object `key` to `bucket`.
    pub fn form(&self, bucket: &str, key: &str) -> Form {
        Form::new(self.request("POST", &format!("/{bucket}")), bucket, key)
    }

    /// Returns the most bytes of memory that its process has had.
    #[must_use]
    pub fn peak_memory(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).expect("the gateway runs");
        let kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        kib.and_then(|kib| kib.parse::<u64>().ok())
            .expect("Linux tells the peak")
            * KIB
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of the gateway:\n{}", self.process.log());
        }
    }
}
