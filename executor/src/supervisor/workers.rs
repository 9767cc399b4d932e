//! The executor's own threads. Sinks run on them, so that a busy sink does not delay the server's requests.

use model::{Error, Result};
use tokio::runtime::{Builder, Handle, Runtime};

/// A runtime that starts at its first use.
#[derive(Debug, Default)]
pub(super) struct Workers(Option<Runtime>);

impl Workers {
    pub(super) fn handle(&mut self) -> Result<Handle> {
        let runtime = match self.0.take() {
            Some(runtime) => runtime,
            None => Builder::new_multi_thread()
                .worker_threads(
                    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1)),
                )
                .thread_name("executor")
                .enable_all()
                .build()
                .map_err(|error| {
                    Error::internal(format_args!("cannot start the executor's threads: {error}"))
                })?,
        };
        Ok(self.0.insert(runtime).handle().clone())
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        // A plain drop blocks, which panics on another runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
