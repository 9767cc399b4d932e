//! The statements on materialized views.

use model::{Code, SqlDialect, Zone};
use streams::StreamSupervisor;

use super::{Fixture, PASSWORD, log_in};

const HOURLY: &str = "CREATE MATERIALIZED VIEW hourly AS \
    SELECT time_bucket('1 hour', ts) AS ts, k, increase(v) AS wh FROM s GROUP BY 1, 2, tbname";
const DAILY: &str = "CREATE MATERIALIZED VIEW daily AS \
    SELECT time_bucket('1 day', ts, 'Europe/Berlin') AS ts, k, sum(wh) AS wh FROM hourly GROUP BY 1, 2";
const TOTALS: &str = "SELECT wh FROM daily WHERE wh > 0 ORDER BY ts";
/// 2025-10-25 00:00 in Berlin. The next day has 25 hours.
const START_MS: i64 = 1_761_343_200_000;

fn replacing(create: &str) -> String {
    create.replace("CREATE", "CREATE OR REPLACE")
}

impl Fixture {
    /// Writes the readings of a meter that uses 1,000 an hour.
    async fn write_meter(&self, hours: std::ops::RangeInclusive<i64>) {
        let rows = hours.map(|hour| format!("({}, {})", START_MS + hour * 3_600_000, hour * 1_000));
        self.sql(&format!("INSERT INTO a USING s TAGS (7) VALUES {}", String::from_iter(rows))).await;
    }

    async fn code_of(&self, sql: &str) -> Code {
        self.try_sql(&self.root, sql).await.unwrap_err().code()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn create_and_refresh_return_when_the_results_are_complete() {
    let f = Fixture::new().await;
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.write_meter(0..=49).await;
    let note = f.note(HOURLY).await.unwrap();
    assert!(note.contains("closed right") && !note.contains("final windows"), "{note}");
    let note = f.note(DAILY).await.unwrap();
    assert!(
        ["Europe/Berlin", "closed left", "final windows"].iter().all(|part| note.contains(part)),
        "{note}"
    );
    assert_eq!(f.sql(TOTALS).await, ["24000", "25000"]);
    assert!(f.sql("SELECT tbname FROM hourly LIMIT 1").await.concat().starts_with("7_hourly_"));

    // The daily view has no lag until the hourly one has written.
    f.write_meter(50..=73).await;
    f.sql("REFRESH MATERIALIZED VIEW daily").await;
    assert_eq!(f.sql(TOTALS).await, ["24000", "25000", "24000"]);

    f.sql("PAUSE STREAM hourly").await;
    f.write_meter(74..=74).await;
    assert_eq!(f.code_of("REFRESH MATERIALIZED VIEW daily").await, Code::StreamStopped);
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_views_of_both_kinds_have_the_days_of_the_session() {
    let f = Fixture::new().await;
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.write_meter(0..=49).await;
    let zone = Zone::parse("Europe/Berlin").unwrap();
    let cx = f.engine.context(Some("d".into()), zone).with_dialect(SqlDialect::Standard);
    for (kind, name) in [("MATERIALIZED VIEW", "stored"), ("VIEW", "plain")] {
        let select = "SELECT time_bucket('1 day', ts) AS ts, count(*) AS n FROM s GROUP BY 1";
        f.engine.execute(&f.root, &cx, &format!("CREATE {kind} {name} AS {select}")).await.unwrap();
        let read = format!("SELECT n FROM {name} ORDER BY ts");
        let engine::Outcome::Rows(mut rows) = f.engine.execute(&f.root, &cx, &read).await.unwrap() else {
            panic!()
        };
        let mut counts = Vec::new();
        while let Some(batch) = rows.query.next().await.transpose().unwrap() {
            let count = |row| query::stream::value_at(batch.column(0).as_ref(), row).unwrap().to_string();
            counts.extend((0..batch.num_rows()).map(count));
        }
        assert_eq!(counts, ["24", "25", "1"], "{kind}");
    }
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn results_that_have_outlived_their_rows_survive_a_drop_and_a_change() {
    let f = Fixture::new().await;
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.write_meter(0..=3).await;
    f.sql(HOURLY).await;
    f.sql("ALTER STABLE s KEEP 30d").await;
    assert_eq!(f.code_of("DROP MATERIALIZED VIEW hourly").await, Code::InvalidOperation);

    f.sql(&replacing(HOURLY).replace("increase(v)", "max(v) AS most, increase(v)")).await;
    assert_eq!(f.sql("SELECT wh FROM hourly WHERE wh > 0").await, ["1000"; 3]);
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_view_matches_columns_by_name_and_keeps_its_readers() {
    let f = Fixture::new().await;
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.write_meter(0..=3).await;
    f.sql(&replacing(HOURLY)).await;
    f.sql(DAILY).await;
    f.sql("CREATE TOPIC hours AS STABLE hourly").await;
    f.sql("GRANT READ ON d.hourly TO u").await;
    let children = f.sql("SELECT TAGS tbname FROM hourly").await;

    // The keys are in another order, and the new column comes first.
    let query = "SELECT time_bucket('1 hour', ts) AS ts, max(v) AS most, CAST(increase(v) * 2 AS BIGINT) AS wh, k \
        FROM s GROUP BY tbname, k, 1";
    f.sql(&format!("CREATE OR REPLACE MATERIALIZED VIEW hourly AS {query}")).await;
    assert_eq!(f.sql("SELECT wh FROM hourly WHERE wh > 0").await, ["2000"; 3]);
    assert_eq!(f.sql("SELECT TAGS tbname FROM hourly").await, children);
    supervisor.stop().await;

    // The stored text has the same columns after a restart.
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.write_meter(4..=4).await;
    f.sql("REFRESH MATERIALIZED VIEW daily").await;
    assert_eq!(f.sql(TOTALS).await, ["8000"]);
    let user = log_in(&f.engine, "u", PASSWORD).await;
    let most = f.try_sql(&user, "SELECT most FROM hourly WHERE wh > 0 ORDER BY ts").await.unwrap();
    assert_eq!(most, ["1000", "2000", "3000", "4000"]);
    supervisor.stop().await;
}

#[tokio::test]
async fn a_replaced_view_keeps_its_zone_and_refuses_other_rows() {
    let f = Fixture::new().await;
    f.sql("CREATE STABLE other (ts TIMESTAMP, v INT) TAGS (k INT)").await;
    let view = |options: &str, query: &str| {
        format!(
            "CREATE OR REPLACE MATERIALIZED VIEW days {options} AS SELECT _wstart AS ts, {query} WITH NO DATA"
        )
    };
    let query = "sum(v) AS total FROM s PARTITION BY k INTERVAL(1d)";
    f.sql(&view("WITH (time_zone = 'Europe/Berlin')", query)).await;
    let shown = f.rows(&f.root, "SHOW CREATE STREAM days", [1, 2]).await.unwrap();

    let query = format!("count(*) AS n, {query}");
    for (options, query, part) in [
        ("WITH (time_zone = 'UTC')", query.clone(), "the time zone"),
        ("WITH (closed = 'right')", query.clone(), "the closed side"),
        ("", query.replace("1d", "2d"), "the windows"),
        ("", query.replace("1d", "24h"), "the windows"),
        ("", query.replace("1d", "1d, 6h"), "the windows"),
        ("", query.replace("BY k", "BY k, tbname"), "the keys"),
        ("", query.replace("BY k", "BY k + 1 AS k"), "the keys"),
        ("", query.replace("BY k", "BY k AS j"), "the keys"),
        ("", query.replace("FROM s", "FROM other"), "the source"),
        ("", query.replace("total", "renamed"), "drop the column total"),
        ("", query.replace("sum", "avg"), "total is BIGINT"),
    ] {
        let error = f.try_sql(&f.root, &view(options, &query)).await.unwrap_err();
        assert!(error.to_string().contains(part), "{options} {query}: {error}");
    }
    assert_eq!(f.rows(&f.root, "SHOW CREATE STREAM days", [1, 2]).await.unwrap(), shown);
    assert_eq!(f.sql("DESCRIBE days").await, ["ts", "total", "k"]);

    // A crash after the first step leaves a column, which is no obstacle.
    f.sql("ALTER STABLE days ADD COLUMN spare INT").await;
    f.sql("ALTER STABLE days ADD COLUMN n BIGINT").await;
    f.sql(&view("", &query.replace("sum(v)", "NULL"))).await;
    assert_eq!(f.column(&f.root, "SHOW CREATE STREAM days", 2).await.unwrap(), ["Europe/Berlin"]);
    assert_eq!(f.sql("DESCRIBE days").await, ["ts", "total", "spare", "n", "k"]);

    // Only its owner replaces a view, and no table is taken over.
    f.sql("GRANT ALL ON d.* TO u").await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    assert_eq!(f.try_sql(&user, &view("", &query)).await.unwrap_err().code(), Code::TableExists);
    assert_eq!(f.code_of(&view("", &query).replace("days", "other")).await, Code::TableExists);
}

#[tokio::test]
async fn windows_that_cut_through_those_of_the_source_are_refused() {
    let f = Fixture::new().await;
    let view = |name: &str, source: &str, (window, zone): (&str, &str)| {
        format!(
            "CREATE MATERIALIZED VIEW {name} WITH (time_zone = '{zone}') AS SELECT _wstart AS ts, SUM(v) AS v \
             FROM {source} INTERVAL({window}) WITH NO DATA"
        )
    };
    let (berlin, kolkata) = ("Europe/Berlin", "Asia/Kolkata");
    let cases = [
        (("1d", berlin), ("1w", berlin), true),
        (("1d", berlin), ("1n", berlin), true),
        (("1h", kolkata), ("1d", berlin), true),
        (("15m", "UTC"), ("1d", kolkata), true),
        (("1n", berlin), ("1y", berlin), true),
        (("1h) SLIDING(10m", "UTC"), ("1d", "UTC"), true),
        (("1d", berlin), ("1w", "UTC"), false),
        (("1d", "Europe/London"), ("1n", "UTC"), false),
        (("1h", "UTC"), ("1d", kolkata), false),
        (("1w", "UTC"), ("1n", "UTC"), false),
        (("1d", "UTC"), ("1h", "UTC"), false),
        (("1h", "UTC"), ("2h) SLIDING(30m", "UTC"), false),
    ];
    for (index, (inner, outer, fits)) in cases.into_iter().enumerate() {
        let source = format!("inner_{index}");
        f.sql(&view(&source, "s", inner)).await;
        let created = f.try_sql(&f.root, &view(&format!("outer_{index}"), &source, outer)).await;
        let expected = (!fits).then_some(Code::InvalidStreamQuery);
        assert_eq!(created.err().map(|error| error.code()), expected, "{outer:?} over {inner:?}");
    }
}

#[tokio::test]
async fn show_create_gives_the_same_view_in_another_zone() {
    let f = Fixture::new().await;
    let cx = f.engine.context(Some("d".into()), Zone::parse("Asia/Tokyo").unwrap());
    let sql = "CREATE MATERIALIZED VIEW \"Monthly\" WITH (closed = 'left') AS \
        SELECT k, time_bucket('1 month', ts), increase(v) / 1000.0 FROM s GROUP BY 1, 2 WITH NO DATA";
    f.engine.execute(&f.root, &cx.with_dialect(SqlDialect::Standard), sql).await.unwrap();
    let stream = f.rows(&f.root, "SHOW CREATE STREAM `Monthly`", [0, 1, 2]).await.unwrap();
    let shown = f.column(&f.root, "SHOW CREATE MATERIALIZED VIEW `Monthly`", 1).await.unwrap().concat();

    f.sql("DROP MATERIALIZED VIEW `Monthly`").await;
    f.sql(&format!("{shown} WITH NO DATA")).await;
    assert_eq!(f.rows(&f.root, "SHOW CREATE STREAM `d.Monthly`", [0, 1, 2]).await.unwrap(), stream);
}

#[tokio::test]
async fn a_view_neither_takes_nor_drops_what_is_not_its_own() {
    let f = Fixture::new().await;
    f.sql(&format!("{HOURLY} WITH NO DATA")).await;
    f.sql(&format!("{DAILY} WITH NO DATA")).await;
    f.sql("CREATE STREAM plain INTO plain AS SELECT ts, v FROM s").await;
    for (sql, code) in [
        (HOURLY.replace("hourly", "plain").as_str(), Code::TableExists),
        ("DROP MATERIALIZED VIEW plain", Code::StreamNotExist),
        ("DROP MATERIALIZED VIEW hourly", Code::StreamMustDrop),
    ] {
        assert_eq!(f.code_of(sql).await, code, "{sql}");
    }
    let user = log_in(&f.engine, "u", PASSWORD).await;
    for verb in ["DROP", "REFRESH", "SHOW CREATE"] {
        let error = f.try_sql(&user, &format!("{verb} MATERIALIZED VIEW daily")).await.unwrap_err();
        assert_eq!(error.code(), Code::StreamNotExist, "{verb}");
    }
    let cx = f.engine.context(Some("d".into()), Zone::UTC);
    let mut block = engine::TransactionBlock::default();
    let in_block = f.engine.admit_to_block(&f.root, &cx, &mut block, "DROP MATERIALIZED VIEW daily").await;
    assert_eq!(in_block.err().map(|error| error.code()), Some(Code::NotSupported));

    // Another database can have a view of the same name.
    f.sql("CREATE DATABASE e").await;
    f.sql(&format!("{} WITH NO DATA", HOURLY.replace("hourly", "e.hourly"))).await;
    assert!(f.note(&HOURLY.replace("VIEW", "VIEW IF NOT EXISTS")).await.unwrap().contains("exists"));
    for name in ["daily", "d.hourly", "IF EXISTS hourly"] {
        f.sql(&format!("DROP MATERIALIZED VIEW {name}")).await;
    }
    assert_eq!(f.sql("SHOW STREAMS").await, ["e.hourly", "plain"]);
    let stables = "SELECT stable_name FROM information_schema.ins_stables WHERE db_name = 'd' ORDER BY 1";
    assert_eq!(f.sql(stables).await, ["plain", "s"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_says_if_its_hours_are_those_of_utc() {
    let f = Fixture::new().await;
    for (name, window, is_noted) in
        [("shifts", "8h, 6h", true), ("hours", "1h", false), ("days", "1d, 6h", false)]
    {
        let sql = format!(
            "CREATE MATERIALIZED VIEW {name} WITH (time_zone = 'Europe/Rome') AS SELECT _wstart, SUM(v) AS v FROM s \
             INTERVAL({window}) WITH NO DATA"
        );
        assert_eq!(f.note(&sql).await.unwrap().contains("aligned to UTC"), is_noted, "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn taking_a_column_from_a_normal_table_names_the_views_that_fail() {
    let f = Fixture::new().await;
    f.sql("CREATE TABLE docks (ts TIMESTAMP, bikes INT, free INT)").await;
    f.sql("CREATE MATERIALIZED VIEW peak AS SELECT _wstart, MAX(bikes) AS most FROM docks INTERVAL(1h) WITH NO DATA").await;
    assert_eq!(f.note("ALTER TABLE docks RENAME COLUMN free TO empty").await, None);
    let note = f.note("ALTER TABLE docks RENAME COLUMN bikes TO parked").await.unwrap();
    assert!(note.contains("read bikes") && note.ends_with("d.peak"), "{note}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_to_another_table_neither_wakes_a_view_nor_makes_it_lag() {
    use futures::FutureExt as _;

    let f = Fixture::new().await;
    f.sql("CREATE TABLE other (ts TIMESTAMP, v INT)").await;
    f.sql("CREATE MATERIALIZED VIEW sums AS SELECT _wstart, SUM(v) AS v FROM s INTERVAL(1h) WITH NO DATA")
        .await;
    f.run_streams().await;
    let stream = f.engine.mnode().streams().await.unwrap().remove(0);
    let vnodes = Vec::from_iter(
        stream.progress.offsets.iter().map(|(id, from)| (f.engine.vnode(*id).unwrap(), *from)),
    );
    let waits = vnodes.iter().map(|(vnode, from)| vnode.await_relation(stream.source_uid, *from));
    let mut woken = futures::future::select_all(waits);
    let lag = "SELECT `lag` FROM information_schema.ins_streams";

    assert!((&mut woken).now_or_never().is_none());
    f.sql("INSERT INTO other VALUES (NOW, 1)").await;
    assert!(!matches!(woken.now_or_never(), Some((Ok(true), ..))));
    assert_eq!(f.sql(lag).await, ["0"]);
    f.sql("INSERT INTO a USING s TAGS (1) VALUES (NOW, 1)").await;
    assert_ne!(f.sql(lag).await, ["0"]);
}
