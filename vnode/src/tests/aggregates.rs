//! Aggregates against what a map of the rows comes to, whichever way they are computed: from rows or block sums, by runs of
//! keys, with the plan of the question before.

use std::collections::BTreeMap;

use query::ast::Statement;
use query::engine::{Engine, EngineSettings, QueryRequest};
use query::plan::{Relations, Session, relations_named};
use query::source::{Relation, RelationKind};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

const SEEDS: u64 = 4;
const STEPS: i32 = 25;
/// With their zones.
const TABLES: [(&str, i64); 5] = [("a", 1), ("b", 1), ("c", 2), ("d", 2), ("e", 3)];
/// Ticks in which rows lie, and those of a window.
const TICKS: i64 = 120;
const WINDOW: i64 = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Key {
    Name,
    Zone,
    Window,
}

/// What one query asks for.
#[derive(Debug)]
struct Asked {
    keys: &'static [Key],
    time: Option<(i64, i64)>,
    above: Option<i32>,
    zone: Option<i64>,
}

const KEYS: [&[Key]; 6] =
    [&[], &[Key::Name], &[Key::Zone], &[Key::Window], &[Key::Name, Key::Window], &[Key::Zone, Key::Window]];

impl Asked {
    fn any(chance: &mut ChaCha8Rng) -> Self {
        let from = chance.random_range(0..TICKS);
        Self {
            keys: KEYS[chance.random_range(0..KEYS.len())],
            time: chance.random_bool(0.5).then(|| (from, chance.random_range(from..=TICKS))),
            above: chance.random_bool(0.3).then(|| chance.random_range(0..STEPS)),
            zone: chance.random_bool(0.2).then(|| chance.random_range(1..=3)),
        }
    }

    /// Of rows of one instant FIRST and LAST take any, so only those of one table are asked for.
    fn picks(&self) -> bool {
        self.keys.contains(&Key::Name)
    }

    fn sql(&self) -> String {
        let name = |key: &Key| match key {
            Key::Name => "tbname",
            Key::Zone => "zone",
            Key::Window => "_wstart",
        };
        let mut items: Vec<&str> = self.keys.iter().map(name).collect();
        items.extend(["COUNT(*)", "COUNT(v)", "SUM(v)", "AVG(v)", "MIN(v)", "MAX(v)"]);
        items.extend(self.picks().then_some(["FIRST(v)", "LAST(v)"]).into_iter().flatten());
        let mut conditions = vec!["1 = 1".to_owned()];
        if let Some((from, to)) = self.time {
            conditions.push(format!("ts >= {} AND ts < {}", START_MS + from, START_MS + to));
        }
        conditions.extend(self.above.map(|above| format!("v > {above}")));
        conditions.extend(self.zone.map(|zone| format!("zone = {zone}")));
        let partition: Vec<&str> = self.keys.iter().filter(|key| **key != Key::Window).map(name).collect();
        let by = match partition.as_slice() {
            [] => String::new(),
            keys => format!(" PARTITION BY {}", keys.join(", ")),
        };
        let window =
            if self.keys.contains(&Key::Window) { format!(" INTERVAL({WINDOW}a)") } else { String::new() };
        format!("SELECT {} FROM meter WHERE {}{by}{window}", items.join(", "), conditions.join(" AND "))
    }

    fn expected(&self, rows: &[Row]) -> Vec<Vec<String>> {
        let key = |table: &str, zone: i64, tick: i64| -> Vec<String> {
            let key = |key: &Key| match key {
                Key::Name => table.to_owned(),
                Key::Zone => zone.to_string(),
                Key::Window => (START_MS + tick - (START_MS + tick).rem_euclid(WINDOW)).to_string(),
            };
            self.keys.iter().map(key).collect()
        };
        let mut groups: BTreeMap<Vec<String>, Vec<i32>> = BTreeMap::new();
        for (table, zone) in TABLES.iter().filter(|(_, zone)| self.zone.is_none_or(|wanted| wanted == *zone))
        {
            // Tables without rows count nothing, and are told; windows without are not.
            if !self.keys.contains(&Key::Window) {
                groups.entry(key(table, *zone, 0)).or_default();
            }
            for (_, tick, v) in rows.iter().filter(|(of, ..)| of == table) {
                let v = v.unwrap();
                let in_time = self.time.is_none_or(|(from, to)| (from..to).contains(tick));
                if in_time && self.above.is_none_or(|above| v > above) {
                    groups.entry(key(table, *zone, *tick)).or_default().push(v);
                }
            }
        }
        let shown = |(mut row, values): (Vec<String>, Vec<i32>)| {
            let sum: i64 = values.iter().copied().map(i64::from).sum();
            let some = |value: Option<i32>| value.map_or_else(String::new, |value| value.to_string());
            row.extend([values.len().to_string(), values.len().to_string()]);
            row.push(if values.is_empty() { String::new() } else { sum.to_string() });
            let mean = sum as f64 / values.len() as f64;
            row.push(if values.is_empty() { String::new() } else { format!("{mean:?}") });
            row.extend([some(values.iter().min().copied()), some(values.iter().max().copied())]);
            if self.picks() {
                row.extend([some(values.first().copied()), some(values.last().copied())]);
            }
            row
        };
        groups.into_iter().map(shown).collect()
    }
}

pub(super) async fn answer(engine: &Engine, vnode: &Arc<Vnode>, sql: &str) -> Vec<Vec<String>> {
    let Statement::Query(query) = query::parser::parse(sql).unwrap() else { panic!("{sql}") };
    let mut relations = Relations::new();
    for name in relations_named(&query) {
        let relation = Relation {
            database: Arc::new(database(1)),
            kind: RelationKind::Stable(Arc::new(meter())),
            vnodes: vec![Arc::clone(vnode) as Arc<dyn VnodeSource>],
        };
        relations.insert(name, relation);
    }
    let question = QueryRequest { query: *query, relations, session: Session::default(), bounds: None };
    let batches = engine.answer(question).await.unwrap().collect().await.unwrap();
    let mut rows = Vec::new();
    for batch in &batches {
        let text = |column: &ArrayRef| {
            let is_time = matches!(column.data_type(), Arrow::Timestamp(..));
            let column = if is_time {
                arrow::compute::cast(column, &Arrow::Int64).unwrap()
            } else {
                Arc::clone(column)
            };
            arrow::compute::cast(&column, &Arrow::Utf8).unwrap()
        };
        let columns: Vec<ArrayRef> = batch.columns().iter().map(text).collect();
        let cell = |column: &ArrayRef, row: usize| {
            if column.is_valid(row) { column.as_string::<i32>().value(row).to_owned() } else { String::new() }
        };
        rows.extend(
            (0..batch.num_rows()).map(|row| columns.iter().map(|column| cell(column, row)).collect()),
        );
    }
    rows.sort();
    rows
}

async fn run(seed: u64) {
    let mut chance = ChaCha8Rng::seed_from_u64(seed);
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let engine = Engine::new(&EngineSettings { parallelism: 2, memory_bytes: 1 << 26 }).unwrap();
    for (table, zone) in TABLES {
        let kind = CreateTableKind::Child { stable: METER, tags: tags(zone) };
        let child =
            CreateTable { name: table.into(), if_not_exists: false, kind, ttl_days: 0, comment: None };
        vnode.create_tables(vec![child]).await.unwrap();
    }
    for step in 0..STEPS {
        let (table, _) = TABLES[chance.random_range(0..TABLES.len())];
        match chance.random_range(0..10) {
            0..=5 => {
                let first = chance.random_range(0..TICKS);
                let last = chance.random_range(first..TICKS.min(first + 40));
                let value = |tick: i64| step - i32::try_from(tick % 3).unwrap();
                let some: Vec<_> = (first..=last).map(|tick| (table, tick, value(tick))).collect();
                vnode.write(rows(&some, None)).await.unwrap();
            }
            6 => {
                let first = START_MS + chance.random_range(0..TICKS);
                let range = TimeRange { first, last_inclusive: first + 10 };
                let target = DeleteTarget::Table(table.into());
                vnode
                    .delete(DeleteRequest {
                        target,
                        range,
                        origin: Origin::Client,
                        fence: None,
                        ack: crate::Ack::Durable,
                    })
                    .await
                    .unwrap();
            }
            7 | 8 => vnode.flush().await.unwrap(),
            _ => vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap(),
        }
        let held = scan(&vnode).await;
        for _ in 0..4 {
            let asked = Asked::any(&mut chance);
            let mut expected = asked.expected(&held);
            expected.sort();
            let sql = asked.sql();
            assert_eq!(answer(&engine, &vnode, &sql).await, expected, "seed {seed} step {step}: {sql}");
            assert_eq!(
                answer(&engine, &vnode, &sql).await,
                expected,
                "seed {seed} step {step}, again: {sql}"
            );
        }
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn every_way_to_an_aggregate_gives_the_same() {
    for seed in 0..SEEDS {
        run(seed).await;
    }
}
