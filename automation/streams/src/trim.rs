//! Lets TRIM DATABASE wait for the streams that hold its rows.

use std::time::Duration;

use futures::future::BoxFuture;
use model::stream::Stream;
use model::{Clock as _, Code, Error, Result};
use tokio::time::{Instant, timeout};

use crate::service::Streams;
use crate::source_keep::advance_due_ns;

const WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_PERIOD: Duration = Duration::from_millis(50);

impl Streams {
    /// Waits until the running streams let expiry delete what is due in `database`. Returns a note if that takes too long.
    #[inline(never)]
    pub fn await_horizons<'a>(&'a self, database: &'a str) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            let (metadata, started) = (self.engine.metadata(), Instant::now());
            let is_read = metadata.streams().any(|stream| stream.source_database == database);
            let now_ns = self.engine.clock().expiry_now_ns();
            let Some(now_ns) = now_ns.filter(|_| is_read) else {
                return Ok(None);
            };
            loop {
                let streams = self.engine.mnode().streams().await?;
                let catalog = self.engine.cache().catalog();
                let options = &catalog.database(database)?.info.options;
                let is_behind = |stream: &Stream| {
                    let wait = stream.expiry_wait();
                    let hold =
                        wait.valid_hold(options, stream.source_relation(), self.engine.clock().now_ns());
                    wait.is_running && advance_due_ns(stream, options, hold) <= now_ns
                };
                if !streams.iter().any(|stream| stream.source_database == database && is_behind(stream)) {
                    return Ok(None);
                }
                if started.elapsed() >= WAIT_MAX {
                    let note = "some expired rows stay until the streams that read them have caught up; see lag in SHOW STREAMS";
                    return Ok(Some(note.to_owned()));
                }
                if timeout(POLL_PERIOD, self.engine.shutting_down()).await.is_ok() {
                    return Err(Error::of(Code::ShuttingDown));
                }
            }
        })
    }
}
