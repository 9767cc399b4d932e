//! Turns the rows of many messages into one write request.
//!
//! A block has one set of columns, because a NULL would erase what an earlier message stored at the same timestamp.
//! Its timestamps are all generated or all from payloads, because the leader may move only the former.
//! A table's rows stay in arrival order: a row never joins a block before that of the table's previous row.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, BooleanArray, Int64Array, PrimitiveArray, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{
    ArrowPrimitiveType, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    UInt8Type, UInt16Type, UInt32Type, UInt64Type,
};
use ingest::messages::{ChildRows, Row};
use model::{ColumnId, DataType, DecimalText, Error, Precision, Result, StableInfo, TableUid, Value};
use proto::write::{TableName, TableRun, WriteBlock};
use vnode::WriteRequest;

use crate::bound::{Bound, is_normal};

struct Table {
    name: Arc<TableName>,
    /// The block and timestamp of its last row.
    last: Option<(usize, Option<i64>)>,
}

struct Block<'a> {
    stable: &'a StableInfo,
    /// Each with the index of its table.
    rows: Vec<(usize, &'a Row)>,
}

/// All rows must have timestamps, the same mark, and the same schema version for each super table.
pub(crate) fn request<'a>(
    precision: Precision,
    all: impl Iterator<Item = &'a Bound>,
) -> Result<WriteRequest> {
    let mut request = WriteRequest::default();
    let (mut tables, mut blocks): (Vec<Table>, Vec<Block<'a>>) = Default::default();
    let mut table_indexes: HashMap<(TableUid, &str), usize> = HashMap::new();
    // The last block for each super table, kind of timestamp and set of columns.
    let mut open: HashMap<(TableUid, bool, Vec<usize>), usize> = HashMap::new();
    // The rows of one publisher follow each other, and then need no hash.
    let mut previous: Option<((TableUid, &str), usize)> = None;
    for Bound { stable, checked_ns, mark, child, .. } in all {
        request.mark = *mark;
        request.as_of_ns = Some(request.as_of_ns.map_or(*checked_ns, |ns| ns.min(*checked_ns)));
        let name = (stable.uid, child.name.as_str());
        let index = match previous {
            Some((known, index)) if known == name => index,
            _ => *table_indexes.entry(name).or_insert(tables.len()),
        };
        previous = Some((name, index));
        if index == tables.len() {
            tables.push(Table { name: Arc::new(table_name(stable, child)), last: None });
        }
        let Some(table) = tables.get_mut(index) else { continue };
        for row in &child.rows {
            let key = || (stable.uid, row.is_generated, positions(row).collect());
            let candidate = match blocks.last() {
                Some(last) if last.takes(stable, row) => Some(blocks.len() - 1),
                _ => open.get(&key()).copied(),
            };
            let block =
                candidate.filter(|block| table.last < Some((*block, row.tick))).unwrap_or(blocks.len());
            table.last = Some((block, row.tick));
            if let Some(block) = blocks.get_mut(block) {
                block.rows.push((index, row));
            } else {
                open.insert(key(), block);
                request.generated.extend(row.is_generated.then_some(block));
                blocks.push(Block { stable, rows: vec![(index, row)] });
            }
        }
    }
    request.blocks =
        blocks.into_iter().map(|block| block.finish(&tables, precision)).collect::<Result<_>>()?;
    Ok(request)
}

fn table_name(stable: &StableInfo, child: &ChildRows) -> TableName {
    if is_normal(stable) {
        return TableName::new(&child.name, None);
    }
    let tag =
        |(position, value): &(usize, Value)| Some((stable.schema.tags.get(*position)?.id, value.clone()));
    let (ids, values) = child.tags.iter().filter_map(tag).unzip();
    TableName::with_tags(&child.name, ids, values)
}

fn positions(row: &Row) -> impl Iterator<Item = usize> {
    row.cells.iter().map(|(position, _)| *position)
}

impl Block<'_> {
    fn takes(&self, stable: &StableInfo, row: &Row) -> bool {
        self.stable.uid == stable.uid
            && self.rows.first().is_some_and(|(_, first)| {
                first.is_generated == row.is_generated && positions(first).eq(positions(row))
            })
    }

    fn finish(mut self, tables: &[Table], precision: Precision) -> Result<WriteBlock> {
        // A stable sort, which keeps each table's rows in order.
        self.rows.sort_by_key(|(table, _)| *table);
        let (mut runs, mut end) = (Vec::new(), 0);
        for run in self.rows.chunk_by(|a, b| a.0 == b.0) {
            end += u32::try_from(run.len()).map_err(Error::internal)?;
            let table = run.first().and_then(|(table, _)| tables.get(*table));
            runs.extend(table.map(|table| TableRun { table: Arc::clone(&table.name), end }));
        }
        let ticks = Int64Array::from_iter(self.rows.iter().map(|(_, row)| row.tick));
        let times = cast(&ticks, &DataType::Timestamp.arrow(precision)).map_err(Error::internal)?;
        let mut columns = vec![(ColumnId::TIMESTAMP, times)];
        for (cell, position) in self.rows.iter().take(1).flat_map(|(_, first)| positions(first)).enumerate() {
            let column = self.stable.schema.columns.get(position);
            let column = column.ok_or_else(|| Error::internal("a value has no column"))?;
            let values =
                self.rows.iter().map(|(_, row)| row.cells.get(cell).map_or(&Value::Null, |(_, value)| value));
            columns.push((column.id, array(column.data_type, precision, values)?));
        }
        Ok(WriteBlock { stable: (!is_normal(self.stable)).then_some(self.stable.uid), columns, runs })
    }
}

/// The values must be NULL or valid for `data_type`.
fn array<'a>(
    data_type: DataType,
    precision: Precision,
    values: impl Iterator<Item = &'a Value>,
) -> Result<ArrayRef> {
    macro_rules! each {
        ($variant:ident) => {
            values.map(|value| if let Value::$variant(inner) = value { Some(inner) } else { None })
        };
    }
    Ok(match data_type {
        DataType::Bool => Arc::new(BooleanArray::from_iter(each!(Bool).map(Option::<&_>::copied))),
        DataType::TinyInt => primitives::<Int8Type, _>(each!(Int)),
        DataType::SmallInt => primitives::<Int16Type, _>(each!(Int)),
        DataType::Int => primitives::<Int32Type, _>(each!(Int)),
        DataType::BigInt => primitives::<Int64Type, _>(each!(Int)),
        DataType::UTinyInt => primitives::<UInt8Type, _>(each!(UInt)),
        DataType::USmallInt => primitives::<UInt16Type, _>(each!(UInt)),
        DataType::UInt => primitives::<UInt32Type, _>(each!(UInt)),
        DataType::UBigInt => primitives::<UInt64Type, _>(each!(UInt)),
        DataType::Float => primitives::<Float32Type, _>(each!(Float)),
        DataType::Double => primitives::<Float64Type, _>(each!(Double)),
        DataType::Timestamp => {
            cast(&primitives::<Int64Type, _>(each!(Timestamp)), &data_type.arrow(precision))
                .map_err(Error::internal)?
        }
        DataType::Decimal { scale, .. } => {
            let unscaled = each!(Text).map(|text| Some(DecimalText::parse(text?)?.truncate(scale)?.unscaled));
            Arc::new(
                PrimitiveArray::<Decimal128Type>::from_iter(unscaled)
                    .with_data_type(data_type.arrow(precision)),
            )
        }
        binary if binary.is_binary() => Arc::new(BinaryArray::from_iter(each!(Bytes))),
        _ => Arc::new(StringArray::from_iter(each!(Text))),
    })
}

fn primitives<'a, T: ArrowPrimitiveType, V: Copy + TryInto<T::Native> + 'a>(
    values: impl Iterator<Item = Option<&'a V>>,
) -> ArrayRef {
    let native = |value: Option<&V>| -> Option<T::Native> { (*value?).try_into().ok() };
    Arc::new(PrimitiveArray::<T>::from_iter(values.map(native)))
}

#[cfg(test)]
mod tests {
    use model::{DatabaseId, DatabaseInfo, TableSchema, VgroupId};

    use super::*;

    /// Rows of one table, as (tick, whether it is generated).
    fn bound(name: &str, rows: &[(i64, bool)]) -> Bound {
        let columns = vec![("ts".into(), DataType::Timestamp), ("v".into(), DataType::Int)];
        let schema = Arc::new(TableSchema::new(columns, vec![("k".into(), DataType::Int)]));
        let stable =
            StableInfo { uid: TableUid(7), name: "s".into(), schema, create_time_ns: 0, comment: None };
        let database = DatabaseInfo {
            id: DatabaseId(1),
            name: "d".into(),
            options: model::DatabaseOptions::default(),
            vgroups: vec![VgroupId(2)],
            create_time_ns: 0,
            splits: model::Splits::default(),
        };
        let row = |&(tick, is_generated): &(i64, bool)| Row {
            tick: Some(tick),
            is_generated,
            cells: vec![(1, Value::Int(0))],
        };
        let child = ChildRows { name: name.into(), tags: Vec::new(), rows: rows.iter().map(row).collect() };
        Bound { database: Arc::new(database), stable: Arc::new(stable), checked_ns: 0, mark: 0, child }
    }

    #[test]
    fn generated_timestamps_get_their_own_blocks() {
        let all = [bound("a", &[(1, false), (2, true), (3, true), (4, false)]), bound("b", &[(1, true)])];
        let request = request(Precision::Ms, all.iter()).unwrap();
        assert_eq!(Vec::from_iter(request.blocks.iter().map(WriteBlock::rows)), [1, 3, 1]);
        assert_eq!(request.generated, [1]);
    }
}
