//! The command-line options that the client programs share. The client library itself does not depend on `clap`.

use std::path::PathBuf;

use gabion_client::{ClientTls, Config, Error, Settings};
use gabion_protocol::config::Span;

/// The options that say how to reach the cluster. The library reads the environment variables, and ignores empty ones.
#[derive(Debug, clap::Args)]
pub struct ClusterOptions {
    /// Client addresses of the masters; one reachable master is enough [env: GABION_MASTERS]
    #[arg(long, global = true, value_name = "HOST:PORT,…", value_delimiter = ',')]
    pub masters: Vec<String>,
    /// File that contains your key [env: GABION_KEY_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// How long to keep retrying while the cluster is unavailable [env: GABION_WAIT] [default: 30s]
    #[arg(long, global = true, value_name = "TIME")]
    pub wait: Option<Span>,
    /// Set to require to refuse connections to the cluster without TLS [env: GABION_TLS] [default: auto]
    #[arg(long, global = true, value_name = "auto|require")]
    pub tls: Option<ClientTls>,
}

impl ClusterOptions {
    /// Returns the configuration of the client. The options take precedence over the environment and the configuration file.
    ///
    /// # Errors
    /// As [`Config::with_settings`].
    pub fn config(&self) -> Result<Config, Error> {
        Ok(Config::with_settings(self.settings())?.with_tls(self.tls))
    }

    /// Returns the options other than `--tls`.
    #[must_use]
    pub fn settings(&self) -> Settings {
        Settings {
            masters: (!self.masters.is_empty()).then(|| self.masters.clone()),
            key_file: self.key_file.clone(),
            wait: self.wait.map(|wait| wait.0),
        }
    }
}
