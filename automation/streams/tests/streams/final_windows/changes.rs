//! Tag changes, drops and other values of KEEP around final windows.

use engine::Outcome;
use model::stream::Backfill;
use model::{Code, Version, Zone};
use vnode::changes::{Change, ChangesRequest};

use super::{DAILY, DAY_MS, Meters, SHARED};

#[tokio::test(flavor = "multi_thread")]
async fn nothing_changes_a_window_whose_rows_were_deleted() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.write("a", &[(-9, 6, 100), (-8, 6, 200), (-2, 6, 4)]).await;
    assert_eq!(m.run().await, "1:100 1:200 1:4");
    m.expire("DATABASE raw", -5).await;
    m.raise_keep().await;

    m.write("a", &[(-8, 9, 1), (-2, 9, 1)]).await;
    assert_eq!(m.run().await, "1:100 1:200 1:5");
    assert_eq!([m.status("status").await, m.status("final_changes").await], ["ready", "1"]);
    assert!(m.status("message").await.contains("in table a"));

    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    assert_eq!(m.run().await, "1:100 1:200 2:5");
    m.f.sql("DROP STREAM st").await;
    m.create("", "SUM(v)", DAILY).await;
    assert_eq!(m.run().await, "1:100 1:200 2:5");
    m.f.sql("DROP TABLE raw.a").await;
    assert_eq!(m.run().await, "1:100 1:200");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_tag_moves_a_window_with_hidden_rows() {
    for (names, window) in [
        ("", "PARTITION BY k INTERVAL(1d)"),
        ("", "PARTITION BY k SESSION(ts, 13h)"),
        ("", DAILY),
        ("SUBTABLE(CONCAT('k', CAST(k AS VARCHAR(4))))", DAILY),
        ("TAGS (k INT)", "PARTITION BY tbname INTERVAL(1d)"),
        ("", "PARTITION BY tbname, k SESSION(ts, 13h)"),
        ("", "PARTITION BY tbname, k STATE_WINDOW(s)"),
        ("", "PARTITION BY tbname, k EVENT_WINDOW START WITH v > 0 END WITH v > 1 AND v <> 4"),
        ("", "PARTITION BY tbname, k COUNT_WINDOW(2)"),
    ] {
        let m = Meters::new().await;
        m.create(names, "SUM(v)", window).await;
        m.write("a", &[(-5, 6, 1), (-5, 18, 2), (-2, 6, 4), (-2, 18, 8)]).await;
        m.write("b", &[(-5, 7, 16), (-2, 7, 32)]).await;
        m.run().await;
        m.keep_from("DATABASE raw", -5).await;
        m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
        assert_eq!(m.sums().await, ["63", "15"], "{names} {window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_at_the_edge_is_live_while_no_row_is_hidden() {
    let m = Meters::new().await;
    m.keep_from("DATABASE raw", -5).await;
    m.create("", "SUM(v)", "PARTITION BY k INTERVAL(1d)").await;
    m.write("a", &[(-5, 18, 10), (-1, 6, 100)]).await;
    assert_eq!(m.run().await, "1:10 1:100");
    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    assert_eq!(m.run().await, "2:10 2:100");
}

#[tokio::test(flavor = "multi_thread")]
async fn history_that_never_expired_gets_its_windows() {
    for window in [DAILY, "PARTITION BY tbname, k SESSION(ts, 13h)", "PARTITION BY tbname, k COUNT_WINDOW(2)"]
    {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-9, 6, 1), (-9, 18, 2), (-2, 6, 4), (-2, 18, 8)]).await;
        m.run().await;
        m.expire("DATABASE raw", -5).await;
        m.raise_keep().await;
        m.write("a", &[(-20, 6, 16), (-20, 18, 32)]).await;
        assert_eq!(m.run().await, "1:48 1:3 1:12", "{window}");
        m.f.sql("DELETE FROM raw.a").await;
        assert_eq!(m.run().await, "1:3", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_keep_freezes_only_its_table_and_outlives_it() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.write("a", &[(-9, 6, 1), (-2, 6, 2)]).await;
    m.write("b", &[(-9, 6, 10)]).await;
    m.run().await;
    m.expire("TABLE raw.a", -5).await;
    m.write("b", &[(-9, 9, 10)]).await;
    m.f.sql("ALTER TABLE raw.b SET TAG k = 2").await;
    assert_eq!(m.run().await, "1:1 2:20 1:2");

    // The new table has lost nothing, but it has the child of the old one.
    m.f.sql("DROP TABLE raw.a").await;
    m.write("a", &[(-1, 6, 3)]).await;
    assert_eq!(m.run().await, "1:1 2:20 1:3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_keep_freezes_only_its_table_without_a_tag_for_tbname() {
    let m = Meters::new().await;
    m.create("TAGS (k INT)", "SUM(v)", "PARTITION BY tbname INTERVAL(1d)").await;
    m.write("a", &[(-9, 6, 1)]).await;
    m.write("b", &[(-9, 6, 10)]).await;
    m.run().await;
    m.expire("TABLE raw.a", -5).await;
    m.write("b", &[(-9, 9, 10)]).await;
    assert_eq!(m.run().await, "1:1 1:20");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_under_a_wrong_clock_counts() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.write("a", &[(-2, 6, 1)]).await;
    m.run().await;
    m.write("a", &[(-2, 9, 2)]).await;
    m.f.engine.clock().jump_ns(365 * DAY_MS * 1_000_000);
    assert_eq!(m.run().await, "1:3");
    m.f.engine.clock().jump_ns(-365 * DAY_MS * 1_000_000);
    m.write("a", &[(-1, 6, 4)]).await;
    assert_eq!(m.run().await, "1:3 1:4");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_window_at_the_edge_outlives_the_only_table_with_hidden_rows() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-5, 6, 1), (-5, 18, 2), (-2, 6, 4)]).await;
        m.run().await;
        m.keep_from("DATABASE raw", -5).await;
        m.f.sql("DROP TABLE raw.a").await;
        assert_eq!(m.run().await, "1:3", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interval_that_keep_cannot_hold_is_refused_or_named() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", "PARTITION BY k INTERVAL(1n)").await;
    let cx = m.f.engine.context(Some("d".into()), Zone::UTC);
    for (sql, is_noted) in [
        ("ALTER DATABASE raw KEEP 32d", false),
        ("ALTER DATABASE raw KEEP 31d", true),
        ("ALTER STABLE raw.m KEEP 30d", true),
    ] {
        let outcome = m.f.engine.execute(&m.f.root, &cx, sql).await.unwrap();
        assert_eq!(matches!(outcome, Outcome::Noted(note) if note.contains("stream st:")), is_noted, "{sql}");
        assert_eq!(m.status("message").await.contains("too long"), is_noted, "{sql}");
    }
    m.raise_keep().await;
    let create = "CREATE STREAM monthly INTO months AS SELECT _wstart, SUM(v) FROM raw.m INTERVAL(1n)";
    assert_eq!(m.f.try_sql(&m.f.root, create).await.unwrap_err().code(), Code::InvalidStreamQuery);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keep_of_the_target_table_limits_its_results() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.run().await;
    m.keep_from("STABLE r", -5).await;
    m.write("a", &[(-9, 6, 1), (-2, 6, 2)]).await;
    assert_eq!(m.run().await, "1:2");
    assert_eq!([m.status("status").await, m.status("past_keep_rows").await], ["ready", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_keep_of_the_target_applies_the_changes_that_its_hidden_results_have_missed() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-9, 6, 1), (-8, 6, 2)]).await;
        m.write("b", &[(-2, 6, 8)]).await;
        assert_eq!(m.run().await, "1:1 1:2 1:8", "{window}");
        for (change, results) in [
            (format!("INSERT INTO raw.a VALUES ({}, 4, 0)", m.time(-9, 6)), "1:4 1:2 1:8"),
            (format!("DELETE FROM raw.a WHERE ts = {}", m.time(-8, 6)), "1:4 1:8"),
            ("ALTER TABLE raw.a SET TAG k = 2".to_owned(), "2:4 1:8"),
            ("DROP TABLE raw.a".to_owned(), "1:8"),
        ] {
            m.keep_from("STABLE r", -5).await;
            m.catch_up().await;
            m.f.sql(&change).await;
            assert_eq!(m.run().await, "1:8", "{window} {change}");
            m.f.sql("ALTER STABLE r KEEP 0").await;
            assert_eq!(m.run().await, results, "{window} {change}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_keep_of_the_target_spares_the_results_of_expired_rows() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-20, 6, 1), (-9, 6, 2)]).await;
        m.write("b", &[(-2, 6, 8)]).await;
        m.catch_up().await;
        m.expire("DATABASE raw", -15).await;
        m.raise_keep().await;
        m.keep_from("STABLE r", -5).await;
        m.f.sql("DROP TABLE raw.a").await;
        assert_eq!(m.run().await, "1:8", "{window}");
        m.f.sql("ALTER STABLE r KEEP 0").await;
        assert_eq!(m.run().await, "1:1 1:8", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_stream_counts_no_result_twice_that_the_first_has_moved() {
    for keys in ["tbname, k", "k"] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", &format!("PARTITION BY {keys} INTERVAL(1h)")).await;
        let head = "CREATE STREAM st2 TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO r2";
        let query = "SELECT _wstart AS w, SUM(total) AS total FROM r PARTITION BY tbname INTERVAL(1d)";
        m.f.sql(&format!("{head} AS {query}")).await;
        m.write("a", &[(-5, 6, 1), (-5, 18, 2), (-2, 6, 4)]).await;
        for step in 0..3 {
            if step == 1 {
                m.keep_from("STABLE r", -5).await;
                m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
            } else if step == 2 {
                m.f.sql("ALTER STABLE r KEEP 0").await;
            }
            // The lag of the second stream does not include that of the first.
            m.f.run_streams().await;
            m.f.run_streams().await;
            assert_eq!(
                m.f.sql("SELECT SUM(total) FROM r2 GROUP BY w ORDER BY w").await,
                ["3", "4"],
                "{keys} {step}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_keep_spares_the_final_results_of_a_dropped_table() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-8, 6, 1), (-2, 6, 2)]).await;
        m.write("b", &[(-9, 6, 10)]).await;
        m.run().await;
        m.keep_from("DATABASE raw", -5).await;
        m.f.sql("DROP TABLE raw.a").await;
        assert_eq!(m.run().await, "1:10 1:1", "{window}");
        m.raise_keep().await;
        m.write("a", &[(-1, 6, 4)]).await;
        m.f.sql("ALTER TABLE raw.a SET TAG k = 1").await;
        assert_eq!(m.run().await, "1:10 1:1 1:4", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drop_is_judged_by_the_keep_at_its_time() {
    for window in [DAILY, SHARED] {
        for (what, is_flushed) in [("STABLE raw.m", false), ("STABLE raw.m", true), ("TABLE raw.a", false)] {
            let m = Meters::new().await;
            m.create("", "SUM(v)", window).await;
            m.write("a", &[(-8, 6, 1), (-5, 6, 2), (-5, 18, 4), (-2, 6, 8)]).await;
            m.run().await;
            if is_flushed {
                m.f.sql("FLUSH DATABASE raw").await;
            }
            m.keep_from(what, -5).await;
            m.f.sql("DROP TABLE raw.a").await;
            m.f.sql("ALTER STABLE raw.m KEEP 100d").await;
            // Expiry may have deleted the flushed day -8, but never day -5.
            assert_eq!(m.run().await, "1:1 1:6", "{window} {what}");
            assert_ne!(m.status("final_changes").await, "0", "{window} {what}");

            m.f.sql("DROP STREAM st").await;
            m.create("", "SUM(v)", window).await;
            assert_eq!(m.run().await, "1:1 1:6", "{window} {what}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_writes_a_result_before_it_deletes_the_old_one() {
    for keys in ["tbname, k", "k"] {
        let m = Meters::new().await;
        m.f.sql("CREATE DATABASE one VGROUPS 1").await;
        let query = format!("SELECT _wstart, SUM(v) FROM raw.m PARTITION BY {keys} INTERVAL(1d)");
        m.f.sql(&format!("CREATE STREAM st TRIGGER AT_ONCE INTO one.r AS {query}")).await;
        m.write("a", &[(-2, 6, 1)]).await;
        m.catch_up().await;
        m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
        m.catch_up().await;

        let engine = &m.f.engine;
        let vgroup = engine.cache().catalog().database("one").unwrap().info.vgroups[0];
        let relation = engine.mnode().streams().await.unwrap()[0].target_uid;
        let request = ChangesRequest { relation, child: None, from: Version::ZERO, gap_ticks: i64::MAX };
        let batch = engine.vnode(vgroup).unwrap().read_changes(request).await.unwrap();
        let kinds =
            batch.records.iter().flat_map(|record| &record.changes).filter_map(|change| match change {
                Change::Rows { .. } => Some("write"),
                Change::Deleted { .. } => Some("delete"),
                _ => None,
            });
        assert_eq!(Vec::from_iter(kinds), ["write", "write", "delete"], "{keys}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drop_holds_no_window_back_while_no_row_has_expired() {
    let m = Meters::new().await;
    m.create("", "INCREASE(v)", "PARTITION BY k INTERVAL(1d)").await;
    m.write("a", &[(-3, 6, 0), (-3, 9, 10)]).await;
    m.write("b", &[(-3, 6, 0), (-3, 9, 1)]).await;
    assert_eq!(m.run().await, "1:11");

    // As if FILL_HISTORY had not finished.
    let mnode = m.f.engine.mnode();
    let mut stream = mnode.claim_stream(mnode.streams().await.unwrap()[0].id).await.unwrap();
    stream.progress.backfill = Some(Backfill::default());
    mnode.checkpoint_stream(stream.id, stream.epoch, stream.progress).await.unwrap();

    m.f.sql("DROP TABLE raw.a").await;
    assert_eq!(m.run().await, "1:1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tag_that_the_stream_does_not_read_changes_no_final_window() {
    for window in [DAILY, SHARED] {
        let m = Meters::new().await;
        m.f.sql("ALTER STABLE raw.m ADD TAG note INT").await;
        m.create("", "SUM(v)", window).await;
        m.f.sql(&format!("INSERT INTO raw.a USING raw.m TAGS (1, 1) VALUES ({}, 1, 0)", m.time(-8, 6))).await;
        m.expire("DATABASE raw", -5).await;
        m.f.sql("ALTER STABLE raw.m ADD TAG host INT").await;
        for (tag, is_counted) in [("host", false), ("note", false), ("k", true)] {
            m.f.sql(&format!("ALTER TABLE raw.a SET TAG {tag} = 2")).await;
            assert_eq!(m.run().await, "1:1", "{window} {tag}");
            assert_eq!(m.status("final_changes").await != "0", is_counted, "{window} {tag}");
        }
    }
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
