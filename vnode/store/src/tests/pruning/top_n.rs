//! A scan for the first N rows returns at least those, and reads few others.

use std::collections::HashSet;

use arrow::compute::{SortOptions, sort};
use arrow::row::{RowConverter, SortField};
use query::source::TopN;

use super::*;

fn top(column: usize, descending: bool, rows: usize) -> TopN {
    TopN { column, descending, nulls_first: false, rows, with_ties: true, not_null: Vec::new() }
}

/// Checks that `found` has what `top` needs of `all`, and no row twice.
fn check(top: &TopN, all: &RecordBatch, found: &RecordBatch, context: &str) {
    let options = SortOptions { descending: top.descending, nulls_first: top.nulls_first };
    let (all_ids, found_ids) = (row_ids(all), row_ids(found));
    let distinct: HashSet<_> = found_ids.iter().collect();
    assert_eq!(distinct.len(), found_ids.len(), "{context}");
    let first = |batch: &RecordBatch| {
        let mut keys = float_order::keys(batch.column(top.column));
        if let Some(at) = top.not_null.first() {
            keys = arrow::compute::filter(&keys, &arrow::compute::is_not_null(batch.column(*at)).unwrap())
                .unwrap();
        }
        sort(&keys, Some(options)).unwrap().slice(0, top.rows.min(keys.len()))
    };
    let (expected, keys) = (first(all), float_order::keys(all.column(top.column)));
    assert!(first(found).to_data() == expected.to_data(), "other first keys, {context}");
    if expected.len() < top.rows {
        assert_eq!(found.num_rows(), all.num_rows(), "{context}");
    } else if top.with_ties {
        let converter =
            RowConverter::new(vec![SortField::new_with_options(keys.data_type().clone(), options)]);
        let converter = converter.unwrap();
        let [keys, expected] = [keys, expected].map(|keys| converter.convert_columns(&[keys]).unwrap());
        let mut needed = all_ids.iter().zip(&keys).filter(|(_, key)| *key <= expected.row(top.rows - 1));
        assert_eq!(needed.find(|(id, _)| !distinct.contains(id)).map(|(id, _)| id), None, "{context}");
    }
}

#[test]
fn bounded_scans_return_the_first_rows_and_their_ties() {
    in_every_layout(&mut ChaCha8Rng::seed_from_u64(2), |fixture, rng| {
        for _ in 0..rounds(10) {
            let mut plan = random_plan(fixture, rng);
            let mut all = scan(fixture, &plan);
            if all.num_rows() > 0 && rng.random_bool(0.4) {
                plan.filters = vec![row_filter(&plan, random_condition(&all, 1, rng))];
                all = passing(&all, &plan.filters[0]);
            }
            if rng.random() {
                plan.output = with_dictionaries(&plan.output, |plain| *plain == Arrow::Utf8);
            }
            for column in [1, 1, FIRST_NAMED, FIRST_NAMED + 1, rng.random_range(0..FIRST_NAMED)] {
                let top = TopN {
                    nulls_first: rng.random(),
                    with_ties: rng.random(),
                    not_null: Vec::from_iter(rng.random_bool(0.1).then_some(FIRST_NAMED)),
                    ..top(column, rng.random(), *[1, 2, 10, 100, 5_000].choose(rng).unwrap())
                };
                plan.top = Some(top.clone());
                let context = format!("{top:?} of {:?} in {:?}", plan.columns, plan.time);
                check(&top, &all, &scan(fixture, &plan), &context);
            }
        }
    });
}

#[test]
fn memtable_rows_that_are_skipped_by_their_sums_are_not_among_the_first() {
    let (mut fixture, rng) = (fixture(), &mut ChaCha8Rng::seed_from_u64(6));
    for start in (0..12_000).step_by(1_000) {
        write(&mut fixture, 1..9, start..start + 1_000, rng, stretches());
    }
    for name in ["i", "f", "u64", "plain_nan"] {
        let mut plan = plan(&fixture, &[name]);
        let all = scan(&fixture, &plan);
        for (descending, rows) in [(true, 1), (false, 1), (true, 900), (false, 900)] {
            let top = TopN {
                nulls_first: rng.random(),
                with_ties: rng.random(),
                ..top(FIRST_NAMED, descending, rows)
            };
            plan.top = Some(top.clone());
            check(&top, &all, &scan(&fixture, &plan), &format!("{top:?} of {name}"));
        }
    }
}

#[test]
fn both_zeros_are_ties() {
    let (mut fixture, rng) = (fixture(), &mut ChaCha8Rng::seed_from_u64(5));
    // Level -1 is -0.0. Each table has only one of the zeros.
    for table in 1..7 {
        write(&mut fixture, table..table + 1, 0..50_000, rng, |_, _| Some(-i32::from(table % 2 == 0)));
    }
    fixture.flush();
    let all = plan(&fixture, &["f"]);
    for descending in [false, true] {
        let bounded = ScanPlan { top: Some(top(FIRST_NAMED, descending, 3)), ..plan(&fixture, &["f"]) };
        assert_eq!(scan(&fixture, &bounded).num_rows(), scan(&fixture, &all).num_rows(), "{descending}");
    }
}

#[test]
fn only_the_best_pages_are_decoded() {
    let fixture = rising();
    for (name, descending) in [("i", true), ("i", false), ("f", true), ("u64", true), ("s", false)] {
        let plan = ScanPlan { top: Some(top(FIRST_NAMED, descending, 10)), ..plan(&fixture, &[name]) };
        let share = share_decoded(&fixture, &plan, FIRST_NAMED);
        assert!(share > 0.0 && share < 0.1, "{name}: {share}");
    }
    // Tables 6, 13, 20 and 27 have the newest rows, and lie in 6 of the 15 blocks.
    let plan = ScanPlan { top: Some(top(1, true, 2)), ..plan(&fixture, &[]) };
    assert!(share_decoded(&fixture, &plan, 1) < 0.45);
    let plan = ScanPlan { top: Some(TopN { with_ties: false, ..top(1, true, 1) }), ..plan };
    assert!(share_decoded(&fixture, &plan, 1) < 0.1);
}

#[test]
fn files_beyond_the_bound_are_not_opened() {
    let (mut fixture, rng) = (fixture(), &mut ChaCha8Rng::seed_from_u64(3));
    for bucket in 0..3 {
        write(&mut fixture, 1..4, bucket * BUCKET..bucket * BUCKET + 100, rng, stretches());
    }
    fixture.flush();
    let opened = |fixture: &Fixture| -> Vec<i64> {
        fixture.store.files.iter().filter(|file| file.is_open()).map(|file| file.meta.bucket).collect()
    };
    scan(&fixture, &ScanPlan { top: Some(top(1, true, 30)), ..plan(&fixture, &[]) });
    assert_eq!(opened(&fixture), [2]);
    scan(&fixture, &ScanPlan { top: Some(top(1, false, 5)), ..plan(&fixture, &[]) });
    assert_eq!(opened(&fixture).len(), 2);
    assert!(!opened(&fixture).contains(&1));
}

#[test]
fn memtables_are_read_from_the_newest_rows_on() {
    let (mut fixture, rng) = (fixture(), &mut ChaCha8Rng::seed_from_u64(4));
    for start in (0..20_000).step_by(1_000) {
        write(&mut fixture, 1..21, start..start + 1_000, rng, stretches());
    }
    // In the order of writing, each of the batches of these 40,000 rows would hold a new newest row.
    let plan = ScanPlan { top: Some(top(1, true, 10)), ..plan(&fixture, &[]) };
    let found = batches(&fixture.store.snapshot(), plan);
    assert_eq!(found.len(), 1);
    assert!(rows(&found).iter().all(|(_, time, _)| *time > 19_990));
}
