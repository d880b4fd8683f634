//! The arguments of `gabion admin monitoring`.

use std::num::NonZeroU16;
use std::path::PathBuf;

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Monitoring {
    /// The local directory for the files; those of an earlier run are replaced
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
    /// The name of Prometheus' job and of the files; give each cluster its own
    #[arg(long, value_name = "NAME", default_value = "gabion", value_parser = job)]
    pub(crate) job: String,
    /// The file in which Prometheus finds the servers' HTTP token; it is not read here
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// The masters' HTTP port, if it is not 50 above their port for clients
    #[arg(long, value_name = "PORT")]
    pub(crate) master_port: Option<NonZeroU16>,
    /// The chunkservers' HTTP port, if it is not 50 above their port for clients
    #[arg(long, value_name = "PORT")]
    pub(crate) chunkserver_port: Option<NonZeroU16>,
}

/// Takes a name that needs no escapes in a query or a file name, and fits the id of a Grafana dashboard.
fn job(text: &str) -> Result<String, &'static str> {
    let is_plain = text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_plain && (1..=40).contains(&text.len()) {
        return Ok(text.to_owned());
    }
    Err("a name is 1 to 40 letters, digits, dashes or underscores")
}
