//! Fuzzes the INSERT parser, each statement against the tables that it was written for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow::array::Array as _;
use model::{Code, ColumnId, DatabaseId, DatabaseInfo, Error, Result, StableInfo, TableUid, VgroupId};
use sql::ast::{ObjectName, Statement, first_schema};
use sql::insert::{
    InsertCatalog, InsertContext, InsertPlan, InsertTarget, InsertTemplate, TargetKind, parse_insert,
    table_names,
};
use sql::parser::{is_insert, parse};

use super::mutate::Mutator;
use super::{check_error, corpus, run};

const SETUP: &[&str] = &[
    "CREATE DATABASE g KEEP 36500 PRECISION 'us'",
    "CREATE STABLE m (ts TIMESTAMP, i INT, b BLOB, n NCHAR(4)) TAGS (site NCHAR(12), no TINYINT UNSIGNED)",
    "CREATE TABLE c USING m TAGS ('north', 1)",
    "CREATE STABLE j (ts TIMESTAMP, k VARCHAR(4) COMPOSITE KEY, f FLOAT) TAGS (doc JSON)",
    "CREATE TABLE t (ts TIMESTAMP, d DECIMAL(20,4), y VARBINARY(4), p GEOMETRY(64), o BOOL, t2 TIMESTAMP)",
];

/// Forms that the captured statements lack or rarely have.
const WRITTEN: &[&str] = &[
    "INSERT INTO c VALUES (now, 1, '\\x00ff', '温度') (now - 1s, NULL, 'text', \"a\\\"\"), (now, 2, NULL, '')",
    "INSERT INTO g.`K 1` USING g.m (no) TAGS (0x1F) (ts, i) VALUES ('2024-01-01' + 1d, -1) c (ts) VALUES (today());",
    "INSERT INTO m (tbname, ts, no, b) VALUES ('a', now, 1, '\\x') ('b', now(), 2, 'x') ('a', now + 1u, 1, NULL)",
    "INSERT INTO x USING j TAGS ('{\"a\":1,\"b\":\"c\"}') VALUES (now, 'b', 1e3) (now, 'a', .5) (now, 'b', 2)",
    "IMPORT INTO t VALUES ('2024-01-01T00:00:00.5+08:00', 1.25e2, '\\x01', 'POINT(1 2)', true, 1700000000000000)",
    "INSERT INTO ? USING m TAGS (?, 1) (ts, i, b) VALUES (?, ?, ?) (now, ?, 'x')",
    "INSERT INTO m (tbname, ts, i) SELECT tbname, ts, i + 1 FROM m WHERE i > 0",
    "INSERT INTO c (ts, i) FILE '/data/rows.csv' t FILE 'more.csv'",
];

/// The tables of one database.
struct Catalog {
    database: Arc<DatabaseInfo>,
    tables: BTreeMap<String, TargetKind>,
}

impl Catalog {
    fn new(setup: &[&str]) -> Self {
        let mut database = DatabaseInfo {
            id: DatabaseId(1),
            name: "g".into(),
            options: model::DatabaseOptions::default(),
            vgroups: (2..5).map(VgroupId).collect(),
            create_time_ns: 0,
            splits: model::Splits::default(),
        };
        let mut tables = BTreeMap::new();
        for (statement, uid) in setup.iter().filter_map(|sql| parse(sql).ok()).zip(1..) {
            match statement {
                Statement::CreateDatabase { options, .. } => database.options = *options,
                Statement::CreateTable { name, columns, .. } => {
                    tables.insert(name.name, TargetKind::Normal(Arc::new(first_schema(columns, Vec::new()))));
                }
                Statement::CreateStable { name: ObjectName { name, .. }, columns, tags, .. } => {
                    let schema = Arc::new(first_schema(columns, tags));
                    let stable =
                        StableInfo { uid: TableUid(uid), name, schema, create_time_ns: 0, comment: None };
                    tables.insert(stable.name.clone(), TargetKind::Stable(Arc::new(stable)));
                }
                Statement::CreateChildren(children) => {
                    for child in children {
                        if let Some(TargetKind::Stable(stable)) = tables.get(&child.stable.name).cloned() {
                            tables.insert(child.name.name, TargetKind::Child(stable));
                        }
                    }
                }
                _ => {}
            }
        }
        Self { database: Arc::new(database), tables }
    }
}

impl InsertCatalog for &Catalog {
    fn target(&mut self, name: &ObjectName, using: Option<&ObjectName>) -> Result<InsertTarget> {
        let kind = match self.tables.get(&using.unwrap_or(name).name) {
            None => return Err(Error::of(Code::TableNotExist)),
            Some(TargetKind::Stable(stable)) if using.is_some() => TargetKind::Child(Arc::clone(stable)),
            Some(TargetKind::Child(_)) if using.is_some() => return Err(Error::of(Code::TableNotExist)),
            Some(kind) => kind.clone(),
        };
        let name = using.unwrap_or(name);
        if name.database.as_deref() != Some("g") {
            return Err(Error::of(Code::DatabaseNotExist));
        }
        Ok(InsertTarget { database: Arc::clone(&self.database), kind })
    }

    fn check_children(&mut self, _: &DatabaseInfo, uid: TableUid, names: &[&str]) -> Result<()> {
        let is_free = |name: &&str| match self.tables.get(*name) {
            Some(TargetKind::Child(stable)) => stable.uid == uid,
            other => other.is_none(),
        };
        if names.iter().all(is_free) { Ok(()) } else { Err(Error::of(Code::OtherStable)) }
    }
}

/// What the vgroup that receives a block relies on.
fn check_plan(plan: &InsertPlan) {
    let mut rows = 0;
    for write in &plan.writes {
        for block in &write.blocks {
            let (id, times) = &block.columns[0];
            assert_eq!((*id, times.null_count()), (ColumnId::TIMESTAMP, 0));
            for (_, column) in &block.columns {
                assert_eq!(column.len(), block.rows());
                column.to_data().validate_full().unwrap();
            }
            let times = times.to_data();
            let mut start = 0;
            for run in &block.runs {
                let end = usize::try_from(run.end).unwrap();
                assert!(start < end && times.buffer::<i64>(0)[start..end].is_sorted());
                let slot = write.database.vgroup_index(&run.table.name).unwrap();
                assert_eq!(write.database.vgroups[slot], write.vgroup);
                start = end;
            }
            assert_eq!(start, block.rows());
            rows += start as u64;
        }
    }
    // A row that is written with two lists of columns is in two blocks.
    assert!((1..=rows).contains(&plan.affected));
}

#[test]
fn insert_parser() {
    let captured = corpus::captured();
    let mut by_setup: BTreeMap<Vec<&str>, BTreeSet<&str>> = BTreeMap::new();
    for line in &captured {
        let statements = line.setup.iter().chain([&line.sql]).map(String::as_str);
        let setup = line.setup.iter().map(String::as_str).filter(|sql| !is_insert(sql)).collect();
        by_setup.entry(setup).or_default().extend(statements.filter(|sql| is_insert(sql)));
    }
    let written = Arc::new(Catalog::new(SETUP));
    assert_eq!(written.tables.len(), SETUP.len() - 1);
    // The repetition gives the few written statements a share of the cases.
    let mut seeds: Vec<_> = WRITTEN.repeat(20).into_iter().map(|sql| (sql, Arc::clone(&written))).collect();
    for (setup, statements) in by_setup {
        let catalog = Arc::new(Catalog::new(&setup));
        seeds.extend(statements.into_iter().map(|sql| (sql, Arc::clone(&catalog))));
    }

    let mutator = Mutator::new(seeds.iter().map(|(sql, _)| *sql));
    let context =
        InsertContext { now_ns: 1_717_200_000_123_456_789, database: Some("g"), ..InsertContext::default() };
    let check = |sql: &str, seed: usize| {
        let mut catalog = &*seeds[seed].1;
        assert!(table_names(sql, &context).iter().all(|name| name.database.is_some()));
        if sql.contains('?') {
            let described =
                InsertTemplate::parse(sql, &context).and_then(|it| it.describe(None, &mut catalog));
            described.err().iter().for_each(|error| check_error(sql, error));
        }
        let plan = parse_insert(sql, &context, &mut catalog);
        plan.inspect(check_plan).inspect_err(|error| check_error(sql, error)).is_ok()
    };
    let valid = seeds.iter().enumerate().filter(|(seed, (sql, _))| check(sql, *seed)).count();
    println!("{} statements, {valid} valid", seeds.len());
    run(10_000, |rng| mutator.mutant(rng), check);
}
