//! The queries that a server runs after it starts.

use model::SqlDialect;

use super::Fixture;

/// One file of 32 tables with 1,024 rows each, a second apart. The names need quotes.
async fn with_a_large_file() -> Fixture {
    let f = Fixture::new().await;
    f.sql("CREATE DATABASE w VGROUPS 1 KEEP 36500").await;
    f.sql("CREATE STABLE w.`My s` (`Time` TIMESTAMP, `select` INT, `a b` DOUBLE) TAGS (`The tag` INT)").await;
    let rows: Vec<String> = (0..1_024).map(|row| format!("({}, {row}, {row})", row * 1_000)).collect();
    for table in 0..32 {
        f.sql(&format!("INSERT INTO w.t{table} USING w.`My s` TAGS ({table}) VALUES {}", rows.join(" ")))
            .await;
    }
    f.sql("FLUSH DATABASE w").await;
    f
}

#[tokio::test]
async fn the_warm_up_caches_what_a_query_of_the_newest_rows_needs() {
    let f = with_a_large_file().await;
    let cached = || f.engine.storage_memory.page_cache_bytes();
    let before = cached();
    assert_eq!(f.engine.query_newest_rows().await, 0, "failed queries");
    let warm = cached();
    assert!(warm > before);
    let sql = r#"SELECT count("a b") + count("select") FROM w."My s" WHERE "Time" >= '1970-01-01 00:17:01'"#;
    assert_eq!(f.column_in(SqlDialect::Standard, &f.root, sql, 0).await.unwrap(), ["192"]);
    assert_eq!(cached(), warm);
}

#[tokio::test]
async fn the_warm_up_yields_to_a_query() {
    let f = with_a_large_file().await;
    f.sql("SELECT v FROM s").await;
    let before = f.engine.storage_memory.page_cache_bytes();
    f.engine.warm_up().await;
    assert_eq!(f.engine.storage_memory.page_cache_bytes(), before);
}
