//! Two vnodes with a super table `s`, its children and a normal table `n`, changed at random.

use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::Float32Type;
use model::{CacheModel, DatabaseInfo, Origin, Result, StableInfo, TableUid, Value, vgroup_slot};
use query::ast::{ObjectName, Statement, first_schema};
use query::engine::QueryRequest;
use query::insert::{InsertCatalog, InsertContext, InsertTarget, TargetKind, parse_insert};
use query::plan::{Relations, Session, relations_named};
use query::source::{Relation, RelationKind, TimeRange};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;

use super::probe::Probe;
use crate::tests::{START_MS, START_NS, clock, database, meter, options};
use crate::*;

/// The last child never gets rows.
pub(super) const CHILDREN: [&str; 6] = ["c0", "c1", "c2", "c3", "c4", "c5"];
/// Rows lie in so many hours before `START_MS`, which spans several data files.
pub(super) const HOURS: i64 = 300;

pub(super) fn time(hour: i64) -> i64 {
    START_MS + (hour - HOURS) * 3_600_000
}

pub(super) struct Fixture {
    pub(super) seed: u64,
    pub(super) probes: Vec<Arc<Probe>>,
    database: Arc<DatabaseInfo>,
    pub(super) stable: Arc<StableInfo>,
    normal: Arc<model::TableSchema>,
    _dir: tempfile::TempDir,
}

impl Fixture {
    pub(super) async fn new(seed: u64, rng: &mut ChaCha8Rng) -> Self {
        let key = if seed % 4 == 3 { "PRIMARY KEY" } else { "" };
        let sql = format!(
            "CREATE STABLE s (ts TIMESTAMP, k INT {key}, v INT, f FLOAT, u BIGINT UNSIGNED, w VARCHAR(8)) \
             TAGS (g INT, p VARCHAR(8))"
        );
        let Ok(Statement::CreateStable { columns, tags, .. }) = query::parser::parse(&sql) else {
            panic!("{sql}")
        };
        let normal = Arc::new(first_schema(columns.clone(), Vec::new()));
        let stable =
            StableInfo { name: "s".into(), schema: Arc::new(first_schema(columns, tags)), ..meter() };
        let mut database = database(2);
        database.options.cache_model =
            *[CacheModel::Both, CacheModel::LastRow, CacheModel::None].choose(rng).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let mut probes = Vec::new();
        for &vgroup in &database.vgroups {
            let options =
                VnodeOptions { vgroup, ..options(&dir.path().join(vgroup.to_string()), database.clone()) };
            let vnode = Vnode::open(options, Arc::new(wal::StdDisk), clock()).await.unwrap();
            vnode.apply_stable(StableDdl::Create(stable.clone()), Origin::Client).await.unwrap();
            probes.push(Arc::new(Probe::new(vnode)));
        }
        let mut fixture =
            Self { seed, probes, database: Arc::new(database), stable: Arc::new(stable), normal, _dir: dir };
        for table in CHILDREN.into_iter().chain(["n"]) {
            fixture.create(table, rng).await;
        }
        for table in written_tables() {
            fixture.insert(table, rng).await;
        }
        for probe in &fixture.probes {
            probe.vnode.flush().await.unwrap();
        }
        fixture
    }

    /// A few writes, deletes, flushes, compactions and table changes.
    pub(super) async fn change(&mut self, rng: &mut ChaCha8Rng) {
        for _ in 0..3 {
            let table = *written_tables().choose(rng).unwrap();
            let vnode = Arc::clone(&self.probe(table).vnode);
            match rng.random_range(0..12) {
                0 | 1 => {
                    let first = rng.random_range(0..HOURS);
                    let range = TimeRange { first: time(first), last_inclusive: time(first + 40) };
                    self.delete(table, range).await;
                }
                2..=4 => vnode.flush().await.unwrap(),
                5 => vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap(),
                6 => {
                    vnode
                        .drop_tables(vec![DropTable { name: table.into(), if_exists: false }])
                        .await
                        .unwrap();
                    self.create(table, rng).await;
                    self.insert(table, rng).await;
                }
                _ => self.insert(table, rng).await,
            }
        }
    }

    pub(super) async fn delete(&self, table: &str, range: TimeRange) {
        let target = DeleteTarget::Table(table.into());
        let request =
            DeleteRequest { target, range, origin: Origin::Client, fence: None, ack: crate::Ack::Durable };
        self.probe(table).vnode.delete(request).await.unwrap();
    }

    async fn create(&self, table: &str, rng: &mut ChaCha8Rng) {
        let kind = if table == "n" {
            CreateTableKind::Normal((*self.normal).clone())
        } else {
            let g = [Value::Null, Value::Int(1), Value::Int(2), Value::Int(3)];
            let p =
                [Value::Null, Value::Text("x".into()), Value::Text("y".into()), Value::Text(String::new())];
            let tags = [g, p].map(|values| values.choose(rng).unwrap().clone()).into();
            CreateTableKind::Child { stable: self.stable.uid, tags }
        };
        let create =
            CreateTable { name: table.into(), if_not_exists: false, kind, ttl_days: 0, comment: None };
        self.probe(table).vnode.create_tables(vec![create]).await.unwrap();
    }

    /// Children share no timestamp and floats are multiples of 1/4, so no answer depends on the order of evaluation.
    pub(super) async fn insert(&mut self, table: &str, rng: &mut ChaCha8Rng) {
        let shift_ms = table[1..].parse::<i64>().unwrap_or(0);
        let width = *[1, 2, 4, 4, 4].choose(rng).unwrap();
        let null_share = *[0.0, 0.0, 0.3, 0.9].choose(rng).unwrap();
        let (first, key) = (rng.random_range(0..HOURS - 10), rng.random_range(0..2));
        let mut sql =
            format!("INSERT INTO {table} (ts,k,{}) VALUES", ["v", "f", "u", "w"][..width].join(","));
        for hour in first..HOURS.min(first + rng.random_range(1..120)) {
            let values = [
                (hour / 30 + rng.random_range(-1..=1)).to_string(),
                (f64::from(rng.random_range(-20..20)) / 4.0).to_string(),
                rng.random_range(0..1_u64 << 40).to_string(),
                format!("'w{}'", rng.random_range(0..4)),
            ];
            let values = values.map(|value| if rng.random_bool(null_share) { "NULL".into() } else { value });
            sql += &format!(" ({},{key},{})", time(hour) + shift_ms, values[..width].join(","));
        }
        let context = InsertContext { now_ns: START_NS, database: Some("plant"), ..InsertContext::default() };
        let has_unusual_floats = (first + shift_ms) % 3 == 0;
        for mut write in parse_insert(&sql, &context, self).unwrap().writes {
            for (_, values) in write.blocks.iter_mut().flat_map(|block| &mut block.columns) {
                if let Some(floats) = values.as_primitive_opt::<Float32Type>().filter(|_| has_unusual_floats)
                {
                    *values = Arc::new(floats.unary::<_, Float32Type>(unusual));
                }
            }
            let request = WriteRequest { blocks: write.blocks, ..WriteRequest::default() };
            self.probe(table).vnode.write(request).await.unwrap();
        }
    }

    fn probe(&self, table: &str) -> &Arc<Probe> {
        &self.probes[vgroup_slot(table, self.probes.len()).unwrap()]
    }

    pub(super) fn question(&self, sql: &str) -> QueryRequest {
        let Statement::Query(query) = query::parser::parse(sql).expect(sql) else { panic!("{sql}") };
        let mut relations = Relations::new();
        for name in relations_named(&query) {
            let (probe, stable) = (self.probe(&name.name), Arc::clone(&self.stable));
            let one = std::slice::from_ref(probe);
            let (kind, probes) = match probe.vnode.table(&name.name) {
                None => (RelationKind::Stable(stable), self.probes.as_slice()),
                Some(table) if table.name == "n" => (RelationKind::Normal(table), one),
                Some(table) => (RelationKind::Child { table, stable }, one),
            };
            let vnodes = probes.iter().map(|probe| Arc::clone(probe) as _).collect();
            relations.insert(name, Relation { database: Arc::clone(&self.database), kind, vnodes });
        }
        let zone = model::Zone::parse("America/New_York").unwrap();
        QueryRequest {
            bounds: None,
            query: *query,
            relations,
            session: Session { zone, now_ns: START_NS, ..Session::default() },
        }
    }

    pub(super) async fn close(self) {
        for probe in &self.probes {
            probe.vnode.close().await.unwrap();
        }
    }
}

/// Replaces some floats by those that INSERT cannot write.
fn unusual(value: f32) -> f32 {
    match value {
        1.0 => f32::NAN,
        2.0 => -f32::NAN,
        3.0 => f32::INFINITY,
        -3.0 => f32::NEG_INFINITY,
        -1.0 => -0.0,
        other => other,
    }
}

fn written_tables() -> [&'static str; 6] {
    let mut tables = CHILDREN;
    tables[5] = "n";
    tables
}

impl InsertCatalog for Fixture {
    fn target(&mut self, name: &ObjectName, _using: Option<&ObjectName>) -> Result<InsertTarget> {
        let kind = match name.name.as_str() {
            "n" => TargetKind::Normal(Arc::clone(&self.normal)),
            _ => TargetKind::Child(Arc::clone(&self.stable)),
        };
        Ok(InsertTarget { database: Arc::clone(&self.database), kind })
    }

    fn check_children(&mut self, _: &DatabaseInfo, _: TableUid, _: &[&str]) -> Result<()> {
        Ok(())
    }
}
