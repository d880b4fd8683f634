//! The arguments of `gabion admin chunk`.

use clap::{Args, Subcommand};
use gabion_protocol::ChunkId;
use gabion_protocol::messages::master::ChunkProblem;

use super::access::Applying;
use crate::args::common::PrintingSizes;

#[derive(Debug, Subcommand)]
pub(crate) enum Chunk {
    /// List under-replicated, damaged or missing chunks
    List(ChunkList),
    /// Show the details of a chunk and its replicas
    Show(ChunkShow),
    /// Verify a chunk's replicas and repair it with top priority (dry run without --apply)
    Repair(ChunkRepair),
}

#[derive(Debug, Args)]
#[command(after_help = "\
States:
  under     the chunk has fewer intact replicas than it should
  damaged   one of its replicas was reported as damaged
  missing   no responsive chunkserver has an intact replica

Missing chunks are followed by all paths of the affected files, including hard links, snapshots
and the trash. With -o jsonl, you get either the chunks or, with --files, the files. A file
is listed once its chunkservers are lost, not while they are only suspect.

Examples:
  # List the under-replicated chunks
  gabion admin chunk list --state under
  # List the files that have unreadable chunks, as JSON
  gabion admin chunk list --state missing --files -o jsonl")]
pub(crate) struct ChunkList {
    /// Which chunks to list: `under` (under-replicated), `damaged` or `missing`
    #[arg(long, value_name = "STATE", value_parser = trouble)]
    pub(crate) state: ChunkProblem,
    /// List only the files that have missing chunks
    #[arg(long)]
    pub(crate) files: bool,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Show where a chunk's replicas are stored, and their states
  gabion admin chunk show 0-1-7")]
pub(crate) struct ChunkShow {
    /// Chunk ID, as shown by `gabion chunks` or `gabion admin chunk list`
    #[arg(value_name = "ID")]
    pub(crate) chunk: ChunkId,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The command waits up to a minute for the chunkservers to verify their replicas and create any
missing ones, and then prints the result. It exits with code 8 if the chunk is still
under-replicated, and with code 7 if it has no intact replica.

Examples:
  # Verify and repair a chunk
  gabion admin chunk repair 0-1-7 --apply")]
pub(crate) struct ChunkRepair {
    /// Chunk ID, as shown by `gabion chunks` or `gabion admin chunk list`
    #[arg(value_name = "ID")]
    pub(crate) chunk: ChunkId,
    #[command(flatten)]
    pub(crate) applying: Applying,
}

fn trouble(text: &str) -> Result<ChunkProblem, String> {
    match text {
        "under" => Ok(ChunkProblem::Under),
        "damaged" => Ok(ChunkProblem::Damaged),
        "missing" => Ok(ChunkProblem::Missing),
        _ => Err("expected `under`, `damaged` or `missing`".to_owned()),
    }
}
