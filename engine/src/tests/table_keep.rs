//! KEEP of super tables and tables, from the statement to the writers.

use std::sync::Arc;

use model::Code;
use vnode::{DropTable, TableDdl};

use super::no_effect::note;
use super::{Fixture, for_60_tables};

async fn refusal(db: &Fixture, sql: &str) -> Code {
    db.try_sql(&db.root, sql).await.unwrap_err().code()
}

async fn show_create(db: &Fixture, name: &str) -> String {
    db.column(&db.root, &format!("SHOW CREATE TABLE {name}"), 1).await.unwrap().remove(0)
}

#[tokio::test]
async fn each_table_hides_and_refuses_by_its_own_keep() {
    let db = Fixture::new().await;
    db.sql("CREATE TABLE a USING s TAGS (1) b USING s TAGS (2) KEEP 100d c USING s TAGS (3)").await;
    db.sql("CREATE TABLE n (ts TIMESTAMP, v INT) KEEP 48h").await;
    db.sql("INSERT INTO a VALUES (now - 50d, 1) b VALUES (now - 50d, 2) c VALUES (now - 50d, 3)").await;
    // The rows are in memory, so none is deleted.
    db.sql("ALTER STABLE s KEEP 49").await;
    assert_eq!(db.sql("SELECT v FROM s").await, ["2"]);
    assert_eq!(db.sql("SELECT COUNT(*) FROM s").await, ["1"]);
    assert!(db.sql("SELECT v FROM a").await.is_empty());
    for sql in ["INSERT INTO b VALUES (now, 9) a VALUES (now - 60d, 9)", "INSERT INTO n VALUES (now - 3d, 9)"]
    {
        assert_eq!(refusal(&db, sql).await, Code::TimestampOutOfRange, "{sql}");
    }
    db.sql("INSERT INTO b VALUES (now - 60d, 4)").await;

    for (name, keep) in [("s", " KEEP 49d"), ("b", " KEEP 100d"), ("n", " KEEP 2d"), ("a", "TAGS (1)")] {
        assert!(show_create(&db, name).await.ends_with(keep), "{name}");
    }
    assert_eq!(
        db.sql("SELECT `keep` FROM information_schema.ins_stables WHERE db_name = 'd'").await,
        ["49d"]
    );
    let listed = "SELECT `keep` FROM information_schema.ins_tables WHERE db_name = 'd' AND table_name = 'b'";
    assert_eq!(db.sql(listed).await, ["100d"]);

    db.sql("ALTER STABLE s KEEP 0").await;
    assert_eq!(db.sql("SELECT v FROM s ORDER BY v").await, ["1", "2", "3", "4"]);
}

#[tokio::test]
async fn a_keep_belongs_to_one_table_and_not_to_its_name() {
    let db = Fixture::new().await;
    db.sql("CREATE TABLE a USING s TAGS (1) KEEP 5").await;
    db.sql("CREATE TABLE IF NOT EXISTS a USING s TAGS (1) KEEP 2").await;
    assert!(show_create(&db, "a").await.ends_with(" KEEP 5d"));
    db.sql("DROP TABLE a").await;
    db.sql("INSERT INTO a USING s TAGS (1) VALUES (now - 50d, 1)").await;
    assert_eq!(db.sql("SELECT v FROM a").await, ["1"]);
}

#[tokio::test]
async fn an_old_point_costs_no_other_of_a_partial_write() {
    let db = Fixture::new().await;
    db.lines("m,h=1 v=1").await.unwrap();
    db.sql("ALTER STABLE m KEEP 30").await;
    let outcome = db.partial_lines("m,h=1 v=2 1000\nm,h=2 v=3\nm,h=3 v=4 1000".into()).await;
    assert_eq!((outcome.written, outcome.rejected), (1, 2));
}

#[tokio::test]
async fn an_invalid_keep_creates_nothing() {
    let db = Fixture::new().await;
    for keep in ["36501", "23h"] {
        let sql = format!("CREATE TABLE n (ts TIMESTAMP, v INT) KEEP {keep}");
        assert_eq!(refusal(&db, &sql).await, Code::InvalidTableOption);
    }
    assert_eq!(refusal(&db, "DROP TABLE n").await, Code::TableNotExist);
}

#[tokio::test]
async fn a_series_with_an_alternate_name_has_the_keep_of_its_table() {
    let db = Fixture::new().await;
    db.lines(r"m,h=a\,b\=c v=1").await.unwrap();
    let table = db.sql("SELECT tbname FROM m").await.remove(0);
    db.sql("ALTER STABLE m KEEP 30").await;
    db.sql(&format!("ALTER TABLE {table} KEEP 36500")).await;
    let outcome = db.partial_lines("m,h=a\\,b\\=c v=2 1000\nm,h=other v=3 1000".into()).await;
    assert_eq!((outcome.written, outcome.rejected), (1, 1));
}

#[tokio::test]
async fn a_create_that_fails_halfway_says_so_and_sets_what_it_can() {
    let db = Fixture::new().await;
    let layout = Arc::clone(&db.engine.cache.catalog().database("d").unwrap().info);
    let (router, lost) = (Arc::clone(&db.router), layout.vgroup_of("c0"));
    let failure = async move { *router.unreachable.lock() = lost };
    db.router.script.lock().interruption = Some(("define", Box::pin(failure)));
    let create = for_60_tables("CREATE TABLE", " IF NOT EXISTS c# USING s TAGS (#) KEEP 5");
    let error = db.try_sql(&db.root, &create).await.unwrap_err();
    assert!(error.message().contains("their KEEP may not be"), "{error}");
    *db.router.unreachable.lock() = None;

    for name in (0..60).map(|table| format!("c{table}")) {
        let has_keep = show_create(&db, &name).await.ends_with(" KEEP 5d");
        assert_eq!(has_keep, layout.vgroup_of(&name) != lost, "{name}");
    }
    assert!(note(&db, &create).await.contains("use ALTER TABLE .. KEEP"));
    db.sql("ALTER TABLE c0 KEEP 5").await;
    assert_eq!(note(&db, "CREATE TABLE IF NOT EXISTS c0 USING s TAGS (0) KEEP 5").await, "");
}

#[tokio::test]
async fn the_keep_that_a_failed_drop_left_behind_can_be_removed() {
    let db = Fixture::new().await;
    let layout = Arc::clone(&db.engine.cache.catalog().database("d").unwrap().info);
    for (name, repair) in [("a", "DROP TABLE IF EXISTS a"), ("b", "CREATE TABLE b USING s TAGS (1)")] {
        db.sql(&format!("CREATE TABLE {name} USING s TAGS (1) KEEP 5")).await;
        let first_step = TableDdl::Drop(vec![DropTable { name: name.to_owned(), if_exists: false }]);
        db.engine.define_table(&db.root, Arc::clone(&layout), name, first_step).await.unwrap();
        db.sql(repair).await;
        db.sql(&format!("INSERT INTO {name} USING s TAGS (1) VALUES (now - 50d, 1)")).await;
    }
}
