//! Runs work that waits for a disk, or computes for long, outside the async runtime's worker threads.

use tokio::sync::oneshot;
use tokio::task::JoinError;

/// Runs `work` on a thread that may block, and returns its result. Fails if `work` panics, or if the runtime ends
/// first. The work starts at once, and continues if the returned future is dropped.
///
/// All work is boxed, so that the runtime's code for a task is compiled once and not for each kind of work.
pub fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> + Send {
    let (answer, answered) = oneshot::channel();
    let work: Box<dyn FnOnce() + Send> = Box::new(move || {
        // The caller may have dropped the future.
        let _ = answer.send(work());
    });
    let ended = tokio::task::spawn_blocking(work);
    async move {
        ended.await?;
        Ok(answered.await.expect("work that has ended has answered"))
    }
}
