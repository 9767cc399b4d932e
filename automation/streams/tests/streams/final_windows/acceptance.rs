//! The everyday cases: expiry changes no sum, and every accepted write counts.

use super::{DAILY, DAY_MS, HOUR_MS, Meters, SHARED};

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_meter_loses_nothing_and_older_history_is_computed() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "INCREASE(v)", window).await;
        m.write("a", &[(-9, 6, 100), (-8, 6, 110)]).await;
        m.expire("STABLE raw.m", -4).await;
        m.write("a", &[(0, 0, 500)]).await;
        assert_eq!(m.run().await, "1: 1:10 1:390", "{window}");
        assert_eq!(m.status("final_changes").await, "0", "{window}");
        assert_eq!(m.status("CAST(final_until AS BIGINT)").await, m.time(-7, 0).to_string(), "{window}");

        m.f.sql("ALTER STABLE raw.m KEEP 30d").await;
        assert_eq!(m.f.sql("SELECT v FROM raw.m").await, ["500"], "{window}");
        m.write("a", &[(-20, 6, 50), (-20, 9, 70)]).await;
        m.expire("STABLE raw.m", -4).await;
        assert_eq!(m.run().await, "1:20 1: 1:10 1:390", "{window}");
        assert_eq!(m.status("final_changes").await, "1", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn late_readings_divide_the_step_from_an_expired_one() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "INCREASE(v)", window).await;
        m.write("a", &[(-9, 6, 0), (-1, 6, 100)]).await;
        m.expire("STABLE raw.m", -4).await;
        m.write("a", &[(-3, 1, 40), (-3, 2, 60)]).await;
        assert_eq!(m.run().await, "1: 1:60 1:40", "{window}");
        m.f.sql("DROP STREAM st").await;
        m.create("", "INCREASE(v)", window).await;
        assert_eq!(m.run().await, "1: 1:60 1:40", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_waits_for_a_paused_stream_and_trim_does_not() {
    for (is_trimmed, results) in [(false, ["1:1"; 9].join(" ")), (true, ["1:1"; 4].join(" "))] {
        let m = Meters::new().await;
        m.create("", "COUNT(*)", DAILY).await;
        m.f.sql("PAUSE STREAM st").await;
        m.write("a", &Vec::from_iter((-9..0).map(|day| (day, 6, 1)))).await;
        m.keep_from("STABLE raw.m", -4).await;
        m.f.sql("FLUSH DATABASE raw").await;
        if is_trimmed {
            m.f.sql("TRIM DATABASE raw").await;
        }
        m.f.sql("RESUME STREAM st").await;
        assert_eq!(m.run().await, results);
        assert_eq!(m.status("message").await.contains("final windows"), is_trimmed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_outlasts_keep_stays_whole() {
    for keys in ["tbname, k", "k"] {
        let m = Meters::new().await;
        m.create("", "COUNT(*)", &format!("PARTITION BY {keys} SESSION(ts, 2h)")).await;
        m.write("a", &Vec::from_iter((-120..0).map(|hour| (0, hour, 1)))).await;
        m.expire("STABLE raw.m", -3).await;
        m.write("a", &[(0, 0, 1)]).await;
        assert_eq!(m.run().await, "1:121", "{keys}");
        m.f.sql(&format!("DELETE FROM raw.a WHERE ts >= {} AND ts < {}", m.time(-2, 0), m.time(-2, 5))).await;
        assert_eq!(m.run().await, "1:72 1:44", "{keys}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_count_survives_what_happens_to_its_expired_rows() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "COUNT(*)", window).await;
        let head = "CREATE STREAM st2 TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO r2";
        m.f.sql(&format!("{head} AS SELECT _wstart AS w, SUM(total) AS total FROM r INTERVAL(2d)")).await;
        m.write("a", &Vec::from_iter((-240..0).map(|hour| (0, hour, 1)))).await;
        m.expire("STABLE raw.m", -4).await;
        let year_ns = 365 * DAY_MS * 1_000_000;
        for step in 0..4 {
            match step {
                0 => drop(m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await),
                1 => {
                    drop(m.f.sql(&format!("DELETE FROM raw.m WHERE ts < {}", m.time(-4, 12) - HOUR_MS)).await)
                }
                2 => m.f.engine.clock().jump_ns(year_ns),
                _ => m.f.engine.clock().jump_ns(-year_ns),
            }
            // The lag of the second stream does not include that of the first.
            m.f.run_streams().await;
            m.f.run_streams().await;
            for target in ["r", "r2"] {
                assert_eq!(
                    m.f.sql(&format!("SELECT SUM(total) FROM {target}")).await,
                    ["240"],
                    "{window} {step}"
                );
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_value_catches_up_and_a_new_table_has_no_readings() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "CONSUMPTION(v, 50)", window).await;
        m.write("a", &Vec::from_iter((-32..-2).map(|day| (day, 6, 1_000)))).await;
        m.expire("STABLE raw.m", -20).await;
        m.expire("STABLE raw.m", -2).await;
        m.write("a", &[(-1, 6, 8_200)]).await;
        assert_eq!(m.sums().await[0], "7200", "{window}");
        m.f.sql("DROP TABLE raw.a").await;
        m.write("a", &[(-1, 6, 1_010), (-1, 7, 1_015)]).await;
        assert_eq!(m.sums().await[0], "5", "{window}");
    }
}
