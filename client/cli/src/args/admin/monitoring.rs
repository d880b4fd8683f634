//! The arguments of `gabion admin monitoring`.

use std::num::NonZeroU16;
use std::path::PathBuf;

use clap::Args;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Write the files to the directory ./monitoring
  gabion admin monitoring --out monitoring
  # Generate the files for a second cluster whose servers require a token
  gabion admin monitoring --out monitoring --job gabion-lab --token-file /etc/prometheus/gabion.token
  # Scrape over HTTPS, and trust the CA that issued the servers' certificates
  gabion admin monitoring --out monitoring --token-file /etc/prometheus/gabion.token --ca-file /etc/prometheus/ca.crt")]
pub(crate) struct Monitoring {
    /// Local directory to write the files to; files from an earlier run are replaced
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
    /// Name of the Prometheus job, also used in the file names; use a different one for each cluster
    #[arg(long, value_name = "NAME", default_value = "gabion", value_parser = job)]
    pub(crate) job: String,
    /// File on the Prometheus machine that contains the servers' HTTP token; this command does not read it
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Scrape the servers over HTTPS; use this if they have an http_certificate
    #[arg(long)]
    pub(crate) https: bool,
    /// File on the Prometheus machine with the CA certificate that Prometheus should trust; implies --https
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
    /// The masters' HTTP port [default: their client port plus 50]
    #[arg(long, value_name = "PORT")]
    pub(crate) master_port: Option<NonZeroU16>,
    /// The chunkservers' HTTP port [default: their client port plus 50]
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
    Err("the name must consist of 1 to 40 letters, digits, dashes or underscores")
}
