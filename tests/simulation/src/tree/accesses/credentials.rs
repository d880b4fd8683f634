//! Tries a credential as its holder would.

use std::fmt::Debug;
use std::time::Duration;

use gabion_client::{Client, ClientTls, Config, Error, FsPath, Role};
use gabion_web::LinkCall;

use super::{Access, links};
use crate::cluster::{self, second};
use crate::gateway::S3;
use crate::tree::site::{BUCKETS, Site, must};
use crate::tree::state::Tree;
use crate::workload::path;

/// The key that signs people in.
pub(super) const CONSOLE: &str = "console";
/// A client keeps trying a key that its cluster does not know.
const ATTEMPT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub(super) enum Credential {
    /// A client key.
    Key(String),
    /// A console user, who belongs to a group with the same name.
    Person(String),
    /// An S3 key or a service account.
    S3(String),
    /// Temporary credentials of an S3 key.
    Temporary(S3),
    /// The token of a link.
    Link(String),
}

/// Returns the configuration of the first site's key `name`.
fn config(name: &str, is_away: bool) -> Config {
    let home = cluster::client_config(Role::Client, name);
    if !is_away {
        return home;
    }
    let away = second::client_config(Role::Client, name);
    let guest = Config::new(away.masters, home.key).for_cluster(away.key.cluster);
    guest.expect("a client can be a guest")
}

async fn list(config: Config, directory: &FsPath) -> Result<(), Error> {
    Client::connect_lazily(config)
        .await?
        .list_all(directory)
        .await
        .map(drop)
}

async fn sign_in_and_list(mut config: Config, name: &str, directory: &FsPath) -> Result<(), Error> {
    let console = Client::connect_lazily(config.clone().with_tls(Some(ClientTls::Require))).await?;
    config.key = console.sign_in(name, Some(vec![name.to_owned()])).await?;
    list(config, directory).await
}

async fn succeeds<T: Debug, E: Debug>(attempt: impl Future<Output = Result<T, E>>) -> bool {
    let result = tokio::time::timeout(ATTEMPT, Box::pin(attempt)).await;
    tracing::debug!(?result, "a credential was tried");
    matches!(result, Ok(Ok(_)))
}

async fn lists(s3: &S3, bucket: &str) -> bool {
    let query = [("list-type", "2"), ("max-keys", "1")];
    s3.request("GET", bucket, &query, &[], &[]).await.is_ok()
}

impl Credential {
    /// Returns whether this opens the bucket of `access` at the first site, or at the `second` one. That site has no gateway, so an S3 key
    /// works there if its masters would give it to one.
    pub(super) async fn works(&self, access: &Access, tree: &Tree, second: Option<&Site>) -> bool {
        let (directory, is_away) = (access.directory(), second.is_some());
        match (self, second) {
            (Self::Key(name), _) => succeeds(list(config(name, is_away), &directory)).await,
            (Self::Person(name), _) => succeeds(sign_in_and_list(config(CONSOLE, is_away), name, &directory)).await,
            (Self::Temporary(s3), _) => lists(s3, &access.bucket).await,
            (Self::Link(token), _) => succeeds(links::call(LinkCall::Follow { token })).await,
            (Self::S3(name), None) => lists(&tree.doors.gateway.client_of(name), &access.bucket).await,
            (Self::S3(name), Some(site)) => {
                let (keys, _) = must(async || site.admin.s3_keys(&path(BUCKETS)).await).await;
                keys.iter().any(|key| key.name() == name)
            }
        }
    }
}
