//! What the arguments of several commands share.

use clap::Args;
use gabion_client::terminal::Format;
use gabion_protocol::FsPath;

/// How data is printed.
#[derive(Debug, Args)]
pub(crate) struct Printing {
    /// Output format: table, json, or jsonl (one JSON document per line)
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    pub(crate) output: Format,
}

/// How data with sizes is printed.
#[derive(Debug, Args)]
pub(crate) struct PrintingSizes {
    /// Print sizes as exact numbers of bytes
    #[arg(long)]
    pub(crate) bytes: bool,
    /// Output format: table, json, or jsonl (one JSON document per line)
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    pub(crate) output: Format,
}

/// A path on the cluster, `/a/b` or `gabion:/a/b`.
pub(crate) fn remote_path(text: &str) -> Result<FsPath, String> {
    let path = text.strip_prefix("gabion:").unwrap_or(text);
    FsPath::parse(path).map_err(|error| match error {
        gabion_protocol::path::PathError::Relative => {
            format!("{error}, for example /{path}")
        }
        _ => error.to_string(),
    })
}

/// Parses permission bits.
pub(super) fn octal(text: &str) -> Result<u32, String> {
    u32::from_str_radix(text, 8)
        .ok()
        .filter(|mode| *mode <= 0o7777)
        .ok_or_else(|| "expected permission bits in octal, for example 755".to_owned())
}
