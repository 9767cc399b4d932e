//! Evaluates a filter on one dictionary column once for each entry, and maps the results through the keys.

use std::sync::Arc;

use arrow_array::types::Int32Type;
use arrow_array::{Array as _, ArrayRef, DictionaryArray, new_null_array};
use arrow_buffer::BooleanBuffer;
use model::{Result, invariant};

use super::bitmask::mask_of;

/// A dictionary is evaluated once the scan has seen one row for this many of its entries.
const ENTRIES_PER_ROW_MAX: usize = 2;

/// The results of one filter for the most recent dictionary.
#[derive(Debug, Default)]
pub(super) struct DictionaryFilter {
    values: Option<ArrayRef>,
    state: State,
}

#[derive(Debug)]
enum State {
    /// Not evaluated yet, after this many rows.
    Waiting(usize),
    Evaluated(Results),
    /// The filter fails on some entry, which may belong to no visible row.
    Failed,
}

impl Default for State {
    fn default() -> Self {
        Self::Waiting(0)
    }
}

#[derive(Debug)]
struct Results {
    keys: Keys,
    null_passes: bool,
}

/// The keys that pass.
#[derive(Debug)]
enum Keys {
    None,
    All,
    Only(i32),
    AllBut(i32),
    Listed(Vec<bool>),
}

impl DictionaryFilter {
    /// The rows that pass, or `None` if the caller must evaluate the rows. `evaluate` runs the filter on plain values.
    pub(super) fn mask(
        &mut self,
        column: &DictionaryArray<Int32Type>,
        evaluate: impl Fn(ArrayRef) -> Option<BooleanBuffer>,
    ) -> Result<Option<BooleanBuffer>> {
        let values = column.values();
        if !self.values.as_ref().is_some_and(|known| Arc::ptr_eq(known, values)) {
            *self = Self { values: Some(Arc::clone(values)), state: State::default() };
        }
        if let State::Waiting(rows) = &mut self.state {
            *rows += column.len();
            if rows.saturating_mul(ENTRIES_PER_ROW_MAX) >= values.len() {
                let passing = evaluate(Arc::clone(values));
                invariant::ensure(
                    passing.as_ref().is_none_or(|passing| passing.len() == values.len()),
                    "a filter has a result for each entry",
                )?;
                let results = passing.and_then(|passing| {
                    Results::new(&passing, evaluate(new_null_array(values.data_type(), 1))?.has_true())
                });
                self.state = results.map_or(State::Failed, State::Evaluated);
            }
        }
        Ok(match &self.state {
            State::Evaluated(results) => Some(results.mask(column)),
            State::Waiting(_) | State::Failed => None,
        })
    }
}

impl Results {
    fn new(passing: &BooleanBuffer, null_passes: bool) -> Option<Self> {
        let first = |passes: bool| i32::try_from(passing.iter().position(|bit| bit == passes)?).ok();
        let keys = match passing.count_set_bits() {
            0 => Keys::None,
            count if count == passing.len() => Keys::All,
            1 => Keys::Only(first(true)?),
            count if count + 1 == passing.len() => Keys::AllBut(first(false)?),
            _ => Keys::Listed(passing.iter().collect()),
        };
        Some(Self { keys, null_passes })
    }

    fn mask(&self, column: &DictionaryArray<Int32Type>) -> BooleanBuffer {
        let keys = column.keys().values();
        let mask = match &self.keys {
            Keys::None => BooleanBuffer::new_unset(keys.len()),
            Keys::All => BooleanBuffer::new_set(keys.len()),
            Keys::Only(only) => mask_of(keys, |key| key == *only),
            Keys::AllBut(other) => mask_of(keys, |key| key != *other),
            Keys::Listed(passes) => {
                // Arrow has checked the other keys, but that of a NULL is arbitrary. Its bit is replaced below.
                mask_of(keys, |key| passes.get(key.cast_unsigned() as usize).copied().unwrap_or(false))
            }
        };
        match column.keys().nulls() {
            None => mask,
            Some(nulls) if self.null_passes => &mask | &!nulls.inner(),
            Some(nulls) => &mask & nulls.inner(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use arrow_array::cast::AsArray as _;

    use super::*;

    #[test]
    fn each_dictionary_is_evaluated_once() {
        let texts: Vec<_> = (0..200).map(|row| ["a", "b", "c", "d"].get(row % 5).copied()).collect();
        let column: DictionaryArray<Int32Type> = texts.iter().copied().collect();
        for subset in 0..32 {
            let passes =
                |text: Option<&str>| subset >> text.map_or(4, |text| text.as_bytes()[0] - b'a') & 1 == 1;
            let calls = Cell::new(0);
            let evaluate = |values: ArrayRef| {
                calls.set(calls.get() + 1);
                Some(values.as_string::<i32>().iter().map(passes).collect())
            };
            let mut filter = DictionaryFilter::default();
            for (start, len) in [(0, 200), (3, 130), (199, 1)] {
                let mask = filter.mask(&column.slice(start, len), evaluate).unwrap().unwrap();
                assert!(mask.iter().eq(texts[start..start + len].iter().copied().map(passes)), "{subset}");
            }
            assert_eq!(calls.get(), 2, "the entries and NULL");
        }
    }

    #[test]
    fn rows_are_evaluated_if_they_are_few_or_an_entry_fails() {
        let texts: Vec<String> = (0..100).map(|n| n.to_string()).collect();
        let column: DictionaryArray<Int32Type> = texts.iter().map(String::as_str).collect();
        let all = |values: ArrayRef| Some(BooleanBuffer::new_set(values.len()));
        let mut filter = DictionaryFilter::default();
        assert!(filter.mask(&column.slice(0, 30), all).unwrap().is_none());
        assert!(filter.mask(&column.slice(30, 30), all).unwrap().is_some());
        assert!(DictionaryFilter::default().mask(&column, |_| None).unwrap().is_none());
    }

    #[test]
    #[cfg_attr(debug_assertions, should_panic(expected = "a filter has a result for each entry"))]
    fn an_entry_without_a_result_is_a_broken_invariant() {
        let column: DictionaryArray<Int32Type> = ["a", "b", "c"].into_iter().collect();
        let mask = DictionaryFilter::default().mask(&column, |_| Some(BooleanBuffer::new_set(2)));
        assert_eq!(mask.unwrap_err().code(), model::Code::Internal);
    }
}
