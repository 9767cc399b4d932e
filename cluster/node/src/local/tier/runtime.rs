//! The threads of a cold store. However long the store hangs, it blocks none of the server's threads.

use futures::future::BoxFuture;
use model::{Code, Error, Result};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// One can hash an upload while the other serves queries.
const WORKERS: usize = 2;

#[derive(Debug)]
pub(super) struct StoreRuntime {
    /// `None` once it is being dropped.
    runtime: Option<Runtime>,
    url: String,
}

impl StoreRuntime {
    pub fn start(url: &str) -> Result<Self> {
        let built = Builder::new_multi_thread()
            .worker_threads(WORKERS)
            .thread_name("cold-store")
            .enable_all()
            .build();
        let runtime = built.map_err(|cause| {
            Error::text(Code::Io, format!("cannot start the threads of the cold store: cause={cause}"))
        })?;
        Ok(Self { runtime: Some(runtime), url: url.to_owned() })
    }

    /// Runs `request`, which may use timers. Dropping the result cancels it.
    pub fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let (handle, url) = (self.runtime.as_ref().map(|runtime| runtime.handle().clone()), self.url.clone());
        Box::pin(async move {
            let mut task = JoinSet::new();
            if let Some(handle) = &handle {
                task.spawn_on(request, handle);
            }
            match task.join_next().await {
                Some(Ok(outcome)) => outcome,
                _ => Err(Error::with(
                    Code::ColdStoreUnavailable,
                    format_args!("a request was aborted: url={url}"),
                )),
            }
        })
    }
}

impl Drop for StoreRuntime {
    /// Does not wait, because a thread may never return from a file system that hangs.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// The error for an object that is `problem`, such as `missing`.
pub(super) fn lost(url: &str, key: &str, problem: &str) -> Error {
    Error::with(Code::ColdObjectLost, format_args!("it is {problem}: object={url}/{key}"))
}
