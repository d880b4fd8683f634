//! The command line of `gabion import`.

use std::path::PathBuf;

use clap::Parser;
use gabion_client::FsPath;
use gabion_options::ClusterOptions;
use reqwest::Url;

/// Copy a bucket from another S3 store, with all its versions and settings
#[derive(Debug, Parser)]
#[command(name = "gabion-import", bin_name = "gabion import", version)]
#[command(after_help = "\
Without --apply, the command changes nothing. It lists what Gabion cannot represent and what is
public, and shows the space needed. Running it again copies only the changes.

The source's credentials come from where the AWS command line finds them, such as
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE. The exit code is 8 if anything was
left out.

Examples:
  # See what an import from MinIO would do
  gabion import s3://photos --endpoint https://minio.example.net:9000
  # Copy a bucket from Amazon S3
  gabion import s3://photos --apply
  # Copy the last changes, after the applications have stopped
  gabion import s3://photos --quick --delete --final --apply")]
pub(crate) struct Arguments {
    /// The bucket to copy
    #[arg(value_name = "s3://BUCKET", value_parser = source_bucket)]
    pub(super) source: String,
    /// Its name in Gabion [default: the same]
    #[arg(value_name = "NAME")]
    pub(super) name: Option<String>,
    /// Address of the store [default: the one that the AWS command line would use]
    #[arg(long, value_name = "URL", value_parser = endpoint)]
    pub(super) endpoint: Option<Url>,
    /// Region of the bucket [default: ask the store]
    #[arg(long, value_name = "NAME", env = "AWS_REGION", hide_env_values = true)]
    pub(super) region: Option<String>,
    /// Also trust the certificates in this file (PEM)
    #[arg(long, value_name = "FILE", env = "AWS_CA_BUNDLE", hide_env_values = true)]
    pub(super) ca_file: Option<PathBuf>,
    /// Copy the bucket, instead of only describing what would happen
    #[arg(long)]
    pub(super) apply: bool,
    /// Change nothing, which is the default
    #[arg(short = 'n', long, conflicts_with = "apply", hide = true)]
    dry_run: bool,
    /// Also delete the imported versions, locks and settings that the source no longer has
    #[arg(long)]
    pub(super) delete: bool,
    /// Continue although the bucket was imported from another address, or --delete meets an empty source
    #[arg(long)]
    pub(super) force: bool,
    /// Compare only the listings, and miss changes of tags, ACLs and locks
    #[arg(long)]
    pub(super) quick: bool,
    /// Read back what earlier runs have stored, and compare it with the source's ETags and checksums
    #[arg(long, conflicts_with = "quick")]
    pub(super) verify: bool,
    /// Also look for the keys in this file, which the source may not list; one on each line
    #[arg(long, value_name = "FILE")]
    pub(super) keys: Option<PathBuf>,
    /// Copy the versions again that were imported, and then deleted in Gabion
    #[arg(long)]
    pub(super) revive: bool,
    /// This is the last run, so turn the bucket's lifecycle rules and quota on
    #[arg(long = "final")]
    pub(super) is_final: bool,
    /// Keep the policies and ACLs that allow access without a key
    #[arg(long)]
    pub(super) allow_public: bool,
    /// Number of keys to copy in parallel
    #[arg(short, long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=512))]
    pub(super) jobs: u16,
    /// Print one JSON object on each line
    #[arg(long)]
    pub(super) json: bool,
    /// Do not show progress
    #[arg(short, long)]
    pub(super) quiet: bool,
    /// Directory on the cluster that contains the buckets
    #[arg(long, value_name = "DIRECTORY", default_value = "/s3", value_parser = FsPath::parse)]
    pub(super) root: FsPath,
    #[command(flatten, next_help_heading = "Common options")]
    pub(super) cluster: ClusterOptions,
}

fn source_bucket(text: &str) -> Result<String, &'static str> {
    let (scheme, name) = text.trim().split_once("://").unwrap_or_default();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    match name.trim_end_matches('/') {
        _ if !scheme.eq_ignore_ascii_case("s3") => {
            Err("write the bucket as s3://BUCKET, and the store's address as --endpoint URL")
        }
        name if name.contains('/') => Err("only a whole bucket can be imported"),
        name if name.trim_matches('.').is_empty() || !name.bytes().all(is_allowed) => {
            Err("this is not the name of a bucket")
        }
        name => Ok(name.to_owned()),
    }
}

pub(super) fn endpoint(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text.trim())
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"));
    match url.ok_or("the address must begin with https:// or http://")? {
        url if url.username().is_empty() && url.query().is_none() && url.fragment().is_none() => Ok(url),
        _ => Err(
            "the address cannot have a user name or a query; put the credentials into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        ),
    }
}
