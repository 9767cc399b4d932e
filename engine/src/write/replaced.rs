//! Logs the values of a file that an import did not keep.

use futures::future::BoxFuture;
use ingest::RejectedValue;
use model::{Code, Error, Result};
use proto::v1::ReplacedValue;

use crate::engine::Engine;
use crate::rejected::{IngestProtocol, RejectedSource};
use crate::session::Session;

/// The values of one call fit into the log's queue, beside those of other senders.
const VALUES_MAX: usize = 1_000;

impl Engine {
    /// Adds `values` to the rejected log. It waits for the log, so that a further call does not overflow its queue.
    ///
    /// # Errors
    /// If the user may not write to `database`, or there are more than 1,000 values.
    #[inline(never)]
    pub fn log_replaced<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
        file: &'a str,
        values: &'a [ReplacedValue],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.cache.guard(async move {
            self.require_write(session, database)?;
            if values.len() > VALUES_MAX {
                let detail = format!("values={} values_max={VALUES_MAX}", values.len());
                return Err(Error::with(Code::RequestTooLarge, detail).hint("log them in several calls"));
            }
            let (hooks, unknown) = (self.hooks.get()?, RejectedSource::new(IngestProtocol::Import, database));
            for ReplacedValue { table, column, value, reason, remedy } in values {
                let source = RejectedSource { table, user: &session.user, client: file, ..unknown };
                let reason = Error::text(Code::RowsCollide, reason.clone()).hint(remedy.clone());
                hooks.record_rejected(&source, &RejectedValue::new(column, value.as_bytes(), reason));
            }
            hooks.flush_rejected().await;
            Ok(())
        }))
    }
}
