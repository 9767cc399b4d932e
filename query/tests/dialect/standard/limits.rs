//! Memory, cancellation and the size of plans.

use futures::FutureExt as _;
use model::Code;
use query::ast::Statement;
use query::engine::{Engine, EngineSettings, QueryRequest};

use super::store;
use crate::store::Layout;

#[test]
fn operators_that_keep_rows_obey_the_memory_limit() {
    let mut store = store("UTC", Layout::Local);
    store.engine = Engine::new(&EngineSettings { parallelism: 1, memory_bytes: 1 << 20 }).unwrap();
    for sql in [
        "SELECT sum(g::float) OVER () FROM generate_series(1, 100000000) g",
        "SELECT max(a + b) FROM generate_series(1, 100000000) a, generate_series(1, 100000000) b",
        "WITH RECURSIVE t (n) AS (SELECT 1 UNION ALL SELECT n FROM t, generate_series(1, 100)) SELECT count(*) FROM t",
    ] {
        assert_eq!(store.query(sql).unwrap_err().code(), Code::OutOfMemory, "{sql}");
        assert_eq!(store.engine.memory_used_bytes(), 0, "{sql}");
    }
}

/// A query can be cancelled only when it returns from a poll.
#[test]
fn endless_queries_yield() {
    let store = store("UTC", Layout::Local);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    for sql in [
        "WITH RECURSIVE t (n) AS (SELECT 1 UNION ALL SELECT n FROM t) SELECT count(*) FROM t",
        "SELECT count(*) FROM generate_series(1, 100) a, generate_series(1, 9000000000000000000) b",
        "SELECT 1 FROM generate_series(1, 100) a JOIN generate_series(1, 9000000000000000000) b ON a + b < 0",
    ] {
        let Statement::Query(query) = store.parse(sql).unwrap() else { panic!("not a query: {sql}") };
        let relations = store.relations(&query).unwrap();
        let request = QueryRequest { query: *query, relations, session: store.session.clone(), bounds: None };
        runtime.block_on(async {
            let mut stream = store.engine.answer(request).await.unwrap();
            for _ in 0..20 {
                assert!(stream.next().now_or_never().is_none(), "{sql}");
                tokio::task::yield_now().await;
            }
        });
    }
}

#[test]
fn exponential_plans_are_refused() {
    // The stack of the server's query threads.
    std::thread::Builder::new().stack_size(8 << 20).spawn(plan_deepest_nesting).unwrap().join().unwrap();
}

fn plan_deepest_nesting() {
    let store = store("UTC", Layout::Local);
    for (outer, code) in [
        ("SELECT *, *, *, *, *, *, *, *, *, * FROM (#) q", Code::TooManyColumns),
        ("SELECT voltage FROM d1 WHERE voltage > ALL (#)", Code::NotSupported),
        ("SELECT voltage FROM d1 WHERE voltage IN (#) OR current > 1", Code::NotSupported),
    ] {
        let nested = (0..60).fold("SELECT voltage FROM d1".to_owned(), |inner, _| outer.replace('#', &inner));
        assert_eq!(store.query(&nested).unwrap_err().code(), code, "{outer}");
    }
}
