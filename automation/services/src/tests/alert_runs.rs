//! Running alerts: their shared reads, outages and reloads.

use std::time::Duration;

use model::Clock as _;

use super::{Fixture, PASSWORD, log_in};
use crate::AlertSupervisor;

const HOUR_NS: i64 = 3_600_000_000_000;
const ACTIVE: &str = "SELECT CONCAT(`type`, ':', originator) AS alarm FROM _executor.alarms WHERE clear_ts IS NULL ORDER BY alarm";

/// Waits until the first column of a query has these words.
pub(super) async fn await_rows(f: &Fixture, sql: &str, expected: &str) {
    let mut found = String::new();
    let polled = async {
        loop {
            found = f.sql(sql).await.join(" ");
            if found == expected {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let ended = tokio::time::timeout(Duration::from_mins(2), polled).await;
    assert!(ended.is_ok(), "{sql}: found {found:?}, expected {expected:?}");
}

/// Waits until the stored record says that the alerts have run until now.
async fn await_heartbeat(f: &Fixture) {
    let now_ns = f.engine.clock().now_ns();
    let sql = format!("SELECT part FROM _executor.alert_state WHERE part < 0 AND saved_ns >= {now_ns}");
    await_rows(f, &sql, "-1").await;
}

#[tokio::test]
async fn the_alerts_of_a_table_get_their_own_rows_from_shared_reads() {
    let f = Fixture::new().await;
    f.sql("CREATE STABLE m (ts TIMESTAMP, a INT, b INT, c INT) TAGS (site INT)").await;
    f.sql("CREATE TABLE x USING m TAGS (1) y USING m TAGS (2)").await;
    for alert in [
        "low ON m WHEN a > 1",
        "high ON m WHEN a > 5",
        "other ON m WHEN b > 5",
        "tagged ON m WHEN a > 1 AND site = 2",
        "covered ON x WHEN a + b > 10",
        "own ON y WHEN c > 5",
    ] {
        f.sql(&format!("CREATE ALERT {alert}")).await;
    }
    f.sql("GRANT ALL ON d.* TO u").await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    f.try_sql(&user, "CREATE ALERT behind ON m WHEN a > 5").await.unwrap();
    f.sql("REVOKE ALL ON d.* FROM u").await;

    // A row has the tags that its table had then.
    f.sql("INSERT INTO x VALUES (NOW, 9, 9, 9) y VALUES (NOW, 2, 0, 9)").await;
    f.sql("ALTER TABLE y SET TAG site = 3").await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_rows(&f, ACTIVE, "covered:x high:x low:x low:y other:x own:y tagged:y").await;

    // The others read the column `a` through the topic of this one.
    f.sql("DROP ALERT tagged").await;
    f.sql("INSERT INTO x VALUES (NOW + 1s, 0, 9, 0) y VALUES (NOW + 1s, 9, 0, 0)").await;
    await_rows(&f, ACTIVE, "high:y low:y other:x").await;

    // An alert that is behind misses no row, and then goes on with the others.
    f.sql("GRANT ALL ON d.* TO u").await;
    await_rows(
        &f,
        "SELECT originator FROM _executor.alarms WHERE `type` = 'behind' ORDER BY originator",
        "x y",
    )
    .await;
    f.sql("INSERT INTO y VALUES (NOW + 2s, 0, 0, 0)").await;
    await_rows(&f, ACTIVE, "other:x").await;
}

#[tokio::test]
async fn a_running_alert_follows_the_types_of_its_columns() {
    let f = Fixture::new().await;
    f.sql("CREATE DATABASE one VGROUPS 1").await;
    f.sql("CREATE STABLE one.m (ts TIMESTAMP, a INT, t VARCHAR(16)) TAGS (site INT)").await;
    f.sql("CREATE ALERT whole ON one.m WHEN a > 30").await;
    f.sql("CREATE ALERT either ON one.m WHEN t > 30 OR a > 80").await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    f.sql("INSERT INTO one.x USING one.m TAGS (1) VALUES (NOW - 2s, 1, '35.0') (NOW - 1s, 1, 'unknown')")
        .await;
    await_rows(&f, ACTIVE, "either:x").await;

    f.sql("ALTER STABLE one.m MODIFY COLUMN a DOUBLE").await;
    f.sql("ALTER STABLE one.m MODIFY COLUMN t DOUBLE").await;
    f.sql("INSERT INTO one.x (ts, a) VALUES (NOW, 30.5)").await;
    await_rows(&f, ACTIVE, "either:x whole:x").await;
}

#[tokio::test]
async fn durations_count_only_uptime_across_a_stop_a_kill_and_a_jump() {
    let f = Fixture::new().await;
    let clock = f.engine.clock();
    f.sql("CREATE ALERT held ON s WHEN v > 5 FOR 8h").await;
    f.sql("CREATE ALERT silent ON s WHEN NO DATA FOR 8h").await;
    let written_ns = clock.now_ns();
    f.sql("INSERT INTO t USING s TAGS (1) VALUES (NOW, 9)").await;

    for is_killed in [true, false] {
        let mut supervisor = AlertSupervisor::start(&f.services.rules);
        await_heartbeat(&f).await;
        if is_killed {
            clock.jump_ns(5 * HOUR_NS);
            await_heartbeat(&f).await;
            clock.advance_ns(3 * HOUR_NS);
            await_heartbeat(&f).await;
        } else {
            clock.advance_ns(3 * HOUR_NS);
            supervisor.stop().await;
        }
        drop(supervisor);
        clock.advance_ns(10 * HOUR_NS);
    }
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_heartbeat(&f).await;
    assert_eq!(f.sql(ACTIVE).await, [""; 0]);

    clock.advance_ns(3 * HOUR_NS);
    await_rows(&f, ACTIVE, "held:t silent:t").await;
    let start = f.sql("SELECT CAST(start_ts AS BIGINT) FROM _executor.alarms WHERE `type` = 'silent'").await;
    assert_eq!((start.concat().parse::<i64>().unwrap() - written_ns) / HOUR_NS, 8 + 5 + 10 + 10);
}

#[tokio::test]
async fn an_alert_keeps_its_state_through_reloads_and_wakes_after_a_pause() {
    let f = Fixture::new().await;
    f.sql("CREATE ALERT held ON s WHEN v > 5 FOR 1h").await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    f.sql("INSERT INTO t USING s TAGS (1) VALUES (NOW, 9)").await;
    f.sql("CREATE OR REPLACE ALERT held ON s WHEN v > 5 FOR 1h SEVERITY CRITICAL").await;
    f.sql("PAUSE ALERT held FOR 2h").await;
    f.sql("INSERT INTO w USING s TAGS (1) VALUES (NOW, 9)").await;
    await_heartbeat(&f).await;
    f.engine.clock().advance_ns(3 * HOUR_NS);
    await_rows(&f, ACTIVE, "held:t held:w").await;
}
