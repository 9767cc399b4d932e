//! The previous release runs these tasks, and compiles these topics.

use std::sync::Arc;

use compute::source::{Relation, RelationKind, ScanBounds, TableUids, UnboundVnode, VnodeSource};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use format_testing::frozen::{Types, assert_bytes};
use model::{DataType, SqlDialect, StableInfo, TableSchema, TableUid};
use sql::ast::Statement;
use sql::parser::{ParseOptions, parse_with};

use super::failure::End;
use super::fragment::{Fragment, WireFragment};
use super::request::WireTableFilter;
use super::task::WireTask;
use crate::engine::{Engine, EngineSettings};
use crate::plan::{Relations, Session, plan, relations_named};
use crate::tests::function_codec::{COLUMNS, corpus, relation};
use crate::topic::TopicDefinition;

/// What the corpus of functions lacks. Both SQL modes run them.
const QUERIES: [&str; 7] = [
    "SELECT g, count(*), avg(d), min(s) FROM t WHERE g IN (1, 2) AND i > 3 GROUP BY g",
    "SELECT tbname, sum(i) FROM t WHERE tbname LIKE 'd%' GROUP BY tbname",
    "SELECT count(DISTINCT i), stddev(d) FROM t",
    "SELECT CASE WHEN i IS NULL THEN 0 ELSE -i END, CAST(d AS BIGINT) FROM t WHERE NOT i > 3 OR g = 1",
    "SELECT upper(s), i + 1, d / 2 FROM t LIMIT 5",
    "SELECT ts, i FROM t ORDER BY i DESC",
    "SELECT DISTINCT g FROM t",
];

/// A super table in two vgroups, so that aggregates have a partial state.
fn stable(name: &str) -> Relation {
    let columns = COLUMNS.iter().map(|&(name, data_type, _)| (name.to_owned(), data_type)).collect();
    let schema = Arc::new(TableSchema::new(columns, vec![("g".to_owned(), DataType::Int)]));
    let stable =
        StableInfo { uid: TableUid(1), name: name.to_owned(), schema, create_time_ns: 0, comment: None };
    let vnode: Arc<dyn VnodeSource> = Arc::new(UnboundVnode);
    Relation { kind: RelationKind::Stable(Arc::new(stable)), vnodes: vec![vnode; 2], ..relation(name) }
}

/// `None` for a query that a super table does not allow.
fn physical_plan(engine: &Engine, sql: &str, dialect: SqlDialect) -> Option<Arc<dyn ExecutionPlan>> {
    let parsed = parse_with(sql, &ParseOptions { dialect, ..ParseOptions::default() }).ok()?;
    let Statement::Query(query) = parsed else { return None };
    let mut relations = Relations::new();
    for name in relations_named(&query) {
        relations.insert(name.clone(), stable(&name.name));
    }
    let plan = plan(&query, &relations, &Session::default()).ok()?;
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(engine.physical_plan(&plan)).ok()
}

fn fragments(plan: &Arc<dyn ExecutionPlan>) -> Vec<Vec<u8>> {
    match Fragment::of(plan).unwrap() {
        Some((fragment, _)) => vec![fragment.encode(None).unwrap()],
        None => plan.children().into_iter().flat_map(fragments).collect(),
    }
}

fn samples() -> Vec<(String, Vec<u8>)> {
    let engine = Engine::new(&EngineSettings { parallelism: 2, memory_bytes: 1 << 28 }).unwrap();
    let dialect = corpus().filter(|sql| sql.len() < 400).chain(QUERIES.map(str::to_owned));
    let standard = QUERIES.map(|sql| (sql.to_owned(), SqlDialect::Standard));
    let mut samples = Vec::new();
    for (sql, dialect) in dialect.map(|sql| (sql, SqlDialect::Tdengine)).chain(standard) {
        let Some(plan) = physical_plan(&engine, &sql, dialect) else { continue };
        samples.extend(fragments(&plan).into_iter().map(|bytes| (format!("{dialect:?} {sql}"), bytes)));
    }
    assert!(samples.len() > 30, "only {} fragments", samples.len());
    samples
}

/// The types of the columns that the task returns, and whether its plan is encoded as before.
fn describe(label: &str, bytes: &[u8]) -> String {
    let plan = Fragment::decode_plan(bytes, Arc::new(UnboundVnode), &TaskContext::default()).expect(label);
    let types = Vec::from_iter(plan.schema().fields().iter().map(|field| field.data_type().to_string()));
    format!("{} reencodes={}", types.join(", "), fragments(&plan) == [bytes])
}

#[test]
fn fragments_of_the_previous_release_still_decode() {
    assert_bytes("plan-fragments", &samples, &describe);
}

#[test]
fn tasks_and_topic_definitions_are_frozen() {
    Types::default()
        .postcard::<WireTask>("task")
        .postcard::<WireFragment>("fragment")
        .postcard::<(TableUid, Option<WireTableFilter>)>("list of tables")
        .postcard::<ScanBounds>("bounds of a scan")
        .postcard::<TableUids>("tables of a restricted scan")
        .json::<End>("end of a task")
        .json::<TopicDefinition>("definition of a topic")
        .assert_frozen("query");
}
