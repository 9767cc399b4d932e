//! Runs work outside the caller's task.

use std::sync::OnceLock;

use model::Result;

static RELEASE_MEMORY: OnceLock<fn()> = OnceLock::new();

/// Sets what a thread calls after a flush, a compaction or other work with large buffers. Like the allocator, it is one for
/// the process: only the first call counts.
pub fn set_memory_release(release: fn()) {
    RELEASE_MEMORY.get_or_init(|| release);
}

/// Runs `work` on the blocking thread pool.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(raft::of_join)?
}

/// Like [`blocking`], for work with large buffers. An allocator keeps freed memory for the thread that used it, and small
/// jobs keep the pool's threads alive. So in time, each thread would hold as much as the largest job has needed.
pub(crate) async fn blocking_and_release<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    blocking(move || {
        let result = work();
        if let Some(release) = RELEASE_MEMORY.get() {
            release();
        }
        result
    })
    .await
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

#[cfg(test)]
mod tests {
    use std::thread::{self, ThreadId};

    use parking_lot::Mutex;

    use super::*;

    #[tokio::test]
    async fn the_thread_that_did_the_work_releases_its_memory() {
        static RELEASED: Mutex<Vec<ThreadId>> = Mutex::new(Vec::new());
        set_memory_release(|| RELEASED.lock().push(thread::current().id()));
        let worker = blocking_and_release(|| Ok(thread::current().id())).await.unwrap();
        assert!(RELEASED.lock().contains(&worker));
    }
}
