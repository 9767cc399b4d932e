//! Rows that came in the order of time: with each write one of each table.

use super::*;
use crate::memtable::Memtable;
use crate::rows::Projection;
use crate::scan::{Chain, MemtableSource, SourceRange};

/// A memtable that took a block for each of `writes`, whose rows are table and time, read as a flush reads it.
fn source(writes: &[&[(u64, i64)]]) -> MemtableSource {
    let memtable = Memtable::new(1, Arc::clone(VnodeMemory::default().pages()));
    for (seq, rows) in (0..).zip(writes) {
        let runs = (1..).zip(*rows).map(|(end, (table, _))| BlockRun { table: TableUid(*table), end });
        let times = TimestampMillisecondArray::from_iter_values(rows.iter().map(|(_, time)| *time));
        let values =
            Int32Array::from_iter_values(rows.iter().map(|(table, _)| i32::try_from(*table).unwrap()));
        let block = RowBlock {
            owner: OWNER,
            schema_version: SchemaVersion(1),
            runs: runs.collect(),
            columns: vec![(ColumnId(1), Arc::new(times) as ArrayRef), (ColumnId(2), Arc::new(values))],
            complete: true,
        };
        memtable.insert(seq, Version(seq + 1), block, DURATION).unwrap();
    }
    let columns = vec![("ts".to_owned(), DataType::Timestamp), ("v".to_owned(), DataType::Int)];
    let projection = Projection::all(&TableSchema::new(columns, Vec::new()), Precision::Ms);
    let range = SourceRange {
        owner: OWNER,
        time: TimeRange { first: i64::MIN, last_inclusive: i64::MAX },
        selection: Selection::All(None),
        projection: Arc::new(projection),
        deletions: Arc::default(),
    };
    MemtableSource::new(Arc::new(memtable), u64::MAX, range)
}

fn next(source: &mut MemtableSource) -> Option<(u64, Vec<Chain>)> {
    let table = source.peek().unwrap()?;
    Some((table.0, source.take().unwrap()))
}

#[test]
fn rows_of_a_table_lie_together_though_each_came_with_others() {
    let mut source =
        source(&[&[(1, 10), (2, 10), (3, 10)], &[(3, 20), (1, 20), (2, 20)], &[(2, 30), (1, 30)]]);
    let mut end = 0;
    for (table, times) in [(1, &[10, 20, 30][..]), (2, &[10, 20, 30]), (3, &[10, 20])] {
        let (found, chains) = next(&mut source).unwrap();
        let [chain] = &chains[..] else { panic!("{chains:?}") };
        assert_eq!((found, chain.len()), (table, 1), "one piece, not one a row");
        assert_eq!((chain[0].ticks().unwrap(), chain[0].start), (times, end), "behind the table before");
        let values = chain[0].rows.columns.get(1).unwrap().as_primitive::<Int32Type>();
        assert!(values.values()[end..chain[0].end].iter().all(|value| u64::try_from(*value) == Ok(table)));
        end = chain[0].end;
    }
    assert!(next(&mut source).is_none());
}

#[test]
fn rows_out_of_order_are_left_to_the_merge() {
    let mut source = source(&[&[(1, 10), (2, 30)], &[(1, 20), (2, 20)], &[(1, 30), (2, 30)]]);
    let (_, ordered) = next(&mut source).unwrap();
    assert_eq!((ordered.len(), ordered[0][0].ticks().unwrap()), (1, &[10, 20, 30][..]));
    let (_, chains) = next(&mut source).unwrap();
    let times: Vec<Vec<i64>> = chains
        .iter()
        .map(|chain| chain.iter().flat_map(|piece| piece.ticks().unwrap().to_vec()).collect())
        .collect();
    assert_eq!(times, [vec![30], vec![20, 30]], "the later 30 in a chain of its own");
}

/// Names, times, the tag and a value of all rows, in whatever order they come.
fn anyhow(fixture: &Fixture) -> Vec<(String, i64, i32, i32)> {
    let (i, tag) = (fixture.catalogue.id("i"), fixture.catalogue.schema.tags[0].id);
    let plan = fixture.plan(&[i]);
    let mut columns = plan.columns.clone();
    columns.insert(2, ScanColumn::Tag(tag));
    let output = output_schema(&fixture.catalogue.schema, &columns);
    let rows = fixture.scan(ScanPlan { columns, output, order: ScanOrder::Any, ..plan });
    let row = |(name, ts, cells): Row| {
        let [Cell::Int(tag), Cell::Int(value)] = cells[..] else { panic!("{cells:?}") };
        (name, ts, tag, value)
    };
    rows.into_iter().map(row).collect()
}

#[test]
fn rows_that_need_no_merge_are_given_as_they_came() {
    let mut fixture = Fixture::new();
    let columns = ["f", "i", "s", "b"].map(|name| fixture.catalogue.id(name));
    let write = |fixture: &mut Fixture, tables: &[(u64, &[i64])], value: i32| {
        let cells = || vec![Cell::Null, Cell::Int(value), Cell::Null, Cell::Null];
        let rows = |times: &&[i64]| times.iter().map(|ts| (*ts, cells())).collect();
        let tables = tables.iter().map(|(table, times)| (TableUid(*table), rows(times))).collect();
        fixture.write(&Write { columns: columns.to_vec(), tables });
    };
    // Devices in no order, alone and with several rows, in two memtables.
    write(&mut fixture, &[(300, &[10]), (1, &[10]), (2, &[10, 11, 12])], 1);
    write(&mut fixture, &[(2, &[20]), (300, &[20])], 2);
    let flush = fixture.store.freeze().unwrap();
    write(&mut fixture, &[(7, &[30]), (1, &[30, 31])], 3);
    let row = |table: i32, ts: i64, value: i32| (format!("d{table}"), ts, table * 10, value);
    let mut expected = vec![
        row(300, 10, 1),
        row(1, 10, 1),
        row(2, 10, 1),
        row(2, 11, 1),
        row(2, 12, 1),
        row(2, 20, 2),
        row(300, 20, 2),
        row(7, 30, 3),
        row(1, 30, 3),
        row(1, 31, 3),
    ];
    assert_eq!(anyhow(&fixture), expected);
    // A table that is gone takes its rows along.
    fixture.catalogue.gone = vec![TableUid(2)];
    expected.retain(|(name, ..)| name != "d2");
    let mut found = anyhow(&fixture);
    found.sort();
    expected.sort();
    assert_eq!(found, expected);
    // A row that is written over is there once.
    write(&mut fixture, &[(7, &[30])], 4);
    expected.iter_mut().filter(|row| row.0 == "d7").for_each(|row| row.3 = 4);
    let mut found = anyhow(&fixture);
    found.sort();
    assert_eq!(found, expected);
    drop(flush);
}

/// Each batch counts all names of its dictionary as its own: with a million of them a sort would find no room for its rows.
#[test]
fn batches_name_few_tables_however_many_have_written() {
    const TABLES: u64 = 40_000;
    let mut fixture = Fixture::new();
    let columns = ["f", "i", "s", "b"].map(|name| fixture.catalogue.id(name));
    for ts in [10, 20] {
        let rows = |table| (TableUid(table), vec![(ts, vec![Cell::Null; columns.len()])]);
        fixture.write(&Write { columns: columns.to_vec(), tables: (1..=TABLES).map(rows).collect() });
    }
    let plan = ScanPlan { order: ScanOrder::Any, ..fixture.plan(&columns) };
    let batches = batches(&fixture.store.snapshot(), plan);
    assert_eq!(batches.iter().map(|batch| batch.num_rows() as u64).sum::<u64>(), 2 * TABLES);
    let names = |batch: &RecordBatch| batch.column(0).as_dictionary::<Int32Type>().values().len();
    assert!(batches.iter().all(|batch| names(batch) <= batch.num_rows()));
}
