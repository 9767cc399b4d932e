use arrow::util::display::array_value_to_string;
use model::{Code, Zone};

use super::Fixture;
use crate::{Outcome, Session};

/// The child table `a` has two rows, `b` one and `empty` none. `n` is a normal table.
async fn fixture() -> (Fixture, Session) {
    let db = Fixture::new().await;
    db.sql("CREATE TABLE n (ts TIMESTAMP, v INT)").await;
    db.sql("CREATE TABLE empty USING s TAGS (3)").await;
    db.sql("INSERT INTO a USING s TAGS (1) VALUES (1, 10) (2, 20) b USING s TAGS (2) VALUES (3, 30) n VALUES (1, 5)")
        .await;
    let mut session = db.root.clone();
    session.bi_mode = true;
    (db, session)
}

/// The names of a result's columns, and the values of the last one.
async fn shape(db: &Fixture, session: &Session, sql: &str) -> String {
    let cx = db.engine.context(Some("d".into()), Zone::UTC);
    let Outcome::Rows(rows) = db.engine.execute(session, &cx, sql).await.expect(sql) else { panic!("{sql}") };
    let names = Vec::from_iter(rows.query.columns.iter().map(|column| column.name.clone()));
    let mut values = Vec::new();
    for batch in rows.query.collect().await.unwrap() {
        let last = batch.column(names.len() - 1);
        values.extend((0..last.len()).map(|row| array_value_to_string(last, row).unwrap()));
    }
    format!("{}: {}", names.join(" "), values.join(" "))
}

#[tokio::test]
async fn queries_see_the_table_name_as_a_tag() {
    let (db, session) = fixture().await;
    db.sql("CREATE VIEW w AS SELECT * FROM s").await;
    for (sql, expected) in [
        ("SELECT * FROM s ORDER BY ts", "ts v k tbname: a a b"),
        ("SELECT x.* FROM d.s x WHERE x.`tbname` = 'b'", "ts v k tbname: b"),
        ("SELECT * FROM (SELECT * FROM s) WHERE `TBNAME` IN ('b')", "ts v k tbname: b"),
        ("SELECT last(*) FROM s", "last(ts) last(v) last(tbname): b"),
        ("SELECT first(x.*) FROM s x", "first(ts) first(v) first(tbname): a"),
        ("SELECT * FROM n JOIN s ON n.ts = s.ts", "ts v ts v tbname: a"),
        ("SELECT * FROM n LEFT SEMI JOIN s ON n.ts = s.ts", "ts v: 5"),
        ("SELECT count(*) FROM s GROUP BY `tbname` HAVING `tbname` = 'a'", "count(*): 2"),
        ("SELECT v FROM s WHERE v IN (SELECT v FROM s WHERE upper(`tbname`) = 'B')", "v: 30"),
        // Tags alone give a row for each child table.
        ("SELECT k FROM s ORDER BY k", "k: 1 2 3"),
        ("SELECT `tbname` FROM s ORDER BY `tbname`", "tbname: a b empty"),
        ("SELECT k FROM a", "k: 1"),
        ("SELECT k FROM s WHERE v < 30", "k: 1 1"),
        ("SELECT 1 FROM a", "1: 1 1"),
        ("SELECT count(*) FROM s WHERE k = 1", "count(*): 2"),
        // Only super tables change.
        ("SELECT * FROM a", "ts v: 10 20"),
        ("SELECT * FROM n", "ts v: 5"),
        ("SELECT * FROM w ORDER BY ts", "ts v k: 1 1 2"),
    ] {
        assert_eq!(shape(&db, &session, sql).await, expected, "{sql}");
    }
    assert_eq!(shape(&db, &db.root, "SELECT * FROM s ORDER BY ts").await, "ts v k: 1 1 2");
    assert_eq!(shape(&db, &db.root, "SELECT k FROM s ORDER BY k").await, "k: 1 1 2");
}

#[tokio::test]
async fn the_name_is_described_and_reserved() {
    let (db, session) = fixture().await;
    assert_eq!(db.try_sql(&session, "DESCRIBE s").await.unwrap(), ["ts", "v", "k", "tbname"]);
    assert_eq!(db.try_sql(&session, "DESCRIBE a").await.unwrap(), ["ts", "v", "k"]);
    for sql in [
        "CREATE TABLE t (ts TIMESTAMP, `tbname` INT)",
        "CREATE STABLE t (ts TIMESTAMP, v INT) TAGS (`tbname` INT)",
    ] {
        assert_eq!(db.try_sql(&session, sql).await.unwrap_err().code(), Code::InvalidColumn, "{sql}");
    }
}
