//! Moves the changes of one round. Its stages overlap, so no file waits for a round trip of its own:
//!
//! 1. Pages of changes arrive, with the tokens to read the data.
//! 2. The changes that adopted files make unnecessary are left out.
//! 3. Each piece of data is read from the source and sealed on the target's chunkservers, in a task of its own.
//! 4. The target's masters apply the finished steps in their order, hundreds with one command.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::{BoxFuture, try_join4};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use gabion_protocol::Ino;
use gabion_protocol::checksum::{RunningCrc, crc};
use gabion_protocol::hint::{FileName, Origin, Position, WrittenRange};
use gabion_protocol::limits::{MESSAGE_BYTES_MAX, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::mirrors::{
    ContentEnd, Cursor, MirrorAnswer, NewFile, Placement, RoundAction, Span, Step, TreeChange,
};
use gabion_protocol::messages::master::{AttributeFilter, ChangedRange, RangeChanges};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;

use super::end::{End, unexpected};
use super::existing::{self, Needed};
use super::pages::{Changes, Pages};
use super::paths::{below, in_snapshot, scratch};
use super::pieces::{self, Piece};
use super::replicas::Replicas;
use super::window::{READ_BYTES, Reading, Window};
use crate::data::state::ClientState;
use crate::data::write::LooseChunk;
use crate::{Error, FileReader, FsPath};

/// The most bytes of one chunk, which is buffered until it is sealed. New files get this chunk size, or compaction would rewrite them.
const CHUNK_BYTES_MAX: u64 = 16 << 20;
/// The most bytes of data and attributes that are read but not yet applied.
const MEMORY_BYTES: usize = 144 << 20;
/// The most steps that are begun but not yet applied.
const STEPS_MAX: usize = 1536;
/// The most changes that wait for their steps. Adopted files are compared meanwhile.
const CHANGES_MAX: usize = 512;
/// The most steps of one command. The masters would rarely take more.
pub(super) const BATCH_STEPS_MAX: usize = 200;
/// The most large chunks that are sent to the target at a time. Each takes write memory on its chunkservers.
const UPLOADS_MAX: usize = 16;

/// A step that can be applied.
struct Ready {
    step: Step,
    chunk: Option<LooseChunk>,
    _memory: OwnedSemaphorePermit,
}

type Pending = BoxFuture<'static, Result<Ready, Error>>;

/// Applies the `changes` that come `after` a position to `target`. Returns the numbers of changed entries and of written bytes.
pub(super) async fn run(changes: Changes<'_>, target: &End, after: Option<Cursor>) -> Result<(u64, u64), Error> {
    let ((page_sender, pages), (steps, pending)) = (mpsc::channel(2), mpsc::channel(STEPS_MAX));
    let uploads = Uploads {
        state: Arc::clone(&target.client.state),
        scratch: scratch(target)?,
        turns: Semaphore::new(UPLOADS_MAX),
    };
    let (needed_sender, needed) = mpsc::channel(CHANGES_MAX);
    let (window, replicas) = (
        Window::new(&changes.end.client.state),
        Replicas::new(changes, target).await?,
    );
    let starter = Starter {
        changes,
        target,
        uploads: Arc::new(uploads),
        window: window.clone(),
        replicas: &replicas,
        memory: Arc::new(Semaphore::new(MEMORY_BYTES)),
        inodes: 0..0,
        file: None,
        steps,
    };
    let merger = existing::Merger::new((changes, target), after.clone(), window, &replicas);
    let changes = Some(changes);
    let all = try_join4(
        fetch_pages(Pages { changes, after }, page_sender).boxed(),
        merger.run(pages, needed_sender).boxed(),
        starter.run(needed).boxed(),
        apply(target, pending).boxed(),
    );
    Ok(all.await?.3)
}

async fn fetch_pages(mut pages: Pages<'_>, sender: mpsc::Sender<Vec<TreeChange>>) -> Result<(), Error> {
    while let Some(page) = pages.fetch().await? {
        sender.send(page).await.map_err(Error::defect)?;
    }
    Ok(())
}

/// Turns changes into steps, and starts their transfers.
struct Starter<'a> {
    changes: Changes<'a>,
    target: &'a End,
    uploads: Arc<Uploads>,
    window: Window,
    replicas: &'a Replicas<'a>,
    memory: Arc<Semaphore>,
    /// The reserved inode numbers that are left.
    inodes: Range<u64>,
    /// The target's file for the last change with content.
    file: Option<NewFile>,
    steps: mpsc::Sender<Pending>,
}

impl Starter<'_> {
    async fn run(mut self, mut needed: mpsc::Receiver<Needed>) -> Result<(), Error> {
        while let Some(change) = needed.recv().await {
            if let Some(change) = change.await? {
                self.start(change).await?;
            }
        }
        Ok(())
    }

    async fn start(
        &mut self,
        TreeChange {
            path,
            mut entry,
            content,
        }: TreeChange,
    ) -> Result<(), Error> {
        let Some(content) = content else {
            let ready = self
                .admit(
                    Step {
                        path,
                        entry,
                        new_file: None,
                        content: None,
                    },
                    0,
                )
                .await?;
            return self
                .steps
                .send(std::future::ready(Ok(ready)).boxed())
                .await
                .map_err(Error::defect);
        };
        let mut file = self.target_file(&path, entry.is_some(), content.former.clone()).await?;
        let is_new = entry
            .as_ref()
            .is_some_and(|entry| matches!(entry.placement, Placement::New(_)));
        let replicas = match entry {
            Some(_) if is_new => self.replicas.of_new(&content),
            Some(_) => self.replicas.of_changed(&content, file.replicas).await?,
            None => None,
        };
        file.replicas = replicas.unwrap_or(file.replicas);
        self.file = Some(file);
        let mut new_file = (is_new || replicas.is_some()).then_some(file);
        // Salvage can tell whether such a file is complete.
        let whole = match (&content.spans[..], content.end) {
            ([only], ContentEnd::Complete { length, .. }) if is_new && only.length == length => Some(length),
            _ => None,
        };
        let name = FileName::absolute(below(&self.target.info.path, path.as_str())?);
        let reader = content
            .located
            .map(|located| self.changes.reader(&path, *located))
            .transpose()?;
        for piece in pieces::cut(content.spans, content.end, file.chunk_bytes.clamp(1, CHUNK_BYTES_MAX)) {
            let step = Step {
                path: path.clone(),
                entry: entry.take(),
                new_file: new_file.take(),
                content: None,
            };
            let bytes = piece.data().map(|span| span.length).sum();
            let ready = self.admit(step, bytes).await?;
            let reads = self.read(reader.as_ref(), &piece).await?;
            let (offset, position) = position(&piece, whole);
            let origin = Origin {
                written_us: self.target.client.write_time_us(),
                replicas: file.replicas,
                position,
                name: Some(name.clone()),
            };
            let storing = Arc::clone(&self.uploads).store(ready, piece, reads, (file, offset), origin);
            let task = AbortOnDropHandle::new(tokio::spawn(storing));
            let pending = async move { task.await.map_err(Error::defect)? };
            self.steps.send(pending.boxed()).await.map_err(Error::defect)?;
        }
        Ok(())
    }

    /// Waits until there is memory for `step` and this many `bytes` of data.
    async fn admit(&self, step: Step, bytes: u64) -> Result<Ready, Error> {
        let node = step.entry.as_ref().and_then(|entry| entry.node.as_ref());
        let attributes = node.map_or(0, |node| encode(node).len() + 128 * node.attributes.extended.len());
        let needed = (bytes as usize + attributes).min(MEMORY_BYTES) as u32;
        let memory = Arc::clone(&self.memory)
            .acquire_many_owned(needed)
            .await
            .map_err(Error::defect)?;
        Ok(Ready {
            step,
            chunk: None,
            _memory: memory,
        })
    }

    /// Returns the file on the target that a change at `path` writes to. The change either `is_first` for that path, or continues the last one.
    async fn target_file(&mut self, path: &FsPath, is_first: bool, former: Option<FsPath>) -> Result<NewFile, Error> {
        let End { client, info, .. } = self.target;
        let start = info.state.rolls_back_from().unwrap_or(&info.state.base);
        let path = match (is_first, former, self.file) {
            (true, None, _) => return self.new_file().await,
            (true, Some(former), _) => match in_snapshot(start, &former) {
                Ok(old) if below(&info.path, old.as_str()).is_ok() => old,
                // A path at the limits does not fit below `.snapshot`. If the file has moved too, the defaults must do.
                _ if former == *path => former,
                _ => return self.new_file().await,
            },
            (false, _, Some(file)) => return Ok(file),
            // The round was interrupted in this file.
            (false, _, None) => path.clone(),
        };
        let found = client
            .at(info.end.root)
            .stat(&path, AttributeFilter::entry_only())
            .await?
            .entry;
        Ok(NewFile {
            ino: found.ino,
            replicas: found.replicas,
            chunk_bytes: found.chunk_bytes,
        })
    }

    async fn new_file(&mut self) -> Result<NewFile, Error> {
        if self.inodes.is_empty()
            && let MirrorAnswer::Inodes(inodes) = self.target.write(RoundAction::Reserve).await?
        {
            self.inodes = inodes;
        }
        let defaults = self.uploads.state.masters.session().await?.defaults();
        let ino = Ino(self.inodes.next().ok_or_else(unexpected)?);
        Ok(NewFile {
            ino,
            replicas: defaults.replicas,
            chunk_bytes: defaults.chunk_bytes.min(CHUNK_BYTES_MAX),
        })
    }

    /// Starts the reads for each range of `piece`.
    async fn read(&self, reader: Option<&FileReader>, piece: &Piece) -> Result<Vec<Vec<Reading>>, Error> {
        let mut all = Vec::new();
        for span in &piece.spans {
            let (mut reads, mut done) = (Vec::new(), 0);
            while !span.is_hole && done < span.length {
                let (file, length) = (
                    reader.ok_or_else(unexpected)?.clone(),
                    READ_BYTES.min(span.length - done),
                );
                let (offset, blame) = (span.offset.saturating_add(done), self.changes.end.blamer());
                reads.push(self.window.read(file, offset, length, blame).await);
                done += length;
            }
            all.push(reads);
        }
        Ok(all)
    }
}

fn final_length(end: ContentEnd) -> Option<u64> {
    match end {
        ContentEnd::Complete { length, .. } => Some(length),
        ContentEnd::Continues(_) => None,
    }
}

/// Returns the offset and the position for the hint of a piece's chunk. `whole` is the length of a new file without holes.
fn position(piece: &Piece, whole: Option<u64>) -> (u64, Position) {
    if let (Some(first), Some(_)) = (piece.spans.first(), whole) {
        return (first.offset, Position::Upload { length: whole });
    }
    let ranges = piece.spans.iter().map(
        |&Span {
             offset,
             length,
             is_hole,
         }| WrittenRange {
            offset,
            length,
            is_hole,
        },
    );
    (
        0,
        Position::Ranges {
            ranges: ranges.collect(),
            length: final_length(piece.end),
        },
    )
}

/// Writes chunks on the target.
struct Uploads {
    state: Arc<ClientState>,
    /// A free path in the target's directory.
    scratch: FsPath,
    turns: Semaphore,
}

impl Uploads {
    /// Waits for the `reads` of `piece`, seals their data, and completes the step.
    async fn store(
        self: Arc<Self>,
        mut ready: Ready,
        piece: Piece,
        reads: Vec<Vec<Reading>>,
        place: (NewFile, u64),
        origin: Origin,
    ) -> Result<Ready, Error> {
        let mut changes = RangeChanges {
            lease: None,
            chunk: None,
            ranges: Vec::new(),
            length: final_length(piece.end),
        };
        let (mut parts, mut total) = (Vec::new(), 0);
        for (
            Span {
                offset,
                length,
                is_hole,
            },
            reads,
        ) in piece.spans.into_iter().zip(reads)
        {
            let mut sum = RunningCrc::default();
            for read in reads {
                let bytes = read.await.map_err(Error::defect)??;
                sum.append(crc(&bytes), bytes.len() as u64);
                parts.push(bytes);
            }
            total += sum.len();
            changes.ranges.push(ChangedRange {
                offset,
                length,
                crc: (!is_hole).then(|| sum.crc()),
            });
        }
        if total > 0 {
            let is_large = total > SMALL_CHUNK_BYTES;
            let _turn = if is_large {
                Some(self.turns.acquire().await)
            } else {
                None
            };
            let (loose, chunk) = LooseChunk::seal(&self.state, place, origin, parts, &self.scratch)
                .boxed()
                .await?;
            (ready.chunk, changes.chunk) = (Some(loose), Some(chunk));
        }
        ready.step.content = Some((changes, piece.end));
        Ok(ready)
    }
}

/// Applies the steps in their order, and counts their entries and bytes. Those that become ready during a command form the next one.
async fn apply(target: &End, mut pending: mpsc::Receiver<Pending>) -> Result<(u64, u64), Error> {
    let mut batches = stream::poll_fn(move |context| pending.poll_recv(context))
        .buffered(1)
        .ready_chunks(BATCH_STEPS_MAX)
        .boxed();
    let (mut entries, mut bytes) = (0, 0);
    // The runtime's budget for one poll would otherwise end each batch early.
    while let Some(batch) = tokio::task::unconstrained(batches.next()).await {
        let mut batch: VecDeque<Ready> = batch.into_iter().collect::<Result<_, _>>()?;
        while let Some(first) = batch.front() {
            let cannot = format!("cannot mirror {} or the entries after it", first.step.path);
            let steps = fitting(batch.iter().map(|ready| &ready.step));
            let answer = target.write(RoundAction::Apply(steps)).await;
            let MirrorAnswer::Applied(done) = answer.map_err(|error| error.context(cannot))? else {
                return Err(unexpected());
            };
            for Ready { step, chunk, .. } in batch.drain(..batch.len().min(done as usize)) {
                entries += u64::from(step.entry.is_some());
                bytes += step
                    .content
                    .and_then(|(changes, _)| changes.chunk)
                    .map_or(0, |chunk| chunk.seal.length);
                chunk.into_iter().for_each(LooseChunk::used);
            }
        }
    }
    Ok((entries, bytes))
}

/// Returns the first steps of `batch` that fit a message, and at least one.
pub(super) fn fitting<'a, S: Clone + serde::Serialize + 'a>(batch: impl Iterator<Item = &'a S>) -> Vec<S> {
    let (mut steps, mut bytes) = (Vec::new(), 0);
    for step in batch {
        bytes += encode(step).len();
        if bytes > MESSAGE_BYTES_MAX / 2 && !steps.is_empty() {
            break;
        }
        steps.push(step.clone());
    }
    steps
}
