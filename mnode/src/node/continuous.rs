//! Statements on continuous queries, and the statuses that their runner stores.

use futures::future::BoxFuture;
use model::Result;

use super::Mnode;
use crate::state::{Command, ContinuousChange, ContinuousStatuses};

impl Mnode {
    /// CREATE or DROP CONTINUOUS QUERY.
    ///
    /// # Errors
    /// 0x0303; 0x7190 exists with another text; 0x7191 limit.
    #[inline(never)]
    pub fn change_continuous<'a>(
        &'a self,
        by: &'a str,
        change: ContinuousChange,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.submit(Command::Continuous { by: by.into(), change }).await.map(drop) })
    }

    /// The statuses that this replica has.
    #[must_use]
    pub fn continuous_statuses(&self) -> ContinuousStatuses {
        self.inner.read(|state| state.continuous_statuses().clone())
    }

    /// Replaces the statuses of those of the queries that still exist.
    ///
    /// # Errors
    /// 0x090C on a replica that does not lead.
    #[inline(never)]
    pub fn store_continuous_statuses(&self, statuses: ContinuousStatuses) -> BoxFuture<'_, Result<()>> {
        Box::pin(
            async move { self.inner.submit(&Command::StoreContinuousStatuses { statuses }).await.map(drop) },
        )
    }
}
