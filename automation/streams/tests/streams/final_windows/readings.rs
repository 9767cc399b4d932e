//! The stored readings of counters, and the points that TWA interpolates from.

use super::{DAILY, Meters, SHARED};

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_reading_at_the_horizon_counts_as_it_did() {
    for bad in [0, 65_535] {
        for window in [DAILY, SHARED] {
            let m = Meters::new().await;
            m.create("", "CONSUMPTION(v, 50)", window).await;
            m.write("a", &[(-9, 5, 1_000), (-9, 6, 1_010), (-9, 7, bad), (-3, 6, bad), (-2, 6, 1_030)]).await;
            m.expire("STABLE raw.m", -5).await;
            m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
            assert_eq!(m.run().await, "1:10 2:0 2:20", "{window} {bad}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_counter_has_its_own_readings_whatever_its_type() {
    let m = Meters::new().await;
    let value = "INCREASE(s * 2) + 1000 * INCREASE(v) + 1000000 * COUNT(COUNTER_EVENT(v / 4.0, 50)) \
                 + INCREASE(CAST(v AS DECIMAL(10, 2)) * CAST(0.25 AS DECIMAL(3, 2)))";
    m.create("", value, &format!("WHERE v <> 13 AND ts > 0 {DAILY}")).await;
    m.write("a", &[(-9, 5, 100), (-9, 6, 13)]).await;
    m.expire("STABLE raw.m", -5).await;
    m.write("a", &[(-2, 6, 108)]).await;
    assert_eq!(m.run().await, "1: 1:8016");

    // A query with other counters finds the readings of those that it shares.
    m.f.sql("DROP STREAM st").await;
    m.f.sql("ALTER STABLE raw.m MODIFY COLUMN v DOUBLE").await;
    m.create("", "COUNT(COUNTER_EVENT(s)) + INCREASE(v)", DAILY).await;
    assert_eq!(m.run().await, "1: 1:8");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_view_keeps_its_final_results_and_readings() {
    let m = Meters::new().await;
    let view = |values: &str| {
        format!(
            "CREATE OR REPLACE MATERIALIZED VIEW r AS SELECT _wstart AS w, {values} FROM raw.m {DAILY} WITH NO DATA"
        )
    };
    m.f.sql(&view("INCREASE(v) AS total")).await;
    m.write("a", &[(-9, 5, 100), (-9, 6, 110), (-2, 6, 150)]).await;
    m.expire("STABLE raw.m", -5).await;
    assert_eq!(m.run().await, "1:10 1:40");

    m.f.sql(&view("MAX(v) AS most, CAST(2 * INCREASE(v) AS BIGINT) AS total")).await;
    assert_eq!(m.run().await, "1:10 1:80");
    assert_eq!(m.f.sql("SELECT most FROM r ORDER BY w").await, ["", "150"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_table_and_a_window_that_is_closed_right_have_readings() {
    let m = Meters::new().await;
    m.write("a", &[(-9, 6, 100), (-5, 0, 110), (-2, 6, 150)]).await;
    let query = "SELECT _wstart AS w, INCREASE(v) AS total, 1 AS k FROM raw.a INTERVAL(1d) CLOSED RIGHT";
    m.f.sql(&format!("CREATE STREAM st TRIGGER AT_ONCE FILL_HISTORY 1 INTO r AS {query}")).await;
    m.expire("TABLE raw.a", -5).await;
    m.expire("TABLE raw.a", -4).await;
    m.write("a", &[(-2, 7, 151)]).await;
    assert_eq!(m.run().await, "1: 1:10 1:41");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_without_tbname_keeps_its_final_results_through_tag_changes() {
    let m = Meters::new().await;
    m.create("TAGS (k INT)", "INCREASE(v)", "PARTITION BY tbname INTERVAL(1d)").await;
    m.write("a", &[(-20, 6, 100), (-20, 9, 101), (-9, 6, 150), (-9, 9, 151), (-2, 6, 155)]).await;
    m.write("b", &[(-3, 6, 0), (-3, 7, 0)]).await;
    m.expire("STABLE raw.m", -15).await;
    m.expire("TABLE raw.b", -2).await;
    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    assert_eq!(m.run().await, "1:1 2:50 1:0 2:4");
}

#[tokio::test(flavor = "multi_thread")]
async fn twa_keeps_the_point_before_the_first_live_window() {
    let m = Meters::new().await;
    m.create("", "TWA(v) + 0 * COUNT(COUNTER_EVENT(v))", DAILY).await;
    m.write("a", &[(-9, 12, 0), (-6, 12, 0), (-5, 18, 300), (-5, 23, 300)]).await;
    assert_eq!(m.run().await, "1:0 1:29 1:229");
    m.expire("STABLE raw.m", -5).await;
    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    assert_eq!(m.run().await, "1:0 1:29 2:229");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_horizons_go_with_their_target() {
    let m = Meters::new().await;
    m.create("", "INCREASE(v)", DAILY).await;
    m.write("a", &[(-9, 6, 100)]).await;
    m.expire("STABLE raw.m", -5).await;
    m.f.sql("DROP STREAM st").await;
    let count = "SELECT COUNT(*) FROM _executor.stream_horizons";
    assert_eq!(m.f.sql(count).await, ["1"]);
    let mut supervisor = streams::StreamSupervisor::start(&m.f.engine);
    m.f.sql("DROP STABLE r").await;
    m.f.await_rows(count, &["0"]).await;
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reading_that_has_the_old_value_of_a_tag_gives_no_step() {
    let m = Meters::new().await;
    m.create("", "INCREASE(v * k)", DAILY).await;
    m.write("a", &[(-9, 6, 1_000), (-2, 6, 1_010), (-2, 7, 1_020)]).await;
    m.expire("STABLE raw.m", -5).await;
    m.f.sql("ALTER TABLE raw.a SET TAG k = 40").await;
    assert_eq!([m.run().await, m.status("final_changes").await], ["1: 40:400", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_of_hidden_rows_spares_the_readings_of_other_tables() {
    let m = Meters::new().await;
    m.create("", "INCREASE(v)", SHARED).await;
    m.write("silent", &[(-9, 6, 100)]).await;
    m.write("a", &[(-5, 6, 1), (-5, 18, 2)]).await;
    m.expire("STABLE raw.m", -5).await;
    m.f.sql(&format!("DELETE FROM raw.m WHERE ts < {}", m.time(-5, 9))).await;
    m.run().await;
    m.write("silent", &[(-1, 6, 150)]).await;
    assert_eq!(m.run().await, "1: 1:1 1:50");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_stream_stores_its_horizons_again_if_their_database_is_dropped() {
    let m = Meters::new().await;
    m.create("", "INCREASE(v)", DAILY).await;
    m.write("a", &[(-9, 6, 100)]).await;
    m.expire("STABLE raw.m", -5).await;
    let mut supervisor = streams::StreamSupervisor::start(&m.f.engine);
    m.write("b", &[(-2, 6, 1)]).await;
    m.f.await_rows("SELECT COUNT(*) FROM r", &["2"]).await;
    m.f.sql("DROP DATABASE _executor").await;
    m.f.await_rows("SELECT COUNT(*) FROM information_schema.ins_tables WHERE db_name = '_executor'", &["1"])
        .await;
    m.f.await_rows("SELECT COUNT(*) FROM _executor.stream_horizons", &["1"]).await;
    supervisor.stop().await;
    m.write("a", &[(-1, 6, 150)]).await;
    assert_eq!(m.run().await, "1: 1: 1:50");
}

#[tokio::test(flavor = "multi_thread")]
async fn trim_waits_for_a_stream_that_skips_a_result() {
    let m = Meters::new().await;
    m.f.sql("CREATE STABLE r (w TIMESTAMP, total BIGINT, label VARCHAR(1)) TAGS (k INT)").await;
    let query = format!("SELECT _wstart, INCREASE(v), CAST(MAX(s) + 9 AS VARCHAR(8)) FROM raw.m {DAILY}");
    m.f.sql(&format!("CREATE STREAM st TRIGGER AT_ONCE INTO r TAGS (k) AS {query}")).await;
    let mut supervisor = streams::StreamSupervisor::start(&m.f.engine);
    m.write("a", &[(-20, 6, 90), (-9, 6, 100)]).await;
    m.f.await_rows("SELECT status FROM information_schema.ins_streams", &["failed"]).await;
    m.f.sql("FLUSH DATABASE raw").await;
    m.keep_from("STABLE raw.m", -5).await;
    m.f.sql("TRIM DATABASE raw").await;
    supervisor.stop().await;
    m.write("a", &[(-2, 6, 150)]).await;
    assert_eq!(m.run().await, "1:10 1:50");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_stream_with_the_other_counter_function_keeps_the_steps_and_reports_nothing() {
    for [old, new] in [["INCREASE(v)", "CONSUMPTION(v, 50)"], ["CONSUMPTION(v, 50)", "INCREASE(v)"]] {
        let m = Meters::new().await;
        m.create("", old, DAILY).await;
        m.write("a", &[(-20, 6, 90), (-20, 9, 100), (-2, 6, 150)]).await;
        m.write("silent", &[(-19, 6, 1), (-19, 9, 3)]).await;
        m.expire("STABLE raw.m", -5).await;
        m.f.sql("DROP STREAM st").await;
        m.create("", new, DAILY).await;
        m.run().await;
        m.write("silent", &[(-1, 6, 10)]).await;
        assert_eq!([m.run().await, m.status("final_changes").await], ["1:10 1:2 1:50 1:7", "0"], "{new}");
    }
}
