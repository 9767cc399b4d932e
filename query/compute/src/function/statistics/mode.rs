//! MODE: the latest row that has the most frequent value.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, StructArray, UInt64Array};
use arrow::compute::take_arrays;
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, internal_err};
use hashbrown::DefaultHashBuilder;
use serde::{Deserialize, Serialize};

use super::reduction::Reduction;
use super::row_codec::{decode, encode, value_fields, value_types};
use crate::error::Invariant as _;
use crate::float_order;
use crate::function::selector::{is_number, numbers};

/// Takes the arguments of a selector, and returns a struct of values like it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::function) struct Mode {
    /// The number of arguments before the values: key, time and perhaps the composite key.
    pub(in crate::function) heads: usize,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::function) struct Frequencies {
    by_key: HashMap<Vec<u8>, Occurrences, DefaultHashBuilder>,
    bytes: usize,
}

/// The field order ranks keys: by count, then by the time of the latest row.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Occurrences {
    /// Zero for NULL, so that any value beats it.
    count: u64,
    time: Vec<u8>,
    values: Vec<u8>,
}

impl Frequencies {
    fn add(&mut self, key: &[u8], count: u64, time: &[u8], values: &[u8]) {
        let Some(known) = self.by_key.get_mut(key) else {
            self.bytes += key.len() + time.len() + values.len();
            self.by_key
                .insert(key.to_vec(), Occurrences { count, time: time.to_vec(), values: values.to_vec() });
            return;
        };
        known.count += count;
        if (time, values) > (known.time.as_slice(), known.values.as_slice()) {
            self.bytes = self.bytes + time.len() + values.len() - known.time.len() - known.values.len();
            time.clone_into(&mut known.time);
            values.clone_into(&mut known.values);
        }
    }
}

/// The latest rows of each value of each group in a batch, and how many rows each of them stands for.
#[derive(Default)]
struct Tally {
    rows: Vec<usize>,
    counts: Vec<u64>,
}

impl Tally {
    /// `None` unless key and time are numbers.
    fn of(arguments: &[ArrayRef], groups: &[usize]) -> DfResult<Option<Self>> {
        let [key, time, ..] = arguments else { return Ok(None) };
        if !is_number(key.data_type()) || !is_number(time.data_type()) || time.null_count() > 0 {
            return Ok(None);
        }
        let (keys, times) = (numbers(key, true)?, numbers(time, true)?);
        let (mut tally, mut latest) = (Self::default(), hashbrown::HashMap::new());
        // Rows are mostly in time order, so this meets the latest one first.
        for (row, (group, time)) in groups.iter().zip(times.values().iter()).enumerate().rev() {
            let (key, own) = (keys.is_valid(row).then(|| keys.value(row)), (*time, tally.rows.len()));
            let known = latest.entry((*group, key)).or_insert(own);
            if *time < known.0 {
                tally.counts[known.1] += 1;
            } else {
                *known = own;
                tally.rows.push(row);
                tally.counts.push(1);
            }
        }
        Ok(Some(tally))
    }
}

impl Mode {
    /// `rows` has the group and the weight of each row.
    fn add(
        &self,
        arguments: &[ArrayRef],
        rows: impl Iterator<Item = (usize, u64)>,
        states: &mut [Frequencies],
    ) -> DfResult<()> {
        let Some(([key, time @ ..], values)) = arguments.split_at_checked(self.heads) else {
            return internal_err!("a key and a time expected");
        };
        let nulls = key.logical_nulls();
        let (keys, times, values) = (encode(&[float_order::keys(key)])?, encode(time)?, encode(values)?);
        for (row, (group, weight)) in rows.enumerate() {
            let state = states.get_mut(group).invariant("a group has a state")?;
            let count = if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) { weight } else { 0 };
            state.add(keys.row(row).data(), count, times.row(row).data(), values.row(row).data());
        }
        Ok(())
    }
}

impl Reduction for Mode {
    const NAME: &'static str = "mode";
    type State = Frequencies;

    fn result_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(Arrow::Struct(value_fields(value_types(arguments, self.heads)?).into()))
    }

    fn update(&self, arguments: &[ArrayRef], groups: &[usize], states: &mut [Frequencies]) -> DfResult<()> {
        let Some(Tally { rows, counts }) = Tally::of(arguments, groups)? else {
            return self.add(arguments, groups.iter().map(|group| (*group, 1)), states);
        };
        let taken = UInt64Array::from_iter_values(rows.iter().map(|row| *row as u64));
        self.add(
            &take_arrays(arguments, &taken, None)?,
            rows.iter().map(|row| groups[*row]).zip(counts),
            states,
        )
    }

    fn merge(&self, state: &mut Frequencies, other: Frequencies) -> DfResult<()> {
        if state.by_key.is_empty() {
            *state = other;
            return Ok(());
        }
        for (key, Occurrences { count, time, values }) in other.by_key {
            state.add(&key, count, &time, &values);
        }
        Ok(())
    }

    fn finish(&self, states: &[Frequencies], arguments: &[Arrow]) -> DfResult<ArrayRef> {
        let types = value_types(arguments, self.heads)?;
        let rows = states.iter().map(|state| state.by_key.values().max().map(|best| best.values.as_slice()));
        Ok(Arc::new(StructArray::try_new(value_fields(types).into(), decode(types, rows)?, None)?))
    }

    fn heap_bytes(state: &Frequencies) -> usize {
        state.bytes + state.by_key.capacity() * size_of::<(Vec<u8>, Occurrences)>()
    }
}
