//! Holds a block's DROP COLUMN back until COMMIT, or until the next statement is known to be valid.
//!
//! The values are not copied. This catches the ORMs that drop a column and add it again because the catalog spells its type
//! differently, which would erase it at each start.

use futures::future::BoxFuture;
use model::{ColumnDef, Error, Result};
use query::ast::{AlterTable, ColumnSpec, Statement};

use super::{Kind, Object, Step, TransactionBlock, first_word};
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};

pub(super) struct ColumnDrop {
    table: Object,
    column: ColumnDef,
    cx: StatementContext,
    /// `None` once it has run.
    statement: Option<Statement>,
}

impl TransactionBlock {
    /// Refuses to add a column whose DROP is pending, with the type that it has.
    pub(super) fn check_added_again(&self, cx: &StatementContext, next: &Statement) -> Result<()> {
        let Statement::AlterTable { name, change, .. } = next else { return Ok(()) };
        let columns = match change {
            AlterTable::AddColumn(column) => std::slice::from_ref(column),
            AlterTable::AddColumns { columns, .. } => columns,
            _ => return Ok(()),
        };
        let table = Object::new(Kind::Table, cx.database_of(name)?, &name.name);
        let is_dropped = |added: &&ColumnSpec| {
            self.steps.iter().any(|step| {
                matches!(step, Step::DropColumn(dropped) if dropped.statement.is_some()
                    && dropped.table == table
                    && (&dropped.column.name, dropped.column.data_type) == (&added.name, added.data_type))
            })
        };
        let Some(added) = columns.iter().find(is_dropped) else { return Ok(()) };
        Err(Error::not_supported(format_args!("dropping {} and adding it with the same type", added.name)).hint(
            "that erases its values; declare text and JSON columns as varchar in your ORM, or COMMIT right after the DROP",
        ))
    }
}

impl Engine {
    /// Call this before a block prepares `sql`, so that it is described as it will run. Returns warnings.
    ///
    /// # Errors
    /// Those of a pending DROP COLUMN.
    #[inline(never)]
    pub fn prepare_in_block<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        block: &'a mut TransactionBlock,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            if block.steps.is_empty() || first_word(sql, cx) == "ALTER" {
                return Ok(Vec::new());
            }
            self.drop_pending_columns(session, block).await
        })
    }

    /// `None` unless `statement` drops a column that it may drop.
    pub(super) async fn column_drop(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: Option<&Statement>,
    ) -> Result<Option<ColumnDrop>> {
        let Some(Statement::AlterTable { name, change: AlterTable::DropColumn(column), .. }) = statement
        else {
            return Ok(None);
        };
        let database = cx.database_of(name)?;
        let find = async {
            self.require_write(session, database)?;
            self.find(database, &name.name).await
        };
        let Some(found) = self.cache.guard(find).await? else { return Ok(None) };
        let (relation, _) = self.relation_of(found)?;
        let droppable = relation
            .schema()
            .and_then(|schema| schema.column(column))
            .filter(|(at, it)| *at > 0 && !it.is_key);
        Ok(droppable.map(|(_, column)| ColumnDrop {
            table: Object::new(Kind::Table, database, &name.name),
            column: column.clone(),
            cx: cx.clone(),
            statement: statement.cloned(),
        }))
    }

    /// Runs the DROP if it is pending, and returns its note.
    pub(super) async fn drop_column(
        &self,
        session: &Session,
        dropped: &ColumnDrop,
    ) -> Result<Option<String>> {
        let Some(statement) = dropped.statement.clone() else { return Ok(None) };
        Ok(match self.execute_parsed(session, &dropped.cx, statement).await? {
            Outcome::Noted(note) => Some(note),
            _ => None,
        })
    }

    /// The next statement must see the effect. Returns warnings.
    pub(super) async fn drop_pending_columns(
        &self,
        session: &Session,
        block: &mut TransactionBlock,
    ) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        for step in &mut block.steps {
            if let Step::DropColumn(dropped) = step
                && dropped.statement.is_some()
            {
                warnings.extend(self.drop_column(session, dropped).await?);
                warnings.push(format!(
                    "{} is dropped now, and a rollback does not restore it",
                    dropped.column.name
                ));
                dropped.statement = None;
            }
        }
        Ok(warnings)
    }
}
