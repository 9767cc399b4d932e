//! Computes the hidden key: the hash of a row, plus its number among the identical rows of its load.
//!
//! The key is stored, and a repeated load must arrive at the same one. So the hash must never change. It covers the name
//! and the value of each column that is not NULL, which makes it independent of column lists and added columns.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, Int64Array, UInt64Array};
use arrow::compute::take;
use arrow::datatypes::DataType;
use model::{ColumnId, Error, Result, TableSchema};
use proto::write::{TableName, TableRun, WriteBlock};
use query::insert::{InsertPlan, VgroupWrite};
use routing::layout::vgroup_for;
use twox_hash::XxHash64;

use super::keyless::{Columns, Keyless, changed_meanwhile, hidden_key_schema};
use crate::load::IdenticalRows;

/// Replaces the blocks of `table` in `plan` with ones that have all its rows, and their hidden key.
pub(super) fn add_rows(plan: &mut InsertPlan, table: &Keyless, identical: &mut IdenticalRows) -> Result<()> {
    let rows = &table.rows;
    let is_other = |block: &WriteBlock| {
        block.stable.is_some() || block.runs.first().is_some_and(|run| run.table.name != rows.table)
    };
    for write in plan.writes.iter_mut().filter(|write| table.is_written_by(write)) {
        write.blocks.retain(is_other);
    }
    plan.affected += rows.merged;
    plan.warnings.replaced = plan.warnings.replaced.saturating_sub(rows.merged);
    let mut blocks = Vec::new();
    for batch in rows.batches.iter().filter(|batch| batch.iter().any(|(_, values)| !values.is_empty())) {
        blocks.push(block(table, batch, identical)?);
    }
    match plan.writes.iter_mut().find(|write| table.is_written_by(write)) {
        Some(write) => write.blocks.extend(blocks),
        None => {
            let vgroup = vgroup_for(&rows.database, &rows.table)?;
            plan.writes.push(VgroupWrite { database: Arc::clone(&rows.database), vgroup, blocks });
        }
    }
    plan.writes.retain(|write| !write.blocks.is_empty());
    Ok(())
}

fn block(table: &Keyless, batch: &Columns, identical: &mut IdenticalRows) -> Result<WriteBlock> {
    let changed = || changed_meanwhile(&table.rows.table);
    let schema = hidden_key_schema(&table.info).ok_or_else(changed)?;
    let key = schema.hidden_key().ok_or_else(changed)?.id;
    // The columns have other ids than in the table that had no hidden key.
    let mut columns = Vec::with_capacity(batch.len() + 1);
    for (id, values) in batch {
        let old = table.rows.schema.column_by_id(*id).ok_or_else(changed)?.1;
        let new = schema.column(&old.name).ok_or_else(changed)?.1;
        columns.extend((new.id != key).then(|| (new.id, Arc::clone(values))));
    }
    let hashes = batch_hashes(schema, &columns)?;
    let numbers = identical.number(table.id(), &hashes);
    let keys = hashes.iter().zip(numbers).map(|(hash, number)| hash.wrapping_add(number).cast_signed());
    let keys = Int64Array::from_iter_values(keys);
    let times = table.keys(batch)?;
    let mut order =
        Vec::from_iter(keys.values().iter().enumerate().map(|(row, key)| (times.time(row), *key, row)));
    order.sort_unstable();
    let order = UInt64Array::from_iter_values(order.into_iter().map(|(_, _, row)| row as u64));
    columns.push((key, Arc::new(keys)));
    columns.sort_by_key(|(id, _)| *id);
    let sorted =
        |(id, values): (ColumnId, ArrayRef)| Ok((id, take(&values, &order, None).map_err(Error::internal)?));
    let end = u32::try_from(order.len()).map_err(|_| Error::internal("too many rows in one block"))?;
    Ok(WriteBlock {
        stable: None,
        columns: columns.into_iter().map(sorted).collect::<Result<_>>()?,
        runs: vec![TableRun { table: Arc::new(TableName::new(table.rows.table.clone(), None)), end }],
    })
}

/// The hash of each row.
pub(super) fn batch_hashes(schema: &TableSchema, batch: &Columns) -> Result<Vec<u64>> {
    let mut hashes = vec![0; batch.first().map_or(0, |(_, values)| values.len())];
    for (id, values) in batch {
        let (_, column) =
            schema.column_by_id(*id).ok_or_else(|| Error::internal("rows have an unknown column"))?;
        add_column(&mut hashes, XxHash64::oneshot(0, column.name.as_bytes()), values)?;
    }
    Ok(hashes)
}

fn add_column(hashes: &mut [u64], name: u64, values: &ArrayRef) -> Result<()> {
    let mut add = |row: usize, bytes: &[u8]| {
        if let Some(hash) = hashes.get_mut(row).filter(|_| values.is_valid(row)) {
            *hash = XxHash64::oneshot(*hash ^ name, bytes);
        }
    };
    let rows = 0..values.len();
    match values.data_type() {
        DataType::Boolean => rows.for_each(|row| add(row, &[u8::from(values.as_boolean().value(row))])),
        DataType::Utf8 => rows.for_each(|row| add(row, values.as_string::<i32>().value(row).as_bytes())),
        DataType::Binary => rows.for_each(|row| add(row, values.as_binary::<i32>().value(row))),
        other => {
            // All supported platforms are little-endian.
            let data = values.to_data();
            let (Some(width), [buffer]) = (other.primitive_width(), data.buffers()) else {
                return Err(Error::internal(format!("a column of the type {other} cannot be hashed")));
            };
            rows.zip(buffer.chunks_exact(width).skip(data.offset())).for_each(|(row, bytes)| add(row, bytes));
        }
    }
    Ok(())
}
