//! SESSION, STATE, EVENT and COUNT windows at the horizon.

use super::Meters;

#[tokio::test(flavor = "multi_thread")]
async fn a_window_that_outlasts_keep_by_seven_days_is_cut_in_two() {
    let windows = [
        "tbname, k SESSION(ts, 2d)",
        "k SESSION(ts, 2d)",
        "tbname, k STATE_WINDOW(v)",
        "tbname, k COUNT_WINDOW(50)",
    ];
    for window in windows {
        for (trigger, results) in [("AT_ONCE", "1:15 1:5"), ("WINDOW_CLOSE", "1:15")] {
            let m = Meters::new().await;
            m.create_with(trigger, "", "SUM(v)", &format!("PARTITION BY {window}")).await;
            m.write("a", &Vec::from_iter((-20..-1).map(|day| (day, 18, 1)))).await;
            m.expire("STABLE raw.m", -15).await;
            assert_eq!(m.status("final_until").await, "", "{trigger} {window}");
            m.expire("STABLE raw.m", -5).await;
            m.write("a", &[(-1, 18, 1)]).await;
            assert_eq!(m.run().await, results, "{trigger} {window}");
            m.f.sql("ALTER STABLE raw.m KEEP 0").await;
            assert_eq!(m.f.sql("SELECT COUNT(*) FROM raw.m").await, ["5"], "{trigger} {window}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_event_is_reported() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", "PARTITION BY tbname, k EVENT_WINDOW START WITH v = 1 END WITH v = 4").await;
    m.write("a", &[(-20, 6, 1), (-3, 6, 2)]).await;
    m.expire("STABLE raw.m", -5).await;
    m.write("a", &[(-2, 6, 4)]).await;
    assert_eq!([m.run().await, m.status("final_changes").await], ["", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_sessions_of_shared_partitions_have_their_own_horizons() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", "PARTITION BY k SESSION(ts, 30h)").await;
    m.f.sql("CREATE TABLE raw.b USING raw.m TAGS (2) raw.c USING raw.m TAGS (3)").await;
    m.write("a", &[(-10, 6, 1), (-9, 6, 2), (-8, 6, 4), (-7, 6, 8), (-3, 6, 16)]).await;
    m.write("b", &Vec::from_iter((-8..-2).map(|day| (day, 1, 100)))).await;
    m.write("c", &Vec::from_iter((-20..-2).map(|day| (day, 2, 1_000)))).await;
    m.expire("STABLE raw.m", -5).await;

    // Without a stream, the expired rows of `b` could be deleted at any moment.
    let query = "SELECT _wstart, SUM(v) FROM raw.m PARTITION BY k SESSION(ts, 30h)";
    m.f.sql(&format!("CREATE STREAM hold TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO h AS {query}"))
        .await;
    m.f.sql("DROP STREAM st").await;
    m.create("", "SUM(v)", "PARTITION BY k SESSION(ts, 30h)").await;
    m.f.sql("DROP STREAM hold").await;

    // Only the session of `c` is cut, at the start of the one that `b` still has.
    m.write("b", &[(-2, 1, 100)]).await;
    assert_eq!(m.run().await, "3:12000 1:15 2:700 3:6000 1:16");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_open_window_of_a_silent_source_is_written_before_it_expires() {
    for window in ["INTERVAL(1d)", "SESSION(ts, 13h)", "STATE_WINDOW(v)", "COUNT_WINDOW(5)"] {
        let m = Meters::new().await;
        m.create_with("WINDOW_CLOSE", "", "SUM(v)", &format!("PARTITION BY tbname, k {window}")).await;
        m.write("a", &[(-20, 6, 1), (-20, 9, 1)]).await;
        assert_eq!(m.run().await, "", "{window}");
        m.expire("STABLE raw.m", -5).await;
        m.write("a", &[(-2, 6, 1)]).await;
        assert_eq!([m.run().await, m.status("final_changes").await], ["1:2", "0"], "{window}");
    }
}
