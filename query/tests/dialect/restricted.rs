//! A restricted source shows only its tables, wherever they are and however they are read.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::Result;
use query::ast::{ObjectName, Statement};
use query::engine::QueryRequest;
use query::source::{RestrictedSource, TableUids};
use serde_json::Value as Json;

use crate::oracle::rows;
use crate::store::{Answer, Layout, Store};

const VISIBLE: [usize; 3] = [0, 3, 5];

/// Each calls ABS, so that withholding it leads to plain scans. A cast fails on the text of a hidden table.
const QUERIES: [&str; 7] = [
    "SELECT tbname, ts, abs(v) FROM m ORDER BY 1, 2",
    "SELECT count(*), sum(abs(v)) FROM m",
    "SELECT site, max(abs(s::int)) FROM m GROUP BY site ORDER BY 1",
    "SELECT ts FROM m WHERE abs(site::int) > 0 AND s::int > 0 ORDER BY ts DESC LIMIT 4",
    "SELECT count(*) FROM m WHERE tbname IN ('d1', 'd3') AND abs(v) >= 0",
    "SELECT tbname, increase(v) FROM m WHERE ts >= '1970-01-01 00:00:03' AND abs(v) >= 0 GROUP BY 1 ORDER BY 1",
    "SELECT count(*) FROM m a JOIN m b ON abs(a.v) = b.v",
];

fn meters(tables: &[usize]) -> Store {
    let mut statements =
        vec!["CREATE STABLE m (ts TIMESTAMP, v INT, s VARCHAR(8)) TAGS (site VARCHAR(8))".to_owned()];
    for table in tables {
        let text = if VISIBLE.contains(table) { table.to_string() } else { "secret".to_owned() };
        let values = (0..6).map(|row| format!("({}, {}, '{text}')", 1000 * row + table, row * table));
        statements.push(format!("CREATE TABLE d{table} USING m TAGS ('{text}')"));
        statements.push(format!("INSERT INTO d{table} VALUES {}", Vec::from_iter(values).join(" ")));
    }
    Store::with("UTC", &Vec::from_iter(statements.iter().map(String::as_str))).standard()
}

fn restricted(store: &Store, sql: &str) -> Result<Vec<Vec<Json>>> {
    let uid = |table| store.relation(&ObjectName::new(None, format!("d{table}"))).unwrap().uids().unwrap().1;
    let tables = TableUids::from(Vec::from_iter(VISIBLE.into_iter().filter_map(uid)));
    let Statement::Query(query) = store.parse(sql)? else { panic!("not a query: {sql}") };
    let mut relations = store.relations(&query)?;
    for vnode in relations.known.iter_mut().flat_map(|(_, relation)| &mut relation.vnodes) {
        *vnode = RestrictedSource::wrap(Arc::clone(vnode), tables.clone());
    }
    let request = QueryRequest { query: *query, relations, session: store.session.clone(), bounds: None };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let stream = store.engine.answer(request).await?;
        Ok(rows(&Answer { columns: stream.columns.clone(), batches: stream.collect().await? }))
    })
}

#[test]
fn local_scans_tasks_and_plain_scans_show_only_the_listed_tables() {
    let only_visible = meters(&VISIBLE);
    for (layout, way) in [
        (Layout::Local, "local"),
        (Layout::Mixed, "tasks"),
        (Layout::Remote, "tasks"),
        (Layout::Remote, "withheld function"),
        (Layout::Mixed, "other encoding"),
        (Layout::Remote, "other encoding"),
    ] {
        let mut store = meters(&[0, 1, 2, 3, 4, 5]);
        store.distribute(layout);
        if way == "withheld function" {
            *store.cluster().state.withheld.lock().unwrap() = vec!["abs"];
        } else if way == "other encoding" {
            store.cluster().state.is_foreign.store(true, Ordering::Relaxed);
            // The refusal of the first plan tells the encoding.
            store.query("SELECT v FROM m").unwrap_err();
        }
        for sql in QUERIES {
            let expected = rows(&only_visible.query(sql).expect(sql));
            // A reader of all tables shares the plan, before and after.
            let whole = || store.query(sql).map(|answer| rows(&answer)).ok();
            let before = whole();
            assert_ne!(before.as_ref(), Some(&expected), "{sql}");
            assert_eq!(restricted(&store, sql).expect(sql), expected, "{layout:?}, {way}: {sql}");
            assert_eq!(whole(), before, "{layout:?}, {way}: {sql}");
        }
    }
}
