//! Operations on the dictionary arrays that a [`ColumnReader`](super::ColumnReader) returns.

use std::hint::black_box;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::builder::PrimitiveDictionaryBuilder;
use arrow_array::cast::AsArray as _;
use arrow_array::types::{ByteArrayType, Int32Type};
use arrow_array::{Array, ArrayRef, DictionaryArray, GenericByteArray, Int32Array, downcast_primitive_array};
use arrow_buffer::{BooleanBufferBuilder, MutableBuffer, NullBuffer, OffsetBuffer};
use arrow_schema::ArrowError;
use arrow_select::concat::concat;
use arrow_select::interleave::interleave;
use arrow_select::take::take;
use model::{Error, Result};

use super::array_builder::{nulls, primitive};

/// Values up to this size are copied as a whole slot, which takes two instructions instead of a call.
const SLOT_BYTES: usize = 32;
/// Filling the slots pays off if there are this many rows for each of them.
const ROWS_PER_SLOT_MIN: usize = 8;
/// A builder's lookup of an entry or a run costs about as much as checking this many keys.
const LOOKUP_COST_ROWS: usize = 64;

/// Replaces dictionary keys by their values. Other arrays are returned as they are.
pub(crate) fn materialize(array: &ArrayRef) -> Result<ArrayRef> {
    let Some(array) = array.as_dictionary_opt::<Int32Type>() else { return Ok(Arc::clone(array)) };
    let (keys, values) = (array.keys(), array.values());
    let short = match values.as_string_opt() {
        Some(values) => take_short(values, keys),
        None => values.as_binary_opt().and_then(|values| take_short(values, keys)),
    };
    short.map_or_else(|| take(values, keys, None).map_err(copy_error), Ok)
}

/// A faster `take` for a few short values without NULLs; `None` for others.
fn take_short<T: ByteArrayType<Offset = i32>>(
    values: &GenericByteArray<T>,
    keys: &Int32Array,
) -> Option<ArrayRef> {
    if values.len() > keys.len() / ROWS_PER_SLOT_MIN
        || values.null_count() > 0
        || keys.len() > i32::MAX as usize / SLOT_BYTES
    {
        return None;
    }
    // The extra slot is empty, and serves NULLs.
    let mut slots = vec![([0; SLOT_BYTES], 0); values.len() + 1];
    for ((slot, len), value) in slots.iter_mut().zip(values.iter().flatten()) {
        let value: &[u8] = value.as_ref();
        slot.get_mut(..value.len())?.copy_from_slice(value);
        *len = i32::try_from(value.len()).ok()?;
    }
    let mut numbers = keys.values().clone();
    if let Some(nulls) = keys.nulls() {
        let (mut patched, empty) = (numbers.to_vec(), i32::try_from(values.len()).ok()?);
        for row in (!nulls.inner()).set_indices() {
            *patched.get_mut(row)? = empty;
        }
        numbers = patched.into();
    }
    let slot = |number: &i32| slots.get(number.cast_unsigned() as usize);
    let (mut offsets, mut end) = (vec![0; keys.len() + 1], 0);
    for (offset, number) in offsets.iter_mut().skip(1).zip(&numbers) {
        end += slot(number)?.1;
        *offset = end;
    }
    let end = usize::try_from(end).ok()?;
    let mut data = vec![0; end + SLOT_BYTES];
    for (offset, number) in offsets.iter().zip(&numbers) {
        *data.get_mut(offset.cast_unsigned() as usize..)?.first_chunk_mut()? = slot(number)?.0;
    }
    data.truncate(end);
    let offsets = OffsetBuffer::new(offsets.into());
    Some(Arc::new(GenericByteArray::<T>::try_new(offsets, data.into(), keys.nulls().cloned()).ok()?))
}

/// A dictionary array of `rows` rows, given the key and the end row of each run. The keys need no check row by row,
/// because a builder makes them. `None` if that saves nothing, or a key is not in `values`.
pub(crate) fn repeat_keys(
    values: &ArrayRef,
    rows: usize,
    runs: impl ExactSizeIterator<Item = (Option<i32>, usize)>,
) -> Option<ArrayRef> {
    if values.len() + runs.len() > rows / LOOKUP_COST_ROWS {
        return None;
    }
    let mut builder = PrimitiveDictionaryBuilder::<Int32Type, Int32Type>::with_capacity(rows, values.len());
    // The builder numbers its entries as they appear, so each of these is its own key.
    for entry in (0..).take(values.len()) {
        builder.append_n(entry, 0).ok()?;
    }
    let mut start = 0_usize;
    for (key, end) in runs {
        let count = end.checked_sub(start)?;
        match key {
            Some(key) => _ = builder.append_n(key, count).ok()?,
            None => builder.append_nulls(count),
        }
        start = end;
    }
    let built = builder.finish();
    (built.values().len() == values.len())
        .then(|| Arc::new(built.with_values(Arc::clone(values))) as ArrayRef)
}

/// Copies at least one array into new buffers. The result is a dictionary array if all of them share one dictionary.
pub(super) fn copy_together(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    if let Some((values, keys)) = shared_dictionary(arrays) {
        let keys = copy(keys)?.as_primitive::<Int32Type>().clone();
        return Ok(Arc::new(DictionaryArray::try_new(keys, Arc::clone(values)).map_err(copy_error)?));
    }
    let plain: Vec<ArrayRef> = arrays.iter().map(materialize).collect::<Result<_>>()?;
    copy(plain.iter().map(AsRef::as_ref).collect())
}

/// Copies runs of rows, each given by its array and its range there. The keys of all dictionary arrays must refer to the
/// dictionary of the first. `None` if only some are dictionary arrays.
pub(crate) fn copy_runs(arrays: &[ArrayRef], runs: &[(usize, Range<usize>)]) -> Result<Option<ArrayRef>> {
    let values = arrays.first().and_then(|array| array.as_dictionary_opt::<Int32Type>()).map(|a| a.values());
    let sources = arrays.iter().map(|array| match array.as_dictionary_opt::<Int32Type>() {
        Some(encoded) => values.is_some().then_some(encoded.keys() as &dyn Array),
        None => values.is_none().then_some(array.as_ref()),
    });
    let Some(sources) = sources.collect::<Option<Vec<_>>>() else { return Ok(None) };
    let copied = match copy_fixed(&sources, runs) {
        Some(copied) => copied,
        None => {
            let rows = runs.iter().flat_map(|(array, run)| run.clone().map(move |row| (*array, row)));
            interleave(&sources, &rows.collect::<Vec<_>>()).map_err(copy_error)?
        }
    };
    let Some(values) = values else { return Ok(Some(copied)) };
    let keys = copied.as_primitive::<Int32Type>().clone();
    Ok(Some(Arc::new(DictionaryArray::try_new(keys, Arc::clone(values)).map_err(copy_error)?)))
}

/// Copies each run at once; `None` unless the values have a fixed width.
fn copy_fixed(arrays: &[&dyn Array], runs: &[(usize, Range<usize>)]) -> Option<ArrayRef> {
    fn buffers(array: &dyn Array) -> (&[u8], Option<&NullBuffer>) {
        let values: &[u8] = downcast_primitive_array!(array => array.values().inner().as_slice(), _ => &[]);
        (values, array.nulls())
    }
    let data_type = arrays.first()?.data_type();
    let (width, rows) = (data_type.primitive_width()?, runs.iter().map(|(_, run)| run.len()).sum::<usize>());
    let sources: Vec<_> = arrays.iter().map(|array| buffers(*array)).collect();
    prefetch(&sources, width, runs);
    let mut values = MutableBuffer::with_capacity(rows * width);
    let mut validity =
        sources.iter().any(|(_, nulls)| nulls.is_some()).then(|| BooleanBufferBuilder::new(rows));
    for (array, run) in runs {
        let (bytes, valid) = *sources.get(*array)?;
        values.extend_from_slice(bytes.get(run.start * width..run.end * width)?);
        match (&mut validity, valid) {
            (Some(validity), Some(valid)) => validity
                .append_packed_range(valid.offset() + run.start..valid.offset() + run.end, valid.validity()),
            (Some(validity), None) => validity.append_n(run.len(), true),
            (None, _) => {}
        }
    }
    primitive(data_type, rows, values.into(), nulls(validity))
}

/// Reads the ends of each run of values, and its validity. In so short a loop, misses of the CPU cache overlap, whereas
/// the copy would wait for most of them.
fn prefetch(sources: &[(&[u8], Option<&NullBuffer>)], width: usize, runs: &[(usize, Range<usize>)]) {
    let byte = |bytes: &[u8], at: usize| bytes.get(at).copied().unwrap_or_default();
    black_box(runs.iter().fold(0, |all, (array, Range { start, end })| {
        let Some(&(values, valid)) = sources.get(*array) else { return all };
        all ^ byte(values, start * width)
            ^ byte(values, end.saturating_sub(1) * width)
            ^ byte(valid.map(NullBuffer::validity).unwrap_or_default(), start / 8)
    }));
}

/// The dictionary of `arrays` and the keys of each, if they all have the same one.
fn shared_dictionary(arrays: &[ArrayRef]) -> Option<(&ArrayRef, Vec<&dyn Array>)> {
    let values = arrays.first().and_then(|array| array.as_dictionary_opt::<Int32Type>()).map(|a| a.values());
    let keys = arrays.iter().map(|array| {
        let array = array.as_dictionary_opt::<Int32Type>()?;
        Arc::ptr_eq(array.values(), values?).then_some(array.keys() as &dyn Array)
    });
    values.zip(keys.collect())
}

fn copy(arrays: Vec<&dyn Array>) -> Result<ArrayRef> {
    match arrays.as_slice() {
        // `concat` would return a slice of a single array.
        [array] => concat(&[*array, &array.slice(0, 0)]),
        arrays => concat(arrays),
    }
    .map_err(copy_error)
}

fn copy_error(error: ArrowError) -> Error {
    Error::internal("cannot copy decoded rows").caused_by(error)
}

#[cfg(test)]
mod tests {
    use arrow_array::StringArray;

    use super::*;

    #[test]
    fn short_values_are_copied_from_slots() {
        let keys: Int32Array = (0..100).map(|row| (row % 7 > 0).then_some(row % 3)).collect();
        for keys in [keys.slice(9, 77), keys.values().iter().copied().collect()] {
            for len in [SLOT_BYTES, SLOT_BYTES + 1] {
                let values = StringArray::from_iter_values(["é", "", &"x".repeat(len)]);
                let expected = take(&values, &keys, None).unwrap();
                assert_eq!(take_short(&values, &keys), (len == SLOT_BYTES).then_some(expected));
            }
        }
    }
}
