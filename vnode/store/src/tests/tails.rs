//! Scans of the newest rows of many tables, which read their tails.

use query::source::NewestRows;
use rand::prelude::*;
use rand_chacha::ChaCha8Rng;

use super::property::Condition;
use super::*;
use crate::cache::Part;

const TABLES: u64 = 48;

/// One file. `has_row` decides for each table and time.
fn file(mut has_row: impl FnMut(u64, i64) -> bool) -> (Fixture, Model) {
    let (mut fixture, mut model) = (Fixture::new(), Model::default());
    let columns = ["f", "i", "s", "b"].map(|name| fixture.catalogue.id(name)).to_vec();
    let rng = &mut ChaCha8Rng::seed_from_u64(0);
    let mut row = |ts: i64| {
        let number: i16 = rng.random_range(-1_000..1_000);
        let text = format!("t{}", number % 4);
        let cells =
            [Cell::Float(number.into()), Cell::Int(number.into()), Cell::Text(text), Cell::Bool(number > 0)];
        (ts, cells.map(|cell| if rng.random_bool(0.1) { Cell::Null } else { cell }).to_vec())
    };
    let tables = (1..=TABLES).map(|table| {
        (TableUid(table), (0..DURATION).filter(|ts| has_row(table, *ts)).map(&mut row).collect())
    });
    let write = Write { columns, tables: tables.collect() };
    model.write(&write);
    fixture.write(&write);
    fixture.flush();
    (fixture, model)
}

fn compare(fixture: &Fixture, model: &Model, rng: &mut ChaCha8Rng) {
    let columns = ["f", "i", "s", "b"].map(|name| fixture.catalogue.id(name));
    let columns: Vec<ColumnId> = columns.into_iter().filter(|_| rng.random()).collect();
    let mut plan = fixture.plan(&columns);
    let first = DURATION - rng.random_range(1..130);
    plan.time = TimeRange { first, last_inclusive: first + [0, 9, DURATION].choose(rng).unwrap() };
    let share = *[1.0, 0.5].choose(rng).unwrap();
    let tables: Vec<TableUid> = (1..=TABLES).map(TableUid).filter(|_| rng.random_bool(share)).collect();
    plan.tables = fixture.listed(&tables);
    let conditions = Condition::add_some(&mut plan, rng);
    let expected = model.rows.iter().filter(|((table, ts, _), row)| {
        plan.time.contains(*ts) && tables.contains(table) && conditions.iter().all(|c| c.holds(row))
    });
    let expected: Vec<Row> = expected
        .map(|((table, ts, _), row)| {
            (name_of(*table), *ts, columns.iter().map(|id| row[id].clone()).collect())
        })
        .collect();
    assert!(fixture.scan(plan.clone()) == expected, "{conditions:?} {:?}", plan.time);
}

#[test]
fn the_newest_rows_equal_the_model() {
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    // Even rows; short tables and those that end early; and ends that are twice or ten times as dense as the rest.
    let shapes: [fn(u64, i64) -> bool; 4] = [
        |_, _| true,
        |table, ts| if table % 5 == 0 { ts > 990 } else { table % 7 > 0 || ts < 950 },
        |_, ts| ts % 2 == 0 || ts > 900,
        |_, ts| ts % 10 == 0 || ts > 800,
    ];
    for shape in shapes {
        let (mut fixture, mut model) = file(shape);
        for round in 0..40 {
            if round == 35 {
                fixture.delete(&[9], 0, 995);
                model.delete(Some(&[TableUid(9)]), TimeRange { first: 0, last_inclusive: 995 });
            }
            compare(&fixture, &model, rng);
        }
    }
}

#[test]
fn the_first_read_caches_only_tails_and_they_serve_later_ranges() {
    let (fixture, _) = file(|_, _| true);
    let (memory, i) = (&fixture.store.options.memory, fixture.catalogue.id("i"));
    let cached_after = |first: i64| {
        let time = TimeRange { first, ..TimeRange::ALL };
        let rows = fixture.scan(ScanPlan { time, ..fixture.plan(&[i]) }).len();
        assert_eq!(rows as u64, TABLES * (DURATION - first).cast_unsigned());
        memory.page_cache_bytes() as u64
    };
    let (cached, values) = (cached_after(975), TABLES * 32 * (8 + 4));
    assert!(values < cached && cached < 2 * values, "{cached}");
    assert_eq!([975, 978, 982, 997].map(cached_after), [cached; 4]);
}

#[test]
fn the_rows_to_read_ahead_are_the_end_of_the_newest_large_file() {
    let (mut fixture, _) = file(|_, _| true);
    fixture.write(&Write::one(1, &[], &[(DURATION, &[])]));
    fixture.flush();
    let time = TimeRange { first: 937, last_inclusive: 999 };
    let expected = NewestRows { relation: OWNER, time, file_rows: TABLES * 1_000 };
    assert_eq!(fixture.store.snapshot().newest_rows(), [expected]);
}

#[test]
fn a_tail_may_cross_the_start_of_a_row_group() {
    // The first table is so short that the 1,049th ends 8 rows into the second row group.
    let times = |table: u32| if table == 1 { 416..1_000 } else { 0..1_000 };
    let rows = || (1..=1_100_u32).flat_map(|table| times(table).map(move |ts: u32| (table, ts)));
    let number = |table: u32, ts: u32| (table * 1_000 + ts).cast_signed();
    // The two row groups have different dictionaries.
    let text = |table: u32, ts: u32| (!ts.is_multiple_of(7)).then(|| format!("t{}", table / 100 + ts % 3));
    let mut fixture = Fixture::new();
    let ids = ["i", "s", "f"].map(|name| fixture.catalogue.id(name));
    let ticks = TimestampMillisecondArray::from_iter_values(rows().map(|(_, ts)| i64::from(ts)));
    let columns: Vec<(ColumnId, ArrayRef)> = vec![
        (ColumnId::TIMESTAMP, Arc::new(ticks)),
        (ids[0], Arc::new(rows().map(|(table, ts)| number(table, ts)).collect::<Int32Array>())),
        (ids[1], Arc::new(rows().map(|(table, ts)| text(table, ts)).collect::<StringArray>())),
    ];
    let runs = (1..=1_100_u32).map(|n| BlockRun { table: TableUid(n.into()), end: n * 1_000 - 416 });
    let schema_version = SchemaVersion(fixture.catalogue.schema.version.0);
    let block = RowBlock { owner: OWNER, schema_version, runs: runs.collect(), columns, complete: false };
    let version = fixture.next_version();
    fixture.store.apply(version, block).unwrap();
    fixture.flush();
    let file = fixture.store.files[0].open().unwrap();
    assert_eq!(file.row_group(1 << 20).unwrap().1.start, 1_049 * 1_000 - 416 - 8);

    // No file has the last column.
    let added = fixture.catalogue.add_column("added", DataType::Int);
    for (first, as_dictionary) in [(980, false), (980, true), (995, true)] {
        let mut plan = fixture.plan(&[ids[0], ids[1], ids[2], added]);
        plan.time = TimeRange { first: first.into(), ..TimeRange::ALL };
        plan.output = with_dictionaries(&plan.output, |data_type| as_dictionary && *data_type == Arrow::Utf8);
        let expected = rows().filter(|(_, ts)| *ts >= first).map(|(table, ts)| {
            let text = text(table, ts).map_or(Cell::Null, Cell::Text);
            let cells = vec![Cell::Int(number(table, ts)), text, Cell::Null, Cell::Null];
            (name_of(TableUid(table.into())), i64::from(ts), cells)
        });
        assert!(fixture.scan(plan) == expected.collect::<Vec<Row>>(), "{first} {as_dictionary}");
    }
    let tails = Part::Tails { leaf: file.leaf(ids[1]).unwrap(), group: 1, rows: 32 };
    assert!(file.cache.contains(file.number, tails));
}
