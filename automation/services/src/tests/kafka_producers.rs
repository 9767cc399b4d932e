//! The mappings of Kafka producers, and the batches that are written by them.

use std::assert_matches;

use model::Code;
use model::source_pack::Outcome;

use super::source_packs::marks;
use super::{Fixture, PASSWORD, log_in};

const BY_KEY: &str = "CREATE KAFKA MAPPING k INTO d.m TABLE 't_${key}' TAGS (site = '${header.site}')";

#[tokio::test]
async fn records_become_rows_and_each_that_gives_none_is_logged() {
    let f = Fixture::new().await;
    f.sql(&format!("{BY_KEY} COLUMNS (ts = '${{timestamp}}', v = '$[v]', sender = '${{clientId}}')")).await;
    let batch =
        [(Some("a"), r#"{"v":1}"#), (Some("a"), "{]"), (None, r#"{"v":3}"#), (Some("b"), r#"{"v":4}"#)];
    assert_eq!(marks(&f.produce(&f.root, &batch).await.unwrap().await), "+--+");
    let rows = f.joined_rows("SELECT CAST(ts AS BIGINT), tbname, site, v, sender FROM m ORDER BY ts").await;
    assert_eq!(rows, ["1700000000000|t_a|north|1.0|app", "1700000000003|t_b|north|4.0|app"]);

    // The new mapping applies at once, and finds no value in this record.
    f.sql("DROP KAFKA MAPPING k").await;
    f.sql(&format!("{BY_KEY} COLUMNS (w = '$[w]')")).await;
    let batch = [(Some("a"), r#"{"v":5}"#), (Some("a"), "")];
    assert_eq!(marks(&f.produce(&f.root, &batch).await.unwrap().await), "-+");
    let logged = ["{]", r#"{"v":3}"#, r#"{"v":5}"#].map(|value| format!("kafka|d|m|root||app|k||{value}"));
    assert_eq!(f.rejected_rows().await, logged);
}

#[tokio::test]
async fn batches_are_stored_in_the_order_in_which_they_began() {
    let f = Fixture::new().await;
    f.sql(&format!("{BY_KEY} COLUMNS (*)")).await;
    let mut pending = Vec::new();
    for value in 0..5 {
        pending.push(f.produce(&f.root, &[(Some("a"), &format!(r#"{{"v":{value}}}"#))]).await.unwrap());
    }
    for outcomes in pending.into_iter().rev() {
        assert_eq!(marks(&outcomes.await), "+");
    }
    assert_eq!(f.sql("SELECT CAST(v AS INT) FROM m ORDER BY ts").await, ["0", "1", "2", "3", "4"]);
}

#[tokio::test]
async fn a_key_is_taken_as_text_and_a_missing_one_gets_a_remedy() {
    let f = Fixture::new().await;
    f.sql(&format!("{BY_KEY} COLUMNS (*)")).await;
    // A small integer is valid UTF-8, and producers of released versions rely on that.
    let batch = [Some("a"), Some("\0\0\0\x01"), None].map(|key| (key, r#"{"v":1}"#));
    let outcomes = f.produce(&f.root, &batch).await.unwrap().await;
    assert_eq!(marks(&outcomes), "++-");
    assert_matches!(&outcomes[2], Outcome::Refused(error) if error.help().contains("text key"));
    assert_eq!(f.sql("SELECT tbname FROM m").await.len(), 2);
}

#[tokio::test]
async fn each_batch_needs_write_in_both_formats() {
    let f = Fixture::new().await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    for (statement, value) in [
        (format!("{BY_KEY} COLUMNS (*)"), r#"{"v":1}"#),
        ("CREATE KAFKA MAPPING k INTO DATABASE d FORMAT LINE".to_owned(), "cpu v=1\nbroken"),
    ] {
        f.sql(&statement).await;
        f.sql("GRANT WRITE ON d.* TO u").await;
        assert_eq!(marks(&f.produce(&user, &[(Some("a"), value)]).await.unwrap().await), "+");
        f.sql("REVOKE WRITE ON d.* FROM u").await;
        let error = f.produce(&user, &[(Some("a"), value)]).await.err().unwrap();
        assert_eq!(error.code().kind(), model::ErrorKind::Denied);
        f.sql("DROP KAFKA MAPPING k").await;
    }
    assert_eq!(f.sql("SELECT COUNT(*) FROM m").await, ["1"]);
    assert_eq!(f.sql("SELECT COUNT(*) FROM cpu").await, ["1"]);
    assert_eq!(f.rejected_rows().await, ["kafka|d||u||app|k||broken"]);
}

#[tokio::test]
async fn statements_check_the_definition_and_the_user() {
    let f = Fixture::new().await;
    for (target, code) in [
        ("d.m TABLE 't_${offset}' COLUMNS (*)", Code::KafkaMappingInvalid),
        ("d.m TABLE 't' COLUMNS (v = '${header.}')", Code::KafkaMappingInvalid),
        ("d.m TABLE 't' COLUMNS (*) FORMAT CSV", Code::KafkaMappingInvalid),
        ("d.s TABLE 't' TAGS (v = '${key}') COLUMNS (*)", Code::KafkaMappingInvalid),
        ("d.m TABLE 't' COLUMNS (*) WITH ('timeZone' = 'Nowhere/City')", Code::KafkaMappingInvalid),
        ("DATABASE missing FORMAT LINE", Code::DatabaseNotExist),
    ] {
        let error = f.try_sql(&f.root, &format!("CREATE KAFKA MAPPING k INTO {target}")).await.unwrap_err();
        assert_eq!(error.code(), code, "{target}: {error}");
    }

    f.sql("CREATE KAFKA MAPPING l INTO DATABASE d FORMAT LINE WITH ('timeUnit' = 's')").await;
    f.sql("CREATE KAFKA MAPPING k INTO m TABLE 't_${key}' COLUMNS (v = '$[v]', *)").await;
    let without_time = |row: &String| {
        let mut values = Vec::from_iter(row.split('|'));
        values.remove(7);
        values.join("|")
    };
    let shown = Vec::from_iter(f.joined_rows("SHOW KAFKA MAPPINGS").await.iter().map(without_time));
    assert_eq!(
        shown,
        [r#"k|d|m|t_${key}|{}|{"v":"$[v]"}|JSON|true|{}"#, r#"l|d|||||LINE||{"timeUnit":"s"}"#]
    );

    f.sql("GRANT ALL ON d.* TO u").await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    for sql in
        ["SHOW KAFKA MAPPINGS", "DROP KAFKA MAPPING k", "CREATE KAFKA MAPPING n INTO DATABASE d FORMAT LINE"]
    {
        assert_eq!(f.try_sql(&user, sql).await.unwrap_err().code(), Code::NoPrivilege, "{sql}");
    }
}
