//! Computes the digests of a body. Those of a long body are computed on other threads, while the request receives and stores it.
//!
//! MD5 and SHA-256 are each about as slow as the rest of an upload, and neither can be split. So each digest has its own queue.

use std::sync::Arc;

use bytes::Bytes;
use s3s::{S3Error, S3Result};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinError, spawn_blocking};
use tokio_util::task::AbortOnDropHandle;

use crate::memory::REQUEST_BYTES;

/// Bytes that the request hashes itself. Other threads would cost a short body more than they save.
const INLINE_BYTES: u64 = REQUEST_BYTES / 2;
/// The longest piece in a queue.
const PIECE_BYTES: usize = 128 << 10;
/// Pieces that wait in a queue. The queues of a body share their pieces.
const QUEUE_PIECES: usize = REQUEST_BYTES as usize / 2 / PIECE_BYTES;
/// Pieces after which a digest gives its thread to the next one that waits.
const TURN_PIECES: usize = 64;

/// Limits how many threads of a gateway hash at the same time. Clones share the limit.
#[derive(Clone)]
pub(crate) struct HashThreads(Arc<Semaphore>);

impl Default for HashThreads {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        // One upload has up to three digests.
        Self(Arc::new(Semaphore::new(cores.max(3))))
    }
}

/// Adds bytes to the state of a digest.
type Update<H> = fn(&mut H, &[u8]);

/// A digest in progress.
pub(crate) struct Digest<H> {
    length: u64,
    update: Update<H>,
    /// The hasher is either here or in the background.
    inline: Option<Box<H>>,
    background: Option<Background<H>>,
}

impl<H: Send + 'static> Digest<H> {
    pub(crate) fn new(hasher: H, update: Update<H>) -> Self {
        Self {
            length: 0,
            update,
            inline: Some(Box::new(hasher)),
            background: None,
        }
    }

    /// Adds `bytes`. Waits while too many earlier bytes have not been hashed. Not cancel-safe.
    pub(crate) async fn add(&mut self, bytes: &Bytes, threads: &HashThreads) {
        self.length += bytes.len() as u64;
        if let Some(hasher) = self.inline.take_if(|_| self.length > INLINE_BYTES) {
            self.background = Some(Background::start(hasher, self.update, threads.clone()));
        }
        if let Some(hasher) = &mut self.inline {
            (self.update)(hasher, bytes);
        } else if let Some(background) = &self.background {
            background.add(bytes).await;
        }
    }

    /// Returns the hasher once it has processed all bytes.
    pub(crate) async fn finish(self) -> S3Result<H> {
        match self.background {
            Some(background) => background.finish().await.map(|hasher| *hasher),
            None => Ok(*self.inline.expect("the hasher is here until it goes to the background")),
        }
    }
}

/// A hasher in the background. It occupies no thread while it waits for bytes.
struct Background<H> {
    queue: mpsc::Sender<Bytes>,
    task: AbortOnDropHandle<Result<Box<H>, JoinError>>,
}

impl<H: Send + 'static> Background<H> {
    fn start(mut hasher: Box<H>, update: Update<H>, threads: HashThreads) -> Self {
        let (queue, mut pieces) = mpsc::channel::<Bytes>(QUEUE_PIECES);
        let task = tokio::spawn(async move {
            while let Some(first) = pieces.recv().await {
                let thread = Arc::clone(&threads.0).acquire_owned().await;
                let drain = move || {
                    let _thread = thread;
                    let waiting = std::iter::from_fn(|| pieces.try_recv().ok());
                    for piece in std::iter::once(first).chain(waiting).take(TURN_PIECES) {
                        update(&mut hasher, &piece);
                    }
                    (hasher, pieces)
                };
                (hasher, pieces) = spawn_blocking(drain).await?;
            }
            Ok(hasher)
        });
        Self {
            queue,
            task: AbortOnDropHandle::new(task),
        }
    }

    async fn add(&self, bytes: &Bytes) {
        for piece in bytes.chunks(PIECE_BYTES) {
            // This fails only if the task has failed, which `finish` reports.
            let _ = self.queue.send(bytes.slice_ref(piece)).await;
        }
    }

    async fn finish(self) -> S3Result<Box<H>> {
        drop(self.queue);
        self.task.await.flatten().map_err(S3Error::internal_error)
    }
}

#[cfg(test)]
mod tests {
    use s3s::crypto::{Checksum as _, Md5};

    use super::*;

    #[tokio::test]
    async fn the_digest_does_not_depend_on_how_the_bytes_arrive() {
        let numbers = 0..3 * INLINE_BYTES as u32 / 4 + 1;
        let all = Bytes::from_iter(numbers.flat_map(u32::to_le_bytes));
        let (inline, threads) = (INLINE_BYTES as usize, HashThreads::default());
        for length in [0, 1, inline, inline + 1, all.len()] {
            for piece_bytes in [997, PIECE_BYTES, PIECE_BYTES + 1, all.len()] {
                let mut digest = Digest::new(Md5::new(), Md5::update);
                for piece in all[..length].chunks(piece_bytes) {
                    digest.add(&all.slice_ref(piece), &threads).await;
                }
                assert_eq!(digest.background.is_some(), length > inline);
                let found = digest.finish().await.unwrap().finalize();
                assert_eq!(
                    found,
                    Md5::checksum(&all[..length]),
                    "{length} bytes in pieces of {piece_bytes}"
                );
            }
        }
    }

    /// A hasher that blocks until the test lets it continue.
    fn gated(gate: &mut std::sync::mpsc::Receiver<()>, _: &[u8]) {
        let _ = gate.recv();
    }

    #[tokio::test]
    async fn a_slow_hasher_holds_up_the_body_only_when_its_queue_is_full() {
        use futures_util::FutureExt as _;
        let (gate, waiting) = std::sync::mpsc::channel();
        let (background, piece) = (
            Background::start(Box::new(waiting), gated, HashThreads::default()),
            Bytes::from(vec![0; PIECE_BYTES]),
        );
        // This completes only if the hasher has taken the first piece on another thread.
        for _ in 0..=QUEUE_PIECES {
            background.add(&piece).await;
        }
        assert!(background.add(&piece).now_or_never().is_none());
        drop(gate);
        background.finish().await.unwrap();
    }
}
