//! Queries, views and alerts leave out the series of other retention policies than the default one.

use arrow::util::display::array_value_to_string;
use engine::Outcome;
use model::{DatabaseChange, RetentionPolicy, SqlDialect, Zone};
use query::ast::Statement;

use super::Fixture;
use super::alert_runs::await_rows;
use crate::AlertSupervisor;

const ACTIVE: &str = "SELECT CONCAT(`type`, ':', originator) AS alarm FROM _executor.alarms WHERE clear_ts IS NULL ORDER BY alarm";
const ADD_POLICIES: &str = "ALTER STABLE s ADD TAG `_rp` NCHAR(8)";
const ROWS: &str = "INSERT INTO raw USING s TAGS (1, NULL) VALUES (NOW, 1) \
                    monthly USING s TAGS (1, 'month') VALUES (NOW, 10) yearly USING s TAGS (1, 'year') VALUES (NOW, 100)";

/// The first value of a query, which must be the same in both SQL modes.
async fn value(f: &Fixture, sql: &str) -> String {
    let mut values = Vec::new();
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        let cx = f.engine.context(Some("d".into()), Zone::UTC).with_dialect(dialect);
        let Outcome::Rows(rows) = f.engine.execute(&f.root, &cx, sql).await.unwrap() else { panic!("{sql}") };
        let batches = rows.query.collect().await.unwrap();
        let batch = batches.iter().find(|batch| batch.num_rows() > 0).unwrap();
        values.push(array_value_to_string(batch.column(0), 0).unwrap());
    }
    assert_eq!(values[0], values[1], "{sql}");
    values.remove(0)
}

async fn make_default(f: &Fixture, policy: &str) {
    let changes = vec![
        DatabaseChange::SetPolicy(RetentionPolicy::new(policy)),
        DatabaseChange::UsePolicy(policy.into()),
    ];
    let (cx, alter) =
        (f.engine.context(None, Zone::UTC), Statement::AlterDatabase { name: "d".into(), changes });
    f.engine.execute_parsed(&f.root, &cx, alter).await.unwrap();
}

#[tokio::test]
async fn a_query_reads_the_default_policy_unless_it_chooses_or_there_is_none() {
    const SUM: &str = "SELECT SUM(v) FROM s";
    let f = Fixture::new().await;
    for sql in ["CREATE VIEW readings AS SELECT ts, v FROM s", ADD_POLICIES, ROWS] {
        f.sql(sql).await;
    }
    for (sql, expected) in [
        (SUM, "1"),
        ("SELECT SUM(v) FROM s WHERE k = 1", "1"),
        ("SELECT COUNT(*) FROM (SELECT tbname, COUNT(*) AS n FROM s GROUP BY tbname) AS t", "1"),
        ("SELECT SUM(v) FROM readings", "1"),
        ("SELECT SUM(v) FROM s WHERE _rp = 'year'", "100"),
        ("SELECT SUM(v) FROM s WHERE _rp IS NULL OR _rp IS NOT NULL", "111"),
        ("SELECT SUM(v) FROM yearly", "100"),
        // Without its parameters, it is the first query, so it must not get that plan.
        ("SELECT SUM(v) FROM s WHERE tbname IN ('raw', 'yearly')", "101"),
    ] {
        assert_eq!(value(&f, sql).await, expected, "{sql}");
    }
    assert_eq!(f.sql("SHOW TABLE TAGS FROM s").await.len(), 3);

    make_default(&f, "month").await;
    assert_eq!([value(&f, SUM).await, value(&f, "SELECT SUM(v) FROM readings").await], ["11", "11"]);
    f.sql("DROP TABLE raw, monthly").await;
    assert_eq!([value(&f, SUM).await, value(&f, "SELECT SUM(v) FROM readings").await], ["100", "100"]);

    f.sql("INSERT INTO raw USING s TAGS (1, NULL) VALUES (NOW, 1)").await;
    f.sql("DELETE FROM s").await;
    assert_eq!(value(&f, "SELECT COUNT(*) FROM yearly").await, "0");
}

#[tokio::test]
async fn an_alert_follows_the_default_policy_beside_one_that_reads_all() {
    let f = Fixture::new().await;
    // The table gets the tag after the alert was created.
    for sql in [
        "CREATE ALERT plain ON s WHEN v > 0",
        ADD_POLICIES,
        "CREATE ALERT chosen ON s WHEN v > 0 AND _rp = 'year'",
        ROWS,
    ] {
        f.sql(sql).await;
    }
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_rows(&f, ACTIVE, "chosen:yearly plain:raw").await;

    make_default(&f, "month").await;
    f.sql("INSERT INTO monthly VALUES (NOW + 1s, 10)").await;
    await_rows(&f, ACTIVE, "chosen:yearly plain:monthly plain:raw").await;
}

#[tokio::test]
async fn an_alert_on_only_other_policies_reads_them() {
    let f = Fixture::new().await;
    for sql in [
        ADD_POLICIES,
        "CREATE TABLE yearly USING s TAGS (1, 'year')",
        "CREATE ALERT plain ON s WHEN v > 0",
        "INSERT INTO yearly VALUES (NOW, 100)",
    ] {
        f.sql(sql).await;
    }
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_rows(&f, ACTIVE, "plain:yearly").await;
}
