//! Bulk ingest: loads Arrow batches into a table, which it can create or replace.

mod definition;
mod overwrites;

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use model::{Code, DatabaseInfo, Error, Result, SqlDialect, StableInfo, TableSchema, TableUid};
use query::ast::{DropTable, ObjectName, Statement};
use query::binding::Binding;
use query::insert::{InsertCatalog, InsertTarget, InsertTemplate, TargetKind};

use self::definition::Definition;
use self::overwrites::Overwrites;
use crate::engine::Engine;
use crate::load::Load;
use crate::privileges::writable;
use crate::session::{Session, StatementContext};
use crate::system::{TableDescription, TableType};
use crate::write::{LoadProgress, chunks, run_planning};

/// What to do if the table exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfExists {
    /// Refuse the load.
    Fail,
    /// Add the rows to it.
    Append,
    /// Drop it and create it anew.
    Replace,
}

/// Where a bulk load goes.
#[derive(Debug)]
pub struct IngestRequest {
    /// The exact name of the table.
    pub table: ObjectName,
    /// Whether a missing table is created.
    pub creates: bool,
    /// What happens to an existing table.
    pub if_exists: IfExists,
    /// The columns that become the tags of a new super table.
    pub tags: Vec<String>,
}

/// A bulk load in progress.
#[derive(Debug)]
pub struct Ingest {
    template: InsertTemplate,
    /// Set if this load created the table.
    created: Option<Definition>,
    /// Set if that table cannot get a hidden key.
    overwrites: Option<Overwrites>,
}

impl Engine {
    /// Finds or creates the table for batches like `first`. It writes no rows.
    ///
    /// # Errors
    /// No table is dropped or created if `first` cannot be stored.
    #[inline(never)]
    pub fn begin_ingest<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        request: IngestRequest,
        first: &'a RecordBatch,
    ) -> BoxFuture<'a, Result<Ingest>> {
        Box::pin(self.cache.guard(async move {
            let IngestRequest { table, creates, if_exists, mut tags } = request;
            let database =
                Arc::clone(&writable(&self.cache.metadata(), &session.user, cx.database_of(&table)?)?.info);
            let existing = self.describe_table(session, &database.name, &table.name).await?;
            let names = column_names(first, existing.as_ref());
            let template = InsertTemplate::for_table(
                table.clone(),
                Some(names.clone()),
                names.len(),
                &self.insert_context(cx),
            )?;
            match (&existing, if_exists) {
                (None, _) if creates => {}
                (None, _) => return Err(self.no_such_table(&database.name, &table).await),
                (Some(_), IfExists::Append) => {
                    return Ok(Ingest { template, created: None, overwrites: None });
                }
                (Some(_), IfExists::Fail) => {
                    return Err(
                        Error::with(Code::TableExists, &table.name).hint("append to it, or replace it")
                    );
                }
                (Some(old), IfExists::Replace) if old.table_type == TableType::Child => {
                    return Err(
                        Error::not_supported("replacing a child table").hint("DELETE its rows, then append")
                    );
                }
                (Some(old), IfExists::Replace) if tags.is_empty() => {
                    tags.extend(old.schema.tags.iter().map(|tag| tag.name.clone()))
                }
                (Some(_), IfExists::Replace) => {}
            }
            let key = existing.as_ref().and_then(|old| old.schema.key()).map(|key| key.name.as_str());
            let definition = Definition::infer(table.clone(), &names, first.columns(), &tags, key)?;
            // Concurrent loads may all find the table missing.
            let create = definition.create_statement(if_exists == IfExists::Append)?;
            self.dry_run(cx, &template, PlannedTable::new(database, definition.schema()), first).await?;
            let keeps_all = !definition.has_declared_key();
            if !keeps_all {
                definition.overwrites(names.clone()).check(&Binding::new(first.columns().to_vec())?)?;
            }
            if existing.is_some() {
                self.execute_parsed(
                    session,
                    cx,
                    Statement::DropTables(vec![DropTable { if_exists: true, name: table, cascades: false }]),
                )
                .await?;
            }
            self.execute_parsed(session, cx, create).await?;
            let overwrites = (!keeps_all).then(|| definition.overwrites(names));
            Ok(Ingest { template, created: Some(definition), overwrites })
        }))
    }

    /// Writes a batch. A table that this load created is widened for longer strings.
    ///
    /// # Errors
    /// As [`Self::execute_many`], and [`Code::RowsCollide`] if rows would overwrite each other.
    #[inline(never)]
    pub fn ingest<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        ingest: &'a mut Ingest,
        batch: &'a RecordBatch,
        progress: &'a mut LoadProgress,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let rows = Binding::new(batch.columns().to_vec())?;
            if let Some(overwrites) = &mut ingest.overwrites {
                overwrites.check(&rows)?;
            }
            if let Some(definition) = &mut ingest.created {
                for alter in definition.widen(batch.columns()) {
                    self.execute_parsed(session, cx, alter).await?;
                }
            }
            // A batch is not SQL, and converts alike in both modes.
            let cx = &StatementContext {
                dialect: SqlDialect::Tdengine,
                load: Some(Load::default()),
                ..cx.clone()
            };
            self.insert_chunks(session, cx, &ingest.template, &rows, progress).await
        })
    }

    async fn dry_run(
        &self,
        cx: &StatementContext,
        template: &InsertTemplate,
        mut table: PlannedTable,
        batch: &RecordBatch,
    ) -> Result<()> {
        template.describe(None, &mut table)?;
        let cx = &cx.clone().with_dialect(SqlDialect::Tdengine);
        let binding = Binding::new(batch.columns().to_vec())?;
        let mut rows_before = 0;
        for chunk in chunks(template, &binding) {
            let (rows, bytes) = (chunk.rows(), template.planning_bytes(&chunk));
            let _memory = self.reserve_request(bytes).await?;
            run_planning(bytes, || {
                template.plan(&[chunk], rows_before, &self.insert_context(cx), &mut table)
            })?;
            rows_before += rows;
        }
        Ok(())
    }
}

/// The name of each field, or its lower-case form if the table has only that.
fn column_names(batch: &RecordBatch, table: Option<&TableDescription>) -> Vec<String> {
    let is_known = |name: &str| {
        name == "tbname"
            || table.is_some_and(|table| table.schema.column(name).or(table.schema.tag(name)).is_some())
    };
    let names =
        batch.schema_ref().fields().iter().map(|field| (field.name(), field.name().to_ascii_lowercase()));
    names
        .map(|(exact, folded)| if !is_known(exact) && is_known(&folded) { folded } else { exact.clone() })
        .collect()
}

/// A catalog with just the table that is about to be created.
struct PlannedTable(InsertTarget);

impl PlannedTable {
    fn new(database: Arc<DatabaseInfo>, schema: TableSchema) -> Self {
        let schema = Arc::new(schema);
        let kind = if schema.tags.is_empty() {
            TargetKind::Normal(schema)
        } else {
            let (uid, name) = (TableUid::default(), String::new());
            TargetKind::Stable(Arc::new(StableInfo { uid, name, schema, create_time_ns: 0, comment: None }))
        };
        Self(InsertTarget { database, kind })
    }
}

impl InsertCatalog for PlannedTable {
    fn target(&mut self, _: &ObjectName, _: Option<&ObjectName>) -> Result<InsertTarget> {
        Ok(self.0.clone())
    }

    fn check_children(&mut self, _: &DatabaseInfo, _: TableUid, _: &[&str]) -> Result<()> {
        Ok(())
    }
}
