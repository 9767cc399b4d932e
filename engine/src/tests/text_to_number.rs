//! MODIFY COLUMN from text to a number, and the note that advises it.

use std::assert_matches;

use model::{Code, SqlDialect, Zone};

use super::no_effect::note;
use super::{Fixture, PASSWORD, log_in};
use crate::Outcome;

const REMEDY: &str = "ALTER STABLE `d`.`m` MODIFY COLUMN `t` DOUBLE";

async fn with_readings(f: Fixture) -> Fixture {
    f.sql("ALTER DATABASE d CACHEMODEL 'both'").await;
    f.sql("CREATE STABLE m (ts TIMESTAMP, t VARCHAR(16), id VARCHAR(8)) TAGS (k INT)").await;
    f.sql(
        "INSERT INTO a USING m TAGS (1) VALUES (1700000000001, '21.0', '007') (1700000000002, '9.5', '8') \
         (1700000000003, '100.5', '9') (1700000000004, 'unavailable', '10')",
    )
    .await;
    f
}

#[tokio::test]
async fn numbers_in_text_get_a_note_whose_remedy_works() {
    let f = with_readings(Fixture::new().await).await;
    for sql in ["SELECT MAX(t) FROM m", "SELECT t FROM a ORDER BY t", "SELECT ts FROM m WHERE t > '30'"] {
        assert!(note(&f, sql).await.ends_with(REMEDY), "{sql}");
        let cx = f.engine.context(Some("d".into()), Zone::UTC).with_dialect(SqlDialect::Standard);
        let outcome = f.engine.execute(&f.root, &cx, sql).await.unwrap();
        assert_matches!(outcome, Outcome::Rows(rows) if rows.note.contains(r#"COLUMN "t" DOUBLE"#), "{sql}");
    }
    for sql in ["SELECT t FROM m WHERE t = '9.5'", "SELECT MAX(id) FROM m"] {
        assert_eq!(note(&f, sql).await, "", "{sql}");
    }
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        let error = f.column_in(dialect, &f.root, "SELECT AVG(t) FROM m", 0).await.unwrap_err();
        assert!(error.help().contains("MODIFY COLUMN"), "{error}");
    }
    f.sql("FLUSH DATABASE d").await;
    assert_eq!(f.sql("SELECT LAST(t) FROM m").await, ["unavailable"]);

    f.sql(REMEDY).await;
    assert_eq!(note(&f, "SELECT MAX(t) FROM m").await, "");
    for (sql, expected) in [
        ("SELECT MAX(t) FROM m", "100.5"),
        ("SELECT LAST(t) FROM m", "100.5"),
        ("SELECT COUNT(t) FROM m", "3"),
        ("SELECT id FROM m WHERE t IS NULL", "10"),
        ("SELECT t FROM m WHERE t > 30", "100.5"),
    ] {
        assert_eq!(f.sql(sql).await, [expected], "{sql}");
    }
    let error = f.try_sql(&f.root, "ALTER STABLE m MODIFY COLUMN t VARCHAR(24)").await.unwrap_err();
    assert!(error.help().contains("was text before"), "{error}");
}

#[tokio::test]
async fn only_a_reader_is_told_the_text_that_does_not_convert() {
    let f = with_readings(Fixture::new().await).await;
    f.sql("GRANT WRITE ON d.* TO u").await;
    let writer = log_in(&f.engine, "u", PASSWORD).await;
    for (session, is_quoted) in [(&f.root, true), (&writer, false)] {
        let error = f.try_sql(session, "ALTER STABLE m MODIFY COLUMN t INT").await.unwrap_err();
        assert_eq!((error.code(), error.message().contains("'9.5'")), (Code::LossyTypeChange, is_quoted));
    }
}

#[tokio::test]
async fn a_topic_that_compares_the_column_with_a_word_blocks_the_change() {
    let f = with_readings(Fixture::new().await).await;
    for query in [
        "t FROM m WHERE t <> 'unavailable'",
        "t FROM m WHERE k = 1 AND t IN ('1', '')",
        "CASE t WHEN 'unknown' THEN 1 END FROM m",
        "NULLIF(t, 'unknown') FROM m",
    ] {
        f.sql(&format!("CREATE TOPIC words AS SELECT {query}")).await;
        let error = f.try_sql(&f.root, REMEDY).await.unwrap_err();
        assert!(error.message().contains("which is not a number"), "{query}: {error}");
        f.sql("DROP TOPIC words").await;
    }
    f.sql("CREATE TOPIC numbers AS SELECT t FROM m WHERE t > '9.5' AND id <> 'x'").await;
    f.sql(REMEDY).await;
}
