//! What every verb needs: the client, whether to print notes, and whether the user has stopped the command.

use gabion_client::terminal::Failure;
use gabion_client::{Client, Config, Settings};
use gabion_protocol::messages::master::Entry;
use gabion_protocol::{ErrorCode, FsPath};
use tokio_util::sync::CancellationToken;

use crate::args::{Connection, Verb};

/// The state that all verbs share.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) quiet: bool,
    pub(crate) stop: CancellationToken,
}

impl Context {
    /// Reads the configuration and connects to the cluster as `verb` needs it.
    pub(crate) async fn connect(
        connection: &Connection,
        verb: &Verb,
        stop: CancellationToken,
    ) -> Result<Self, Failure> {
        let config = Config::with_settings(Settings {
            masters: (!connection.masters.is_empty()).then(|| connection.masters.clone()),
            key_file: connection.key_file.clone(),
            wait: connection.wait.map(|wait| wait.0),
        })?
        .with_bandwidth(verb.bandwidth());
        let client = match verb {
            Verb::Admin(admin) if admin.works_without_leader() => Client::connect_lazily(config).await?,
            _ => Client::connect(config).await?,
        };
        Ok(Self {
            client,
            quiet: connection.quiet,
            stop,
        })
    }

    /// Returns the entry that `path` leads to after following all symlinks, or `None` if there is nothing.
    pub(crate) async fn find(&self, path: &FsPath) -> Result<Option<Entry>, Failure> {
        match self.client.resolve(path).await {
            Ok((_, entry)) => Ok(Some(entry)),
            Err(error) if error.code() == ErrorCode::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the entry at `path`, which may be a symlink. `None` if there is nothing, also if `path` leads over a
    /// file.
    pub(crate) async fn find_or_nothing(&self, path: &FsPath) -> Result<Option<Entry>, Failure> {
        match self.client.stat(path).await {
            Ok(entry) => Ok(Some(entry)),
            Err(error) if matches!(error.code(), ErrorCode::NotFound | ErrorCode::NotDirectory) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Does one of many things, unless the user has stopped the command: what is not done must appear in its result.
    pub(crate) async fn unless_stopped<T>(&self, act: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        match self.stop.is_cancelled() {
            true => Err(Failure::interrupted()),
            false => act.await,
        }
    }

    /// Does something that may take long, until the user stops the command.
    pub(crate) async fn until_stopped<T>(&self, act: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        tokio::select! {
            done = act => done,
            () = self.stop.cancelled() => Err(Failure::interrupted()),
        }
    }

    /// Prints a note on standard error, unless the user wants to see errors only.
    pub(crate) fn say(&self, line: &str) {
        if !self.quiet {
            eprintln!("{line}");
        }
    }
}
