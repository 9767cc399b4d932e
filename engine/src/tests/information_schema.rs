//! `information_schema.schemata`, `tables` and `columns`.

use model::SqlDialect;

use super::{Fixture, PASSWORD, for_60_tables, log_in};
use crate::Session;

async fn standard(fixture: &Fixture, session: &Session, sql: &str) -> Vec<String> {
    fixture.column_in(SqlDialect::Standard, session, sql, 0).await.unwrap()
}

async fn with_tables() -> Fixture {
    let fixture = Fixture::new().await;
    fixture.sql(&for_60_tables("CREATE TABLE", "c# USING s TAGS (#) ")).await;
    fixture.sql("CREATE TABLE n (ts TIMESTAMP, price DECIMAL(10, 2), note VARCHAR(20))").await;
    fixture.sql("CREATE VIEW w AS SELECT v FROM s").await;
    fixture
}

#[tokio::test]
async fn child_tables_are_found_by_name_but_never_listed() {
    let fixture = with_tables().await;
    let tables = "SELECT table_name || ' ' || table_type FROM information_schema.tables";
    fixture.router.take_requests();
    let listed = standard(&fixture, &fixture.root, &format!("{tables} ORDER BY 1")).await;
    assert_eq!(listed, ["n BASE TABLE", "s BASE TABLE", "w VIEW"]);
    assert_eq!(fixture.router.take_requests(), [("list_normal_tables", 3)]);

    let named = format!("{tables} t WHERE t.table_name IN ('c7', 'missing')");
    assert_eq!(standard(&fixture, &fixture.root, &named).await, ["c7 BASE TABLE"]);
    let in_dialect = "SELECT column_name FROM information_schema.`columns` WHERE table_name = 'c7'";
    assert_eq!(fixture.sql(in_dialect).await, ["ts", "v"]);
}

#[tokio::test]
async fn columns_include_tags_tbname_and_those_of_views() {
    let fixture = with_tables().await;
    fixture.sql("CREATE VIEW x AS SELECT column_name FROM information_schema.`columns`").await;
    let sql = "SELECT concat_ws(' ', table_name, column_name, data_type, is_nullable, numeric_scale) \
               FROM information_schema.columns ORDER BY table_name, ordinal_position";
    let expected = [
        "n ts TIMESTAMP NO",
        "n price DECIMAL YES 2",
        "n note VARCHAR YES",
        "s ts TIMESTAMP NO",
        "s v INT YES 0",
        "s k INT YES 0",
        "s tbname VARCHAR NO",
        "w v INT YES 0",
        "x column_name VARCHAR YES",
    ];
    assert_eq!(standard(&fixture, &fixture.root, sql).await, expected);
}

#[tokio::test]
async fn a_database_is_hidden_until_it_is_granted() {
    let fixture = with_tables().await;
    let user = log_in(&fixture.engine, "u", PASSWORD).await;
    let schemata = "SELECT schema_name FROM information_schema.schemata";
    let child = "SELECT DISTINCT table_schema FROM information_schema.columns WHERE table_name = 'c7'";
    for sql in [schemata, child] {
        assert_eq!(standard(&fixture, &user, sql).await, [""; 0]);
    }
    fixture.sql("GRANT READ ON d.* TO u").await;
    for sql in [schemata, child] {
        assert_eq!(standard(&fixture, &user, sql).await, ["d"]);
    }
}
