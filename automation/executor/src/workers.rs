//! The executor's own threads. Sinks and rule nodes run on them, so that they do not delay the server's requests.

use model::{Error, Result};
use tokio::runtime::{Builder, Handle, Runtime};

/// A runtime that starts at its first use.
#[derive(Debug)]
pub(crate) struct Workers {
    name: &'static str,
    cores_per_thread: usize,
    runtime: Option<Runtime>,
}

impl Workers {
    pub(crate) const fn for_sinks() -> Self {
        Self { name: "executor", cores_per_thread: 2, runtime: None }
    }

    /// Apart from those of the sinks, because a pack keeps its thread busy.
    pub(crate) const fn for_rules() -> Self {
        Self { name: "rules", cores_per_thread: 1, runtime: None }
    }

    pub(crate) fn handle(&mut self) -> Result<Handle> {
        let runtime = match self.runtime.take() {
            Some(runtime) => runtime,
            None => Builder::new_multi_thread()
                .worker_threads(
                    std::thread::available_parallelism()
                        .map_or(1, |cores| (cores.get() / self.cores_per_thread).max(1)),
                )
                .thread_name(self.name)
                .enable_all()
                .build()
                .map_err(|error| {
                    Error::internal(format_args!("cannot start the executor's threads: {error}"))
                })?,
        };
        Ok(self.runtime.insert(runtime).handle().clone())
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        // A plain drop blocks, which panics on another runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
