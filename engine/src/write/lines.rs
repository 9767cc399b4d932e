//! Line protocol writes. Missing super tables, columns and tags are created first.

use model::{Error, Result, TimeUnit, Zone};
use query::ast::{ObjectName, Statement, TableOptions};
use query::insert::plan_lines;
use query::lines::{self, Missing, Wanted};

use crate::engine::Engine;
use crate::session::{Session, StatementContext};

impl Engine {
    /// Writes lines whose timestamps are in `unit`, and returns the number of rows.
    ///
    /// # Errors
    /// An invalid line changes nothing. If rows are rejected later, schema changes are kept. A retry is safe if
    /// every line has a timestamp.
    pub async fn write_lines(
        &self,
        session: &Session,
        database: &str,
        text: &str,
        unit: TimeUnit,
    ) -> Result<u64> {
        self.require_write(session, database)?;
        let cx = self.context(Some(database.to_owned()), Zone::UTC);
        let lines = lines::parse(text, unit)?;
        let wanted = lines::wanted(&lines)?;
        let shared = loop {
            let shared = self.schemaless_lock.read().await;
            if wanted
                .iter()
                .map(|wanted| self.next_schema_change(database, wanted))
                .all(|change| matches!(change, Ok(None)))
            {
                break shared;
            }
            drop(shared);
            let _exclusive = self.schemaless_lock.write().await;
            for wanted in &wanted {
                self.evolve_schema(session, &cx, database, wanted).await?;
            }
        };
        let catalog = self.cache.catalog();
        let found = catalog.database(database)?;
        let plan = plan_lines(&lines, &found.info, cx.now_ns, |name| found.stables.get(name).cloned())?;
        let written = self
            .write_plan(session, plan, cx.now_ns, || lines.iter().any(|line| line.time_ns.is_none()))
            .await;
        drop(shared);
        written
    }

    /// Extends a super table one change at a time, because other clients may be altering it too.
    async fn evolve_schema(
        &self,
        session: &Session,
        cx: &StatementContext,
        database: &str,
        wanted: &Wanted,
    ) -> Result<()> {
        let mut tried: Option<(Statement, Option<Error>)> = None;
        while let Some(statement) = self.next_schema_change(database, wanted)? {
            if let Some((_, error)) = tried.take().filter(|(last, _)| *last == statement) {
                return Err(error.unwrap_or_else(|| {
                    Error::internal("a schema change succeeded but is not in the catalog")
                }));
            }
            // An error counts only if the change is still needed afterwards.
            let error = self.define(session, cx, statement.clone()).await.err();
            tried = Some((statement, error));
        }
        Ok(())
    }

    /// The next statement that the super table needs to hold the lines.
    fn next_schema_change(&self, database: &str, wanted: &Wanted) -> Result<Option<Statement>> {
        let catalog = self.cache.catalog();
        let stable = catalog.database(database)?.stables.get(&wanted.stable);
        let name = ObjectName::new(Some(database), &wanted.stable);
        Ok(match wanted.missing(stable.map(|stable| &*stable.schema))? {
            Missing::Stable { columns, tags } => {
                let options = TableOptions::default();
                Some(Statement::CreateStable { if_not_exists: true, name, columns, tags, options })
            }
            Missing::Parts(parts) => {
                let alter = |change| Statement::AlterTable { stable: true, name, change };
                parts.into_iter().next().map(alter)
            }
        })
    }
}
