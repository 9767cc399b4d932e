//! Runs the importer's requests in the user's session.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _, UInt32Array};
use arrow::compute::{cast, concat, take};
use arrow::datatypes::{DataType as ArrowType, Int64Type};
use client::{Column, ReplacedValue, value_at};
use engine::{Outcome, WriteTarget};
use gateway_http::plain_arrays;
use import::{Batch, Child, Destination, Server, Table, TableName, Writer};
use model::{Code, ColumnDef, ColumnId, Error, Result, SqlDialect, Value, Zone};
use proto::keys::RowKeys;
use proto::write::{self, TableRun, WriteBlock};
use routing::layout::divide_block;
use tokio::runtime::Handle;

use crate::web::Operator;

/// Its methods block, so call them on a blocking thread.
pub(super) struct Local<'a>(pub &'a Operator);

impl Server for Local<'_> {
    fn zone(&self) -> Result<Option<String>> {
        Ok(Some(self.0.zone).filter(|zone| *zone != Zone::UTC).map(query::zone_text))
    }

    fn execute(&self, sql: &str) -> Result<()> {
        self.query(sql).map(drop)
    }

    fn query(&self, sql: &str) -> Result<Vec<Vec<Value>>> {
        Handle::current().block_on(Box::pin(values(self.0, sql)))
    }

    fn writer(&self, name: &TableName) -> Result<Box<dyn Writer + '_>> {
        let Operator { engine, session, .. } = self.0;
        let target = Handle::current().block_on(engine.write_target(session, &name.database, &name.table))?;
        Ok(Box::new(LocalWriter {
            operator: self.0,
            target,
            columns: Vec::new(),
            tables: Vec::new(),
            written: 0,
        }))
    }
}

async fn values(operator: &Operator, sql: &str) -> Result<Vec<Vec<Value>>> {
    let (cx, mut rows) = (operator.context().with_dialect(SqlDialect::Tdengine), Vec::new());
    if let Outcome::Rows(mut result) = operator.engine.execute(&operator.session, &cx, sql).await? {
        while let Some(batch) = result.query.next().await.transpose()? {
            let arrays = plain_arrays(&result.query.columns, &batch)?;
            let row = |row: usize| Vec::from_iter(arrays.iter().map(|array| value_at(array, row)));
            rows.extend((0..batch.num_rows()).map(row));
        }
        result.memory.end()?;
    }
    Ok(rows)
}

struct LocalWriter<'a> {
    operator: &'a Operator,
    target: WriteTarget,
    columns: Vec<ColumnId>,
    /// By the importer's numbers.
    tables: Vec<Arc<write::TableName>>,
    /// The rows of the writes that succeeded.
    written: u64,
}

impl Writer for LocalWriter<'_> {
    fn table(&self) -> Table {
        let (schema, precision) = (&self.target.schema, self.target.database.options.precision);
        let column = |of: &ColumnDef| Column { name: of.name.clone(), data_type: of.data_type, precision };
        Table {
            columns: schema.columns.iter().map(column).collect(),
            tags: schema.tags.iter().map(column).collect(),
            key: schema.key().map(|key| key.name.clone()),
            times: self.target.times(self.operator.context().now_ns),
        }
    }

    fn select(&mut self, columns: &[&str]) -> Result<()> {
        let id = |name: &&str| match self.target.schema.column(name) {
            Some((_, column)) => Ok(column.id),
            None => Err(Error::with(Code::InvalidColumn, name)),
        };
        self.columns = columns.iter().map(id).collect::<Result<_>>()?;
        Ok(())
    }

    fn log_replaced(&mut self, file: &str, values: &[ReplacedValue]) -> Result<()> {
        let Operator { engine, session, .. } = self.operator;
        Handle::current().block_on(engine.log_replaced(session, &self.target.database.name, file, values))
    }
}

impl Destination for LocalWriter<'_> {
    fn write(&mut self, batch: Batch, children: &[Child]) -> Result<()> {
        for Child { name, tags } in children.iter().skip(self.tables.len()) {
            self.tables.push(Arc::new(write::TableName::new(name, (!tags.is_empty()).then(|| tags.clone()))));
        }
        let (database, mut parts) = (&self.target.database, BTreeMap::new());
        divide_block(database, &self.block(&batch)?, &mut parts)?;
        let blocks =
            parts.into_iter().flat_map(|(id, blocks)| blocks.into_iter().map(move |block| (id, block)));
        let Operator { engine, session, .. } = self.operator;
        session.check_open()?;
        let started =
            Handle::current().block_on(engine.start_write(session, &database.name, blocks.collect()))?;
        self.written += Handle::current().block_on(started.finish())?;
        Ok(())
    }

    /// Each write has waited for its own acknowledgement.
    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    fn acknowledged_rows(&self) -> u64 {
        self.written
    }
}

impl LocalWriter<'_> {
    /// The rows by table, time and key. A batch has no key twice.
    fn block(&self, batch: &Batch) -> Result<WriteBlock> {
        let mut columns: Vec<(ColumnId, ArrayRef)> = Vec::new();
        for (index, id) in self.columns.iter().enumerate() {
            let parts: Vec<&dyn Array> =
                batch.parts.iter().filter_map(|part| Some(&**part.get(index)?)).collect();
            columns.push((*id, concat(&parts).map_err(Error::internal)?));
        }
        let array = |id: ColumnId| columns.iter().find(|(of, _)| *of == id).map(|(_, array)| array);
        let times = array(ColumnId::TIMESTAMP).ok_or_else(|| Error::of(Code::FirstColumn))?;
        let times = cast(times, &ArrowType::Int64).map_err(Error::internal)?;
        let times = times.as_primitive::<Int64Type>().values();
        let keys =
            self.target.schema.key().and_then(|key| RowKeys::of(array(key.id)?)).unwrap_or(RowKeys::None);
        let mut rows = Vec::from_iter(batch.tables.iter().zip(times.iter()).zip(0_u32..));
        rows.sort_by(|(a, row), (b, other)| {
            a.cmp(b).then_with(|| keys.compare(*row as usize, *other as usize))
        });
        let mut runs: Vec<TableRun> = Vec::new();
        for run in rows.chunk_by(|((a, _), _), ((b, _), _)| a == b) {
            let table = run.first().and_then(|((number, _), _)| self.tables.get(**number));
            let table = Arc::clone(table.ok_or_else(|| Error::internal("a row without a table"))?);
            let count = u32::try_from(run.len()).map_err(Error::internal)?;
            runs.push(TableRun { table, end: runs.last().map_or(0, |run| run.end) + count });
        }
        let order = UInt32Array::from_iter_values(rows.iter().map(|(_, row)| *row));
        for (_, array) in &mut columns {
            *array = take(&**array, &order, None).map_err(Error::internal)?;
        }
        Ok(WriteBlock { stable: self.target.stable, columns, runs })
    }
}
