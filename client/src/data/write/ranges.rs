//! Writing many ranges of a file: their bytes are sealed in one chunk, and one command puts them in their places.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use gabion_protocol::hint::Position;
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::messages::master::{
    AttributeChange, ChangeOptions, Edit, EditAction, Metadata, MutationTimes, RangeChanges, Response, SealedChunk,
    SpliceAt,
};
use gabion_protocol::{ErrorCode, FsPath};

use super::chunk_pool;
use super::range_steps::{RangeWrite, Step, steps};
use super::target::{CachedUploads, Target, packets_of, seal_part};
use crate::Error;
use crate::data::edit::{command, metadata};

/// What goes with the last step of a write.
#[derive(Default)]
struct Ending {
    length: Option<u64>,
    options: ChangeOptions,
    times: Option<MutationTimes>,
}

/// Ends when the file may be changed.
type Turn<'a> = BoxFuture<'a, Result<(), Error>>;

impl Target {
    /// Does what [`crate::File::write_ranges`] says. Boxed, so that it is compiled with this crate only.
    pub(crate) fn write_ranges<'a>(
        &'a self,
        uploads: &'a CachedUploads,
        ranges: Vec<RangeWrite>,
        length: Option<u64>,
        (options, times): (ChangeOptions, Option<MutationTimes>),
        turn: Turn<'a>,
    ) -> BoxFuture<'a, Result<Metadata, Error>> {
        Box::pin(async move {
            let mut left = steps(&ranges, length, self.chunk_bytes.max(1))?;
            left.reverse();
            let turn = turn.shared();
            let may_be_split = options.precondition.is_none();
            if left.len() > 1 && !may_be_split {
                let message =
                    "the write is too large to apply atomically, which is required when it has a precondition";
                return Err(Error::new(ErrorCode::LimitExceeded, message));
            }
            let mut plain = Ending::default();
            // A setuid file must lose its privileges with the first new byte.
            if options.attributes.changes.contains(&AttributeChange::DropPrivileges) {
                plain.options.attributes.changes.push(AttributeChange::DropPrivileges);
            }
            let (last, mut to_cut) = (Ending { length, options, times }, length);
            // All steps get their times now, so that salvage puts them before a later write that runs at the same time.
            let mut written_us = self.client.masters.write_clock.next_us();
            loop {
                let step = left.pop().unwrap_or_default();
                written_us += 1;
                let ending = if left.is_empty() { &last } else { &plain };
                let answer = match self
                    .write_step(uploads, (&step, written_us), ending, turn.clone())
                    .await
                {
                    Err(error) if self.should_retry(&error).await => {
                        self.write_step(uploads, (&step, written_us), ending, turn.clone())
                            .await
                    }
                    answer => answer,
                };
                // Its error must not be taken for one of this step.
                turn.clone().await?;
                match answer {
                    Ok(answer) if left.is_empty() => return Ok(metadata(answer)?),
                    Ok(_) => {}
                    // There are more extents than one step may replace: behind the new end, or under the ranges.
                    Err(error) if error.code() == ErrorCode::LimitExceeded && may_be_split => {
                        match to_cut.take_if(|_| left.is_empty()) {
                            Some(length) => {
                                self.truncate(length).await?;
                                left.push(step);
                            }
                            None => left.extend(step.halves().ok_or(error)?.into_iter().rev()),
                        }
                    }
                    Err(error) => return Err(error),
                }
            }
        })
    }

    /// Seals the bytes of a step in a chunk, if it has any, and sends its command.
    async fn write_step(
        &self,
        uploads: &CachedUploads,
        (step, written_us): (&Step, u64),
        ending: &Ending,
        turn: Shared<Turn<'_>>,
    ) -> Result<Response, Error> {
        let op = |chunk: Option<SealedChunk>| {
            let changes = RangeChanges {
                lease: self.lease,
                ranges: step.ranges(chunk.as_ref().map(|chunk| (chunk.seal.length, chunk.seal.crc))),
                chunk,
                length: ending.length,
            };
            let (action, options) = (EditAction::Write(changes), ending.options.clone());
            command(Edit::new(self.file, FsPath::root(), action, options), ending.times)
        };
        let with_chunk = |upload, generation, seal| {
            op(Some(SealedChunk {
                upload,
                generation,
                seal,
            }))
        };
        let mut origin = self.origin(Position::Ranges {
            ranges: step.written(),
            length: ending.length,
        });
        origin.written_us = written_us;
        let data = step.data();
        if data.iter().map(|part| part.len() as u64).sum::<u64>() <= SMALL_CHUNK_BYTES {
            turn.await?;
            return match packets_of(data).next() {
                Some(packet) => chunk_pool::put_into(&self.client, self.file, &origin, &packet, with_chunk).await,
                None => Ok(self.client.masters.command(op(None)).await?),
            };
        }
        let cached = uploads.of(SpliceAt::Offset(0));
        let upload = cached.get(self).await?;
        let (ino, generation) = upload.owner();
        let sent = async {
            let seal = seal_part(Arc::clone(&upload), 0, origin, data).await?;
            turn.await?;
            Ok(upload.command(with_chunk(ino, generation, seal)).await?)
        };
        let answer: Result<_, Error> = sent.await;
        if answer.is_err() {
            // The unused chunk is deleted with the upload.
            cached.forget(&upload).await;
        }
        answer
    }
}
