//! MODE: the latest row that has the most frequent value.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, StructArray};
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, internal_err};
use hashbrown::DefaultHashBuilder;
use serde::{Deserialize, Serialize};

use super::reduction::Reduction;
use super::row_codec::{decode, encode, value_fields};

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

impl Reduction for Mode {
    const NAME: &'static str = "mode";
    type State = Frequencies;

    fn result_type(&self, arguments: &[Arrow]) -> Arrow {
        Arrow::Struct(value_fields(arguments.get(self.heads..).unwrap_or_default()).into())
    }

    fn update(&self, arguments: &[ArrayRef], groups: &[usize], states: &mut [Frequencies]) -> DfResult<()> {
        let Some(([key, time @ ..], values)) = arguments.split_at_checked(self.heads) else {
            return internal_err!("a key and a time expected");
        };
        let nulls = key.logical_nulls();
        let (keys, times, values) = (encode(std::slice::from_ref(key))?, encode(time)?, encode(values)?);
        for (row, group) in groups.iter().enumerate() {
            let Some(state) = states.get_mut(*group) else { continue };
            let count = u64::from(nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)));
            state.add(keys.row(row).data(), count, times.row(row).data(), values.row(row).data());
        }
        Ok(())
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
        let types = arguments.get(self.heads..).unwrap_or_default();
        let rows = states.iter().map(|state| state.by_key.values().max().map(|best| best.values.as_slice()));
        Ok(Arc::new(StructArray::try_new(value_fields(types).into(), decode(types, rows)?, None)?))
    }

    fn heap_bytes(state: &Frequencies) -> usize {
        state.bytes + state.by_key.capacity() * size_of::<(Vec<u8>, Occurrences)>()
    }
}
