//! The methods of a [`Vnode`] that read and search by row number.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Result, TopicId};

use super::Vnode;
use crate::subscribe::{self, NumberedReader, RowPosition, RowSearch};

impl Vnode {
    /// A reader of a topic by row number. It joins no group, appends nothing and does not hold back retention.
    #[must_use]
    pub fn row_reader(&self, topic: TopicId) -> NumberedReader {
        NumberedReader::new(
            Arc::clone(&self.replica),
            Arc::clone(&self.topics),
            Arc::clone(&self.tracker),
            topic,
        )
    }

    /// Finds a row among the records that this replica has applied. Its numbers may be told to a client.
    ///
    /// # Errors
    /// [`Code::OffsetOutOfRange`](model::Code::OffsetOutOfRange) for a number beyond the end;
    /// [`Code::ClockUncertain`](model::Code::ClockUncertain) for a time; I/O errors and WAL corruption.
    #[inline(never)]
    pub fn find_row(&self, search: RowSearch) -> BoxFuture<'_, Result<RowPosition>> {
        Box::pin(async move {
            let found = subscribe::find_row(&self.replica, &self.tracker, search).await?;
            self.replica.serve_rows(found.bounds.next).await?;
            Ok(found)
        })
    }

    /// The number to tell a group that resumes at `row`. It is moved past a gap, because some clients list every offset
    /// between their start and the first message.
    pub(super) async fn serve_resume_row(&self, row: u64) -> Result<u64> {
        let row = self.replica.state.read().rows.skip_forward(row);
        self.replica.serve_rows(row.min(self.next_row())).await?;
        Ok(row)
    }
}
