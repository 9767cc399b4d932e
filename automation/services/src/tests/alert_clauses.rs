//! CLEAR WHEN, NO DATA IN, and the alarms of late rows.

use engine::Outcome;
use model::alert::Details;
use model::{Clock as _, Code, Result, SqlDialect, Zone};

use super::alert_runs::await_rows;
use super::{Fixture, PASSWORD, log_in};
use crate::AlertSupervisor;

const MODES: [SqlDialect; 2] = [SqlDialect::Tdengine, SqlDialect::Standard];
const MINUTE_MS: i64 = 60_000;
const ACTIVE: &str = "SELECT CONCAT(`type`, ':', originator) AS alarm FROM _executor.alarms WHERE clear_ts IS NULL ORDER BY alarm";

/// Runs a statement, and returns its note.
async fn note(f: &Fixture, dialect: SqlDialect, sql: &str) -> Result<String> {
    let cx = f.engine.context(Some("d".into()), Zone::UTC).with_dialect(dialect);
    Ok(match f.engine.execute(&f.root, &cx, sql).await? {
        Outcome::Noted(note) => note,
        _ => String::new(),
    })
}

#[tokio::test]
async fn the_clauses_are_shown_and_their_mistakes_have_a_place() {
    let f = Fixture::new().await;
    let query = "AS SELECT tbname, AVG(v) AS mean FROM s GROUP BY tbname";
    for dialect in MODES {
        for (rest, condition, clear) in [
            ("ON s WHEN v > 5 CLEAR WHEN v < k FOR 1m".to_owned(), "v > 5".to_owned(), "v < k"),
            (
                "ON s WHEN NO DATA IN V FOR 1m WHERE k = 1".to_owned(),
                "NO DATA IN v WHERE k = 1".to_owned(),
                "",
            ),
            (
                format!("EVERY 1m WHEN mean > 5 CLEAR WHEN tbname = 't' {query}"),
                format!("mean > 5 {query}"),
                "tbname = 't'",
            ),
        ] {
            note(&f, dialect, &format!("CREATE ALERT a {rest}")).await.unwrap();
            let shown = f.rows(&f.root, "SHOW ALERTS", [3, 20]).await.unwrap();
            assert_eq!(shown, [[condition, clear.to_owned()]]);
            let sql = f.column(&f.root, "SHOW CREATE ALERT a", 1).await.unwrap().remove(0);
            let note = note(&f, dialect, &sql.replacen("CREATE", "CREATE OR REPLACE", 1)).await.unwrap();
            assert!(note.contains("has this definition already"), "{sql}: {note}");
            f.sql("DROP ALERT a").await;
        }
        for (before, mistake, remedy) in [
            ("ON s WHEN v > 5 CLEAR WHEN v < 1 AND ", "nope".to_owned(), ""),
            ("ON s WHEN NO DATA IN ", "k FOR 1m".to_owned(), "not a tag"),
            ("ON s WHEN NO DATA IN ", "nope FOR 1m".to_owned(), "not a tag"),
            ("EVERY 1m WHEN mean > 5 CLEAR WHEN ", format!("v < 1 {query}"), "tbname, mean"),
            ("EVERY 1m WHEN ", format!("MAX(mean) > 5 CLEAR WHEN true {query}"), "tbname, mean"),
            ("EVERY 1m WHEN ", "tbname = 't' CLEAR WHEN true AS SELECT v FROM s".to_owned(), "which are v"),
        ] {
            let before = format!("CREATE ALERT a {before}");
            let error = note(&f, dialect, &format!("{before}{mistake}")).await.unwrap_err();
            let column = error.place().map(|place| place.column as usize);
            assert!(
                column == Some(before.len() + 1) && error.help().contains(remedy),
                "{dialect} {mistake}: {error:?}"
            );
        }
    }
}

#[tokio::test]
async fn only_the_owner_replaces_an_alert() {
    let f = Fixture::new().await;
    f.sql("CREATE ALERT a ON s WHEN v > 5").await;
    f.sql("GRANT ALL ON d.* TO u").await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    let error = f.try_sql(&user, "CREATE OR REPLACE ALERT a ON s WHEN v > 6").await.unwrap_err();
    assert!(error.code() == Code::NoPrivilege && error.help().contains("only its owner"), "{error}");
}

#[tokio::test]
async fn a_count_gets_a_note_exactly_if_it_returns_a_row_without_events() {
    let f = Fixture::new().await;
    f.sql("INSERT INTO t USING s TAGS (1) VALUES (NOW, 0)").await;
    for dialect in MODES {
        let by_table = dialect == SqlDialect::Tdengine;
        for (query, is_noted) in [
            ("SELECT tbname, COUNT(*) FROM s WHERE v > 5 GROUP BY tbname", by_table),
            ("SELECT k, COUNT(v) AS n FROM s WHERE v > 5 GROUP BY k", by_table),
            ("SELECT COUNT(*) AS n FROM s WHERE v > 5", true),
            ("SELECT tbname, COUNT(*) FROM s WHERE v > 5 GROUP BY tbname HAVING COUNT(*) > 0", false),
            ("SELECT tbname, COUNT(*), MAX(v) FROM s WHERE v > 5 GROUP BY tbname", by_table),
            ("SELECT v, COUNT(*) FROM s WHERE v > 5 GROUP BY v", false),
            ("SELECT * FROM (SELECT k, COUNT(*) AS n FROM s WHERE v > 5 GROUP BY k) AS c WHERE n > 0", false),
        ] {
            let note =
                note(&f, dialect, &format!("CREATE OR REPLACE ALERT a EVERY 1m AS {query}")).await.unwrap();
            assert_eq!(note.contains("HAVING COUNT(*) > 0"), is_noted, "{dialect} {query}");
            assert!(!by_table || f.sql(query).await.is_empty() != is_noted, "{query}");
        }
    }
    let silent = "CREATE OR REPLACE ALERT a EVERY 1m AS SELECT tbname FROM s WHERE v > 5 GROUP BY tbname HAVING COUNT(*) = 0";
    assert_eq!(note(&f, SqlDialect::Tdengine, silent).await.unwrap(), "");
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_rows(&f, ACTIVE, "a:t").await;
}

#[tokio::test]
async fn the_clauses_of_a_table_get_the_columns_that_only_they_read() {
    let f = Fixture::new().await;
    f.sql("CREATE STABLE m (ts TIMESTAMP, a INT, serviced BOOL, photo BLOB) TAGS (k INT)").await;
    f.sql("CREATE TABLE x USING m TAGS (1) y USING m TAGS (1)").await;
    for (dialect, alert) in [
        (SqlDialect::Standard, "always ON m WHEN a > 5 CLEAR WHEN true"),
        (SqlDialect::Tdengine, "latched ON m WHEN a > 5 CLEAR WHEN serviced"),
        (SqlDialect::Standard, "blind ON m WHEN NO DATA IN photo FOR 1h"),
    ] {
        note(&f, dialect, &format!("CREATE ALERT {alert}")).await.unwrap();
    }
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    f.sql("INSERT INTO x (ts, a) VALUES (NOW - 2s, 9) (NOW - 1s, 1) y (ts, a) VALUES (NOW, 9)").await;
    await_rows(&f, ACTIVE, "always:y latched:x latched:y").await;
    await_rows(&f, "SELECT part FROM _executor.alert_state WHERE part < 0", "-1").await;
    f.engine.clock().advance_ns(70 * MINUTE_MS * 1_000_000);
    await_rows(&f, ACTIVE, "always:y blind:x blind:y latched:x latched:y").await;
    f.sql("INSERT INTO x (ts, serviced) VALUES (NOW, true) y (ts, photo) VALUES (NOW, 'jpeg')").await;
    await_rows(&f, ACTIVE, "always:y blind:x latched:y").await;
}

#[tokio::test]
async fn a_query_holds_an_alarm_until_a_row_or_a_user_clears_it() {
    for (dialect, old) in MODES.into_iter().zip(["NOW - 1h", "now() - INTERVAL '1 hour'"]) {
        let f = Fixture::new().await;
        let query = "AS SELECT tbname, k, AVG(v) AS mean, MAX(ts) AS seen FROM s GROUP BY tbname, k";
        let query =
            if dialect == SqlDialect::Tdengine { query.replace("MAX", "LAST") } else { query.to_owned() };
        let when = format!("WHEN mean > 8 OR seen < {old} CLEAR WHEN mean < 6");
        note(&f, dialect, &format!("CREATE ALERT a EVERY 1s KEY (tbname) {when} {query}")).await.unwrap();
        let write = async |rows: &[(&str, &str, i32)]| {
            for (table, time, value) in rows {
                f.sql(&format!("INSERT INTO {table} USING s TAGS (1) VALUES ({time}, {value})")).await;
            }
        };
        write(&[
            ("band", "NOW", 9),
            ("cold", "NOW", 9),
            ("dead", "NOW", 9),
            ("fine", "NOW", 7),
            ("old", "NOW - 2h", 0),
        ])
        .await;
        let mut supervisor = AlertSupervisor::start(&f.services.rules);
        await_rows(&f, ACTIVE, "a:band a:cold a:dead a:old").await;
        supervisor.stop().await;

        f.sql("DROP TABLE dead").await;
        f.sql("DELETE FROM old").await;
        write(&[("band", "NOW + 1s", 5), ("cold", "NOW + 1s", 1)]).await;
        let _supervisor = AlertSupervisor::start(&f.services.rules);
        await_rows(&f, ACTIVE, "a:band a:dead a:old").await;
        let cleared = f.sql("SELECT details FROM _executor.alarms WHERE originator = 'cold'").await.concat();
        assert_eq!(Details::parse(&cleared).unwrap().cleared_by.unwrap()["mean"].as_f64(), Some(5.0));

        let id = f.sql("SELECT id FROM _executor.alarms WHERE originator = 'dead'").await.concat();
        f.sql(&format!("CLEAR ALARM '{id}'")).await;
        write(&[("new", "NOW", 9)]).await;
        await_rows(&f, ACTIVE, "a:band a:new a:old").await;

        let note =
            note(&f, dialect, &format!("CREATE OR REPLACE ALERT a EVERY 1s KEY (k) {when} {query}")).await;
        assert!(note.unwrap().contains("its key has changed"));
        await_rows(&f, ACTIVE, "a:1").await;
    }
}

/// Runs `alert` until it has read every row, which the alarm of the new table `marker` shows. Returns the table, the start
/// and the end of each alarm of late rows.
async fn catch_up(f: &Fixture, alert: &str, marker: &str) -> Vec<(String, i64, i64)> {
    // One table for each vgroup is very likely among these.
    for index in 0..12 {
        f.sql(&format!(
            "INSERT INTO {marker}{index} USING s TAGS (8) (ts, v) VALUES (NOW - 1h, 14) (NOW, 14)"
        ))
        .await;
    }
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    let count = format!(
        "SELECT COUNT(*) FROM _executor.alarms WHERE `type` = '{alert}' AND originator LIKE '{marker}%'"
    );
    await_rows(f, &count, "12").await;
    supervisor.stop().await;
    let sql = "SELECT originator, CAST(start_ts AS BIGINT), CAST(clear_ts AS BIGINT) FROM _executor.alarms \
               WHERE details LIKE '%\"late\":true%' ORDER BY originator, start_ts";
    let ms = |ns: &str| ns.parse::<i64>().unwrap() / 1_000_000;
    let rows = f.rows(&f.root, sql, [0, 1, 2]).await.unwrap();
    rows.into_iter().map(|[table, start, end]| (table, ms(&start), ms(&end))).collect()
}

#[tokio::test]
async fn a_late_excursion_is_summarized_once_and_leaves_the_live_alarm_alone() {
    let f = Fixture::new().await;
    f.sql("CREATE ALERT warm ON s WHEN v > k FOR 30m").await;
    let now_ms = f.engine.clock().now_ns() / 1_000_000;
    let at = |minute: i64| now_ms + minute * MINUTE_MS;
    // Two hours at 14, and a peak that is too short.
    let is_warm = |minute: i64| (-240..-120).contains(&minute) || (-90..-70).contains(&minute);
    let rows = Vec::from_iter(
        (-30..-5).map(|n| format!("({}, {})", at(n * 10), if is_warm(n * 10) { 14 } else { 4 })),
    );
    let write = async |table: &str, rows: &str| {
        f.sql(&format!("INSERT INTO {table} USING s TAGS (8) VALUES {rows}")).await;
    };
    write("ordered", &rows.concat()).await;
    write("batch", "(NOW, 4)").await;
    write("active", "(NOW - 40m, 14) (NOW, 14)").await;
    // The alert stops between these rows, and the peak is not taken for the start of a long one.
    write("slow", "(NOW, 4)").await;
    write("slow", &format!("({}, 14)", at(-90))).await;
    let upload = async || {
        for table in ["ordered", "batch", "active"] {
            write(table, &rows.concat()).await;
        }
        for row in rows.iter().rev() {
            write("reversed", row).await;
        }
    };
    upload().await;
    let expected = ["active", "batch", "reversed"].map(|table| (table.to_owned(), at(-240), at(-120)));
    assert_eq!(catch_up(&f, "warm", "y").await, expected);
    upload().await;
    assert_eq!(catch_up(&f, "warm", "z").await, expected);

    let _supervisor = AlertSupervisor::start(&f.services.rules);
    let active = "SELECT originator FROM _executor.alarms WHERE clear_ts IS NULL AND originator < 'y'";
    await_rows(&f, active, "active").await;
    write("active", "(NOW, 4)").await;
    await_rows(&f, active, "").await;

    // Even a single one is a summary, and it needs no checkpoint.
    write("batch", &format!("({}, 14) ({}, 14) ({}, 4)", at(-900), at(-860), at(-850))).await;
    let summarized = format!(
        "SELECT originator FROM _executor.alarms WHERE start_ts = {} AND details LIKE '%\"summary\"%'",
        at(-900) * 1_000_000
    );
    await_rows(&f, &summarized, "batch").await;
}

#[tokio::test]
async fn late_rows_are_judged_with_the_earlier_values_of_other_columns_and_in_several_steps() {
    let f = Fixture::new().await;
    f.sql("ALTER STABLE s ADD COLUMN `off duty` BOOL").await;
    f.sql("INSERT INTO t USING s TAGS (8) (ts, `off duty`) VALUES (1000, true)").await;
    f.sql("CREATE ALERT a ON s WHEN v > 8 AND (`off duty` OR tbname <> 't')").await;
    f.sql("INSERT INTO t VALUES (NOW, 0, false)").await;
    let first_ms = 1_700_000_000_000_i64;
    let rows = (0..20_000).map(|n| format!("({}, {})", first_ms + n, if n % 10 < 3 { 9 } else { 0 }));
    f.sql(&format!("INSERT INTO t (ts, v) VALUES {}", String::from_iter(rows))).await;
    // Live alarms overtake the steps, so this stops the alert between two of them.
    catch_up(&f, "a", "y").await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    await_rows(&f, "SELECT COUNT(*) FROM _executor.alarms WHERE originator = 't'", "2000").await;
    supervisor.stop().await;
    let found = catch_up(&f, "a", "z").await;
    assert_eq!(
        Vec::from_iter(found.iter().map(|(_, start, _)| start - first_ms)),
        Vec::from_iter((0..20_000).step_by(10))
    );
}

#[tokio::test]
async fn late_rows_give_the_alarms_of_the_same_rows_in_order() {
    let f = Fixture::new().await;
    f.sql("CREATE ALERT warm ON s WHEN v > k FOR 15m").await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    let now_ms = f.engine.clock().now_ns() / 1_000_000;
    let write = async |table: &str, rows: &[(i64, i64)]| {
        let rows = rows.iter().map(|(minute, v)| format!("({}, {v})", now_ms + minute * MINUTE_MS));
        f.sql(&format!("INSERT INTO {table} USING s TAGS (8) VALUES {}", String::from_iter(rows))).await;
    };
    write("goes_on", &[(-100, 5), (0, 11)]).await;
    write("goes_on", &[(-90, 11), (-60, 11), (-30, 11), (-10, 11)]).await;
    // Neither its late part nor its live part is long enough.
    write("parts", &[(-60, 5), (-9, 11)]).await;
    write("parts", &[(-29, 5), (-19, 11), (-14, 11)]).await;
    // An upload that has paused at a spike says nothing about the hours after it.
    write("paused", &[(-200, 5), (0, 11)]).await;
    write("paused", &[(-190, 5), (-189, 5), (-188, 11)]).await;
    for table in ["sparse", "sparse2"] {
        write(table, &[(-60, 5), (-1, 5)]).await;
        write(table, &[(-40, 5), (-21, 11)]).await;
    }
    let summarized = "SELECT originator FROM _executor.alarms WHERE details LIKE '%\"summary\"%' ORDER BY 1";
    await_rows(&f, summarized, "sparse sparse2").await;
    write("parts", &[(0, 5)]).await;
    let alarms = "SELECT CONCAT(originator, ':', CAST(CAST(start_ts AS BIGINT) AS VARCHAR(20)), '..', \
                  IFNULL(CAST(CAST(clear_ts AS BIGINT) AS VARCHAR(20)), '')) FROM _executor.alarms ORDER BY originator";
    let ns = |minute: i64| ((now_ms + minute * MINUTE_MS) * 1_000_000).to_string();
    let expected = [
        ("goes_on", -90, None),
        ("parts", -19, Some(0)),
        ("sparse", -21, Some(-1)),
        ("sparse2", -21, Some(-1)),
    ]
    .map(|(table, start, end)| format!("{table}:{}..{}", ns(start), end.map(ns).unwrap_or_default()));
    await_rows(&f, alarms, &expected.join(" ")).await;
}

#[tokio::test]
async fn an_alarm_of_late_rows_stays_active_until_its_clear_condition() {
    let f = Fixture::new().await;
    f.sql("CREATE ALERT leak ON s WHEN v > 10 FOR 1h CLEAR WHEN v < 5").await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    for (table, live) in [("high", 12), ("dipped", 7), ("low", 2)] {
        f.sql(&format!("INSERT INTO {table} USING s TAGS (1) VALUES (NOW, {live})")).await;
        f.sql(&format!(
            "INSERT INTO {table} VALUES (NOW - 5h, 12) (NOW - 4h, 12) (NOW - 3h, 12) (NOW - 2h, 7)"
        ))
        .await;
    }
    let alarms = "SELECT CONCAT(originator, ':', IF(clear_ts IS NULL, 'active', 'cleared')) FROM _executor.alarms \
                  WHERE start_ts < NOW - 4h ORDER BY originator";
    await_rows(&f, alarms, "dipped:active high:active low:cleared").await;
    f.sql("INSERT INTO dipped VALUES (NOW + 1s, 2)").await;
    await_rows(&f, alarms, "dipped:cleared high:active low:cleared").await;
}
