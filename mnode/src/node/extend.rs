//! The schema change of a write: many super tables in one statement.

use futures::future::BoxFuture;
use model::{NeededTable, Origin, Result};

use super::machine::Outcome;
use super::{DdlOutcome, Inner, Mnode};
use crate::state::{ChangeId, Command};

impl Mnode {
    /// Creates and extends super tables, with two records here and one request to each vgroup. It skips a table that
    /// [`Database::check_need`](crate::Database::check_need) refuses. A vgroup that fails is asked again. Whether a
    /// child or normal table has a new name only the vnodes know: ask them before.
    ///
    /// # Errors
    /// 0x0388; 0x0303; 0x03D3; errors of the vnodes; 0x6F80, after which nothing is changed.
    #[inline(never)]
    pub fn extend_stables<'a>(
        &'a self,
        by: &'a str,
        database: &'a str,
        tables: &'a [NeededTable],
        origin: Origin,
    ) -> BoxFuture<'a, Result<DdlOutcome>> {
        let begin = self.inner.submit_extension(self.change, by, database, tables, origin);
        Box::pin(self.inner.statement(self.change, Box::pin(begin)))
    }
}

impl Inner {
    async fn submit_extension(
        &self,
        change: Option<ChangeId>,
        by: &str,
        database: &str,
        tables: &[NeededTable],
        origin: Origin,
    ) -> Result<Outcome> {
        let plan = || self.read(|state| state.plan_extension(by, database, tables));
        self.lead()?;
        let command = match plan() {
            Ok(Some(command)) => Some(command),
            // A deposed leader could answer from stale state.
            _ => self.read_barrier().await.and_then(|()| plan())?,
        };
        let Some(command) = command else { return Ok(Outcome { unchanged: true, ..Outcome::default() }) };
        self.check_may_begin(database, &command).await?;
        // The statement that this one waits for may meet its needs.
        let nothing =
            || Command::ExtendStables { by: by.into(), database: database.into(), tables: Vec::new() };
        self.submit_when_free(change, || Ok(plan()?.unwrap_or_else(nothing).brought_by(origin))).await
    }
}
