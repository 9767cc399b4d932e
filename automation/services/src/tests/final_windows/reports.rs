//! A stream reports the results that expiry has cost, and no others.

use super::{DAILY, Meters};

#[tokio::test(flavor = "multi_thread")]
async fn an_event_whose_only_start_has_expired_is_reported() {
    for (first, changes, results) in [(1, "1", "1:7"), (4, "0", "")] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", "PARTITION BY tbname, k EVENT_WINDOW START WITH v = 1 END WITH v = 4").await;
        // An END row after the expired one shows that no window is open.
        m.write("a", &[(-8, 6, first), (-3, 6, first.max(2))]).await;
        m.run().await;
        m.keep_from("DATABASE raw", -5).await;
        m.write("a", &[(-2, 6, 4)]).await;
        assert_eq!([m.run().await, m.status("final_changes").await], ["", changes]);
        m.raise_keep().await;
        assert_eq!(m.run().await, results);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_count_that_expiry_has_shifted_is_reported() {
    for (edge, is_shifted) in [(-8, true), (-7, false)] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", "PARTITION BY tbname, k, v COUNT_WINDOW(2)").await;
        m.write("a", &Vec::from_iter((-9..-2).map(|day| (day, 18, 1)))).await;
        m.run().await;
        m.keep_from("DATABASE raw", edge).await;
        m.write("a", &[(-2, 18, 1)]).await;
        let results = m.run().await;
        assert_eq!(m.status("final_changes").await != "0", is_shifted, "{results}");
        assert!(is_shifted || results == "1:2 1:2 1:2 1:2", "{results}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_count_that_has_lost_the_start_of_its_open_window_is_reported() {
    // Only in the first case has the last closed window lost a row.
    for (edge, is_shifted) in [(-5, true), (-8, false)] {
        let m = Meters::new().await;
        m.create_with("WINDOW_CLOSE", "", "SUM(v)", "PARTITION BY tbname, k COUNT_WINDOW(3)").await;
        m.write("a", &Vec::from_iter((-9..-1).map(|day| (day, 18, 1)))).await;
        assert_eq!(m.run().await, "1:3 1:3");
        m.keep_from("DATABASE raw", edge).await;
        m.write("a", &[(-1, 1, 1), (-1, 2, 1)]).await;
        let results = m.run().await;
        assert_eq!(m.status("final_changes").await != "0", is_shifted, "{results}");
        assert!(is_shifted || results == "1:3 1:3 1:3", "{results}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tag_that_the_stream_does_not_read_changes_no_final_window() {
    for window in [DAILY, "PARTITION BY k INTERVAL(1d)"] {
        let m = Meters::new().await;
        m.f.sql("ALTER STABLE raw.m ADD TAG note INT").await;
        m.create("", "SUM(v)", window).await;
        m.f.sql(&format!("INSERT INTO raw.a USING raw.m TAGS (1, 1) VALUES ({}, 1, 0)", m.time(-8, 6))).await;
        m.run().await;
        m.keep_from("DATABASE raw", -5).await;
        for (tag, is_counted) in [("note", false), ("k", true)] {
            m.f.sql(&format!("ALTER TABLE raw.a SET TAG {tag} = 2")).await;
            assert_eq!(m.run().await, "1:1", "{window} {tag}");
            assert_eq!(m.status("final_changes").await != "0", is_counted, "{window} {tag}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_keep_of_the_target_keeps_no_message_that_was_made_up_for() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.write("a", &[(-20, 6, 1), (-7, 6, 2)]).await;
    m.run().await;
    m.keep_from("STABLE r", -10).await;
    m.write("a", &[(-7, 9, 4)]).await;
    m.keep_from("DATABASE raw", -5).await;
    assert_eq!(m.run().await, "1:2");
    assert!(m.status("message").await.contains("final windows"));
    m.raise_keep().await;
    assert_eq!(m.run().await, "1:6");
    assert!(!m.status("message").await.contains("final windows"));
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_results_count_once_after_the_stream_that_moved_them_is_dropped() {
    for names in ["", "SUBTABLE(CONCAT('k', CAST(k AS VARCHAR(4))))"] {
        let m = Meters::new().await;
        m.create(names, "SUM(v)", "PARTITION BY tbname, k INTERVAL(1h)").await;
        let head = "CREATE STREAM st2 TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO r2";
        let second = format!(
            "{head} AS SELECT _wstart AS w, SUM(total) AS total FROM r PARTITION BY tbname INTERVAL(1d)"
        );
        m.write("a", &[(-5, 6, 1), (-5, 18, 2), (-2, 6, 4)]).await;
        m.run().await;
        m.f.sql(&second).await;
        m.f.run_streams().await;
        m.f.sql("DROP STREAM st2").await;
        m.keep_from("STABLE r", -5).await;
        m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
        m.catch_up().await;
        m.f.sql("DROP STREAM st").await;
        m.f.sql(&second).await;
        m.catch_up().await;
        assert_eq!(m.f.sql("SELECT total FROM r2 ORDER BY w").await, ["3", "4"], "{names}");
    }
}
