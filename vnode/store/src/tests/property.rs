//! Random histories of writes, deletions, drops, changes of columns and types, flushes and restarts; after each step some
//! scan of the store equals the same scan of the model, and the last cache says what a scan says. A failure prints its seed;
//! `STORE_SEED=n` runs that one alone, and `STORE_SEEDS=n` runs that many.

use std::collections::BTreeMap;

use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{IsNullExpr, lit};
use model::CacheModel;
use query::source::{LatestRow, Summary};
use rand::prelude::*;
use rand_chacha::ChaCha8Rng;

use super::row_filter::{binary, filter};
use super::*;

const TABLES: u64 = 6;
/// One for each cache model. Eight seeds combine each with both kinds of key.
const SEEDS: u64 = 4;
const STEPS: usize = 120;
const CACHE_MODELS: [CacheModel; 4] =
    [CacheModel::None, CacheModel::LastRow, CacheModel::LastValue, CacheModel::Both];

/// What the log holds, for a restart to replay.
#[derive(Clone, Debug)]
enum Entry {
    Write(Vec<RowBlock>),
    Delete(DeleteScope, TimeRange),
    /// And made another in its place.
    ReplaceTable(TableUid, TableUid),
}

struct World {
    fixture: Fixture,
    model: Model,
    log: Vec<(Version, Entry)>,
    /// What the last checkpoint made durable, and up to which version.
    saved: (Manifest, Version),
    frozen: Vec<FlushJob>,
    rng: ChaCha8Rng,
    alive: Vec<TableUid>,
    next_table: u64,
    options: DatabaseOptions,
    load: Option<LastCacheLoad>,
    /// Tables for which the cache has answered, of those that were asked for.
    cached: (usize, usize),
}

#[test]
fn random_histories_equal_the_model() {
    histories("random_histories_equal", |_| Catalogue::new());
}

#[test]
fn random_histories_with_a_composite_key_equal_the_model() {
    let types = [DataType::Int, DataType::Varchar(12)];
    histories("random_histories_with", |seed| {
        Catalogue::keyed(types[usize::try_from(seed + seed / SEEDS).unwrap() % types.len()])
    });
}

fn histories(test: &str, catalogue: impl Fn(u64) -> Catalogue) {
    let variable = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seeds = variable("STORE_SEEDS").unwrap_or(SEEDS);
    let replayed = variable("STORE_SEED");
    let mut cached = BTreeMap::<usize, (usize, usize)>::new();
    for seed in replayed.map_or(0..seeds, |seed| seed..seed + 1) {
        let catalogue = catalogue(seed);
        let outcome = std::panic::catch_unwind(|| World::new(seed, catalogue).run());
        let Ok((answered, asked)) = outcome else {
            panic!("seed {seed} fails: STORE_SEED={seed} cargo test -p tidemark-store {test}");
        };
        let sum = cached.entry(model_number(seed)).or_default();
        *sum = (sum.0 + answered, sum.1 + asked);
    }
    // One history may have few hits: restarts empty the cache, loads start at random, and NULLs need scans.
    if replayed.is_none() {
        for (number, (answered, asked)) in cached {
            let model = CACHE_MODELS[number];
            let is_used = answered * 10 > asked;
            assert_eq!(is_used, model != CacheModel::None, "{model:?} answers {answered} of {asked}");
        }
    }
}

fn model_number(seed: u64) -> usize {
    usize::try_from(seed).unwrap() % CACHE_MODELS.len()
}

impl World {
    fn new(seed: u64, catalogue: Catalogue) -> Self {
        let model = Model { key: catalogue.schema.key().map(|key| key.id), ..Model::default() };
        let fixture = Fixture { catalogue, ..Fixture::new() };
        let saved = (fixture.store.manifest(), Version(0));
        let cache_model = CACHE_MODELS[model_number(seed)];
        let options = DatabaseOptions { cache_model, ..DatabaseOptions::default() };
        let mut world = Self {
            fixture,
            model,
            log: Vec::new(),
            saved,
            frozen: Vec::new(),
            rng: ChaCha8Rng::seed_from_u64(seed),
            alive: (1..=TABLES).map(TableUid).collect(),
            next_table: TABLES + 1,
            options,
            load: None,
            cached: (0, 0),
        };
        world.fixture.store.set_options(&world.options);
        for table in world.alive.clone() {
            world.create_table(table);
        }
        world
    }

    fn create_table(&mut self, table: TableUid) {
        self.fixture.store.create_table(OWNER, table, &self.fixture.catalogue.schema);
    }

    /// Returns [`Self::cached`].
    fn run(mut self) -> (usize, usize) {
        for _ in 0..STEPS {
            match self.rng.random_range(0..100) {
                0..60 => self.write(),
                60..70 => self.delete(),
                70..73 => self.replace_table(),
                73..76 => self.change_schema(),
                76..84 => self.freeze(),
                84..92 => self.install(),
                92..95 => self.restart(),
                95..98 => self.compact(),
                _ => self.change_types(),
            }
            match self.rng.random_range(0..10) {
                0..2 => self.begin_load(),
                2..5 => self.finish_load(),
                _ => {}
            }
            self.compare();
        }
        self.restart();
        self.compare();
        self.cached
    }

    /// Has the last rows loaded that the cache does not hold, as of now.
    fn begin_load(&mut self) {
        let schema = Arc::clone(&self.fixture.catalogue.schema);
        let load = self.fixture.store.begin_cache_load(OWNER, &schema, self.alive.clone());
        self.load = load.or(self.load.take());
    }

    fn finish_load(&mut self) {
        if let Some(load) = self.load.take() {
            self.fixture.store.finish_cache_load(load.run(|| true).unwrap());
        }
    }

    fn ts(&mut self) -> i64 {
        // Often on or beside the edge of a bucket.
        match self.rng.random_range(0..4) {
            0 => self.rng.random_range(-3..3) * DURATION + self.rng.random_range(-1..=1),
            1 => self.rng.random_range(-2_500..2_500),
            _ => self.rng.random_range(0..40),
        }
    }

    fn range(&mut self) -> TimeRange {
        if self.rng.random_bool(0.2) {
            return TimeRange::ALL;
        }
        let (a, b) = (self.ts(), self.ts());
        TimeRange { first: a.min(b), last_inclusive: a.max(b) }
    }

    fn some_tables(&mut self) -> Vec<TableUid> {
        let count = self.rng.random_range(1..=self.alive.len());
        self.alive.sample(&mut self.rng, count).copied().collect()
    }

    fn write(&mut self) {
        let version = self.fixture.next_version();
        let schema = Arc::clone(&self.fixture.catalogue.schema);
        let mut blocks = Vec::new();
        for _ in 0..self.rng.random_range(1..=2) {
            let write = self.random_write(&schema);
            self.model.write(&write);
            let block = write.block(&schema);
            self.fixture.store.apply(version, block.clone()).unwrap();
            blocks.push(block);
        }
        self.log.push((version, Entry::Write(blocks)));
    }

    fn random_write(&mut self, schema: &TableSchema) -> Write {
        let mut columns = self.values(schema);
        columns.shuffle(&mut self.rng);
        if self.rng.random_bool(0.5) {
            columns.truncate(self.rng.random_range(0..=columns.len()));
        }
        columns.splice(0..0, self.model.key);
        let mut tables = Vec::new();
        for table in self.some_tables() {
            let mut rows = BTreeMap::new();
            for _ in 0..self.rng.random_range(1..20) {
                let cells: Vec<Cell> = columns.iter().map(|id| self.random_cell(schema, *id)).collect();
                let key = ModelKey::of(self.model.key, &columns, &cells);
                rows.insert((self.ts(), key), cells);
            }
            tables.push((table, rows.into_iter().map(|((ts, _), cells)| (ts, cells)).collect()));
        }
        Write { columns, tables }
    }

    /// The columns that are no part of the key.
    fn values(&self, schema: &TableSchema) -> Vec<ColumnId> {
        let ids = schema.columns.iter().skip(1).map(|column| column.id);
        ids.filter(|id| Some(*id) != self.model.key).collect()
    }

    fn random_cell(&mut self, schema: &TableSchema, id: ColumnId) -> Cell {
        if Some(id) == self.model.key {
            let number = self.rng.random_range(-2..3);
            return match schema.key().unwrap().data_type {
                DataType::Int => Cell::Int(number),
                _ => Cell::Text("k".repeat(usize::try_from(number + 2).unwrap())),
            };
        }
        if self.rng.random_bool(0.2) {
            return Cell::Null;
        }
        let number = self.rng.random_range(-1_000..1_000);
        let column = schema.column_by_id(id).unwrap().1;
        match column.data_type {
            // Its sums must stay finite.
            DataType::Double if column.name == "i" => Cell::Double(f64::from(number) / 4.0),
            DataType::Float => float_cell(number),
            DataType::Int => Cell::Int(number),
            DataType::BigInt => long_cell(number),
            DataType::Double => converted(&float_cell(number), DataType::Double),
            DataType::Bool => Cell::Bool(number > 0),
            DataType::Timestamp => Cell::Time(i64::from(number)),
            _ => Cell::Text(format!("t{number}")),
        }
    }

    fn delete(&mut self) {
        let version = self.fixture.next_version();
        let range = self.range();
        let scope = if self.rng.random_bool(0.2) {
            self.model.delete(None, range);
            DeleteScope::All
        } else {
            let tables = self.some_tables();
            self.model.delete(Some(&tables), range);
            DeleteScope::Tables(tables.into())
        };
        self.fixture.store.delete(version, OWNER, scope.clone(), range);
        self.log.push((version, Entry::Delete(scope, range)));
    }

    fn replace_table(&mut self) {
        let version = self.fixture.next_version();
        let at = self.rng.random_range(0..self.alive.len());
        let new = TableUid(self.next_table);
        let gone = std::mem::replace(&mut self.alive[at], new);
        self.next_table += 1;
        self.model.delete(Some(&[gone]), TimeRange::ALL);
        self.fixture.catalogue.gone.push(gone);
        self.fixture.store.drop_table(OWNER, gone, version).unwrap();
        self.create_table(new);
        self.log.push((version, Entry::ReplaceTable(gone, new)));
    }

    fn change_schema(&mut self) {
        let droppable = self.values(&self.fixture.catalogue.schema);
        let catalogue = &mut self.fixture.catalogue;
        if droppable.len() > 2 && self.rng.random_bool(0.5) {
            let id = *droppable.choose(&mut self.rng).unwrap();
            catalogue.drop_column(id);
            self.model.rows.values_mut().for_each(|row| {
                row.remove(&id);
            });
        } else {
            let number = self.rng.random_range(0..1_000_000);
            catalogue.add_column(&format!("n{number}"), DataType::Int);
        }
        self.fixture.store.set_schema(OWNER, &self.fixture.catalogue.schema);
    }

    /// Converts each of some columns once or twice. The model converts its rows at each step.
    fn change_types(&mut self) {
        for id in self.values(&self.fixture.catalogue.schema) {
            for to in [DataType::BigInt, DataType::Double, DataType::Varchar(24)] {
                let from = self.fixture.catalogue.schema.column_by_id(id).unwrap().1.data_type;
                if !from.converts_to(to) || !self.rng.random_bool(if to.is_string() { 0.15 } else { 0.4 }) {
                    continue;
                }
                self.fixture.catalogue.modify_column(id, to);
                self.fixture.store.set_schema(OWNER, &self.fixture.catalogue.schema);
                for cell in self.model.rows.values_mut().filter_map(|row| row.get_mut(&id)) {
                    *cell = converted(cell, to);
                }
            }
        }
    }

    fn freeze(&mut self) {
        self.frozen.extend(self.fixture.store.freeze());
    }

    /// Flushes the oldest frozen memtable, and in half the cases makes that durable.
    fn install(&mut self) {
        if self.frozen.is_empty() {
            return;
        }
        let job = self.frozen.remove(0);
        let outcome = job.run(&self.fixture.catalogue).unwrap();
        if self.rng.random_bool(0.2) {
            // The process would end here: the files lie there, unknown.
            self.restart();
            return;
        }
        self.fixture.store.install(outcome);
        let manifest = self.fixture.store.manifest();
        self.fixture.store.manifest_saved(&manifest);
        self.saved = (manifest, job.last_version());
    }

    /// Merges some files of what is durable; the process may end at each step, and the log goes on meanwhile.
    fn compact(&mut self) {
        let scope = match self.rng.random_range(0..3) {
            0 => CompactionScope::Automatic,
            1 => CompactionScope::All(self.range()),
            _ => CompactionScope::All(TimeRange::ALL),
        };
        let mut from = None;
        while let Some(job) = self.fixture.store.compaction(self.saved.1, scope, from) {
            from = job.bucket_key();
            let outcome = job.run(&self.fixture.catalogue, &CompactionProgress::default(), |_| {}).unwrap();
            match self.rng.random_range(0..10) {
                0 => return self.restart(),
                1 => self.write(),
                2 => self.delete(),
                3 => self.replace_table(),
                4 => self.change_schema(),
                5 => self.freeze(),
                6 => self.install(),
                7 => self.change_types(),
                _ => {}
            }
            // A restart on the way leaves the result to nobody: its inputs are other files now.
            let installed = self.fixture.store.install_compaction(outcome.unwrap());
            self.compare();
            if !installed || self.rng.random_bool(0.2) {
                return self.restart();
            }
            let manifest = self.fixture.store.manifest_at(self.saved.1, self.saved.0.clone());
            self.fixture.store.manifest_saved(&manifest);
            self.saved.0 = manifest;
        }
    }

    fn restart(&mut self) {
        self.frozen.clear();
        self.load = None;
        self.fixture.store = open(&self.fixture.dir, self.saved.0.clone()).unwrap();
        self.fixture.store.set_options(&self.options);
        for (version, entry) in self.log.iter().filter(|(version, _)| *version > self.saved.1) {
            let store = &mut self.fixture.store;
            match entry.clone() {
                Entry::Write(blocks) => {
                    blocks.into_iter().for_each(|block| store.apply(*version, block).unwrap())
                }
                Entry::Delete(scope, range) => store.delete(*version, OWNER, scope, range),
                Entry::ReplaceTable(gone, new) => {
                    store.drop_table(OWNER, gone, *version).unwrap();
                    store.create_table(OWNER, new, &self.fixture.catalogue.schema);
                }
            }
        }
    }

    fn compare(&mut self) {
        let schema = Arc::clone(&self.fixture.catalogue.schema);
        let mut columns: Vec<ColumnId> = schema.columns.iter().skip(1).map(|column| column.id).collect();
        columns.shuffle(&mut self.rng);
        columns.truncate(self.rng.random_range(0..=columns.len()));
        let mut plan = self.fixture.plan(&columns);
        plan.time = self.range();
        plan.order = *[ScanOrder::Any, ScanOrder::TableTime, ScanOrder::Time].choose(&mut self.rng).unwrap();
        let mut wanted = self.alive.clone();
        if self.rng.random_bool(0.5) {
            wanted = self.some_tables();
            plan.tables = self.fixture.listed(&wanted);
        }
        let (order, time) = (plan.order, plan.time);
        let conditions = Condition::add_some(&mut plan, &mut self.rng);
        let mut unfiltered = 0;
        let mut found = self.fixture.scan(plan.clone());
        let mut expected: Vec<(TableUid, Row)> = Vec::new();
        for ((table, ts, _), row) in &self.model.rows {
            let is_selected = wanted.contains(table) && time.contains(*ts);
            unfiltered += usize::from(is_selected);
            if is_selected && conditions.iter().all(|condition| condition.holds(row)) {
                let cells = columns.iter().map(|id| row.get(id).cloned().unwrap_or(Cell::Null)).collect();
                expected.push((*table, (name_of(*table), *ts, cells)));
            }
        }
        match order {
            ScanOrder::Any => {
                let number = |name: &str| name[1..].parse::<u64>().unwrap();
                found.sort_by_key(|(name, ts, _)| (number(name), *ts));
            }
            ScanOrder::TableTime => {}
            ScanOrder::Time => expected.sort_by_key(|(table, (_, ts, _))| (*ts, *table)),
        }
        let expected: Vec<Row> = expected.into_iter().map(|(_, row)| row).collect();
        assert_eq!(found, expected, "order {order:?} time {time:?} columns {columns:?} {conditions:?}");
        self.compare_limit(plan, &expected);
        self.compare_count(&wanted, time, unfiltered);
        self.compare_sums(&wanted, time);
        self.compare_newest(&wanted, time);
        self.compare_last(&wanted, time);
    }

    /// LAST and LAST_ROW of what the cache has and of the rows of other tables are those of all rows.
    fn compare_last(&mut self, wanted: &[TableUid], time: TimeRange) {
        let schema = &self.fixture.catalogue.schema;
        let columns: Vec<ColumnId> = schema.columns.iter().skip(1).map(|column| column.id).collect();
        let choices: Vec<LatestRow> = (0..self.rng.random_range(1..4))
            .map(|_| {
                let with_value_of =
                    columns.choose(&mut self.rng).copied().filter(|_| self.rng.random_bool(0.8));
                let beside = columns.choose(&mut self.rng).copied().filter(|_| self.rng.random_bool(0.2));
                // Rows of one instant are told apart by their key.
                let columns = with_value_of.into_iter().chain(beside).chain(self.model.key).collect();
                LatestRow { with_value_of, columns }
            })
            .collect();
        let mut plan = self.fixture.plan(&columns);
        plan.order = ScanOrder::Any;
        plan.time = time;
        let store = &self.fixture.store;
        let last = store.last_rows(OWNER);
        if wanted.len() < self.alive.len() || last.as_ref().is_some_and(|last| last.len() < wanted.len()) {
            plan.tables = self.fixture.listed(wanted);
        }
        let (blocks, latest) = (Arc::default(), Arc::default());
        let summary = Summary { summands: None, latest: Some(choices.clone()) };
        let mut scan = store.snapshot().summing(plan, &summary, last, (&blocks, &latest)).unwrap();
        let mut scanned = Vec::new();
        while let Some(batch) = scan.next_batch().unwrap() {
            scanned.extend(rows(&[batch]));
        }
        let cached: Vec<Row> =
            latest.lock().iter().flat_map(|latest| rows(std::slice::from_ref(&latest.rows))).collect();
        let every = (time == TimeRange::ALL).then_some(&self.model.rows);
        for table in wanted {
            let name = name_of(*table);
            let of_table =
                |rows: &[Row]| -> Vec<Row> { rows.iter().filter(|row| row.0 == name).cloned().collect() };
            let (here, there) = (of_table(&scanned), of_table(&cached));
            assert!(here.is_empty() || there.is_empty(), "{name} is in both");
            if every.is_some_and(|rows| rows.keys().any(|(of, ..)| of == table)) {
                self.cached.0 += usize::from(!there.is_empty());
                self.cached.1 += 1;
            }
            let found = [here, there].concat();
            let expected =
                self.model.rows.iter().filter(|((of, ts, _), _)| of == table && time.contains(*ts));
            let expected: Vec<Row> = expected
                .map(|((_, ts, _), row)| {
                    let cells = columns.iter().map(|id| row.get(id).cloned().unwrap_or(Cell::Null));
                    (name.clone(), *ts, cells.collect())
                })
                .collect();
            for choice in &choices {
                let chosen = |rows: &[Row]| choose(rows, choice, &columns, self.model.key);
                assert_eq!(chosen(&found), chosen(&expected), "{choice:?} of {name} time {time:?}");
            }
        }
    }

    fn compare_limit(&mut self, mut plan: ScanPlan, expected: &[Row]) {
        let limit = self.rng.random_range(0..30);
        let order = plan.order;
        plan.limit = Some(limit);
        let found = self.fixture.scan(plan);
        match order {
            ScanOrder::Any => assert_eq!(found.len(), limit.min(expected.len())),
            _ => assert_eq!(found, expected[..limit.min(expected.len())]),
        }
    }

    fn summed_column(&self) -> Option<&ColumnDef> {
        let (_, column) = self.fixture.catalogue.schema.column("i")?;
        column.data_type.is_numeric().then_some(column)
    }

    /// What is summed up and what is not come to all rows together, each once.
    fn compare_sums(&self, wanted: &[TableUid], time: TimeRange) {
        let Some(column) = self.summed_column() else { return };
        let mut plan = self.fixture.plan(&[column.id]);
        plan.order = ScanOrder::Any;
        plan.time = time;
        plan.tables = self.fixture.listed(wanted);
        let mut found: BTreeMap<String, (u64, Quarters)> = BTreeMap::new();
        let snapshot = self.fixture.store.snapshot();
        let mut scan = Scan::new(plan.clone(), snapshot.inputs(&plan));
        let blocks = Arc::default();
        scan.use_block_sums(&[Summand::of(column.id)], false, Arc::clone(&blocks));
        while let Some(batch) = scan.next_batch().unwrap() {
            for (name, _, cells) in rows(&[batch]) {
                let sum = found.entry(name).or_default();
                sum.0 += 1;
                sum.1 += quarters(&cells[0]).unwrap_or(0);
            }
        }
        for some in blocks.lock().iter() {
            for (at, count) in some.rows.iter().enumerate() {
                let Cell::Text(name) = cell(some.labels.column(0), at) else { panic!("no name") };
                let (sum, of) = (found.entry(name).or_default(), some.sums[0][at]);
                sum.0 += count;
                sum.1 += if of.count > 0 { quarters_of_bits(of.sum, column) } else { 0 };
            }
        }
        let mut expected: BTreeMap<String, (u64, Quarters)> = BTreeMap::new();
        for ((table, ts, _), row) in &self.model.rows {
            if wanted.contains(table) && time.contains(*ts) {
                let sum = expected.entry(name_of(*table)).or_default();
                sum.0 += 1;
                sum.1 += row.get(&column.id).and_then(quarters).unwrap_or(0);
            }
        }
        assert_eq!(found, expected, "time {time:?}");
    }

    /// Where only the newest values are asked for, blocks and rows have them.
    fn compare_newest(&self, wanted: &[TableUid], time: TimeRange) {
        // Of rows of one instant any may be the newest.
        let Some(column) = self.summed_column().filter(|_| self.model.key.is_none()) else { return };
        let mut plan = self.fixture.plan(&[column.id]);
        plan.order = ScanOrder::Any;
        plan.time = time;
        plan.tables = self.fixture.listed(wanted);
        let snapshot = self.fixture.store.snapshot();
        let mut scan = Scan::new(plan.clone(), snapshot.inputs(&plan));
        let blocks = Arc::default();
        scan.use_block_sums(
            &[Summand { in_every_row: true, ..Summand::of(column.id) }],
            true,
            Arc::clone(&blocks),
        );
        let mut found: BTreeMap<String, (i64, Quarters)> = BTreeMap::new();
        let mut see = |name: String, ts: i64, v: Quarters| {
            let newest = found.entry(name).or_insert((ts, v));
            *newest = (*newest).max((ts, v));
        };
        while let Some(batch) = scan.next_batch().unwrap() {
            for (name, ts, cells) in rows(&[batch]) {
                if let Some(v) = quarters(&cells[0]) {
                    see(name, ts, v);
                }
            }
        }
        for some in blocks.lock().iter() {
            for (at, time) in some.times.iter().enumerate() {
                let Cell::Text(name) = cell(some.labels.column(0), at) else { panic!("no name") };
                see(name, time.last_inclusive, quarters_of_bits(some.sums[0][at].last, column));
            }
        }
        let mut expected = BTreeMap::new();
        for ((table, ts, _), row) in &self.model.rows {
            if let Some(v) = row
                .get(&column.id)
                .and_then(quarters)
                .filter(|_| wanted.contains(table) && time.contains(*ts))
            {
                expected.insert(name_of(*table), (*ts, v));
            }
        }
        assert_eq!(found, expected, "time {time:?}");
    }

    /// Without any column, rows are merely counted.
    fn compare_count(&self, wanted: &[TableUid], time: TimeRange, expected: usize) {
        let mut plan = self.fixture.plan(&[]);
        plan.columns.clear();
        plan.output = output_schema(&plan.schema, &[]);
        plan.order = ScanOrder::Any;
        plan.time = time;
        plan.tables = self.fixture.listed(wanted);
        let found: usize =
            batches(&self.fixture.store.snapshot(), plan).iter().map(RecordBatch::num_rows).sum();
        assert_eq!(found, expected);
    }
}

/// A row filter that the model can evaluate too.
#[derive(Debug)]
pub(super) struct Condition {
    column: ColumnId,
    /// `None` tests for NULL.
    comparison: Option<(Operator, Cell)>,
}

impl Condition {
    /// Adds up to three random filters to `plan`, and asks for some of its text columns as dictionaries.
    pub(super) fn add_some(plan: &mut ScanPlan, rng: &mut ChaCha8Rng) -> Vec<Self> {
        plan.output = with_dictionaries(&plan.output, |data_type| *data_type == Arrow::Utf8 && rng.random());
        let count = *[0, 0, 1, 1, 2, 3].choose(rng).unwrap();
        let conditions: Vec<Self> = (0..count).map(|_| Self::random(&plan.schema, rng)).collect();
        plan.filters = conditions.iter().map(|condition| condition.filter(&plan.schema)).collect();
        conditions
    }

    fn random(schema: &TableSchema, rng: &mut ChaCha8Rng) -> Self {
        let column = schema.columns[1..].choose(rng).unwrap();
        let number = rng.random_range(-1_000..1_000);
        let value = match column.data_type {
            DataType::Float => float_cell(number),
            DataType::Int => Cell::Int(number),
            DataType::BigInt => long_cell(number),
            DataType::Double => converted(&float_cell(number), DataType::Double),
            DataType::Bool => Cell::Bool(number > 0),
            // It was a number.
            DataType::Varchar(24) => Cell::Text(number.to_string()),
            _ => Cell::Text(format!("t{}", number % 4)),
        };
        let op = [Operator::Lt, Operator::GtEq, Operator::GtEq, Operator::Eq, Operator::NotEq]
            .choose(rng)
            .unwrap();
        Self { column: column.id, comparison: rng.random_bool(0.9).then_some((*op, value)) }
    }

    fn filter(&self, schema: &TableSchema) -> query::source::RowFilter {
        filter(schema, self.column, |column| match &self.comparison {
            Some((op, Cell::Float(value))) => {
                super::pruning::comparison(column, *op, lit(*value), &Arrow::Float32)
            }
            Some((op, Cell::Double(value))) => {
                super::pruning::comparison(column, *op, lit(*value), &Arrow::Float64)
            }
            Some((op, Cell::Long(value))) => binary(column, *op, lit(*value)),
            Some((op, Cell::Int(value))) => binary(column, *op, lit(*value)),
            Some((op, Cell::Bool(value))) => binary(column, *op, lit(*value)),
            Some((op, Cell::Text(value))) => binary(column, *op, lit(value.as_str())),
            _ => Arc::new(IsNullExpr::new(column)),
        })
    }

    pub(super) fn holds(&self, row: &BTreeMap<ColumnId, Cell>) -> bool {
        let cell = row.get(&self.column).filter(|cell| **cell != Cell::Null);
        match (cell, &self.comparison) {
            (Some(cell), Some((Operator::Lt, value))) => order(cell, value).is_lt(),
            (Some(cell), Some((Operator::GtEq, value))) => order(cell, value).is_ge(),
            (Some(cell), Some((op, value))) => order(cell, value).is_eq() == (*op == Operator::Eq),
            (cell, comparison) => cell.is_none() && comparison.is_none(),
        }
    }
}

/// One in ten is NaN, infinite or a zero.
fn float_cell(number: i32) -> Cell {
    let unusual = [f32::NAN, -f32::NAN, f32::INFINITY, f32::NEG_INFINITY, -0.0, 0.0];
    let index = usize::try_from(number.rem_euclid(60)).unwrap();
    Cell::Float(unusual.get(index).copied().unwrap_or(number as f32 / 4.0))
}

/// Half of them are too large for an INT.
fn long_cell(number: i32) -> Cell {
    Cell::Long(i64::from(number) << (number.rem_euclid(2) * 28))
}

/// A cell after MODIFY COLUMN. The floats of these tests have few digits.
fn converted(cell: &Cell, to: DataType) -> Cell {
    let number = match *cell {
        Cell::Bool(value) => return Cell::Text(value.to_string()),
        Cell::Int(value) if to == DataType::BigInt => return Cell::Long(value.into()),
        Cell::Int(value) => f64::from(value),
        Cell::Long(value) => value as f64,
        Cell::Float(value) if value.is_nan() => f64::NAN,
        Cell::Float(value) => f64::from(value),
        Cell::Double(value) => value,
        _ => return cell.clone(),
    };
    if to.is_string() {
        Cell::Text(number.to_string().replace("inf", "Infinity"))
    } else {
        Cell::Double(number)
    }
}

/// Four times a number, which makes every value of the summed column an integer.
type Quarters = i64;

#[expect(clippy::cast_possible_truncation, reason = "the values are small multiples of a quarter")]
fn quarters(cell: &Cell) -> Option<Quarters> {
    match *cell {
        Cell::Int(value) => Some(i64::from(value) * 4),
        Cell::Long(value) => Some(value * 4),
        Cell::Double(value) => Some((value * 4.0) as i64),
        _ => None,
    }
}

/// A number of a block sum.
fn quarters_of_bits(bits: u64, column: &ColumnDef) -> Quarters {
    let is_double = column.data_type == DataType::Double;
    quarters(&if is_double { Cell::Double(f64::from_bits(bits)) } else { Cell::Long(bits.cast_signed()) })
        .unwrap()
}

/// The order of SQL, in which NaN is the greatest float.
fn order(cell: &Cell, other: &Cell) -> std::cmp::Ordering {
    let is_nan = |cell: &Cell| cell.partial_cmp(cell).is_none();
    cell.partial_cmp(other).unwrap_or_else(|| is_nan(cell).cmp(&is_nan(other)))
}

/// What an aggregation reads of the row that it chooses: its time and some cells.
fn choose(
    rows: &[Row],
    choice: &LatestRow,
    columns: &[ColumnId],
    key: Option<ColumnId>,
) -> Option<(i64, Vec<Cell>)> {
    let cell =
        |row: &Row, id: ColumnId| row.2[columns.iter().position(|column| *column == id).unwrap()].clone();
    let rank = |row: &Row| {
        let counts = choice.with_value_of.is_none_or(|id| cell(row, id) != Cell::Null);
        let key = key.map(|id| ModelKey::of(Some(id), &[id], &[cell(row, id)]));
        (counts, row.1, key)
    };
    let row = rows.iter().max_by_key(|row| rank(row))?;
    Some((row.1, choice.columns.iter().map(|id| cell(row, *id)).collect()))
}
