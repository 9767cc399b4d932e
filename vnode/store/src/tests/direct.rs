//! Scans of files with many blocks: their rows against the model, and what shows that no merge ran.

use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::lit;
use futures::{FutureExt as _, StreamExt as _};
use rand::prelude::*;
use rand_chacha::ChaCha8Rng;

use super::property::Condition;
use super::row_filter::{binary, filter};
use super::*;
use crate::scan::BATCH_ROWS;

const TABLES: u64 = 60;

/// Rows of each table at the times that `times` gives for it.
fn write<T: Iterator<Item = i64>>(fixture: &mut Fixture, model: &mut Model, times: impl Fn(i64) -> T) {
    let columns = ["f", "i", "s", "b"].map(|name| fixture.catalogue.id(name)).to_vec();
    let rng = &mut ChaCha8Rng::seed_from_u64(fixture.version);
    let mut row = |table: u64, ts: i64| {
        let number = rng.random_range(-1_000..1_000);
        let text = if table == 7 && ts == 3 { "rare".to_owned() } else { format!("t{}", number % 4) };
        let slow = i32::try_from(table).unwrap() * 30 - 1_000;
        let cells = [Cell::Float(number as f32), Cell::Int(slow), Cell::Text(text), Cell::Bool(number > 0)];
        (ts, cells.map(|cell| if ts > 3 && rng.random_bool(0.1) { Cell::Null } else { cell }).to_vec())
    };
    let tables = (1..=TABLES).map(|table| {
        (TableUid(table), times(i64::try_from(table).unwrap()).map(|ts| row(table, ts)).collect())
    });
    let write = Write { columns, tables: tables.collect() };
    model.write(&write);
    fixture.write(&write);
}

fn one_file() -> (Fixture, Model) {
    let (mut fixture, mut model) = (Fixture::new(), Model::default());
    write(&mut fixture, &mut model, |_| 0..DURATION);
    fixture.flush();
    (fixture, model)
}

/// Two files and a memtable that overlap in time, but in no table.
fn live() -> (Fixture, Model) {
    let (mut fixture, mut model) = (Fixture::new(), Model::default());
    write(&mut fixture, &mut model, |table| 0..400 + table);
    fixture.flush();
    write(&mut fixture, &mut model, |table| 400 + table..800 + table);
    fixture.flush();
    write(&mut fixture, &mut model, |table| 800 + table..900);
    (fixture, model)
}

/// Three files whose rows interleave. Only tables that `repeats` selects have a time in two of them.
fn late(repeats: impl Fn(i64) -> bool) -> (Fixture, Model) {
    let (mut fixture, mut model) = (Fixture::new(), Model::default());
    for (file, rests) in [2..10, 0..1, 1..2].into_iter().enumerate() {
        let (rests, repeats) = (&rests, &repeats);
        write(&mut fixture, &mut model, |table| {
            // The first, the last or a middle row of either earlier file.
            let repeated = [0, 2, 500, 502, 990, 999][usize::try_from(table).unwrap() % 6];
            (0..DURATION).filter(move |ts| {
                rests.contains(&(ts % 10)) || (file == 2 && repeats(table) && *ts == repeated)
            })
        });
        fixture.flush();
    }
    (fixture, model)
}

#[test]
fn late_rows_need_no_merge_unless_they_repeat_a_time() {
    for (repeating, expected) in [(0..0, 0), (11..23, 12 * DURATION)] {
        let (fixture, model) = late(|table| repeating.contains(&table));
        let plan = ScanPlan { order: ScanOrder::Any, ..fixture.plan(&[]) };
        let mut scan = Scan::new(plan.clone(), fixture.store.snapshot().inputs(&plan));
        let rows: usize =
            std::iter::from_fn(|| scan.next_batch().unwrap()).map(|batch| batch.num_rows()).sum();
        assert_eq!((rows, scan.merged_rows), (model.rows.len(), usize::try_from(expected).unwrap()));
    }
}

fn compare(fixture: &Fixture, model: &Model, rng: &mut ChaCha8Rng) {
    let schema = &fixture.catalogue.schema;
    let columns: Vec<ColumnId> =
        schema.columns.iter().skip(1).map(|c| c.id).filter(|_| rng.random()).collect();
    let mut plan = fixture.plan(&columns);
    plan.order = if rng.random_bool(0.8) { ScanOrder::Any } else { ScanOrder::TableTime };
    if rng.random() {
        let first = rng.random_range(0..DURATION);
        plan.time = TimeRange { first, last_inclusive: first + [0, 5, 90, 300, 900].choose(rng).unwrap() };
    }
    let share = *[1.0, 1.0, 0.9, 0.2].choose(rng).unwrap();
    let tables: Vec<TableUid> = (1..=TABLES).map(TableUid).filter(|_| rng.random_bool(share)).collect();
    if share < 1.0 {
        plan.tables = fixture.listed(&tables);
    }
    let conditions = Condition::add_some(&mut plan, rng);
    let expected = model.rows.iter().filter(|((table, ts, _), row)| {
        tables.contains(table) && plan.time.contains(*ts) && conditions.iter().all(|c| c.holds(row))
    });
    let expected: Vec<Row> = expected
        .map(|((table, ts, _), row)| {
            (name_of(*table), *ts, columns.iter().map(|id| row[id].clone()).collect())
        })
        .collect();
    let mut found = fixture.scan(plan.clone());
    if plan.order == ScanOrder::Any {
        found.sort_by_cached_key(|(name, ts, _)| (name[1..].parse::<u64>().unwrap(), *ts));
    }
    assert!(
        found == expected,
        "{} rows, not {}: {conditions:?} {:?}",
        found.len(),
        expected.len(),
        plan.time
    );
}

/// One file in which a share of each column's rows is NULL, and a share of the others is not the common value.
fn sparse_file(null_share: f64, outlier_share: f64) -> (Fixture, Model) {
    let (mut fixture, mut model) = (Fixture::new(), Model::default());
    let columns = ["f", "i", "s", "b"].map(|name| fixture.catalogue.id(name)).to_vec();
    let rng = &mut ChaCha8Rng::seed_from_u64(0);
    let mut row = |ts: i64| {
        let number: i16 = if rng.random_bool(outlier_share) { rng.random_range(-1_000..1_000) } else { 1 };
        let text = format!("t{number}");
        let cells =
            [Cell::Float(number.into()), Cell::Int(number.into()), Cell::Text(text), Cell::Bool(number > 0)];
        (ts, cells.map(|cell| if rng.random_bool(null_share) { Cell::Null } else { cell }).to_vec())
    };
    let tables = (1..=20).map(|table| (TableUid(table), (0..DURATION).map(&mut row).collect()));
    let write = Write { columns, tables: tables.collect() };
    model.write(&write);
    fixture.write(&write);
    fixture.flush();
    (fixture, model)
}

#[test]
fn scans_of_sparse_blocks_equal_the_model() {
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    for (null_share, outlier_share) in [(0.0, 0.01), (0.3, 0.03), (0.98, 1.0), (1.0, 0.0)] {
        let (fixture, model) = sparse_file(null_share, outlier_share);
        (0..25).for_each(|_| compare(&fixture, &model, rng));
    }
}

#[test]
fn sparse_blocks_take_little_of_the_cache() {
    for (null_share, outlier_share) in [(0.0, 0.002), (0.998, 1.0), (1.0, 0.0)] {
        let (fixture, _) = sparse_file(null_share, outlier_share);
        let mut plan = fixture.plan(&[]);
        plan.columns = ["i", "s"].map(|name| ScanColumn::Column(fixture.catalogue.id(name))).to_vec();
        plan.output = output_schema(&plan.schema, &plan.columns);
        batches(&fixture.store.snapshot(), plan);
        let bytes = fixture.store.options.memory.page_cache_bytes();
        assert!((1..20_000).contains(&bytes), "{null_share} {bytes}");
    }
}

#[test]
fn a_filter_does_not_fail_on_an_outlier_that_it_must_not_see() {
    let (fixture, model) = sparse_file(0.0, 0.01);
    let i = fixture.catalogue.id("i");
    let schema = &fixture.catalogue.schema;
    let outlier = model.rows.values().find_map(|row| match row[&i] {
        Cell::Int(value) if value != 1 => Some(value),
        _ => None,
    });
    let outlier = outlier.unwrap();
    let guard = filter(schema, i, |v| binary(v, Operator::NotEq, lit(outlier)));
    let divides = filter(schema, i, |v| {
        let quotient = binary(lit(0), Operator::Divide, binary(v, Operator::Minus, lit(outlier)));
        binary(quotient, Operator::Eq, lit(0))
    });
    let expected = model.rows.values().filter(|row| row[&i] != Cell::Int(outlier)).count();
    let plan = ScanPlan { filters: vec![guard, divides], ..fixture.plan(&[]) };
    assert_eq!(fixture.scan(plan).len(), expected);
}

#[test]
fn scans_of_many_blocks_equal_the_model() {
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    for (mut fixture, mut model) in [one_file(), live(), late(|table| table % 5 == 0)] {
        for round in 0..30 {
            if round == 10 {
                for (table, first, last_inclusive) in
                    [(9, 100, 250), (9, 200, 700), (9, 702, 702), (30, 0, 999)]
                {
                    fixture.delete(&[table], first, last_inclusive);
                    model.delete(Some(&[TableUid(table)]), TimeRange { first, last_inclusive });
                }
            }
            if round == 20 {
                write(&mut fixture, &mut model, |table| if table % 7 == 0 { 390..470 } else { 999..1_000 });
            }
            compare(&fixture, &model, rng);
        }
    }
}

#[test]
fn scans_without_a_cache_equal_the_model() {
    let rng = &mut ChaCha8Rng::seed_from_u64(2);
    let (mut fixture, mut model) = one_file();
    let options = StoreOptions { memory: Arc::new(VnodeMemory::new(0)), ..fixture.store.options.clone() };
    fixture.store = Store::new(options, Arc::new(StdDisk), fixture.store.manifest()).unwrap();
    for round in 0..40 {
        if round == 20 {
            fixture.delete(&[9], 100, 950);
            model.delete(Some(&[TableUid(9)]), TimeRange { first: 100, last_inclusive: 950 });
        }
        compare(&fixture, &model, rng);
    }
}

#[test]
fn batches_are_the_cached_blocks() {
    for (fixture, _) in [one_file(), live()] {
        let plan = ScanPlan { order: ScanOrder::Any, ..fixture.plan(&[fixture.catalogue.id("f")]) };
        let [first, second] = [(); 2].map(|()| batches(&fixture.store.snapshot(), plan.clone()));
        let values = |batch: &RecordBatch| batch.column(2).as_primitive::<Float32Type>().values().as_ptr();
        for (one, other) in first.iter().zip(&second).take(2) {
            assert_eq!((one.num_rows(), values(one)), (BATCH_ROWS, values(other)));
        }
    }
}

#[test]
fn batches_share_the_dictionaries_of_columns_and_tags() {
    let (fixture, _) = one_file();
    let tag = ScanColumn::Tag(fixture.catalogue.schema.tags[0].id);
    let columns = vec![ScanColumn::Column(fixture.catalogue.id("s")), tag];
    let output = with_dictionaries(&output_schema(&fixture.catalogue.schema, &columns), |_| true);
    let found = batches(&fixture.store.snapshot(), ScanPlan { columns, output, ..fixture.plan(&[]) });
    for at in 0..2 {
        let values = |batch: &RecordBatch| Arc::clone(batch.column(at).as_dictionary::<Int32Type>().values());
        assert!(found.iter().all(|batch| Arc::ptr_eq(&values(batch), &values(&found[0]))), "column {at}");
    }
    let tags = found.iter().flat_map(|batch| (0..batch.num_rows()).map(|row| cell(batch.column(1), row)));
    assert!(tags.eq((0..60_000).map(|row| Cell::Int((row / 1_000 + 1) * 10))));
}

#[test]
fn few_rows_of_many_blocks_form_one_batch() {
    let (fixture, _) = one_file();
    let (f, s) = (fixture.catalogue.id("f"), fixture.catalogue.id("s"));
    let high = filter(&fixture.catalogue.schema, f, |v| binary(v, Operator::Gt, lit(950_f32)));
    let time = TimeRange { first: 10, last_inclusive: 19 };
    for plan in
        [ScanPlan { filters: vec![high], ..fixture.plan(&[s]) }, ScanPlan { time, ..fixture.plan(&[s]) }]
    {
        assert_eq!(batches(&fixture.store.snapshot(), plan).len(), 1);
    }
}

#[test]
fn sparse_and_dense_blocks_can_alternate() {
    let (mut fixture, mut model) = (Fixture::new(), Model::default());
    write(&mut fixture, &mut model, |table| if (30..45).contains(&table) { 0..DURATION } else { 0..703 });
    fixture.flush();
    let columns = ["f", "s", "b"].map(|name| fixture.catalogue.id(name));
    let time = TimeRange { first: 700, last_inclusive: DURATION };
    let rows = model.rows.iter().filter(|((_, ts, _), _)| time.contains(*ts));
    let expected: Vec<Row> = rows
        .map(|((table, ts, _), row)| {
            (name_of(*table), *ts, columns.iter().map(|id| row[id].clone()).collect())
        })
        .collect();
    for cache in ["cold", "warm"] {
        let plan = ScanPlan { time, order: ScanOrder::TableTime, ..fixture.plan(&columns) };
        assert!(fixture.scan(plan) == expected, "{cache}");
    }
}

#[test]
fn timestamps_that_a_search_found_belong_to_their_rows() {
    let (mut fixture, mut model) = (Fixture::new(), Model::default());
    // The timestamps of table 50 need no search, and the dense blocks are put back.
    write(&mut fixture, &mut model, |table| match table {
        30..45 => 0..DURATION,
        50 => 702..705,
        _ => 0..701 + table,
    });
    fixture.flush();
    for (first, last_inclusive) in [(700, 710), (700, 990), (695, 703), (690, 720)] {
        if first == 690 {
            fixture.delete(&[9], 701, 704);
            model.delete(Some(&[TableUid(9)]), TimeRange { first: 701, last_inclusive: 704 });
        }
        let (time, f) = (TimeRange { first, last_inclusive }, fixture.catalogue.id("f"));
        let rows = model.rows.iter().filter(|((_, ts, _), _)| time.contains(*ts));
        let expected: Vec<Row> =
            rows.map(|((table, ts, _), row)| (name_of(*table), *ts, vec![row[&f].clone()])).collect();
        assert!(fixture.scan(ScanPlan { time, ..fixture.plan(&[f]) }) == expected, "{time:?}");
    }
}

#[test]
fn block_sums_are_not_decoded_for_a_short_time_range() {
    let (fixture, _) = one_file();
    let (f, file) = (fixture.catalogue.id("f"), fixture.store.files[0].open().unwrap());
    for (last_inclusive, decodes_sums) in [(504, false), (900, true)] {
        let time = TimeRange { first: 500, last_inclusive };
        let plan = ScanPlan { time, order: ScanOrder::Any, ..fixture.plan(&[f]) };
        let inputs = fixture.store.snapshot().inputs(&plan);
        let mut scan = Scan::new(plan, inputs);
        scan.use_block_sums(&[Summand::of(f)], false, Arc::default());
        while scan.next_batch().unwrap().is_some() {}
        assert_eq!(file.cache.blocks(file.number).is_some(), decodes_sums);
    }
}

#[test]
fn other_columns_are_read_only_for_blocks_with_matches() {
    let (fixture, _) = one_file();
    let (f, s) = (fixture.catalogue.id("f"), fixture.catalogue.id("s"));
    let memory = &fixture.store.options.memory;
    let rare = filter(&fixture.catalogue.schema, s, |v| binary(v, Operator::LikeMatch, lit("%are")));
    let plan = |columns| ScanPlan { filters: vec![rare.clone()], ..fixture.plan(columns) };
    assert_eq!(fixture.scan(plan(&[])).len(), 1);
    let before = memory.page_cache_bytes();
    let (name, ts, _) = &fixture.scan(plan(std::slice::from_ref(&f)))[0];
    assert_eq!((name.as_str(), *ts), ("d7", 3));
    let added = memory.page_cache_bytes() - before;
    assert!(0 < added && added < 2 * BATCH_ROWS * size_of::<f32>(), "{added}");
}

/// There is no runtime, so a thread handoff would panic.
#[test]
fn an_open_file_is_read_inline_and_yields_while_rows_are_rejected() {
    let (mut fixture, mut model) = one_file();
    for bucket in 1..3 {
        write(&mut fixture, &mut model, |_| bucket * DURATION..(bucket + 1) * DURATION);
    }
    fixture.flush();
    for file in fixture.store.files.iter() {
        file.open().unwrap();
    }
    let s = fixture.catalogue.id("s");
    let none = filter(&fixture.catalogue.schema, s, |v| binary(v, Operator::LikeMatch, lit("%none")));
    let plan = ScanPlan { filters: vec![none], order: ScanOrder::Any, ..fixture.plan(&[]) };
    let mut stream = fixture.store.snapshot().scan(plan);
    assert!(stream.next().now_or_never().is_none(), "the first poll is pending");
    assert!(futures::executor::block_on(stream.next()).is_none());
}

#[test]
fn a_small_limit_passes_over_hidden_rows_block_by_block() {
    let (mut fixture, _) = one_file();
    fixture.delete(&Vec::from_iter(1..TABLES - 1), 0, DURATION);
    fixture.delete(&[TABLES - 1], 502, 997);
    let plan = ScanPlan { time: TimeRange { first: 500, ..TimeRange::ALL }, ..fixture.plan(&[]) };
    let all = fixture.scan(plan.clone());
    assert_eq!(all.len(), 504);
    for limit in 1..7 {
        let mut stream = fixture.store.snapshot().scan(ScanPlan { limit: Some(limit), ..plan.clone() });
        let batch = stream.next().now_or_never().expect("a few steps suffice").unwrap().unwrap();
        assert_eq!(rows(&[batch]), all[..limit]);
    }
}
