//! Memtables that are read in regrouped chunks.

use rand::prelude::*;
use rand_chacha::ChaCha8Rng;

use super::property::Condition;
use super::*;

const TABLES: u64 = 12;

/// Sensors that write in time order, and the rows that they should have left.
struct Sensors {
    fixture: Fixture,
    model: Model,
    rng: ChaCha8Rng,
    now: i64,
}

impl Sensors {
    fn new(seed: u64) -> Self {
        Self {
            fixture: Fixture::new(),
            model: Model::default(),
            rng: ChaCha8Rng::seed_from_u64(seed),
            now: 0,
        }
    }

    fn columns(&self) -> Vec<ColumnId> {
        self.fixture.catalogue.schema.columns.iter().skip(1).map(|column| column.id).collect()
    }

    fn cell(&mut self, id: ColumnId) -> Cell {
        let number = self.rng.random_range(-3_i16..4);
        match self.fixture.catalogue.schema.column_by_id(id).unwrap().1.data_type {
            _ if number == 0 => Cell::Null,
            DataType::Float => Cell::Float(number.into()),
            DataType::Int => Cell::Int(number.into()),
            DataType::BigInt => Cell::Long(number.into()),
            DataType::Bool => Cell::Bool(number > 0),
            _ => Cell::Text(format!("t{number}é")),
        }
    }

    /// One write with `rows` rows of each table. The tables up to `late_tables` may repeat or precede earlier rows.
    fn write(&mut self, columns: &[ColumnId], rows: i64, late_tables: u64) {
        let mut tables = Vec::new();
        for table in 1..=TABLES {
            let delay = if table <= late_tables { self.rng.random_range(0..20) } else { 0 };
            let times = self.now - delay..self.now - delay + rows;
            let rows = times.map(|ts| (ts, columns.iter().map(|id| self.cell(*id)).collect()));
            // Far apart, so that the index has several pages.
            tables.push((TableUid(table * 23), rows.collect()));
        }
        tables.shuffle(&mut self.rng);
        let write = Write { columns: columns.to_vec(), tables };
        self.model.write(&write);
        self.fixture.write(&write);
        self.now += rows;
    }

    /// Compares a random scan of `snapshot` with `model`.
    fn compare(&mut self, snapshot: &StoreSnapshot, model: &Model) {
        let columns = self.columns();
        let mut plan = self.fixture.plan(&columns);
        plan.order = if self.rng.random_bool(0.7) { ScanOrder::Any } else { ScanOrder::TableTime };
        if self.rng.random() {
            let first = self.rng.random_range(0..self.now);
            plan.time = TimeRange { first, last_inclusive: self.rng.random_range(first..=self.now) };
        }
        let mut tables: Vec<TableUid> = (1..=TABLES).map(|table| TableUid(table * 23)).collect();
        if self.rng.random() {
            tables.retain(|_| self.rng.random());
            plan.tables = self.fixture.listed(&tables);
        }
        let conditions = Condition::add_some(&mut plan, &mut self.rng);
        let expected = model.rows.iter().filter(|((table, ts, _), row)| {
            tables.contains(table) && plan.time.contains(*ts) && conditions.iter().all(|it| it.holds(row))
        });
        let expected: Vec<Row> = expected
            .map(|((table, ts, _), row)| {
                let cells = columns.iter().map(|id| row.get(id).cloned().unwrap_or(Cell::Null));
                (name_of(*table), *ts, cells.collect())
            })
            .collect();
        let mut found = rows(&batches(snapshot, plan.clone()));
        if plan.order == ScanOrder::Any {
            found.sort_by_key(|(name, ts, _)| (name[1..].parse::<u64>().unwrap(), *ts));
        }
        assert_eq!(found, expected, "{:?} {:?} {conditions:?}", plan.order, plan.time);
    }
}

#[test]
fn scans_during_writes_in_time_order_equal_the_model() {
    for (seed, late_tables) in (0..12).zip([0, 2, TABLES].into_iter().cycle()) {
        let mut sensors = Sensors::new(seed);
        let (mut earlier, mut frozen) = (None, None);
        for step in 0..50 {
            let mut columns = sensors.columns();
            if seed % 4 == 3 && step % 7 == 0 {
                columns.pop();
            }
            let rows = *[1, 1, 1, 1, 3, 12].choose(&mut sensors.rng).unwrap();
            sensors.write(&columns, if step == 45 { 140 } else { rows }, late_tables);
            match step {
                10 => _ = sensors.fixture.catalogue.add_column("added", DataType::Int),
                20 => frozen = sensors.fixture.store.freeze(),
                35 => {
                    let outcome = frozen.take().unwrap().run(&sensors.fixture.catalogue).unwrap();
                    sensors.fixture.store.install(outcome);
                }
                _ => {}
            }
            if step % 3 == 0 {
                let now = (sensors.fixture.store.snapshot(), sensors.model.clone());
                // A snapshot does not see the writes that have since completed its last unit.
                for (snapshot, model) in [&now].into_iter().chain(&earlier) {
                    sensors.compare(snapshot, model);
                }
                earlier = Some(now);
            }
        }
    }
}

#[test]
fn cached_pages_follow_a_change_of_type_and_go_with_their_memtable() {
    let mut sensors = Sensors::new(1);
    let (columns, i) = (sensors.columns(), sensors.fixture.catalogue.id("i"));
    (0..48).for_each(|_| sensors.write(&columns, 1, 0));
    let memory = Arc::clone(&sensors.fixture.store.options.memory);
    let before = sensors.fixture.all(&[i]);
    let layouts = memory.page_cache_bytes();
    assert_eq!(sensors.fixture.all(&[i]), before);
    let cached = memory.page_cache_bytes();
    assert!(layouts > 0 && cached > layouts, "the second read caches pages");
    assert_eq!((&sensors.fixture.all(&[i]), memory.page_cache_bytes()), (&before, cached));

    sensors.fixture.catalogue.modify_column(i, DataType::BigInt);
    let widen = |(name, ts, cells): Row| match cells[..] {
        [Cell::Int(value)] => (name, ts, vec![Cell::Long(value.into())]),
        _ => (name, ts, cells),
    };
    assert_eq!(sensors.fixture.all(&[i]), before.into_iter().map(widen).collect::<Vec<_>>());

    sensors.fixture.flush();
    assert_eq!(memory.page_cache_bytes(), 0);
}

#[test]
fn sums_answer_for_the_tables_without_late_rows() {
    let mut sensors = Sensors::new(2);
    let (columns, i) = (sensors.columns(), sensors.fixture.catalogue.id("i"));
    (0..48).for_each(|_| sensors.write(&columns, 1, 1));
    let plan = ScanPlan { order: ScanOrder::Any, ..sensors.fixture.plan(&[i]) };
    let mut scan = Scan::new(plan.clone(), sensors.fixture.store.snapshot().inputs(&plan));
    let blocks = Arc::default();
    scan.use_block_sums(&[Summand::of(i)], false, Arc::clone(&blocks));
    let number = |cell: &Cell| if let Cell::Int(value) = cell { i64::from(*value) } else { 0 };
    let (mut count, mut total) = (0, 0);
    while let Some(batch) = scan.next_batch().unwrap() {
        for (name, _, cells) in rows(&[batch]) {
            assert_eq!(name, "d23");
            (count, total) = (count + 1, total + number(&cells[0]));
        }
    }
    for blocks in blocks.lock().iter() {
        count += blocks.rows.iter().sum::<u64>();
        total += blocks.sums[0].iter().map(|sum| sum.sum.cast_signed()).sum::<i64>();
    }
    let expected = sensors.model.rows.values().map(|row| number(&row[&i]));
    assert_eq!((count, total), (expected.len() as u64, expected.sum::<i64>()));
}

#[test]
fn a_merge_with_a_small_limit_regroups_nothing() {
    let mut sensors = Sensors::new(3);
    let columns = sensors.columns();
    (0..48).for_each(|_| sensors.write(&columns, 1, 0));
    let first = sensors.fixture.scan(ScanPlan { limit: Some(5), ..sensors.fixture.plan(&columns) });
    assert_eq!(sensors.fixture.store.options.memory.page_cache_bytes(), 0);
    assert_eq!(first, sensors.fixture.all(&columns)[..5]);
}
