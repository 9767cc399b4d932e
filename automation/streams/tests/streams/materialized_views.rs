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
async fn results_that_have_outlived_their_rows_survive_a_drop_and_a_change() {
    let f = Fixture::new().await;
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.write_meter(0..=3).await;
    f.sql(HOURLY).await;
    f.sql("ALTER STABLE s KEEP 30d").await;
    assert_eq!(f.code_of("DROP MATERIALIZED VIEW hourly").await, Code::InvalidOperation);

    let [[_, text]] = &f.rows(&f.root, "SHOW CREATE STREAM hourly", [0, 1]).await.unwrap()[..] else {
        panic!()
    };
    f.sql("DROP STREAM hourly").await;
    f.sql(text).await;
    f.sql("REFRESH MATERIALIZED VIEW hourly").await;
    assert_eq!(f.sql("SELECT wh FROM hourly WHERE wh > 0").await, ["1000"; 3]);
    supervisor.stop().await;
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
