//! Verbs for the content of files: `cat`, `checksum`, `chunks`.

use gabion_client::StoredExtent;
use gabion_client::terminal::{Columns, Failure, FileProgress, Format, Output, Progress, Table, Tally, or_dash, text};
use gabion_protocol::FsPath;
use gabion_protocol::checksum::{RunningCrc, crc};
use gabion_protocol::messages::master::Entry;
use serde::Serialize;
use tokio::io::AsyncWriteExt as _;

use crate::args::{Cat, Checksum, Chunks};
use crate::context::Context;
use crate::data::sparse;
use crate::each::{each, finish};
use crate::namespace::glob;
use crate::print::Named;
use crate::print::object;
use crate::records::{self, Totals};

pub(crate) async fn cat(context: &Context, cat: Cat) -> Result<(), Failure> {
    let mut tally = Tally::default();
    // No progress bars: standard output is probably the same terminal.
    let paths = glob::expand(context, &cat.paths, &mut tally).await;
    let progress = Progress::new(true, paths.len() as u64, 0);
    each(&paths, &mut tally, async |path| {
        let bar = progress.file(path.as_str(), 0);
        to_stdout(context, path, &bar).await.map(drop)
    })
    .await;
    finish(tally, "file", "printed")
}

/// Writes a file to standard output. Each byte is verified before it is written, but only at the end is it known
/// whether the whole file is what its writer stored.
pub(crate) async fn to_stdout(context: &Context, path: &FsPath, bar: &FileProgress) -> Result<Entry, Failure> {
    let reader = context.client.open(path).await?;
    let mut stdout = tokio::io::stdout();
    let written = async {
        let mut stream = reader.stream();
        let mut is_in_hole = false;
        while let Some(part) = stream.next_part().await? {
            let bytes = part.bytes.len() as u64;
            if part.is_hole {
                // Earlier bytes may still be in a buffer.
                stdout.flush().await.map_err(Failure::stdout)?;
            }
            is_in_hole = part.is_hole && sparse::leave_hole(bytes).unwrap_or(false);
            if !is_in_hole {
                stdout.write_all(&part.bytes).await.map_err(Failure::stdout)?;
            }
            bar.advance(bytes);
        }
        stdout.flush().await.map_err(Failure::stdout)?;
        if is_in_hole {
            sparse::end_with_hole().map_err(|error| Failure::stdout(error.into()))?;
        }
        Ok(())
    };
    context.until_stopped(written).await?;
    Ok(reader.entry().clone())
}

pub(crate) async fn checksum(context: &Context, checksum: Checksum) -> Result<(), Failure> {
    let mut output = Output::stdout();
    let mut tally = Tally::default();
    let mut totals = Totals::default();
    let mut files = Vec::new();
    let progress = Progress::new(context.quiet, checksum.paths.len() as u64, 0);
    each(&checksum.paths, &mut tally, async |path| {
        let (entry, crc) = checksum_of(context, path, checksum.deep, &progress).await?;
        totals.add(&entry);
        let crc32 = crc.map(records::crc32);
        let record = object()
            .with("path", path)
            .with("bytes", entry.length)
            .with("crc32", crc32.clone())
            .with("verified", checksum.deep);
        match checksum.printing.output {
            Format::Table => {
                let crc = crc32.as_deref().unwrap_or("unknown ");
                output.line(&format!("{crc}  {}", text::printable(path.as_str())))?;
                if crc32.is_none() {
                    context.say(
                        "the checksum is unknown because the file was partly overwritten; use --deep to read the file \
                         and compute it",
                    );
                }
            }
            Format::Jsonl => output.object(Format::Jsonl, &record)?,
            Format::Json => files.push(record),
        }
        output.flush()
    })
    .await;
    let took = progress.finish();
    if checksum.printing.output == Format::Json {
        output.object(Format::Json, &Named("files", &files))?;
        output.flush()?;
    }
    if checksum.deep && totals.files > 0 {
        context.say(&totals.fetched("read", took));
    }
    finish(tally, "file", "checked")
}

/// Returns a file's entry and its checksum, if that is known. With `deep`, the file is read for it.
async fn checksum_of(
    context: &Context,
    path: &FsPath,
    deep: bool,
    progress: &Progress,
) -> Result<(Entry, Option<u32>), Failure> {
    let (_, entry) = context.client.resolve(path).await?;
    if !deep {
        records::require_file(path, &entry)?;
        let crc = entry.known_crc();
        return Ok((entry, crc));
    }
    let reader = context.client.open(path).await?.without_disk_cache();
    let bar = progress.file(path.as_str(), reader.entry().length);
    let mut whole = RunningCrc::default();
    let read = async {
        let mut stream = reader.stream();
        while let Some(bytes) = stream.next().await? {
            whole.append(crc(&bytes), bytes.len() as u64);
            bar.advance(bytes.len() as u64);
        }
        Ok(())
    };
    context.until_stopped(read).await?;
    Ok((reader.entry().clone(), Some(whole.crc())))
}

/// A chunk of a file, as JSON.
#[derive(Debug, Serialize)]
struct ChunkRecord {
    index: u64,
    offset: u64,
    bytes: u64,
    chunk: String,
    generation: u32,
    crc32: String,
    #[serde(rename = "copies")]
    replicas: Vec<ReplicaRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<ShardRecord>,
}

/// The place of a shard in its stripe. The fields are `null` if the key may not see the stripe.
#[derive(Debug, Serialize)]
struct ShardRecord {
    scheme: Option<String>,
    index: Option<usize>,
    parity: bool,
}

impl std::fmt::Display for ShardRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.parity { "parity" } else { "data" })?;
        match self.scheme.as_ref().zip(self.index) {
            Some((scheme, index)) => write!(f, " {index} of {scheme}"),
            None => Ok(()),
        }
    }
}

#[derive(Debug, Serialize)]
struct ReplicaRecord {
    server: u32,
    name: String,
    healthy: bool,
}

#[derive(Debug, Serialize)]
struct FileChunks {
    path: String,
    wanted: u8,
    chunks: Vec<ChunkRecord>,
}

pub(crate) async fn chunks(context: &Context, chunks: Chunks) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let mut files = Vec::new();
    each(&chunks.paths, &mut tally, async |path| {
        let (entry, extents) = context.client.locate_stored(path).await?;
        let record = |(index, extent)| chunk_record(context, index, extent);
        files.push(FileChunks {
            path: path.to_string(),
            wanted: entry.replicas,
            chunks: (0..).zip(&extents).map(record).collect(),
        });
        Ok(())
    })
    .await;
    let mut output = Output::stdout();
    match chunks.printing.output {
        Format::Json => output.object(Format::Json, &Named("files", &files))?,
        Format::Jsonl => files.iter().try_for_each(|FileChunks { path, chunks, .. }| {
            let mut chunks = chunks.iter().map(|chunk| object().with("path", path).and(chunk));
            chunks.try_for_each(|chunk| output.object(Format::Jsonl, &chunk))
        })?,
        Format::Table => {
            for (i, file) in files.iter().enumerate() {
                if chunks.paths.len() > 1 {
                    let gap = if i > 0 { "\n" } else { "" };
                    output.line(&format!("{gap}{}:", text::printable(&file.path)))?;
                }
                output.table(&chunk_table(file, chunks.printing.bytes))?;
            }
        }
    }
    output.flush()?;
    finish(tally, "file", "shown")
}

fn chunk_record(context: &Context, index: u64, stored: &StoredExtent) -> ChunkRecord {
    let (extent, place) = (&stored.extent, stored.shard);
    let shard = stored.is_encoded.then(|| ShardRecord {
        scheme: place.map(|(scheme, _)| scheme.to_string()),
        index: place.map(|(_, index)| index),
        parity: place.is_some_and(|(scheme, index)| index >= scheme.data()),
    });
    let replicas = extent.replicas.iter().map(|replica| ReplicaRecord {
        server: replica.server.0,
        name: text::server_name(&context.client.server_label(replica.server)).to_owned(),
        healthy: replica.healthy,
    });
    ChunkRecord {
        index,
        offset: extent.offset,
        bytes: extent.length,
        chunk: extent.chunk.to_string(),
        generation: extent.generation.0,
        crc32: records::crc32(extent.chunk_crc),
        replicas: replicas.collect(),
        shard,
    }
}

fn chunk_table(file: &FileChunks, exact: bool) -> Table {
    // A replica that is not healthy is marked and not counted.
    let healthy = |chunk: &ChunkRecord| chunk.replicas.iter().filter(|replica| replica.healthy).count();
    let name = |replica: &ReplicaRecord| {
        let mark = if replica.healthy { "" } else { "(!)" };
        format!("{}{mark}", text::printable(&replica.name))
    };
    let wanted = |chunk: &ChunkRecord| if chunk.shard.is_some() { 1 } else { file.wanted };
    let mut columns = Columns::of(&file.chunks)
        .numbers("index", |chunk| chunk.index)
        .numbers("offset", |chunk| chunk.offset)
        .sizes("size", exact, |chunk| chunk.bytes)
        .words("chunk", |chunk| &chunk.chunk)
        .words("crc32", |chunk| &chunk.crc32)
        .numbers("replicas", |chunk| format!("{}/{}", healthy(chunk), wanted(chunk)));
    if file.chunks.iter().any(|chunk| chunk.shard.is_some()) {
        columns = columns.words("shard", |chunk| or_dash(chunk.shard.as_ref()));
    }
    columns
        .words("on", |chunk| {
            chunk.replicas.iter().map(name).collect::<Vec<_>>().join(" ")
        })
        .table()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chunk_table_is_pinned() {
        let chunk = |index, name: &str, healthy| ChunkRecord {
            index,
            offset: index * (64 << 20),
            bytes: 64 << 20,
            chunk: format!("0-1-{index:x}"),
            generation: 1,
            crc32: records::crc32(0xcbf4_3926),
            replicas: vec![
                ReplicaRecord {
                    server: 1,
                    name: "c1".to_owned(),
                    healthy: true,
                },
                ReplicaRecord {
                    server: 2,
                    name: name.to_owned(),
                    healthy,
                },
            ],
            shard: None,
        };
        let file = FileChunks {
            path: "/a".to_owned(),
            wanted: 2,
            chunks: vec![chunk(0, "c2", true), chunk(1, "c3", false)],
        };
        let expected = "\
INDEX    OFFSET    SIZE  CHUNK  CRC32     REPLICAS  ON
    0         0  64 MiB  0-1-0  cbf43926       2/2  c1 c2
    1  67108864  64 MiB  0-1-1  cbf43926       1/2  c1 c3(!)
";
        assert_eq!(chunk_table(&file, false).to_string(), expected);
    }
}
