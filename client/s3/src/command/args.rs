//! The command line.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use gabion_client::{Config, Error, FsPath};
use gabion_options::ClusterOptions;
use gabion_protocol::config::{Size, Span};
use gabion_protocol::keys::{Identity, Role, is_person_name, split_delegate};
use gabion_protocol::messages::master::S3Owner;

use crate::access::keys;
use crate::command::secrets;
use crate::http::network::Network;
use crate::memory;

/// The region that clients assume if they are told none.
pub(crate) const DEFAULT_REGION: &str = "us-east-1";

/// Serve a directory of the cluster as an S3 endpoint
#[derive(Debug, Parser)]
#[command(name = "gabion-s3", bin_name = "gabion serve s3", version)]
#[command(after_help = "\
Each subdirectory of --root is a bucket, and each file in a bucket is an object. You can run any
number of gateways for the same directory.

Examples:
  # Serve /s3 on localhost only
  gabion serve s3
  # Serve HTTPS to other machines too
  gabion serve s3 --listen 0.0.0.0:9000 --tls-certificate s3.crt --tls-key s3.key
  # Let bucket policies and ACLs make objects public
  gabion serve s3 --allow-anonymous
  # Serve the buckets in another directory
  gabion serve s3 --root /projects/buckets")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) serve: Serve,
    #[command(flatten)]
    pub(crate) common: Common,
}

#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// Address to listen on
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9000")]
    pub(crate) listen: String,
    /// Serve HTTPS with this certificate chain (PEM); it is reloaded when the file changes
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_certificate: Option<PathBuf>,
    /// Private key of the certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Serve unencrypted HTTP to other machines
    #[arg(long)]
    pub(crate) allow_http: bool,
    /// Accept X-Forwarded-For and X-Forwarded-Proto from these addresses or networks
    #[arg(long, value_name = "CIDR,…", value_delimiter = ',')]
    pub(crate) trusted_proxy: Vec<Network>,
    /// Serve unsigned requests where a bucket policy or an ACL allows them
    #[arg(long)]
    pub(crate) allow_anonymous: bool,
    /// Refuse signatures of version 2, which some SDKs use for presigned URLs
    #[arg(long)]
    pub(crate) no_signature_v2: bool,
    /// Name of the access key that is created at the very first start
    #[arg(long, value_name = "NAME", env = secrets::NAME_VARIABLE, default_value = keys::FIRST_KEY, value_parser = key_name)]
    pub(crate) access_key_id: String,
    /// File with the secret of that key [env: GABION_S3_SECRET_ACCESS_KEY holds the secret itself] [default: random]
    #[arg(long, value_name = "FILE")]
    pub(crate) secret_file: Option<PathBuf>,
    /// Base domain for virtual-hosted-style requests (BUCKET.NAME)
    #[arg(long, value_name = "NAME", default_value = "localhost")]
    pub(crate) domain: String,
    /// Total memory limit for all connections and transfers
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = memory_size)]
    pub(crate) memory: Size,
    /// Delete removed and replaced objects permanently instead of moving them to the trash
    #[arg(long)]
    pub(crate) now: bool,
    /// How long a client may stall before it is disconnected
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = at_least_a_second)]
    pub(crate) client_timeout: Span,
    /// How long to keep an unfinished multipart upload after its most recent part
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = at_least_a_second)]
    pub(crate) keep_uploads: Span,
    /// How long to pause between two passes that apply the lifecycle rules of the buckets
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = at_least_a_second)]
    pub(crate) lifecycle_interval: Span,
    /// Minimum size of each part of a multipart upload, except the last
    #[arg(long, value_name = "SIZE", default_value = "5MiB")]
    pub(crate) min_part_size: Size,
    /// Print only the endpoint
    #[arg(short, long)]
    pub(crate) quiet: bool,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Common options")]
pub(crate) struct Common {
    /// Directory on the cluster that contains the buckets
    #[arg(long, global = true, value_name = "DIRECTORY", default_value = "/s3", value_parser = FsPath::parse)]
    pub(crate) root: FsPath,
    /// Accept only requests that are signed for this region [default: any]
    #[arg(long, global = true, value_name = "NAME", value_parser = region_name)]
    pub(crate) region: Option<String>,
    #[command(flatten)]
    cluster: ClusterOptions,
    /// Replaces the options that say how to reach the cluster.
    #[arg(skip)]
    pub(crate) given_config: Option<Config>,
}

impl Common {
    /// Returns the configuration of the client. Fails if the masters or the key are not named anywhere.
    pub(crate) fn config(&self) -> Result<Config, Error> {
        self.given_config.clone().map_or_else(|| self.cluster.config(), Ok)
    }

    /// Returns the region that clients are told.
    pub(crate) fn region_name(&self) -> &str {
        self.region.as_deref().unwrap_or(DEFAULT_REGION)
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create, import, list, change and revoke S3 access keys
    Keys(Keys),
}

#[derive(Debug, Args)]
pub(crate) struct Keys {
    #[command(subcommand)]
    pub(crate) verb: KeysVerb,
    /// Print the output as JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum KeysVerb {
    /// Create an access key, and print it together with settings for S3 clients
    #[command(after_help = "\
Examples:
  # Create a key that can only read one bucket
  gabion serve s3 keys add reports --bucket sales --read-only
  # Create a second key for a person
  gabion serve s3 keys add ann-laptop --owner ann
  # Create a key with a policy of its own and an expiry date
  gabion serve s3 keys add intern --policy intern.json --expires 2030-09-01
  # Create a service account, which acts as the key reports and ends with it
  gabion serve s3 keys add nightly --parent reports")]
    Add {
        /// Name of the key, which is also its access key ID
        #[arg(value_parser = key_name)]
        name: String,
        /// Limit the key to this bucket
        #[arg(long, value_parser = bucket_name)]
        bucket: Option<String>,
        /// Allow only reading and listing
        #[arg(long)]
        read_only: bool,
        /// Allow only what bucket policies grant to this key
        #[arg(long, conflicts_with = "bucket")]
        policy_only: bool,
        /// JSON file with an IAM policy that says what the key may do, in any bucket
        #[arg(long, value_name = "FILE", conflicts_with = "bucket")]
        policy: Option<PathBuf>,
        /// Create a service account, which has the rights of this key as far as its own limits allow
        #[arg(long, value_name = "NAME", value_parser = key_name, conflicts_with_all = ["bucket", "policy_only"])]
        parent: Option<String>,
        /// Person or key that this key ends with [default: the person with the key's name]
        #[arg(long, value_name = "NAME", value_parser = owner, conflicts_with = "parent")]
        owner: Option<S3Owner>,
        /// Refuse the key from this date or time on; it is local unless it has an offset
        #[arg(long, value_name = "TIME", value_parser = expiry)]
        expires: Option<Expiry>,
        /// File with the secret key, which has 8 to 128 characters [default: a random secret]
        #[arg(long, value_name = "FILE")]
        secret_file: Option<PathBuf>,
        #[command(flatten)]
        print: Print,
    },
    /// Replace the policy, the expiry date or the owner of an access key
    #[command(after_help = "\
Examples:
  # Replace a key's policy, and let the key last indefinitely
  gabion serve s3 keys change intern --policy staff.json --expires never")]
    Change {
        /// Name of the key
        #[arg(value_parser = key_name)]
        name: String,
        /// JSON file with an IAM policy, which also replaces the key's limit to one bucket
        #[arg(long, value_name = "FILE", required_unless_present_any = ["expires", "owner"])]
        policy: Option<PathBuf>,
        /// Person or key that this key ends with
        #[arg(long, value_name = "NAME", value_parser = owner)]
        owner: Option<S3Owner>,
        /// Refuse the key from this date or time on, or never
        #[arg(long, value_name = "TIME", value_parser = expiry)]
        expires: Option<Expiry>,
    },
    /// Import the users and service accounts of MinIO, or follow their later changes
    #[command(after_help = "\
Examples:
  # Show what would be imported from the archive of `mc admin cluster iam export`
  gabion serve s3 keys import minio-iam-info.zip
  # Import it
  gabion serve s3 keys import minio-iam-info.zip --apply")]
    Import(ImportKeys),
    /// List the access keys, without their secrets
    #[command(alias = "ls")]
    #[command(after_help = "\
Examples:
  # List all access keys
  gabion serve s3 keys list")]
    List,
    /// Print an access key together with settings for S3 clients
    #[command(after_help = "\
Examples:
  # Print a key with the settings for a remote gateway
  gabion serve s3 keys show reports --endpoint http://s3.example.net:9000
  # Set up the current shell for the aws command
  eval \"$(gabion serve s3 keys show --env)\"")]
    Show {
        /// Name of the key
        #[arg(env = secrets::NAME_VARIABLE, default_value = keys::FIRST_KEY, value_parser = key_name)]
        name: String,
        #[command(flatten)]
        print: Print,
    },
    /// Revoke an access key, with its service accounts, temporary credentials and presigned URLs
    #[command(alias = "rm")]
    #[command(after_help = "\
Examples:
  # Revoke a key
  gabion serve s3 keys remove reports")]
    Remove {
        /// Name of the key
        #[arg(value_parser = key_name)]
        name: String,
    },
    /// Make the access keys valid again after the root has returned from the trash
    #[command(after_help = "\
Examples:
  # Use the keys of a restored root instead of those of its replacement
  gabion serve s3 keys reclaim")]
    Reclaim,
}

#[derive(Debug, Args)]
pub(crate) struct ImportKeys {
    /// The exported archive
    pub(crate) archive: PathBuf,
    /// Name of MinIO's root user, whose service accounts get full access
    #[arg(long, value_name = "NAME")]
    pub(crate) root_user: Option<String>,
    /// A name for this MinIO, if you import from several; its keys are removed if the archive lacks them
    #[arg(long, value_name = "NAME", default_value = "minio", value_parser = key_name)]
    pub(crate) source: String,
    /// Import this account again, although its key was removed or is at another root (can be repeated; '*' means all)
    #[arg(long, value_name = "NAME")]
    pub(crate) revive: Vec<String>,
    /// Accept an archive that is older than an imported one, although it may bring back old secrets and rights
    #[arg(long)]
    pub(crate) allow_older: bool,
    /// Change the keys instead of only showing the changes
    #[arg(long)]
    pub(crate) apply: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Print {
    /// Endpoint to use in the printed settings
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:9000", value_parser = endpoint)]
    pub(crate) endpoint: String,
    /// Print only the environment variables, as shell commands
    #[arg(long)]
    pub(crate) env: bool,
}

fn accept(text: &str, is_valid: bool, rule: &'static str) -> Result<String, &'static str> {
    is_valid.then(|| text.to_owned()).ok_or(rule)
}

fn is_made_of(text: &str, punctuation: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

fn key_name(text: &str) -> Result<String, &'static str> {
    keys::check_name(text).map(|()| text.to_owned())
}

fn owner(text: &str) -> Result<S3Owner, &'static str> {
    let is_valid = is_person_name(text) || split_delegate(text).is_some();
    let id = accept(
        text,
        is_valid,
        "the owner must be the name of a person or a client key, or KEY/USER for a console user",
    )?;
    Ok(S3Owner::Person(Identity { role: Role::Client, id }))
}

/// The time at which a key expires, in milliseconds since 1970; `None` if it never does.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Expiry(pub(crate) Option<i64>);

fn expiry(text: &str) -> Result<Expiry, String> {
    if text.trim().eq_ignore_ascii_case("never") {
        return Ok(Expiry(None));
    }
    Ok(Expiry(Some(gabion_client::terminal::time::parse(text)?)))
}

/// Accepts only what needs no escaping in responses and in the settings that are printed.
fn region_name(text: &str) -> Result<String, &'static str> {
    let is_valid = !text.is_empty() && is_made_of(text, "-_.");
    accept(
        text,
        is_valid,
        "a region must consist of letters, digits, hyphens, underscores or dots",
    )
}

fn bucket_name(text: &str) -> Result<String, &'static str> {
    accept(
        text,
        s3s::path::check_bucket_name(text),
        crate::errors::BUCKET_NAME_RULE,
    )
}

/// Accepts only what needs no escaping in the settings that are printed.
fn endpoint(text: &str) -> Result<String, &'static str> {
    let is_valid = (text.starts_with("http://") || text.starts_with("https://")) && is_made_of(text, "-_.:/[]");
    accept(
        text,
        is_valid,
        "expected a URL such as http://HOST:PORT or https://HOST",
    )
}

fn memory_size(text: &str) -> Result<Size, String> {
    match text.parse::<Size>()? {
        size if size.0 < memory::BYTES_MIN => Err(format!(
            "a gateway needs at least {} of memory",
            Size(memory::BYTES_MIN)
        )),
        size => Ok(size),
    }
}

fn at_least_a_second(text: &str) -> Result<Span, String> {
    match text.parse::<Span>()? {
        span if span.millis() < 1000 => Err("the duration must be at least 1s".to_owned()),
        span => Ok(span),
    }
}
