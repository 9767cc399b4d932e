//! Rows that are lost before a horizon has passed them.

use super::{DAILY, DAY_MS, Meters, SHARED};

const VARIABLE: [&str; 5] = [
    "PARTITION BY tbname, k SESSION(ts, 13h)",
    "PARTITION BY k SESSION(ts, 13h)",
    "PARTITION BY tbname, k STATE_WINDOW(s)",
    "PARTITION BY tbname, k EVENT_WINDOW START WITH v > 0 END WITH v > 1 AND v <> 4",
    "PARTITION BY tbname, k COUNT_WINDOW(2)",
];

impl Meters {
    /// Deletes the days before `day` without waiting for the stream.
    pub(super) async fn expire_paused(&self, day: i64) {
        self.f.sql("PAUSE STREAM st").await;
        self.expire("STABLE raw.m", day).await;
        self.f.sql("RESUME STREAM st").await;
        self.trim().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_result_with_the_step_from_a_lost_reading_is_final() {
    for window in [DAILY, SHARED, "PARTITION BY tbname, k SESSION(ts, 13h)"] {
        let m = Meters::new().await;
        m.create("", "INCREASE(v)", window).await;
        m.write("a", &[(-20, 6, 100), (-20, 9, 101), (-3, 6, 150), (-3, 9, 151), (-2, 6, 155)]).await;
        m.run().await;
        m.expire_paused(-5).await;
        m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
        assert_eq!(m.run().await, "1:1 1:50 2:4", "{window}");
        assert!(m.status("message").await.contains("final windows"), "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_of_one_table_leaves_the_windows_of_another_live() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.write("a", &[(-20, 6, 1), (-2, 6, 2)]).await;
    m.write("b", &[(-20, 6, 10), (-2, 6, 20)]).await;
    m.run().await;
    m.f.sql("PAUSE STREAM st").await;
    m.expire("TABLE raw.a", -5).await;
    m.f.sql("RESUME STREAM st").await;
    m.write("b", &[(-20, 7, 30)]).await;
    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    assert_eq!(m.run().await, "1:1 1:40 1:20 2:2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_current_window_takes_its_step_from_the_reading_before_a_deleted_one() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "INCREASE(v)", &format!("{window} CLOSED LEFT")).await;
        m.write("a", &[(-5, 6, 100), (-5, 9, 110), (0, 0, 150)]).await;
        assert_eq!(m.run().await, "1:10 1:40", "{window}");
        m.keep_from("STABLE raw.m", -5).await;
        m.f.sql(&format!("DELETE FROM raw.a WHERE ts = {}", m.time(-5, 9))).await;
        assert_eq!(m.run().await, "1:10 1:50", "{window}");
        assert!(m.status("message").await.contains("final windows"), "{window}");
        m.write("a", &[(0, 1, 151)]).await;
        assert_eq!(m.run().await, "1:10 1:51", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn readings_that_never_got_a_result_are_in_the_next_step() {
    let m = Meters::new().await;
    m.create("", "INCREASE(v)", DAILY).await;
    m.write("a", &[(-20, 6, 100), (-20, 9, 101)]).await;
    m.expire("STABLE raw.m", -15).await;
    m.write("a", &[(-9, 6, 120), (-2, 6, 155)]).await;
    m.expire_paused(-5).await;
    assert_eq!([m.run().await, m.status("final_changes").await], ["1:1 1:54", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rest_of_a_window_that_has_lost_rows_gets_no_second_result() {
    for window in VARIABLE {
        for has_later in [false, true] {
            let m = Meters::new().await;
            m.create("", "SUM(v)", window).await;
            m.write("a", &[(-5, -3, 1), (-5, 3, 2)]).await;
            if has_later {
                m.write("a", &[(-2, 6, 4), (-2, 18, 8)]).await;
            }
            m.f.sql(&format!("INSERT INTO raw.a VALUES ({}, 1, -5)", m.time(-5, -3))).await;
            m.run().await;
            m.expire_paused(-5).await;
            m.run().await;
            m.write("a", &[(-2, 6, 4), (-2, 18, 8)]).await;
            m.f.sql("DROP STREAM st").await;
            m.create("", "SUM(v)", window).await;
            assert_eq!(m.run().await, "1:3 1:12", "{window} {has_later}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_of_hidden_rows_changes_no_result() {
    for window in [DAILY, SHARED].into_iter().chain(VARIABLE) {
        for table in ["a", "m"] {
            let m = Meters::new().await;
            m.create("", "SUM(v)", window).await;
            m.write("a", &[(-5, 6, 1), (-5, 18, 2), (-2, 6, 4), (-2, 18, 8)]).await;
            m.run().await;
            m.keep_from("STABLE raw.m", -5).await;
            m.f.sql(&format!("DELETE FROM raw.{table} WHERE ts < {}", m.time(-5, 9))).await;
            m.f.sql("ALTER STABLE raw.m KEEP 0").await;
            assert_eq!(m.run().await, "1:3 1:12", "{window} {table}");
            assert_ne!(m.status("final_changes").await, "0", "{window} {table}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_rows_do_not_make_the_time_until_a_future_row_final() {
    for window in VARIABLE {
        for is_replaced in [false, true] {
            let m = Meters::new().await;
            m.create("", "SUM(v)", window).await;
            m.write("a", &[(-5, 6, 1), (-5, 18, 2), (3_650, 6, 64)]).await;
            m.run().await;
            m.keep_from("STABLE raw.m", -5).await;
            m.f.sql(&format!("DELETE FROM raw.a WHERE ts < {}", m.time(-5, 9))).await;
            m.f.sql("ALTER STABLE raw.m KEEP 0").await;
            if is_replaced {
                m.f.sql("DROP STREAM st").await;
                m.create("", "SUM(v)", window).await;
            }
            m.run().await;
            m.f.engine.clock().jump_ns(3 * DAY_MS * 1_000_000);
            m.write("a", &[(2, 6, 4), (2, 18, 8)]).await;
            assert_eq!(m.run().await, "1:3 1:12 1:64", "{window} {is_replaced}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_were_hidden_before_the_stream_get_no_result_but_give_a_step() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.write("a", &[(-5, 6, 1), (-5, 18, 3), (-2, 6, 7)]).await;
        m.keep_from("STABLE raw.m", -5).await;
        m.create("", "INCREASE(v)", window).await;
        assert_eq!(m.run().await, "1:4", "{window}");
        assert!(m.status("message").await.contains("final windows"), "{window}");
        m.f.sql("ALTER STABLE raw.m KEEP 0").await;
        m.write("a", &[(-20, 6, 10), (-20, 9, 30)]).await;
        assert_eq!(m.run().await, "1:20 1:4", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn results_of_an_earlier_source_stay() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-9, 6, 1), (-2, 6, 2)]).await;
        m.write("b", &[(-8, 6, 4)]).await;
        m.run().await;
        m.f.sql("DROP STREAM st").await;
        m.f.sql("DROP STABLE raw.m").await;
        m.f.sql("CREATE STABLE raw.m (ts TIMESTAMP, v INT, s INT) TAGS (k INT)").await;
        m.keep_from("STABLE raw.m", -5).await;
        m.write("a", &[(-1, 6, 8)]).await;
        m.create("", "SUM(v)", window).await;
        assert_eq!(m.run().await, "1:1 1:4 1:8", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_meter_whose_readings_expired_without_a_stream_reports_its_lost_step_when_it_returns() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "INCREASE(v)", window).await;
        m.write("a", &[(-20, 6, 100), (-20, 9, 101)]).await;
        m.run().await;
        m.f.sql("DROP STREAM st").await;
        m.f.sql("FLUSH DATABASE raw").await;
        m.keep_from("STABLE raw.m", -5).await;
        m.f.sql("TRIM DATABASE raw").await;
        m.create("", "INCREASE(v)", window).await;
        assert_eq!([m.run().await, m.status("final_changes").await], ["1:1", "0"], "{window}");
        // In one run: a stream that stops between its checkpoint and its horizons reports the step again.
        let mut supervisor = streams::StreamSupervisor::start(&m.f.engine);
        for (hour, results) in [(6, "1:1 1:"), (7, "1:1 1:1")] {
            m.write("a", &[(-2, hour.into(), 150 + hour)]).await;
            m.f.await_rows("SELECT `lag` FROM information_schema.ins_streams", &["0"]).await;
            assert_eq!([m.results().await, m.status("final_changes").await], [results, "1"], "{window}");
        }
        supervisor.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_meter_that_returned_while_there_was_no_stream_gets_its_first_window() {
    let m = Meters::new().await;
    m.create("", "INCREASE(v)", DAILY).await;
    m.write("a", &[(-20, 6, 100), (-20, 9, 101)]).await;
    m.run().await;
    m.f.sql("DROP STREAM st").await;
    m.f.sql("FLUSH DATABASE raw").await;
    m.keep_from("STABLE raw.m", -5).await;
    m.f.sql("TRIM DATABASE raw").await;
    m.write("a", &[(-3, 6, 150), (-3, 9, 152), (-2, 6, 155)]).await;
    m.create("", "INCREASE(v)", DAILY).await;
    assert_eq!(m.run().await, "1:1 1:2 1:3");
    m.write("a", &[(-2, 7, 156)]).await;
    assert_eq!(m.run().await, "1:1 1:2 1:4");
    assert_ne!(m.status("final_changes").await, "0");
}
