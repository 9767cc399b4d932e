//! Runs work outside the caller's task.

use model::Result;

/// Runs `work` on the blocking thread pool.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(raft::of_join)?
}

/// Runs `work` to its end even if the caller is cancelled.
///
/// Whatever writes a checkpoint needs this. Dropped halfway, it would forget the changes that it has captured, and release
/// its lock while a blocking thread is still writing.
pub(crate) async fn uncancellable<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    tokio::spawn(work).await.map_err(raft::of_join)?
}
