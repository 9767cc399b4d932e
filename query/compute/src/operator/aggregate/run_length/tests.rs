//! Shows which path a batch takes. `tests/dialect/grouping.rs` compares the answers with DataFusion's.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, AsArray as _, DictionaryArray, Float64Array, Int32Array, Int64Array, StringArray,
};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{Float64Type, Int32Type};
use arrow::record_batch::RecordBatch;
use arrow_schema::SortOptions;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::aggregates::order::GroupOrdering;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::dictionary_expr::InputColumns;
use super::distinct_rows::DistinctRows;
use super::fold::Fold;
use super::group_table::Assignment;
use super::key_cache::KeyCache;
use super::key_memo::KeyMemo;
use super::leaders::Leaders;
use super::local_groups::{Layout, LocalGroups, Splitter};
use super::rank_limit::{Candidates, RankLimit};
use super::selection::Selection;
use super::text_groups::group_values;
use super::{codes, runs};
use crate::memory::QueryMemory;

const ROWS: i32 = 4_000;

fn integers(value: impl FnMut(i32) -> Option<i32>) -> ArrayRef {
    Arc::new((0..ROWS).map(value).collect::<Int32Array>())
}

fn dictionary(keys: &ArrayRef, entries: i32) -> ArrayRef {
    let values = StringArray::from_iter_values((0..entries).map(|entry| entry.to_string()));
    Arc::new(DictionaryArray::new(keys.as_primitive::<Int32Type>().clone(), Arc::new(values)))
}

/// Whether the groups are runs, and their number. Checks that each row equals the first of its group.
fn split(columns: &[&ArrayRef]) -> Option<(bool, usize)> {
    let rows = columns[0].len();
    let groups = Splitter::default().split(columns, rows)?;
    assert!(groups.firsts().is_sorted());
    for (column, row) in columns.iter().flat_map(|column| (0..rows).map(move |row| (column, row))) {
        let first = groups.firsts()[groups.group_of(row)] as usize;
        assert_eq!(&column.slice(row, 1), &column.slice(first, 1), "row {row}");
    }
    Some((matches!(groups.layout, Layout::Runs(_)), groups.len()))
}

#[test]
fn batches_are_split_by_the_cheapest_method() {
    let mut random = StdRng::seed_from_u64(23);
    let tag = dictionary(&integers(|row| (row >= 1_000).then_some(row / 1_000)), 9);
    let status = dictionary(&integers(|_| Some(random.random_range(0..5)).filter(|key| *key > 0)), 7);
    let window: ArrayRef = Arc::new(Int64Array::from_iter_values((0..ROWS).map(|row| i64::from(row / 5))));
    let bucket: ArrayRef = Arc::new((0..ROWS).map(|row| f64::from(row % 7) * 1e9).collect::<Float64Array>());
    let limits = integers(|row| Some(if row % 2 == 0 { i32::MIN } else { i32::MAX }));
    assert_eq!(split(&[&tag]), Some((true, 4)));
    assert_eq!(split(&[&tag.slice(999, 1_002)]), Some((true, 3)));
    assert_eq!(split(&[&tag, &window]), Some((true, 800)));
    assert_eq!(split(&[&tag, &status]), Some((false, 20)));
    assert_eq!(split(&[&status.slice(3, 3_000), &bucket.slice(5, 3_000)]), Some((false, 35)));
    assert_eq!(split(&[&integers(|row| Some(row / 20 % 5))]), Some((true, 200)));
    assert_eq!(split(&[&limits]), Some((false, 2)));
    assert_eq!(split(&[&integers(Some)]), None);
}

#[test]
fn runs_start_wherever_a_value_changes() {
    let mut random = StdRng::seed_from_u64(55);
    for (rows, odds) in
        [1, 2, 64, 65, 66, 128, 129, 1_000].into_iter().flat_map(|rows| [(rows, 2), (rows, 90)])
    {
        let mut value = 0;
        let values = Vec::from_iter((0..rows).map(|_| {
            value ^= i32::from(random.random_ratio(1, odds));
            value
        }));
        let is_start = |row: &usize| *row == 0 || values[*row] != values[row - 1];
        let expected = Vec::from_iter((0..rows).filter(is_start).map(runs::row_number));
        let wide: ArrayRef =
            Arc::new(Int64Array::from_iter_values(values.iter().map(|v| i64::from(*v) << 40)));
        let narrow: ArrayRef = Arc::new(Int32Array::from(values));
        for column in [narrow, wide] {
            assert_eq!(runs::starts(&column, 1).as_ref(), Some(&expected), "{rows} {odds}");
        }
    }
}

#[test]
fn runs_ignore_the_values_under_nulls() {
    let mut random = StdRng::seed_from_u64(75);
    // The odds that a value changes, that NULLs begin, and that they end.
    for odds in [[2_u32, 1, 100], [2, 2, 2], [3, 150, 1], [90, 150, 40], [900, 300, 300], [2, 1, 100_000]] {
        let (mut value, mut is_valid) = (0_i64, true);
        let (mut values, mut validity) = (Vec::<i64>::new(), Vec::<bool>::new());
        for _ in 0..3_000 {
            value += i64::from(random.random_ratio(1, odds[0]));
            is_valid ^= random.random_ratio(1, if is_valid { odds[1] } else { odds[2] });
            values.push(value);
            validity.push(is_valid);
        }
        let all = Int64Array::new(values.into(), Some(NullBuffer::from(validity)));
        for (offset, rows) in [(0_usize, 3_000_usize), (5, 1), (67, 130), (1_001, 1_999)] {
            let column = all.slice(offset, rows);
            let values: Vec<Option<i64>> = column.iter().collect();
            let is_start = |row: &usize| *row == 0 || values[*row] != values[*row - 1];
            let expected: Vec<u32> = (0..rows).filter(is_start).map(runs::row_number).collect();
            let column: ArrayRef = Arc::new(column);
            assert_eq!(runs::starts(&column, 1), Some(expected), "{odds:?} {offset}");
        }
    }
}

#[test]
fn merged_runs_start_wherever_either_does() {
    let lists: [&[u32]; 5] = [&[0], &[0, 1], &[0, 4, 9], &[0, 1, 2, 4, 30], &[0, 9, 10, 11]];
    for one in lists {
        for other in lists {
            let mut merged = one.to_vec();
            runs::merge(&mut merged, other.to_vec());
            let expected: BTreeSet<u32> = one.iter().chain(other).copied().collect();
            assert_eq!(merged, Vec::from_iter(expected));
        }
    }
}

#[test]
fn hashed_values_are_numbered_in_the_order_of_their_first_rows() {
    let mut random = StdRng::seed_from_u64(75);
    for (has_nulls, has_tag) in [(false, false), (true, false), (false, true), (true, true)] {
        let value = |_: i32| Some(random.random_range(0..40_i32) << 20).filter(|v| !has_nulls || *v > 0);
        let values: Vec<Option<i32>> = (0..ROWS).map(value).collect();
        let column: ArrayRef = Arc::new(Int32Array::from(values.clone()));
        let starts: Vec<u32> = if has_tag { vec![0, 1_500] } else { vec![0] };
        let numbered = codes::number(&starts, &[&column], values.len(), 1_000).unwrap();
        let (mut known, mut firsts) = (Vec::<(bool, Option<i32>)>::new(), Vec::<u32>::new());
        for (row, value) in values.iter().enumerate() {
            let key = (has_tag && row >= 1_500, *value);
            if !known.contains(&key) {
                known.push(key);
                firsts.push(runs::row_number(row));
            }
            assert_eq!(known[usize::from(numbered.groups[row])], key);
        }
        assert_eq!(numbered.firsts, firsts);
    }
}

#[test]
fn many_distinct_values_are_remembered_across_batches() {
    let mut random = StdRng::seed_from_u64(55);
    // The last two ranges do not fit 32 bits.
    for (least, is_remembered) in [
        (-100, true),
        (i64::from(i32::MIN), true),
        (i64::from(i32::MAX) - 199, true),
        (i64::from(i32::MAX) - 100, false),
        (i64::from(i32::MIN) - 100, false),
    ] {
        let (mut distinct, mut last) = (DistinctRows::default(), 0);
        let (mut all, mut kept) = (BTreeSet::new(), BTreeSet::new());
        for batch in 0..12 {
            let tag = |row: i32| Some((batch + row / 2_500) % 3);
            let value = |_| random.random_ratio(9, 10).then(|| least + random.random_range(0..200_i64));
            let values: Vec<Option<i64>> = (0..ROWS).map(value).collect();
            let pairs = Vec::from_iter((0..ROWS).map(tag).zip(values.clone()));
            let values: ArrayRef = Arc::new(Int64Array::from(values));
            let rows = distinct.of(&[&dictionary(&integers(tag), 3), &values], 4_000, 2).unwrap().unwrap();
            kept.extend(rows.iter().map(|row| pairs[*row as usize]));
            all.extend(pairs);
            assert_eq!(kept, all, "{least} {batch}");
            last = rows.len();
        }
        assert_eq!(last == 1, is_remembered, "{least}");
    }
}

#[test]
fn the_key_cache_looks_up_each_value_once() {
    let (mut cache, mut known) = (KeyCache::default(), Vec::new());
    let tag = |row: i32| Some(row / 1_500 % 2);
    for first in [0, -2_500, 3_000, 0] {
        let value = |row: i32| (row % 9 != 0).then_some(first + row % 1_700);
        let lookup =
            cache.look_up(&[&dictionary(&integers(tag), 2), &integers(value)], 4_000).unwrap().unwrap();
        let mut groups = (known.len()..known.len() + lookup.new_rows.len()).collect();
        known.extend(lookup.new_rows.iter().map(|row| (tag(row.cast_signed()), value(row.cast_signed()))));
        cache.assign(&lookup, &mut groups);
        assert!(groups.iter().map(|group| known[*group]).eq((0..ROWS).map(|row| (tag(row), value(row)))));
    }
    assert_eq!(known.iter().collect::<BTreeSet<_>>().len(), known.len());
    assert!(cache.look_up(&[&integers(|row| Some(row * 1_000))], 4_000).unwrap().is_none());
}

#[test]
fn the_key_memo_looks_up_each_combination_once_for_each_dictionary() {
    let mut random = StdRng::seed_from_u64(55);
    let (mut memo, mut known, mut groups, mut interned) = (KeyMemo::default(), Vec::new(), Vec::new(), 0);
    let firsts: Vec<u32> = (0..4_000).step_by(3).collect();
    // The same key means another tag in the second dictionary.
    for tags in [[1, 2, 3, 4], [4, 3, 9, 1]] {
        let entries: ArrayRef = Arc::new(Int32Array::from(tags.to_vec()));
        for sample in [None, Some(firsts.as_slice()), None] {
            let keys = integers(|_| Some(random.random_range(-1..4)).filter(|key| *key >= 0));
            let keys = keys.as_primitive::<Int32Type>();
            let times = [None, Some(-1), Some(0), Some(i64::MIN), Some(i64::MAX)];
            let times: Vec<Option<i64>> = (0..ROWS).map(|_| times[random.random_range(0..5)]).collect();
            let tag = |key: Option<i32>| key.map(|key| tags[usize::try_from(key).unwrap()]);
            let rows: Vec<_> = keys.iter().map(tag).zip(times.clone()).collect();
            let mut intern = |new: &[u32], groups: &mut Vec<usize>| {
                interned += new.len();
                groups.clear();
                for key in new.iter().map(|row| rows[*row as usize]) {
                    if !known.contains(&key) {
                        known.push(key);
                    }
                    groups.extend(known.iter().position(|other| *other == key));
                }
                Ok(())
            };
            let tag: ArrayRef = Arc::new(DictionaryArray::new(keys.clone(), Arc::clone(&entries)));
            let time: ArrayRef = Arc::new(Int64Array::from(times));
            assert!(memo.assign(&[&tag, &time], sample, &mut groups, &mut intern).unwrap());
            let expected = rows.iter().step_by(if sample.is_some() { 3 } else { 1 });
            assert!(groups.iter().map(|group| &known[*group]).eq(expected));
            // Two 64-bit numbers and their NULLs do not fit.
            let mut other = KeyMemo::default();
            assert!(!other.assign(&[&time, &time], None, &mut groups, &mut |_, _| Ok(())).unwrap());
        }
    }
    assert_eq!((known.len(), interned), (30, 50));
}

#[test]
fn the_key_memo_finds_short_and_long_combinations_of_tags() {
    let mut random = StdRng::seed_from_u64(75);
    let (mut memo, mut groups) = (KeyMemo::default(), Vec::<usize>::new());
    // 127 entries and NULL take seven bits, so the third pair is one bit too long for the indexed table.
    for sizes in [[1, 3], [127, 127], [127, 128], [3, 1]] {
        let entries = sizes.map(|size| Arc::new(Int32Array::from_iter_values(0..size)) as ArrayRef);
        let mut known = Vec::<(Option<i32>, Option<i32>)>::new();
        for _ in 0..2 {
            let keys = sizes.map(|size: i32| {
                let choices = [None, Some(0), Some(size / 2), Some(size - 1)];
                (0..500).map(|_| choices[random.random_range(0..4_usize)]).collect::<Int32Array>()
            });
            let rows: Vec<_> = keys[0].iter().zip(keys[1].iter()).collect();
            let mut intern = |new: &[u32], groups: &mut Vec<usize>| {
                *groups = (known.len()..known.len() + new.len()).collect();
                known.extend(new.iter().map(|row| rows[*row as usize]));
                Ok(())
            };
            let [one, other] = [0_usize, 1].map(|at| {
                Arc::new(DictionaryArray::new(keys[at].clone(), Arc::clone(&entries[at]))) as ArrayRef
            });
            assert!(memo.assign(&[&one, &other], None, &mut groups, &mut intern).unwrap());
            assert!(groups.iter().map(|group| known[*group]).eq(rows));
        }
        assert_eq!(known.iter().collect::<BTreeSet<_>>().len(), known.len());
    }
}

#[test]
fn scattered_groups_are_reduced_with_and_without_lanes() {
    let mut random = StdRng::seed_from_u64(75);
    let values: Vec<u64> = (0..4_000).collect();
    for (count, is_masked) in [(9, false), (9, true), (700, false), (700, true)] {
        let keys = integers(|_| Some(random.random_range(0..count)));
        let local = Splitter::default().split(&[&keys], values.len()).unwrap();
        assert!(matches!(local.layout, Layout::Scattered(_)));
        let is_selected = |row: usize| !is_masked || !row.is_multiple_of(3);
        let mut expected = vec![0_u64; local.len()];
        for row in (0..values.len()).filter(|row| is_selected(*row)) {
            expected[local.group_of(row)] += values[row];
        }
        let mask = is_masked.then(|| BooleanBuffer::collect_bool(values.len(), is_selected));
        let sums = Selection::new(&local, mask).reduce(&values, 0, u64::wrapping_add, u64::wrapping_add);
        assert_eq!(sums, expected, "{count} {is_masked}");
    }
}

#[test]
fn the_key_memo_pauses_while_combinations_do_not_repeat() {
    let (mut memo, keys) = (KeyMemo::default(), integers(Some).slice(0, 10));
    let mut intern = |new: &[u32], groups: &mut Vec<usize>| {
        *groups = vec![0; new.len()];
        Ok(())
    };
    let is_used =
        |_: &usize| memo.assign(&[&dictionary(&keys, 10)], None, &mut Vec::new(), &mut intern).unwrap();
    assert_eq!((0..20).filter(is_used).collect::<Vec<_>>(), [0, 2, 6, 14]);
}

#[test]
fn folds_order_zeros_and_leave_nan_to_the_accumulator() {
    let groups = LocalGroups::whole(40);
    let fold = |fold: Fold, usual: f64, odd: f64| {
        let values: Float64Array = (0..40).map(|row| if row == 11 { odd } else { usual }).collect();
        let states = fold.states(Some(&values), &Selection::new(&groups, None))?;
        Some(states.last()?.as_primitive::<Float64Type>().value(0).to_bits())
    };
    assert_eq!(fold(Fold::Min, 0.0, -0.0), Some((-0.0_f64).to_bits()));
    assert_eq!(fold(Fold::Max, -0.0, 0.0), Some(0));
    assert_eq!(fold(Fold::Max, 1.0, f64::INFINITY), Some(f64::INFINITY.to_bits()));
    assert_eq!(fold(Fold::Variance, 1e9 + 0.1, 1e9 + 0.1), Some(0));
    for function in [Fold::Min, Fold::Max, Fold::Variance] {
        assert_eq!(fold(function, 1.0, f64::NAN), None);
    }
}

#[test]
fn text_keys_are_numbered_in_the_order_of_their_first_rows() {
    let mut random = StdRng::seed_from_u64(55);
    let mut key = || match random.random_range(0..3_000_usize) {
        0..20 => None,
        20..40 => Some(String::new()),
        number => Some(format!("{}{number}", "é".repeat(number % 20))),
    };
    let column: ArrayRef = Arc::new(StringArray::new_null(0));
    let schema = RecordBatch::try_from_iter_with_nullable([("key", column, true)]).unwrap().schema();
    let mut table = group_values(schema, &GroupOrdering::None).unwrap();
    let (mut known, mut groups) = (Vec::<Option<String>>::new(), Vec::new());
    for emit_to in [EmitTo::First(0), EmitTo::First(7), EmitTo::First(900), EmitTo::All, EmitTo::All] {
        let keys: Vec<Option<String>> = (0..1_001).map(|_| key()).collect();
        table.intern(&[Arc::new(StringArray::from(keys.clone()).slice(1, 1_000))], &mut groups).unwrap();
        for (key, group) in keys[1..].iter().zip(&groups) {
            if *group == known.len() {
                known.push(key.clone());
            }
            assert_eq!(known[*group], *key);
        }
        assert_eq!((groups.len(), table.len()), (1_000, known.iter().collect::<BTreeSet<_>>().len()));
        let emitted = table.emit(emit_to).unwrap();
        assert_eq!(emitted[0].as_string::<i32>(), &StringArray::from(emit_to.take_needed(&mut known)));
    }
}

#[test]
fn runs_of_floats_have_the_same_leaders_as_single_rows() {
    let mut random = StdRng::seed_from_u64(55);
    let special = [f64::NAN, -f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 0.0, -0.0];
    let runs: Vec<usize> = (0..1_003).map(|row| row / 401).collect();
    let keys = integers(|row| Some(row / 401)).slice(0, runs.len());
    for case in 0..60 {
        let order = SortOptions { descending: case % 2 == 0, nulls_first: case % 4 < 2 };
        let [mut by_run, mut by_row] = [(); 2].map(|()| Leaders::new([1, 3, 40][case % 3]));
        let least = [-300, -150, 0, 1, -299][case % 5];
        for batch in 0..4 {
            let value = |_| match random.random_range(0..2_000_usize) {
                0..6 if batch == 2 => None,
                at @ 0..6 => Some(special[at]),
                _ => Some(f64::from(least + random.random_range(0..300_i32))),
            };
            let column: ArrayRef = Arc::new((0..runs.len()).map(value).collect::<Float64Array>());
            let local = Splitter::default().split(&[&keys], runs.len());
            let of_runs = Assignment { sources: Vec::new(), local, groups: &[0, 1, 2], total: 3 };
            let of_rows = Assignment { sources: Vec::new(), local: None, groups: &runs, total: 3 };
            let found = by_run.add(&column, order, &of_runs).unwrap();
            let expected = by_row.add(&column, order, &of_rows).unwrap();
            assert_eq!(
                (found.rows, found.groups, found.keys),
                (expected.rows, expected.groups, expected.keys)
            );
        }
    }
}

#[test]
fn a_rank_limit_keeps_exactly_the_first_rows_of_all_batches() {
    let mut random = StdRng::seed_from_u64(55);
    for (rows, run_rows, descending) in [(1, 1, true), (3, 1, false), (3, 50, true), (900, 7, true)] {
        let group = |row: i32| Some(row / run_rows % 11).filter(|group| *group > 0);
        // Most values rise, so that later batches beat the held rows.
        let value = |row: i32| random.random_ratio(99, 100).then(|| row / 2 + random.random_range(0..50));
        let values: Vec<Option<i32>> = (0..10 * ROWS).map(value).collect();
        let batch = |first: i32| {
            let groups = dictionary(&integers(|row| group(first + row)), 11);
            let values = integers(|row| values[usize::try_from(first + row).unwrap()]);
            let columns = [groups, values, integers(|row| Some(first + row))];
            RecordBatch::try_from_iter_with_nullable(columns.map(|column| ("c", column, true))).unwrap()
        };
        let columns = InputColumns { planned: batch(0).schema(), actual: batch(0).schema() };
        let options = SortOptions { descending, nulls_first: !descending };
        let limit = RankLimit { keys: vec![0], order: 1, options, rows };
        let mut candidates = Candidates::new(limit, columns, QueryMemory::default().spillable()).unwrap();
        for number in 0..10 {
            assert!(candidates.push(batch(number * ROWS)).unwrap().is_empty());
        }
        let batches = candidates.finish().unwrap();
        let kept =
            batches.iter().flat_map(|batch| batch.column(2).as_primitive::<Int32Type>().values().to_vec());
        let mut sorted = std::collections::BTreeMap::<_, Vec<_>>::new();
        for (row, value) in (0..).zip(&values) {
            sorted.entry(group(row)).or_default().push(*value);
        }
        sorted.values_mut().for_each(|values| values.sort_unstable());
        let expected = (0..).zip(&values).filter(|(row, value)| {
            let all = &sorted[&group(*row)];
            if descending { **value >= all[all.len() - rows] } else { **value <= all[rows - 1] }
        });
        assert!(kept.eq(expected.map(|(row, _)| row)), "{rows} {run_rows}");
    }
}
