//! Vocabulary to messages and back. What comes from the wire is checked here, once.

use std::sync::Arc;

use bytes::Bytes;
use model::{Code, ColumnDef, ColumnId, DataType, Error, Precision, Result, TableUid, Value, VgroupId};

use crate::frame;
use crate::v1;
use crate::write::{TableName, TableRun, WriteBlock};

/// Precision as its wire number: 0 ms, 1 us, 2 ns.
#[must_use]
pub const fn precision_to_wire(precision: Precision) -> u32 {
    match precision {
        Precision::Ms => 0,
        Precision::Us => 1,
        Precision::Ns => 2,
    }
}

/// Precision from its wire number.
///
/// # Errors
/// [`Code::BadRequest`] for a number that stands for none.
pub fn precision_from_wire(number: u32) -> Result<Precision> {
    match number {
        0 => Ok(Precision::Ms),
        1 => Ok(Precision::Us),
        2 => Ok(Precision::Ns),
        other => Err(Error::with(Code::BadRequest, format!("precision={other}"))),
    }
}

/// A type from its [`DataType::wire_id`] and [`DataType::wire_length`].
///
/// # Errors
/// [`Code::BadRequest`] for an id that stands for none, or a length out of range.
pub fn type_from_wire(id: u32, length: u32) -> Result<DataType> {
    let bad = || Error::with(Code::BadRequest, format!("type={id} length={length}"));
    let [scale, precision, ..] = length.to_le_bytes();
    let length = || u16::try_from(length).map_err(|_| bad());
    Ok(match id {
        1 => DataType::Bool,
        2 => DataType::TinyInt,
        3 => DataType::SmallInt,
        4 => DataType::Int,
        5 => DataType::BigInt,
        6 => DataType::Float,
        7 => DataType::Double,
        8 => DataType::Varchar(length()?),
        9 => DataType::Timestamp,
        10 => DataType::NChar(length()?),
        11 => DataType::UTinyInt,
        12 => DataType::USmallInt,
        13 => DataType::UInt,
        14 => DataType::UBigInt,
        15 => DataType::Json,
        16 => DataType::Varbinary(length()?),
        17 | 21 => DataType::decimal(precision, scale).ok_or_else(bad)?,
        18 => DataType::Blob,
        20 => DataType::Geometry(length()?),
        _ => return Err(bad()),
    })
}

/// A column or tag as its message.
#[must_use]
pub fn column_to_wire(column: &ColumnDef) -> v1::ColumnDef {
    v1::ColumnDef {
        id: u32::from(column.id.0),
        name: column.name.clone(),
        r#type: u32::from(column.data_type.wire_id()),
        length: column.data_type.wire_length(),
        is_key: column.is_key,
    }
}

/// Id, name and type of a column or tag.
///
/// # Errors
/// [`Code::BadRequest`] for numbers that stand for nothing.
pub fn column_from_wire(column: v1::ColumnDef) -> Result<(ColumnId, String, DataType)> {
    Ok((column_id(column.id)?, column.name, type_from_wire(column.r#type, column.length)?))
}

fn column_id(id: u32) -> Result<ColumnId> {
    u16::try_from(id).map(ColumnId).map_err(|_| Error::with(Code::BadRequest, format!("column id={id}")))
}

/// A value as its message.
#[must_use]
pub fn value_to_wire(value: &Value) -> v1::TagValue {
    use v1::tag_value::Value as Wire;
    let wire = match value {
        Value::Null => Wire::Null(true),
        Value::Bool(v) => Wire::Boolean(*v),
        Value::Int(v) => Wire::Integer(*v),
        Value::UInt(v) => Wire::Unsigned(*v),
        Value::Float(v) => Wire::Float(*v),
        Value::Double(v) => Wire::Double(*v),
        Value::Timestamp(v) => Wire::Timestamp(*v),
        Value::Text(v) => Wire::Text(v.clone()),
        Value::Bytes(v) => Wire::Binary(v.clone().into()),
    };
    v1::TagValue { value: Some(wire) }
}

/// A value from its message; one that says nothing is NULL.
#[must_use]
pub fn value_from_wire(value: v1::TagValue) -> Value {
    use v1::tag_value::Value as Wire;
    match value.value {
        None | Some(Wire::Null(_)) => Value::Null,
        Some(Wire::Boolean(v)) => Value::Bool(v),
        Some(Wire::Integer(v)) => Value::Int(v),
        Some(Wire::Unsigned(v)) => Value::UInt(v),
        Some(Wire::Float(v)) => Value::Float(v),
        Some(Wire::Double(v)) => Value::Double(v),
        Some(Wire::Timestamp(v)) => Value::Timestamp(v),
        Some(Wire::Text(v)) => Value::Text(v),
        Some(Wire::Binary(v)) => Value::Bytes(v.to_vec()),
    }
}

/// A block for one vgroup as its message, but for the numbers of its tables: those are the stream's, which
/// [`TableNumbers`](crate::names::TableNumbers) gives out when it is sent.
///
/// # Errors
/// [`Code::BadRequest`] where a column's type cannot travel.
pub fn block_to_wire(vgroup: VgroupId, block: &WriteBlock) -> Result<v1::WriteBlock> {
    let columns: Vec<_> = block.columns.iter().map(|(_, column)| column.clone()).collect();
    let mut bytes = Vec::with_capacity(64 + columns.iter().map(frame::bytes_of).sum::<usize>());
    frame::encode(&columns, &mut bytes).map_err(|e| Error::with(Code::BadRequest, &e).caused_by(e))?;
    Ok(v1::WriteBlock {
        vgroup: vgroup.0,
        stable: block.stable.map_or(0, |uid| uid.0),
        column_ids: block.columns.iter().map(|(id, _)| u32::from(id.0)).collect(),
        tables: Vec::new(),
        ends: block.runs.iter().map(|run| run.end).collect(),
        frame: Bytes::from(bytes),
    })
}

/// A block and its vgroup from their message; `table` tells which table a number of the stream stands for. Shapes are
/// checked; whether tables, columns and types exist is the shard's to say.
///
/// # Errors
/// [`Code::BadRequest`] naming what does not fit.
pub(crate) fn block_from_wire(
    block: v1::WriteBlock,
    table: impl Fn(u32) -> Option<Arc<TableName>>,
) -> Result<(VgroupId, WriteBlock)> {
    let bad = |what: &str| Error::with(Code::BadRequest, what);
    let frame = frame::decode(&block.frame, 0).map_err(|e| Error::with(Code::BadRequest, &e).caused_by(e))?;
    if frame.columns.len() != block.column_ids.len() {
        return Err(bad("the number of column ids differs from the number of columns"));
    }
    if block.tables.len() != block.ends.len() {
        return Err(bad("the number of tables differs from the number of run ends"));
    }
    let ids = block.column_ids.into_iter().map(column_id).collect::<Result<Vec<_>>>()?;
    let mut runs = Vec::with_capacity(block.ends.len());
    for (number, end) in block.tables.iter().zip(&block.ends) {
        let table = table(*number).ok_or_else(|| bad("table number is not registered on this stream"))?;
        runs.push(TableRun { table, end: *end });
    }
    let stable = (block.stable != 0).then_some(TableUid(block.stable));
    let write = WriteBlock { stable, columns: ids.into_iter().zip(frame.columns).collect(), runs };
    Ok((VgroupId(block.vgroup), write))
}
