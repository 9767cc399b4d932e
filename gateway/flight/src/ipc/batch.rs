//! Reads the arrays of a record batch message, after checking what Arrow's reader takes on trust.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, Field, Schema};
use arrow::ipc;
use model::{Error, Result};

use crate::call::malformed;

/// A batch of only `Null` columns has no body that could bound its length.
const BODILESS_ROWS_MAX: usize = 65_536;
/// Views can overlap, and validation reads each of them.
const VIEWED_BYTES_MAX: u64 = 1 << 30;

/// `types` has no nested types and no dictionaries.
pub(super) fn read(types: &[&DataType], batch: ipc::RecordBatch<'_>, body: &Buffer) -> Result<Vec<ArrayRef>> {
    if batch.compression().is_some() {
        return Err(Error::not_supported("compressed Arrow IPC")
            .hint("turn off compression in the client's write options"));
    }
    check_layout(types, batch, body)
        .ok_or_else(|| malformed("a record batch does not match its schema or its body"))?;
    let schema =
        Schema::new(Vec::from_iter(types.iter().map(|&data_type| Field::new("", data_type.clone(), true))));
    let batch = ipc::reader::read_record_batch(
        body,
        batch,
        Arc::new(schema),
        &HashMap::new(),
        None,
        &ipc::MetadataVersion::V5,
    );
    Ok(batch.map_err(malformed)?.columns().to_vec())
}

fn check_layout(types: &[&DataType], batch: ipc::RecordBatch<'_>, body: &[u8]) -> Option<()> {
    let require = |holds: bool| holds.then_some(());
    let rows = usize::try_from(batch.length()).ok()?;
    let nodes = batch.nodes()?;
    require(nodes.len() == types.len() && rows <= BODILESS_ROWS_MAX.max(body.len() * 8))?;
    let mut buffers = batch.buffers()?.iter();
    let mut unclaimed = body.len();
    let mut next_buffer = |item_bytes: usize| {
        let buffer = buffers.next()?;
        let bytes = body
            .get(usize::try_from(buffer.offset()).ok()?..)?
            .get(..usize::try_from(buffer.length()).ok()?)?;
        unclaimed = unclaimed.checked_sub(bytes.len())?;
        bytes.len().is_multiple_of(item_bytes).then_some(bytes)
    };
    let mut variadic_counts = batch.variadicBufferCounts().into_iter().flatten();
    let mut viewed_bytes = 0;
    for (data_type, node) in types.iter().zip(nodes) {
        require(node.length() == batch.length() && (0..=node.length()).contains(&node.null_count()))?;
        if data_type.is_null() {
            continue;
        }
        require(next_buffer(1)?.len() >= rows.div_ceil(8) || node.null_count() == 0)?;
        let data_buffers = match data_type {
            DataType::Utf8 | DataType::Binary => next_buffer(size_of::<i32>()).and(Some(1))?,
            DataType::LargeUtf8 | DataType::LargeBinary => next_buffer(size_of::<i64>()).and(Some(1))?,
            DataType::Utf8View | DataType::BinaryView => {
                let (views, _) = next_buffer(16)?.as_chunks::<16>();
                let lengths = views
                    .iter()
                    .take(rows)
                    .map(|&[a, b, c, d, ..]| u64::from(u32::from_le_bytes([a, b, c, d])));
                viewed_bytes += lengths.sum::<u64>();
                usize::try_from(variadic_counts.next()?).ok()?
            }
            _ => 1,
        };
        (0..data_buffers).try_for_each(|_| next_buffer(1).map(drop))?;
    }
    require(variadic_counts.next().is_none() && viewed_bytes <= VIEWED_BYTES_MAX)
}
