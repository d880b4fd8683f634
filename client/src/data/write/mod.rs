//! Writing a file: packets with their CRCs go in chunks down chains of chunkservers; seals and a commit make the file
//! appear.
//!
//! | module | task |
//! |---|---|
//! | `options` | what a program can choose for a new file |
//! | `file_writer` | writes a file chunk by chunk |
//! | `draft` | writes a new file in any order |
//! | `write_buffer` | collects small writes |
//! | `packet` | cuts packets, and has them ready to be sent again |
//! | `chunk` | sends the packets of one chunk, and seals it |
//! | `admission` | opens the stream of a chunk, and queues for it at busy chunkservers |
//! | `attempts` | decides whether a chunk is tried again after a failure |
//! | `chain` | decides which chunkserver of a chain has failed |
//! | `upload` | talks to the masters about one upload |
//! | `seals` | puts sealed chunks into file order |
//! | `chunk_pool` | writes small files, whose chunks are granted ahead |
//! | `local` | uploads local files |
//! | `resume` | continues an upload that was interrupted |
//! | `target`, `appender` | write to files that exist |
//! | `ranges`, `range_steps` | write many ranges at once; cut them into what one command takes |
//! | `queued` | stores the changes that a mount has queued |
//! | `loose_chunk` | seals chunks that a mirror puts into files later |
//! | `append_progress` | knows how much an appender has put into its file |
//! | `record_batcher` | appends small records in batches |
//!
//! Invariants: a CRC is computed once, here, from the bytes that the program gave. What is in flight or kept is bounded
//! by the chunks in flight, and together with all other files by [`crate::data::memory`]. Nothing appears before
//! [`FileWriter::finish`] has succeeded.

mod admission;
mod append_progress;
mod appender;
mod attempts;
mod chain;
mod chunk;
mod chunk_batcher;
mod chunk_pool;
#[doc(hidden)]
mod draft;
mod file_writer;
mod local;
mod loose_chunk;
mod options;
mod packet;
mod queued;
mod range_steps;
mod ranges;
mod record_batcher;
mod resume;
mod seals;
mod stream;
mod target;
mod tried;
mod upload;
pub(crate) mod write_buffer;

pub use appender::Appender;
pub use draft::Draft;
pub use file_writer::FileWriter;
pub(crate) use file_writer::create_empty;
pub(crate) use local::{LocalSource, upload_file};
pub(crate) use loose_chunk::LooseChunk;
pub use options::CreateOptions;
pub use queued::QueuedChange;
pub(crate) use queued::store_queued;
pub use range_steps::RangeWrite;
pub use resume::ResumedUpload;
pub(crate) use resume::{begins_with, resume_file, resume_writer};
pub use stream::WriteStream;
pub(crate) use target::{CachedUploads, Target};
