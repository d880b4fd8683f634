//! The command line.

use std::path::PathBuf;

use clap::{Args, Parser};
use gabion_client::FsPath;
use gabion_options::ClusterOptions;
use gabion_protocol::config::Span;
use reqwest::Url;

/// Serve the files to web browsers
#[derive(Debug, Parser)]
#[command(name = "gabion-web", bin_name = "gabion serve web", version)]
#[command(after_help = "\
Without --issuer, the console acts with your own key, listens only on this machine, and prints an
address that works once. With --issuer, people sign in with OpenID Connect, and get the directories
that were granted to KEY/group:NAME, where KEY is the name of the console's key.

Examples:
  # Browse the cluster on this machine
  gabion serve web
  # Let people sign in, behind a proxy that serves HTTPS
  gabion serve web --url https://files.example.net --issuer https://id.example.net --client-secret-file web.secret")]
pub(crate) struct Arguments {
    /// Address to listen on
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9080")]
    pub(crate) listen: String,
    /// Address at which browsers reach the console
    #[arg(long, value_name = "URL", requires = "issuer", value_parser = public_url)]
    pub(crate) url: Option<Url>,
    /// Serve HTTPS with this certificate chain (PEM); it is reloaded when the file changes
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_certificate: Option<PathBuf>,
    /// Private key of the certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Serve unencrypted HTTP to other machines, such as a proxy that serves HTTPS
    #[arg(long)]
    pub(crate) allow_http: bool,
    /// Directory on the cluster for sessions [default: /.web]
    #[arg(long, value_name = "DIRECTORY", value_parser = FsPath::parse)]
    pub(crate) state: Option<FsPath>,
    /// Number of large uploads and downloads that run at the same time; each needs up to 64 MiB
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) transfers: u16,
    /// Whom people should ask for access, such as a name and an email address
    #[arg(long, value_name = "TEXT", default_value = "the administrator of this site")]
    pub(crate) contact: String,
    /// Print only the addresses
    #[arg(short, long)]
    pub(crate) quiet: bool,
    #[command(flatten)]
    pub(crate) provider: ProviderOptions,
    #[command(flatten, next_help_heading = "Common options")]
    pub(crate) cluster: ClusterOptions,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Sign-in")]
pub(crate) struct ProviderOptions {
    /// The OpenID Connect provider, exactly as its tokens name it
    #[arg(long, value_name = "URL", requires = "url", value_parser = issuer)]
    pub(crate) issuer: Option<String>,
    /// The name under which the console is registered there
    #[arg(long, value_name = "ID", default_value = "gabion")]
    pub(crate) client_id: String,
    /// File with the secret of that registration, if it has one
    #[arg(long, value_name = "FILE", requires = "issuer")]
    pub(crate) client_secret_file: Option<PathBuf>,
    /// The claim with the user name; people must not be able to change it
    #[arg(long, value_name = "CLAIM", default_value = "preferred_username")]
    pub(crate) user_claim: String,
    /// The claim with the groups; dots lead into nested objects
    #[arg(long, value_name = "CLAIM", default_value = "groups")]
    pub(crate) groups_claim: String,
    /// Scopes to ask for besides openid and offline_access [default: profile, email and, if the provider has it, groups]
    #[arg(long, value_name = "SCOPE,…", value_delimiter = ',')]
    pub(crate) scope: Vec<String>,
    /// Ask the provider about a person again after this time
    #[arg(long, value_name = "TIME", default_value = "1h")]
    pub(crate) recheck: Span,
}

/// Parses an address whose traffic nobody else can read.
fn secure_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text.trim()).map_err(|_| "this is not an address such as https://example.net")?;
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback = host == "localhost"
        || host
            .parse::<std::net::IpAddr>()
            .is_ok_and(|address| address.is_loopback());
    match url.scheme() == "https" || url.scheme() == "http" && is_loopback {
        true => Ok(url),
        false => Err("the address must begin with https://, unless it is on this machine"),
    }
}

fn public_url(text: &str) -> Result<Url, &'static str> {
    let url = secure_url(text)?;
    match url.as_str().trim_end_matches('/') == url.origin().ascii_serialization() {
        true => Ok(url),
        false => Err("the console needs a host name of its own, without a path"),
    }
}

fn issuer(text: &str) -> Result<String, &'static str> {
    let text = text.trim().trim_end_matches("/.well-known/openid-configuration");
    secure_url(text).map(|_| text.to_owned())
}
