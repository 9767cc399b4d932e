//! Gives the rows of messages that were received earlier their final timestamps.

use engine::service::{Backfill, TimeChooser as _};
use futures::future::BoxFuture;
use model::Result;

use super::RowWriter;
use crate::blocks;
use crate::bound::Bound;

impl RowWriter {
    /// Moves each generated timestamp to a tick that no other row of the table has or will get.
    ///
    /// # Errors
    /// The table cannot be read, or its leader cannot be reached.
    #[inline(never)]
    pub fn backfill<'a>(&'a self, backfill: &'a Backfill, bound: &'a mut Bound) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            // Each row that does not follow the one before would be a block, and so a query.
            let mut next = i64::MIN;
            for row in bound.child.rows.iter_mut().filter(|row| row.is_generated) {
                row.tick = row.tick.max(Some(next));
                next = row.tick.map_or(next, |tick| tick.saturating_add(1));
            }
            let mut request = blocks::request(bound.database.options.precision, std::iter::once(&*bound))?;
            let ticks = backfill
                .choose(&self.engine, &bound.database, &mut request.blocks, &request.generated)
                .await?;
            for (row, tick) in bound.child.rows.iter_mut().filter(|row| row.is_generated).zip(ticks) {
                (row.tick, row.is_generated) = (Some(tick), false);
            }
            Ok(())
        })
    }
}
