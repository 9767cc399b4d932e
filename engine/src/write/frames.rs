//! Keeps the data frames that are appended to one table from overwriting each other.
//!
//! The key of a table that pandas creates is the time and the frame's index, which starts at 0 in each frame. So the rows
//! of a second device would replace those of the first.

use std::collections::HashMap;

use arrow::array::{ArrayRef, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::{DataType as Arrow, Int64Type};
use arrow::util::display::array_value_to_string;
use futures::future::BoxFuture;
use model::{
    Code, ColumnDef, ColumnId, DataType, Error, Result, TableKind, VARCHAR_BYTES_MAX, Zone, quote_name,
};
use proto::write::WriteBlock;
use query::insert::InsertPlan;
use query::parser::parse_query;

use super::written::Written;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::resolve::Found;
use crate::session::{Session, StatementContext};

/// The column of the index, over SQLAlchemy and over ADBC.
const INDEX_NAMES: [&str; 2] = ["index", "__index_level_0__"];

/// The rows of a write to a table whose key has an index.
struct Frame<'a> {
    table: &'a str,
    index_name: String,
    /// The position of each row, by its time and index.
    rows: HashMap<(i64, i64), usize>,
    /// The columns that may name a device.
    labels: Vec<(String, &'a ArrayRef)>,
}

impl Engine {
    /// Writes the plan of an INSERT or COPY. On the PostgreSQL port, it is refused if a row would replace one that has
    /// the same index, but another device.
    pub(super) fn write_statement<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        plan: InsertPlan,
        is_server_timed: &'a (dyn Fn() -> bool + Sync),
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            if let (true, Some(key)) = (cx.is_postgres, plan.composite_key) {
                for write in &plan.writes {
                    for block in &write.blocks {
                        Box::pin(self.check_frame(session, &write.database.name, block, key)).await?;
                    }
                }
            }
            self.write_plan(session, plan, cx.now_ns, is_server_timed).await
        })
    }

    async fn check_frame(
        &self,
        session: &Session,
        database: &str,
        block: &WriteBlock,
        key: ColumnId,
    ) -> Result<()> {
        let is_numbered = column(block, key).is_some_and(|values| values.data_type() == &Arrow::Int64);
        let Some(run) = block.runs.first() else { return Ok(()) };
        if block.stable.is_some() || !is_numbered || self.require_read(session, database).is_err() {
            return Ok(());
        }
        let Some(Found::Table(found)) = self.find(database, &run.table.name).await? else { return Ok(()) };
        let TableKind::Normal { schema } = &found.table.kind else { return Ok(()) };
        let Some(frame) = Frame::of(&run.table.name, &schema.columns, block)? else { return Ok(()) };
        let cx = self.context(Some(database.to_owned()), Zone::UTC);
        let query = parse_query(&frame.stored_rows_sql())?;
        let Outcome::Rows(mut stored) = self.select(session, &cx, query).await? else {
            return Err(Error::internal("a query has no result"));
        };
        while let Some(batch) = stored.query.next().await {
            frame.check(batch?.columns())?;
        }
        Ok(())
    }
}

impl<'a> Frame<'a> {
    /// `None` if the key has no index, or no column can name a device.
    fn of(table: &'a str, columns: &[ColumnDef], block: &'a WriteBlock) -> Result<Option<Self>> {
        let [time, index, others @ ..] = columns else { return Ok(None) };
        if !index.is_key || !INDEX_NAMES.contains(&index.name.as_str()) {
            return Ok(None);
        }
        let (Some(times), Some(indexes)) = (column(block, time.id), column(block, index.id)) else {
            return Ok(None);
        };
        let labels = others.iter().filter(|other| may_name_device(other));
        let labels =
            Vec::from_iter(labels.filter_map(|label| Some((label.name.clone(), column(block, label.id)?))));
        if labels.is_empty() {
            return Ok(None);
        }
        let rows = keys(times, indexes)?.into_iter().zip(0..).collect();
        Ok(Some(Self { table, index_name: index.name.clone(), rows, labels }))
    }

    /// Selects the time, the index and the labels of all rows that it may replace.
    fn stored_rows_sql(&self) -> String {
        let (mut first, mut last) = ((i64::MAX, i64::MAX), (i64::MIN, i64::MIN));
        for &(time, index) in self.rows.keys() {
            first = (first.0.min(time), first.1.min(index));
            last = (last.0.max(time), last.1.max(index));
        }
        let (table, index) = (quote_name(self.table), quote_name(&self.index_name));
        let labels = Vec::from_iter(self.labels.iter().map(|(name, _)| quote_name(name))).join(", ");
        format!(
            "SELECT _rowts, {index}, {labels} FROM {table} WHERE _rowts BETWEEN {} AND {} AND {index} BETWEEN {} AND {}",
            first.0, last.0, first.1, last.1
        )
    }

    /// Compares its labels with a batch of that query.
    fn check(&self, stored: &[ArrayRef]) -> Result<()> {
        let [times, indexes, labels @ ..] = stored else {
            return Err(Error::internal("a query lacks its columns"));
        };
        for (stored_row, key) in keys(times, indexes)?.iter().enumerate() {
            let Some(&row) = self.rows.get(key) else { continue };
            for ((name, new), old) in self.labels.iter().zip(labels) {
                let (new, old) = (text(new, row)?, text(old, stored_row)?);
                if new != old && !new.is_empty() && !old.is_empty() {
                    let what = format!(
                        "{} already has a row with the same time and {}, but another {name}",
                        self.table, self.index_name
                    );
                    return Err(Error::text(Code::RowsCollide, what).hint(
                        "pandas numbers each frame from 0: load all as one, with pd.concat(frames, ignore_index=True), \
                         or give each frame an index range of its own",
                    ));
                }
            }
        }
        Ok(())
    }
}

/// PostgreSQL's `text`, or an integer such as `sensor_id`.
fn may_name_device(column: &ColumnDef) -> bool {
    let is_id = column.name.rsplit('_').next().is_some_and(|word| word.eq_ignore_ascii_case("id"));
    column.data_type == DataType::Varchar(VARCHAR_BYTES_MAX)
        || (is_id && column.data_type == DataType::BigInt)
}

fn column(block: &WriteBlock, id: ColumnId) -> Option<&ArrayRef> {
    block.columns.iter().find(|(known, _)| *known == id).map(|(_, values)| values)
}

/// The time and index of each row.
fn keys(times: &ArrayRef, indexes: &ArrayRef) -> Result<Vec<(i64, i64)>> {
    let times = cast(times, &Arrow::Int64).map_err(Error::internal)?;
    let indexes = cast(indexes, &Arrow::Int64).map_err(Error::internal)?;
    let times: &[i64] = times.as_primitive::<Int64Type>().values();
    let indexes: &[i64] = indexes.as_primitive::<Int64Type>().values();
    Ok(times.iter().copied().zip(indexes.iter().copied()).collect())
}

/// Empty for NULL.
fn text(values: &ArrayRef, row: usize) -> Result<String> {
    array_value_to_string(values, row).map_err(Error::internal)
}
