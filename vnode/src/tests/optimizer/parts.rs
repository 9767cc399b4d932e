//! A vnode that is split into parts gives the answers of the whole.

use query::ast::ObjectName;
use query::engine::{Engine, EngineSettings, QueryRequest};
use query::plan::{plan, relations_named};
use query::source::{Relation, RelationKind};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::fixture::Fixture;
use super::{queries, rows};

/// Replaces each vnode of the super table by `count` parts, however small it is.
pub(super) fn in_parts(fixture: &Fixture, mut request: QueryRequest, count: usize) -> QueryRequest {
    for name in relations_named(&request.query) {
        let relation = request.relations.get(&name).unwrap().clone();
        if matches!(relation.kind, RelationKind::Stable(_)) {
            let vnodes =
                fixture.probes.iter().flat_map(|probe| crate::scan::split(&probe.vnode.planner, count));
            request.relations.insert(name, Relation { vnodes: vnodes.collect(), ..relation });
        }
    }
    request
}

pub(super) fn engine() -> Engine {
    Engine::new(&EngineSettings { parallelism: 4, memory_bytes: 1 << 28 }).unwrap()
}

#[tokio::test]
async fn parts_give_the_answers_of_the_whole() {
    for (seed, count) in [(0, 2), (1, 3), (3, 7)] {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (mut fixture, engine) = (Fixture::new(seed, &mut rng).await, engine());
        for _ in 0..4 {
            for _ in 0..15 {
                let sql = queries::bind(&queries::template(&mut rng), &mut rng);
                let expected = rows(engine.answer(fixture.question(&sql)).await, &sql).await.unwrap();
                let found = engine.answer(in_parts(&fixture, fixture.question(&sql), count)).await;
                assert_eq!(rows(found, &sql).await.unwrap(), expected, "seed {seed}: {sql}");
            }
            fixture.change(&mut rng).await;
        }
        fixture.close().await;
    }
}

#[tokio::test]
async fn all_parts_show_the_version_of_the_first_scan() {
    let mut rng = ChaCha8Rng::seed_from_u64(0);
    let (mut fixture, engine) = (Fixture::new(0, &mut rng).await, engine());
    let sql = "SELECT tbname, ts, v FROM s";
    let QueryRequest { query, relations, session, .. } = in_parts(&fixture, fixture.question(sql), 3);
    let parted = plan(&query, &relations, &session).unwrap();
    let before = rows(engine.execute(&parted).await, sql).await.unwrap();
    for table in ["c0", "c1", "c2", "c3", "c4"] {
        fixture.insert(table, &mut rng).await;
    }
    assert_ne!(rows(engine.answer(fixture.question(sql)).await, sql).await.unwrap(), before);
    assert_eq!(rows(engine.execute(&parted).await, sql).await.unwrap(), before);
    fixture.close().await;
}

#[tokio::test]
async fn all_names_of_a_super_table_get_the_same_parts() {
    let fixture = Fixture::new(0, &mut ChaCha8Rng::seed_from_u64(0)).await;
    let whole = fixture.question("SELECT v FROM s");
    let (name, qualified) = (relations_named(&whole.query).remove(0), ObjectName::new(Some("d"), "s"));
    // As if the table had grown between the two lookups.
    let grown = in_parts(&fixture, whole.clone(), 3).relations.get(&name).unwrap().clone();
    let mut relations = whole.relations;
    relations.insert(qualified.clone(), grown);
    relations.split_vnodes(64);
    assert_eq!(relations.get(&name).unwrap().vnodes.len(), relations.get(&qualified).unwrap().vnodes.len());
    fixture.close().await;
}
