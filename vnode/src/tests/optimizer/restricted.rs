//! A restricted source gives the answers of vnodes that have only its tables.

use std::sync::Arc;

use query::engine::QueryRequest;
use query::source::{RelationKind, RestrictedSource, TableUids};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::fixture::{Fixture, time};
use super::parts::engine;
use super::{Fired, queries, rows};
use crate::DropTable;

const VISIBLE: [&str; 4] = ["c1", "c3", "c5", "n"];
const HIDDEN: [&str; 3] = ["c0", "c2", "c4"];

/// With `is_probed`, the scans are recorded, but the vnodes cannot be pinned or list tables as batches.
fn restricted(fixture: &Fixture, sql: &str, is_probed: bool) -> QueryRequest {
    let tables = fixture.probes.iter().flat_map(|probe| VISIBLE.map(|name| probe.vnode.table(name)));
    let tables = TableUids::from(Vec::from_iter(tables.flatten().map(|table| table.uid)));
    let mut request = fixture.question(sql);
    for (_, relation) in &mut request.relations.known {
        if !is_probed && matches!(relation.kind, RelationKind::Stable(_)) {
            relation.vnodes = fixture.probes.iter().map(|probe| Arc::clone(&probe.vnode) as _).collect();
        }
        for vnode in &mut relation.vnodes {
            *vnode = RestrictedSource::wrap(Arc::clone(vnode), tables.clone());
        }
    }
    request
}

fn statements(has_key: bool, rng: &mut ChaCha8Rng) -> Vec<String> {
    let mut statements = Vec::from_iter(
        [
            "SELECT COUNT(*), SUM(v) FROM s",
            "SELECT tbname, LAST_ROW(v) FROM s GROUP BY tbname",
            "SELECT TAGS tbname, g, p FROM s",
            "SELECT TAGS tbname FROM s WHERE g > 0 OR tbname = 'c0'",
            "SELECT COUNT(*) FROM s WHERE tbname IN ('c0', 'c1', 'c2')",
        ]
        .map(str::to_owned),
    );
    // This looks for earlier readings with another filter. A composite key would give two readings one time.
    let counter = format!("SELECT tbname, INCREASE(v) FROM s WHERE ts >= {} GROUP BY tbname", time(150));
    statements.extend((!has_key).then_some(counter));
    statements.extend((0..30).map(|_| queries::bind(&queries::template(rng).replace("$child", "c3"), rng)));
    statements
}

#[tokio::test]
async fn hidden_tables_change_no_answer() {
    let mut fired = Fired::new();
    for seed in 0..6 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (mut fixture, engine) = (Fixture::new(seed, &mut rng).await, engine());
        for _ in 0..seed {
            fixture.change(&mut rng).await;
        }
        let mut answers = Vec::new();
        for sql in statements(fixture.stable.schema.key().is_some(), &mut rng) {
            for is_probed in [true, false] {
                let found = rows(engine.answer(restricted(&fixture, &sql, is_probed)).await, &sql).await;
                answers.push((found.expect(&sql), sql.clone()));
            }
        }
        for probe in &fixture.probes {
            probe.drain_into(&mut fired).await;
            let hidden = HIDDEN.map(|name| DropTable { name: name.into(), if_exists: true });
            probe.vnode.drop_tables(hidden.into()).await.unwrap();
        }
        for (found, sql) in answers {
            let expected = rows(engine.answer(fixture.question(&sql)).await, &sql).await.unwrap();
            assert_eq!(found, expected, "seed {seed}: {sql}");
        }
        fixture.close().await;
    }
    assert!(fired.contains("block sums") && fired.contains("last cache"), "{fired:?}");
}

#[tokio::test]
async fn a_child_outside_the_list_has_no_rows() {
    let (fixture, engine) = (Fixture::new(0, &mut ChaCha8Rng::seed_from_u64(0)).await, engine());
    for sql in ["SELECT ts FROM c0", "SELECT LAST_ROW(ts) FROM c0", "SELECT ts FROM s WHERE tbname = 'c0'"] {
        assert!(!rows(engine.answer(fixture.question(sql)).await, sql).await.unwrap().is_empty(), "{sql}");
        assert_eq!(rows(engine.answer(restricted(&fixture, sql, false)).await, sql).await.unwrap(), [""; 0]);
    }
    fixture.close().await;
}
