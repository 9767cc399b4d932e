//! Reading a topic by row number.

use futures::FutureExt as _;
use model::{Code, TopicId, VgroupId};

use super::{Fixture, PASSWORD, for_60_tables, log_in};
use crate::{RowRequest, RowSearch};

const ALL: RowRequest = RowRequest { from: 0, rows_max: usize::MAX, bytes_max: usize::MAX };

async fn create_topic(db: &Fixture, select: &str) -> (TopicId, Vec<VgroupId>) {
    db.sql(&format!("CREATE TOPIC t AS {select}")).await;
    let catalog = db.engine.cache.catalog();
    let database = catalog.database("d").unwrap();
    let topic = catalog.topics_of(database.info.id).next().unwrap().id;
    (topic, database.info.vgroups.clone())
}

#[tokio::test]
async fn every_read_and_search_needs_subscribe() {
    let db = Fixture::new().await;
    let (topic, vgroups) = create_topic(&db, "SELECT v FROM s").await;
    db.sql(&for_60_tables("INSERT INTO", "a# USING s TAGS (#) VALUES (1, #) ")).await;
    let user = log_in(&db.engine, "u", PASSWORD).await;
    let mut reader = db.engine.row_reader(topic, vgroups[0]);
    let search = || db.engine.find_row(&user, topic, vgroups[0], RowSearch::Next);
    db.sql("GRANT SUBSCRIBE ON t TO u").await;
    let batch = reader.read(&user, ALL).await.unwrap();
    assert!(batch.rows() > 0);
    assert_eq!(search().await.unwrap().number, batch.rows() as u64);
    db.sql("REVOKE SUBSCRIBE ON t FROM u").await;
    assert_eq!(reader.read(&user, ALL).await.unwrap_err().code(), Code::NoPrivilege);
    assert_eq!(search().await.unwrap_err().code(), Code::NoPrivilege);
}

#[tokio::test]
async fn other_vgroups_are_passed_but_a_dropped_table_waits_for_reload() {
    let db = Fixture::new().await;
    db.sql(&for_60_tables("INSERT INTO", "a# USING s TAGS (#) VALUES (1, #) ")).await;
    db.sql("CREATE TABLE n (ts TIMESTAMP, v INT)").await;
    db.sql("INSERT INTO n VALUES (1, 1)").await;
    let (topic, vgroups) = create_topic(&db, "SELECT v FROM n").await;
    let mut found = Vec::new();
    for vgroup in vgroups {
        let mut reader = db.engine.row_reader(topic, vgroup);
        let batch = reader.read(&db.root, ALL).await.unwrap();
        assert!(batch.next > 0 && batch.next == batch.bounds.next);
        if batch.rows() > 0 {
            found.push((reader, batch.next));
        }
    }
    assert_eq!(found.len(), 1);
    let (mut reader, from) = found.remove(0);

    db.sql("DROP TABLE n").await;
    db.sql("CREATE TABLE n (ts TIMESTAMP, v INT)").await;
    db.sql("INSERT INTO n VALUES (2, 2)").await;
    assert_eq!(reader.read(&db.root, RowRequest { from, ..ALL }).await.unwrap().next, from);
    assert!(reader.ready().now_or_never().is_none());
    db.sql("RELOAD TOPIC t AS SELECT v FROM n").await;
    reader.ready().await;
    assert_eq!(reader.read(&db.root, RowRequest { from, ..ALL }).await.unwrap().blocks[0].numbers, [from]);
}
