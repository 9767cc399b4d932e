//! Chooses each row's value among operands that are already evaluated, for CASE, COALESCE and GREATEST.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _, BooleanArray, UInt32Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::kernels::cmp;
use arrow::compute::{concat, interleave, take};
use arrow::datatypes::ArrowNativeType;
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, internal_err};

use super::{Operand, array_of, values_of};

/// Rows, and the operand that has their values.
type Choice<'a> = (BooleanBuffer, &'a Operand);

/// For each row, the value of the first branch whose bit is set, or else `otherwise`. All must have one type.
pub(crate) fn select(branches: Vec<Choice<'_>>, otherwise: &Operand, rows: usize) -> DfResult<ArrayRef> {
    let data_type = otherwise.data_type();
    if branches.iter().any(|(_, value)| value.data_type() != data_type) {
        return internal_err!("the branches of a choice have different types");
    }
    let mut open = BooleanBuffer::new_set(rows);
    let mut choices = Vec::with_capacity(branches.len() + 1);
    for (condition, value) in branches {
        let chosen = &condition & &open;
        open = &open ^ &chosen;
        choices.push((chosen, value));
    }
    choices.push((open, otherwise));
    // The most frequent choice is copied as a whole, and the others overwrite their rows.
    choices.sort_by_cached_key(|(chosen, _)| std::cmp::Reverse(chosen.count_set_bits()));
    if let Some((_, value)) = choices.first().filter(|(chosen, _)| chosen.count_set_bits() == rows) {
        return value.expanded(rows);
    }
    let nulls = choices.iter().any(|(_, value)| value.array.logical_null_count() > 0);
    let nulls = nulls.then(|| NullBuffer::new(merge_bits(&choices, rows, |value| value.valid(rows))));
    let merged = match data_type.primitive_width() {
        Some(1) => merge::<u8>(&choices, rows).map(|values| array_of(data_type, values, nulls)),
        Some(2) => merge::<u16>(&choices, rows).map(|values| array_of(data_type, values, nulls)),
        Some(4) => merge::<u32>(&choices, rows).map(|values| array_of(data_type, values, nulls)),
        Some(8) => merge::<u64>(&choices, rows).map(|values| array_of(data_type, values, nulls)),
        Some(16) => merge::<i128>(&choices, rows).map(|values| array_of(data_type, values, nulls)),
        _ if *data_type == Arrow::Boolean => {
            let values = merge_bits(&choices, rows, |value| booleans(value, rows));
            return Ok(Arc::new(BooleanArray::new(values, nulls)));
        }
        _ => None,
    };
    merged.map_or_else(|| gather(&choices, rows), |merged| Ok(merged?))
}

fn booleans(value: &Operand, rows: usize) -> BooleanBuffer {
    let bits = value.array.as_boolean().values();
    match value.is_constant {
        false => bits.clone(),
        true if bits.value(0) => BooleanBuffer::new_set(rows),
        true => BooleanBuffer::new_unset(rows),
    }
}

fn merge_bits(
    choices: &[Choice<'_>],
    rows: usize,
    bits: impl Fn(&Operand) -> BooleanBuffer,
) -> BooleanBuffer {
    let add = |merged: BooleanBuffer, (chosen, value): &Choice<'_>| &merged | &(chosen & &bits(value));
    choices.iter().fold(BooleanBuffer::new_unset(rows), add)
}

fn merge<T: ArrowNativeType>(choices: &[Choice<'_>], rows: usize) -> Option<Vec<T>> {
    let ((_, base), others) = choices.split_first()?;
    let mut merged = match *values_of::<T>(&base.array)? {
        [constant] => vec![constant; rows],
        ref values => values.to_vec(),
    };
    for (chosen, value) in others {
        match *values_of::<T>(&value.array)? {
            [constant] => chosen.set_indices().for_each(|row| merged[row] = constant),
            ref values => chosen.set_indices().for_each(|row| merged[row] = values[row]),
        }
    }
    Some(merged)
}

/// Merges values of any type.
fn gather(choices: &[Choice<'_>], rows: usize) -> DfResult<ArrayRef> {
    let mut sources = vec![0_u32; rows];
    for (source, (chosen, _)) in (0..).zip(choices).skip(1) {
        chosen.set_indices().for_each(|row| sources[row] = source);
    }
    let arrays: Vec<&dyn Array> = choices.iter().map(|(_, value)| value.array.as_ref()).collect();
    if choices.iter().all(|(_, value)| value.is_constant) {
        return Ok(take(&concat(&arrays)?, &UInt32Array::from(sources), None)?);
    }
    let place = |(row, source): (usize, &u32)| (*source as usize, choices[*source as usize].1.index(row));
    Ok(interleave(&arrays, &sources.iter().enumerate().map(place).collect::<Vec<_>>())?)
}

/// The first value of each row that is not NULL.
pub(crate) fn coalesce(values: &[Operand], rows: usize) -> DfResult<ArrayRef> {
    let Some((last, others)) = values.split_last() else { return internal_err!("COALESCE has no arguments") };
    select(others.iter().map(|value| (value.valid(rows), value)).collect(), last, rows)
}

/// The greatest or least value of each row that is not NULL. Floats have their total order.
pub(crate) fn extreme(values: &[Operand], is_greatest: bool, rows: usize) -> DfResult<ArrayRef> {
    let Some((first, others)) = values.split_first() else { return internal_err!("no values to compare") };
    let mut best = Operand::column(first.expanded(rows)?);
    for value in others {
        let exceeds = if is_greatest { cmp::gt(value, &best) } else { cmp::lt(value, &best) }?;
        let is_better = &(exceeds.values() | &!&best.valid(rows)) & &value.valid(rows);
        best = Operand::column(select(vec![(is_better, value)], &best, rows)?);
    }
    Ok(best.array)
}
