//! What every verb needs: the client, whether to print notes, and whether the user has stopped the command.

use std::time::Duration;

use futures_util::FutureExt as _;
use gabion_client::procedures::Control;
use gabion_client::procedures::parts::find;
pub(crate) use gabion_client::procedures::parts::is_absent;
use gabion_client::terminal::{Failure, show_events};
use gabion_client::{AttributeFilter, Client, Config, Error, Ino, Operator, Page};
use gabion_protocol::FsPath;
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::Entry;
use gabion_protocol::output::note;

use crate::args::{Connection, Verb};

/// The state that all verbs share.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) operator: Operator,
    /// The configuration that `client` was created with.
    pub(crate) config: Config,
    pub(crate) quiet: bool,
    /// How long a request is retried while the cluster is unavailable.
    pub(crate) timeout: Duration,
    pub(crate) stop: Control,
}

impl Context {
    /// Reads the configuration and connects to the cluster as `verb` needs it.
    pub(crate) async fn connect(connection: &Connection, verb: &Verb, stop: Control) -> Result<Self, Failure> {
        let config = connection
            .cluster
            .config()?
            .for_recovery_tool()
            .with_process_umask()
            .with_bandwidth(verb.bandwidth());
        let (timeout, own_config) = (config.wait, config.clone());
        let client = match verb {
            Verb::Admin(admin) if admin.works_without_leader() => Client::connect_lazily(config).await?,
            // The cache can be inspected and cleared while the cluster is down.
            Verb::Cache(_) => Client::connect_lazily(config).await?,
            // These open their session together with their first query.
            Verb::Stat(_) | Verb::Upload(_) | Verb::Download(_) => Client::connect_lazily(config).await?,
            _ => Client::connect(config).await?,
        };
        Ok(Self {
            operator: client.operator(),
            client,
            config: own_config,
            quiet: connection.quiet,
            timeout,
            stop,
        })
    }

    /// Opens the session in the same round trip as `query`. If both fail, the session's error is the one to report.
    pub(crate) async fn with_session<T>(&self, query: impl Future<Output = T>) -> Result<T, Error> {
        Ok(tokio::try_join!(self.client.open_session(), query.map(Ok))?.1)
    }

    /// Returns the control for a procedure: it shows progress and notes, and is cancelled when the user stops the command.
    pub(crate) fn control(&self) -> Control {
        show_events(&self.stop, self.quiet, true)
    }

    /// Returns the entry that `path` leads to after following all symlinks, or `None` if there is nothing.
    pub(crate) async fn find(&self, path: &FsPath) -> Result<Option<Entry>, Failure> {
        Ok(find(&self.client, path).await?)
    }

    /// Passes the entries of `directory` to `take` in name order, and holds one page of them at a time. Fails if a page
    /// cannot be read, or `take` fails. People must be able to look around even if their key has lost a grant.
    pub(crate) async fn list(
        &self,
        directory: &FsPath,
        take: &mut dyn FnMut(Entry) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (mut after, limit) = (None::<String>, LIST_PAGE_MAX as u32);
        loop {
            let (names, filter) = (self.client.at(Ino::ROOT), AttributeFilter::entry_only());
            let page = Page::from(names.list(directory, after.as_deref(), limit, filter).await?);
            after = page.entries.last().map(|entry| entry.name.clone());
            page.entries.into_iter().try_for_each(&mut *take)?;
            if !page.more || after.is_none() {
                return Ok(());
            }
        }
    }

    /// Fails if the user has stopped the command.
    pub(crate) fn check_stopped(&self) -> Result<(), Failure> {
        Ok(self.stop.check()?)
    }

    /// Waits for `time`. Fails if the user stops the command meanwhile.
    pub(crate) async fn sleep(&self, time: Duration) -> Result<(), Failure> {
        self.until_stopped(tokio::time::sleep(time).map(Ok)).await
    }

    /// Does something that may take long, until the user stops the command.
    pub(crate) async fn until_stopped<T>(&self, act: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        self.stop.until_cancelled(act).await
    }

    /// Prints a note on standard error, unless the user wants to see errors only.
    pub(crate) fn say(&self, line: &str) {
        if !self.quiet {
            note(line);
        }
    }

    /// Ends a command that has only shown its plan, and says how to carry that out. Never fails.
    pub(crate) fn not_applied(&self) -> Result<(), Failure> {
        self.say("nothing has been changed; to apply this plan, run the same command with --apply");
        Ok(())
    }
}
