//! The notes on queries that probably select other rows than their author expects.

use engine::Outcome;
use model::{SqlDialect, Zone};

use super::Fixture;

async fn note(f: &Fixture, dialect: SqlDialect, sql: &str) -> String {
    let cx = f.engine.context(Some("d".into()), Zone::UTC).with_dialect(dialect);
    let Outcome::Rows(result) = f.engine.execute(&f.root, &cx, sql).await.unwrap() else { panic!("{sql}") };
    result.note
}

#[tokio::test]
async fn a_condition_that_does_not_select_a_counters_steps_gets_a_note() {
    use SqlDialect::{Standard, Tdengine};
    let f = Fixture::new().await;
    f.sql("CREATE STABLE c (ts TIMESTAMP, status INT, parts INT) TAGS (line INT)").await;
    for (dialect, rest, expected) in [
        (Tdengine, "FROM c WHERE status = 2", "GROUP BY status"),
        (Standard, "FILTER (WHERE status = 2) FROM c", "GROUP BY status"),
        (Tdengine, "FROM c WHERE TO_CHAR(ts, 'hh24') >= '06'", ""),
        (Tdengine, "FROM c WHERE parts > 0 AND line = 1 AND ts > NOW - 1d GROUP BY status", ""),
    ] {
        let note = note(&f, dialect, &format!("SELECT INCREASE(parts) {rest}")).await;
        assert!(note.contains(expected) && note.is_empty() == expected.is_empty(), "{rest}: {note}");
    }
    assert_eq!(note(&f, Tdengine, "SELECT SUM(parts) FROM c WHERE status = 2").await, "");
}

#[tokio::test]
async fn the_default_policy_is_not_selected_by_its_name() {
    let f = Fixture::new().await;
    f.sql("CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (`_rp` VARCHAR(16))").await;
    let by_name = async |name: &str| {
        note(&f, SqlDialect::Tdengine, &format!("SELECT v FROM m WHERE `_rp` = '{name}'")).await
    };
    assert!(by_name("autogen").await.contains("_rp IS NULL"));
    assert_eq!(by_name("daily").await, "");
}

#[tokio::test]
async fn a_mapping_with_arithmetic_or_brackets_gets_a_note() {
    let f = Fixture::new().await;
    for (name, template, is_noted) in [
        ("a", "$[wind] * 3.6", true),
        ("b", "$[x]-$[y]", false),
        ("c", "$[wind]", false),
        ("e", "$[v[0].wind]", true),
    ] {
        let sql =
            format!("CREATE MQTT MAPPING {name} FOR 'w' INTO d.w TABLE 'w1' COLUMNS (wind = '{template}')");
        assert_eq!(f.note(&sql).await.is_some(), is_noted, "{template}");
    }
}
