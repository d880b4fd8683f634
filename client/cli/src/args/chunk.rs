//! The arguments of `gabion admin chunk`.

use clap::{Args, Subcommand};
use gabion_protocol::ChunkId;
use gabion_protocol::messages::master::ChunkProblem;

use super::common::{Printing, PrintingSizes};

#[derive(Debug, Subcommand)]
pub(crate) enum Chunk {
    /// List the chunks that are not as they should be
    List(ChunkList),
    /// Show all that is known of a chunk and its replicas
    Show(ChunkShow),
    /// Have the servers of a chunk read their replicas again, and repair it before all others; shows the plan, and acts with
    /// --apply
    Repair(ChunkRepair),
}

#[derive(Debug, Args)]
pub(crate) struct ChunkList {
    /// Which: under (fewer good replicas than wanted), damaged (a replica was reported damaged), missing (no good replica on a
    /// server that answers)
    #[arg(long, value_name = "STATE", value_parser = trouble)]
    pub(crate) state: ChunkProblem,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
pub(crate) struct ChunkShow {
    /// The chunk, as gabion chunks and gabion admin chunk list name it
    #[arg(value_name = "ID")]
    pub(crate) chunk: ChunkId,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Waits for a minute until the replicas are read and those that are missing are made, and says what was found. Exits 8 if the
chunk has fewer replicas than wanted then, 7 if it has none that is good.")]
pub(crate) struct ChunkRepair {
    /// The chunk, as gabion chunks and gabion admin chunk list name it
    #[arg(value_name = "ID")]
    pub(crate) chunk: ChunkId,
    /// Do it
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

fn trouble(text: &str) -> Result<ChunkProblem, String> {
    match text {
        "under" => Ok(ChunkProblem::Under),
        "damaged" => Ok(ChunkProblem::Damaged),
        "missing" => Ok(ChunkProblem::Missing),
        _ => Err("expected under, damaged or missing".to_owned()),
    }
}
