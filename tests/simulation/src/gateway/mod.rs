//! Runs the real S3 gateway on a host of its own. [`http`] signs and sends requests, and [`objects`] has the usual operations.

mod http;
mod objects;

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use gabion_client::{Config, Role};
use gabion_simulated_kernel::Host;
use serde_json::{Value, json};

use crate::cluster;
use crate::run::{ROOT, until};
use http::SECRET;
pub(crate) use http::{S3, S3Error};

const FIRST_KEY: &str = "gabion";
const PORT: u16 = 9000;
const STARTING: Duration = Duration::from_secs(60);
/// The pause after a gateway has failed to start.
const RETRY: Duration = Duration::from_millis(200);

static SECRET_FILE: LazyLock<String> = LazyLock::new(|| {
    let path = format!("{ROOT}s3.secret");
    let file = std::fs::File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path);
    file.and_then(|mut file| file.write_all(SECRET.as_bytes()))
        .expect("the secret can be written");
    path
});

/// A client host that serves S3 whenever its process is started.
#[derive(Clone)]
pub(crate) struct Gateway {
    pub(crate) host: Host,
    root: String,
    config: Arc<dyn Fn() -> Config + Send + Sync>,
}

fn command_line(command: &[&str], root: &str, flags: &[&str]) -> Vec<String> {
    let words = [
        &["gabion-s3"],
        command,
        &["--root", root, "--secret-file", &SECRET_FILE],
        flags,
    ]
    .concat();
    words.into_iter().map(str::to_owned).collect()
}

impl Gateway {
    /// Serves the buckets in `root`, with a key that is named after the host, and with further `flags` of `gabion serve s3`.
    pub(crate) async fn start(name: &str, root: &str, flags: &[&str]) -> Self {
        let key = name.to_owned();
        Self::start_with(name, root, flags, move || cluster::client_config(Role::Client, &key)).await
    }

    /// As [`Self::start`], but each process reaches its cluster with the result of `config`.
    pub(crate) async fn start_with(
        name: &str,
        root: &str,
        flags: &[&str],
        config: impl Fn() -> Config + Send + Sync + 'static,
    ) -> Self {
        let listen = format!("--listen=0.0.0.0:{PORT}");
        let arguments = command_line(
            &[&listen, "--allow-http", "--quiet", "--access-key-id", FIRST_KEY],
            root,
            flags,
        );
        let config = Arc::new(config);
        let own = Arc::clone(&config);
        let host = cluster::add_service(name, move || serve(arguments.clone(), own()));
        let gateway = Self {
            host,
            root: root.to_owned(),
            config,
        };
        await_access(&gateway.client()).await;
        gateway
    }

    /// Returns a client with the first access key, which may do everything.
    pub(crate) fn client(&self) -> S3 {
        self.client_of(FIRST_KEY)
    }

    pub(crate) fn client_of(&self, key: &str) -> S3 {
        S3 {
            key: Some(key.to_owned()),
            ..self.anonymous()
        }
    }

    pub(crate) fn anonymous(&self) -> S3 {
        S3 {
            address: (self.host.ip(), PORT).into(),
            key: None,
            session: None,
        }
    }

    /// Creates an access key with the `flags` of `gabion serve s3 keys add`. The cluster must be available.
    pub(crate) async fn add_key(&self, name: &str, flags: &[&str]) -> S3 {
        let arguments = command_line(&["keys", "add", name, "--json"], &self.root, flags);
        let adding = gabion_s3::run_command(&arguments, (self.config)(), Box::pin(std::future::pending()));
        adding.await.expect("an access key can be added");
        let client = self.client_of(name);
        await_access(&client).await;
        client
    }

    /// Runs `gabion serve s3 keys` with these `words` as an operator, and returns whether it has succeeded.
    pub(crate) async fn manage_keys(&self, words: &[&str]) -> bool {
        let secret: &[&str] = if words[0] == "add" {
            &["--secret-file", &SECRET_FILE]
        } else {
            &[]
        };
        let line = [&["gabion-s3", "keys"], words, &["--json", "--root", &self.root], secret].concat();
        let (line, config) = (
            Vec::from_iter(line.into_iter().map(str::to_owned)),
            cluster::client_config(Role::Operator, "admin"),
        );
        let result = gabion_s3::run_command(&line, config, Box::pin(std::future::pending())).await;
        result
            .inspect_err(|failure| tracing::info!(?failure, "a command for access keys has failed"))
            .is_ok()
    }

    /// Imports an export of MinIO, which has these users with a service account each. All may list every bucket.
    pub(crate) async fn import_accounts(&self, accounts: &[(String, String)]) {
        let each = |entry: fn(&String, &String) -> (String, Value)| -> Value {
            accounts.iter().map(|(user, service)| entry(user, service)).collect()
        };
        let statement = json!({ "Effect": "Allow", "Action": ["s3:ListBucket"], "Resource": ["arn:aws:s3:::*"] });
        let mut bytes = Vec::new();
        let mut archive = zip::ZipWriter::new_stream(&mut bytes);
        for (name, content) in [
            (
                "policies",
                json!({ "list": { "Version": "2012-10-17", "Statement": [statement] } }),
            ),
            (
                "users",
                each(|user, _| (user.clone(), json!({ "secretKey": SECRET, "status": "enabled" }))),
            ),
            (
                "user_mappings",
                each(|user, _| (user.clone(), json!({ "policy": "list" }))),
            ),
            (
                "svcaccts",
                each(|user, service| {
                    (
                        service.clone(),
                        json!({ "parent": user, "secretKey": SECRET, "status": "on" }),
                    )
                }),
            ),
            ("groups", json!({})),
            ("group_mappings", json!({})),
        ] {
            let started = archive.start_file(
                format!("iam-assets/{name}.json"),
                zip::write::SimpleFileOptions::default().unix_permissions(0o600),
            );
            started.expect("the archive is in memory");
            serde_json::to_writer(&mut archive, &content).expect("the archive is in memory");
        }
        archive.finish().expect("the archive is in memory");
        let file = format!("{ROOT}accounts.zip");
        std::fs::write(&file, bytes).expect("the archive can be written");
        // The command fails if it leaves an account out.
        self.manage_keys(&["import", &file, "--apply"]).await;
    }
}

async fn await_access(client: &S3) {
    until("the gateway knows the access key", STARTING, async || {
        let listed = client.request("GET", "", &[], &[], &[]).await;
        !listed.is_err_and(|error| error.is_outage() || error.code() == "InvalidAccessKeyId")
    })
    .await;
}

async fn serve(arguments: Vec<String>, config: Config) {
    let stop = cluster::life(Host::current()).stop;
    while !stop.is_cancelled()
        && let Err(failure) = gabion_s3::run_command(&arguments, config.clone(), Box::pin(stop.cancelled())).await
    {
        tracing::info!(?failure, "the gateway cannot start yet");
        tokio::time::sleep(RETRY).await;
    }
}
