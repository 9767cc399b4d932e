use model::{Code, VgroupId};

use super::{Fixture, PASSWORD, for_60_tables, log_in};

#[tokio::test]
async fn a_statement_makes_one_request_of_a_kind_for_each_vgroup() {
    let db = Fixture::new().await;
    for (head, item, change) in [
        ("CREATE TABLE", "a# USING s TAGS (#) ", "define"),
        ("INSERT INTO", "a# VALUES (1, #) ", "begin_write"),
        ("INSERT INTO", "b# USING s TAGS (#) VALUES (1, #) d.a# (ts, v) VALUES (2, #) ", "begin_write"),
        ("INSERT INTO s (tbname, ts, v) VALUES", "('c#', 1, #) ", "begin_write"),
        ("DROP TABLE", "b#,", "define"),
    ] {
        db.router.take_requests();
        db.sql(&for_60_tables(head, item)).await;
        assert_eq!(db.router.take_requests(), [(change, 3), ("lookup_tables", 3)], "{head} {item}");
    }
    assert_eq!(db.sql("SELECT COUNT(*) FROM s").await, ["180"]);
}

#[tokio::test]
async fn an_insert_validates_fetched_tables_before_it_writes() {
    let db = Fixture::new().await;
    db.sql("CREATE TABLE `Plain` (ts TIMESTAMP, v INT)").await;
    for (bad, code, text) in [
        ("plain VALUES (1, 1)", Code::TableNotExist, "Plain"),
        ("`Plain` USING s TAGS (1) VALUES (1, 1)", Code::OtherStable, "Plain"),
        ("s (tbname, ts) VALUES ('Plain', 1)", Code::OtherStable, "Plain"),
        ("`Plain` VALUES (1, 1) nowhere.t VALUES (1, 1)", Code::DatabaseNotExist, "nowhere"),
        ("`Plain` VALUES (1, 1", Code::InsertSyntax, ")"),
    ] {
        let sql = for_60_tables("INSERT INTO", "a# USING s TAGS (#) VALUES (1, #) ") + bad;
        let error = db.try_sql(&db.root, &sql).await.unwrap_err();
        assert_eq!(error.code(), code, "{bad}");
        assert!(error.to_string().contains(text), "{error}");
    }
    assert_eq!(db.sql("SHOW TABLES").await, ["Plain"]);
}

#[tokio::test]
async fn an_unreachable_vgroup_fails_statements_whole_and_shows_as_offline() {
    let db = Fixture::new().await;
    *db.router.unreachable.lock() = Some(VgroupId(3));
    for sql in [
        for_60_tables("INSERT INTO", "a# USING s TAGS (#) VALUES (1, #) "),
        for_60_tables("CREATE TABLE", "a# USING s TAGS (#) "),
    ] {
        assert_eq!(db.try_sql(&db.root, &sql).await.unwrap_err().code(), Code::Unreachable);
    }
    let statuses = db.sql("SELECT v1_status FROM information_schema.ins_vgroups").await;
    assert_eq!(statuses, ["leader", "offline", "leader"]);
    *db.router.unreachable.lock() = None;
    assert!(db.sql("SHOW TABLES").await.is_empty());
}

#[tokio::test]
async fn the_catalog_cache_shows_a_change_when_its_statement_returns() {
    let db = Fixture::new().await;
    let user = log_in(&db.engine, "u", PASSWORD).await;
    let insert = "INSERT INTO a USING s TAGS (1) VALUES (1, 2, 3)";
    for (change, refusal) in [
        ("GRANT WRITE ON d.* TO u", Some(Code::ColumnCount)),
        ("ALTER STABLE s ADD COLUMN w INT", None),
        ("DROP STABLE s", Some(Code::TableNotExist)),
        ("REVOKE WRITE ON d.* FROM u", Some(Code::PermissionDenied)),
    ] {
        db.sql(change).await;
        assert_eq!(db.try_sql(&user, insert).await.err().map(|error| error.code()), refusal, "{change}");
    }
    assert!(db.engine.cache.metadata().users().all(|user| user.hash.is_empty()));
}

#[tokio::test]
async fn an_insert_confirms_a_leaders_answers_only_if_the_write_would_not_check_them() {
    let db = Fixture::new().await;
    db.sql("CREATE TABLE a USING s TAGS (1)").await;
    db.sql("CREATE TABLE n (ts TIMESTAMP, v INT)").await;
    let database = db.engine.cache.catalog().database("d").unwrap().info.id;
    let known = db.engine.lookup_tables(&[(database, "a"), (database, "n")]).await.unwrap();
    db.router.script.lock().unconfirmed =
        Some(known.into_iter().flatten().map(|table| (table.name.clone(), table)).collect());

    db.router.take_requests();
    db.sql("INSERT INTO a VALUES (1, 1)").await;
    assert_eq!(db.router.take_requests(), [("begin_write", 1)]);

    // Another leader has made these changes.
    db.sql("CREATE TABLE b USING s TAGS (2)").await;
    db.sql("ALTER TABLE n ADD COLUMN w INT").await;
    db.sql("INSERT INTO b VALUES (1, 1)").await;
    db.sql("INSERT INTO n VALUES (1, 1, 1)").await;
    let outdated = db.try_sql(&db.root, "INSERT INTO n VALUES (2, 2)").await;
    assert_eq!(outdated.unwrap_err().code(), Code::InsertSyntax);
}

/// A loop around `changed` would otherwise spin.
#[tokio::test]
async fn a_catalog_change_ends_only_one_wait() {
    use futures::FutureExt as _;

    let f = Fixture::new().await;
    let mut cache = f.engine.cache.clone();
    f.sql("CREATE DATABASE other VGROUPS 1").await;
    cache.changed().await.unwrap();
    assert!(cache.changed().now_or_never().is_none());
}
