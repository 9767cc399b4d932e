//! Alerts: their alarms and notifications, through restarts and failovers.

use model::Code;
use serde_json::json;

use super::{Chain, Fixture, Session};
use crate::integrations::receiver::{Answer, OK, Receiver};
use crate::support::{Cluster, connect, number, wait_for};

impl Session {
    /// Writes rows to one table in one statement. Each is a second and a value.
    async fn report(&self, table: i64, rows: &[(i64, &str)]) {
        self.report_since(1_700_000_000_000, table, rows).await;
    }

    /// The seconds count from `first_ms`.
    async fn report_since(&self, first_ms: i64, table: i64, rows: &[(i64, &str)]) {
        let row = |(second, v): &(i64, &str)| format!("({}, {v}, 'north')", first_ms + second * 1_000);
        let rows = String::from_iter(rows.iter().map(row));
        self.run(&format!("INSERT INTO d.t{table} USING d.m TAGS ({table}) VALUES {rows}")).await;
    }

    /// Waits for these alarms of an alert, by table and then age. `+` is active, and `-` is cleared.
    async fn await_history(&self, alert: &str, expected: &str) {
        let sql = format!(
            "SELECT CONCAT(originator, CASE WHEN clear_ts IS NULL THEN '+' ELSE '-' END) AS alarm \
             FROM _executor.alarms WHERE `type` = '{alert}' ORDER BY originator, row_key"
        );
        wait_for(&format!("{alert} has the alarms {expected}"), || async {
            self.column::<String>(&sql, "alarm").await.join(" ") == expected
        })
        .await;
    }

    async fn await_alert(&self, alert: &str, state: &str) {
        let sql = format!("SHOW ALERTS LIKE '{alert}'");
        wait_for(&format!("{alert} is {state}"), || async {
            self.column::<String>(&sql, "state").await == [state]
        })
        .await;
    }

    async fn use_one_partition(&self) {
        self.run("ALTER QUEUE Main SET ('partitions' = 1)").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_condition_raises_clears_and_notifies() {
    let (f, receiver, other) = (Fixture::start().await, Receiver::start(), Receiver::start());
    f.use_one_partition().await;
    let live_ms = number(&f.session.0, "SELECT CAST(NOW AS BIGINT)").await - 10_000;
    for (name, url) in [("hook", receiver.url()), ("other", other.url() + "?missing=$[tags.none]")] {
        f.run(&format!("CREATE INTEGRATION {name} TYPE HTTP FROM ALERTS WITH ('restEndpointUrl' = '{url}')"))
            .await;
    }
    f.report_since(live_ms, 1, &[(5, "20")]).await;
    f.run("CREATE ALERT hot ON d.m WHEN NOT (v <= 50) AND g >= 0 SEVERITY critical NOTIFY hook").await;
    f.run("CREATE ALERT one ON d.t2 WHEN v > 50 NOTIFY other").await;
    assert_eq!(f.column::<String>("SHOW TOPICS", "topic_name").await, ["readings"]);

    // A late row and a NULL change nothing. The table t10 is new.
    f.report_since(live_ms, 1, &[(4, "30"), (6, "NULL")]).await;
    f.report_since(live_ms, 10, &[(1, "60"), (2, "40"), (3, "70"), (4, "NULL"), (5, "80")]).await;
    f.await_history("hot", "t10- t10+").await;

    let id = f.column::<String>("SHOW ALARMS ACTIVE", "id").await.remove(0);
    f.run(&format!("ACK ALARM '{id}'")).await;
    f.run(&format!("CLEAR ALARM '{id}'")).await;
    f.report_since(live_ms, 10, &[(6, "90")]).await;
    f.await_history("hot", "t10- t10- t10+").await;
    f.run("DROP TABLE d.t10").await;
    f.await_history("hot", "t10- t10- t10-").await;

    wait_for("every change is delivered", || async { receiver.accepted().len() >= 6 }).await;
    let rows = Vec::from_iter(receiver.accepted().into_iter().map(|request| request.body["row"].clone()));
    assert_eq!(Vec::from_iter(rows.iter().map(|row| &row["status"])), ["RAISED", "CLEARED"].repeat(3));
    assert_eq!(rows[0]["text"], "CRITICAL: hot on d.t10: NOT (v <= 50) AND g >= 0 (v = 60)");
    assert_eq!(rows[0]["reading"], json!({"ts": rows[0]["start_time"], "v": 60}));
    assert_eq!(
        (&rows[1]["text"], &rows[1]["tags"]),
        (&json!("CLEARED: hot on d.t10 (v = 40)"), &json!({"g": 10}))
    );

    assert_eq!(rows[3]["text"], "CLEARED: hot on d.t10 (by a user or a chain)");
    assert_eq!(rows[5]["text"], "CLEARED: hot on d.t10 (the alert no longer watches it)");

    f.report_since(live_ms, 2, &[(1, "60")]).await;
    f.await_history("one", "t2+").await;
    f.await_history("hot", "t10- t10- t10- t2+").await;
    assert!(f.error("DROP INTEGRATION hook").await.message().contains("hot"));
    f.run("DROP ALERT one").await;
    f.await_history("one", "t2-").await;
    wait_for("the drop is delivered", || async { other.accepted().len() >= 2 }).await;
    assert!(other.accepted().iter().all(|request| request.body["row"]["alert"] == "one"));
    f.run("DROP INTEGRATION other").await;

    // The rows of this write have different columns.
    f.run("INSERT INTO d.t3 (ts, v) VALUES (NOW, 1) (NOW + 2s, 1) d.t3 VALUES (NOW + 1s, 60, 'x')").await;
    f.await_history("hot", "t10- t10- t10- t2+ t3-").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hovering_value_notifies_once_and_a_late_excursion_sends_a_summary() {
    let (f, receiver) = (Fixture::start().await, Receiver::start());
    let (url, now_ms) = (receiver.url(), number(&f.session.0, "SELECT CAST(NOW AS BIGINT)").await);
    f.run(&format!("CREATE INTEGRATION hook TYPE HTTP FROM ALERTS WITH ('restEndpointUrl' = '{url}')")).await;
    f.run("CREATE ALERT warm ON d.m WHEN v > 8 FOR 1m CLEAR WHEN v < 6 NOTIFY hook").await;
    f.report_since(now_ms, 1, &[(-300, "9"), (-200, "7"), (-100, "9"), (-50, "7")]).await;
    f.report_since(now_ms, 1, &[(-9_000, "14"), (-5_000, "14"), (-1_800, "4")]).await;
    wait_for("the summary is delivered", || async { receiver.accepted().len() >= 2 }).await;
    f.report_since(now_ms, 1, &[(0, "5")]).await;
    wait_for("the clear is delivered", || async { receiver.accepted().len() >= 3 }).await;

    let rows = Vec::from_iter(receiver.accepted().into_iter().map(|request| request.body["row"].clone()));
    assert_eq!(Vec::from_iter(rows.iter().map(|row| &row["status"])), ["RAISED", "SUMMARY", "CLEARED"]);
    assert_eq!((&rows[1]["table"], &rows[1]["summary"]["alarms"]), (&json!("t1"), &json!(1)));
    assert_eq!((&rows[2]["alarm_id"], &rows[2]["reading"]["v"]), (&rows[0]["alarm_id"], &json!(5)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_notification_holds_up_no_other_and_can_be_retried() {
    let (f, receiver) = (Fixture::start().await, Receiver::start());
    receiver
        .answer(|request| if request.body["row"]["status"] == "RAISED" { Answer::Status(400) } else { OK });
    let url = receiver.url();
    f.run(&format!("CREATE INTEGRATION hook TYPE HTTP FROM ALERTS WITH ('restEndpointUrl' = '{url}')")).await;
    f.run("CREATE ALERT hot ON d.m WHEN v > 50 NOTIFY hook").await;
    f.run("INSERT INTO d.t1 (ts, v) VALUES (NOW, 60) (NOW + 1s, 40)").await;
    wait_for("the second notification is delivered", || async { receiver.accepted().len() == 1 }).await;
    wait_for("the first is a dead letter", || async {
        f.column::<String>("SHOW DEAD LETTERS FROM hook", "error").await.len() == 1
    })
    .await;

    receiver.answer(|_| OK);
    f.run("RETRY DEAD LETTERS FROM hook").await;
    let retried = || receiver.accepted().into_iter().find(|it| it.body["row"]["status"] == "RAISED");
    wait_for("the dead letter is delivered", || async { retried().is_some() }).await;
    assert_eq!(retried().unwrap().body["row"], receiver.requests()[0].body["row"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn history_sends_one_summary_and_an_acknowledged_alarm_one_clear() {
    let (f, receiver) = (Fixture::start().await, Receiver::start());
    let url = receiver.url();
    f.run(&format!("CREATE INTEGRATION hook TYPE HTTP FROM ALERTS WITH ('restEndpointUrl' = '{url}')")).await;
    f.run("CREATE ALERT hot ON d.m WHEN v > 50 NOTIFY hook").await;
    let rows = || Vec::from_iter(receiver.accepted().into_iter().map(|request| request.body["row"].clone()));
    f.report(1, &[(0, "60"), (1, "40"), (2, "70"), (3, "40"), (4, "80"), (5, "40")]).await;
    wait_for("the summary is delivered", || async { !rows().is_empty() }).await;

    // The reading that clears the alarm is older than its acknowledgement.
    let live_ms = number(&f.session.0, "SELECT CAST(NOW AS BIGINT)").await - 10_000;
    f.report_since(live_ms, 1, &[(0, "60")]).await;
    f.await_history("hot", "t1- t1- t1- t1+").await;
    let id = f.column::<String>("SHOW ALARMS ACTIVE", "id").await.remove(0);
    f.run(&format!("ACK ALARM '{id}'")).await;
    f.report_since(live_ms, 1, &[(1, "40"), (2, "70")]).await;
    wait_for("every change is delivered", || async { rows().len() >= 4 }).await;

    let rows = rows();
    let statuses = Vec::from_iter(rows.iter().map(|row| &row["status"]));
    assert_eq!(statuses, ["SUMMARY", "RAISED", "CLEARED", "RAISED"]);
    assert_eq!((&rows[0]["summary"]["alarms"], &rows[0]["table"]), (&json!(3), &json!("t1")));
    assert_eq!(rows[2]["clear_time"], rows[2]["reading"]["ts"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alert_says_why_it_cannot_be_created_or_run() {
    let f = Fixture::start().await;
    f.use_one_partition().await;
    f.run("CREATE INTEGRATION plain TYPE HTTP FROM TOPIC readings DISABLED WITH ('restEndpointUrl' = 'http://127.0.0.1:1')")
        .await;
    f.run("CREATE TABLE d.n (ts TIMESTAMP, v INT, w INT)").await;
    f.run("CREATE USER u PASS 'Secret_123'").await;
    f.run("GRANT READ ON d.* TO u").await;
    let mut options = client::ConnectionSettings::new(f.server.address());
    options.user = "u".into();
    options.password = "Secret_123".into();
    let user = Session(client::Connection::open(options).await.unwrap());
    user.run("CREATE ALERT a ON d.n WHEN v > 5").await;
    for (sql, code) in [
        ("CREATE ALERT a ON d.m WHEN v > 5", Code::RuleExists),
        ("CREATE ALERT b ON d.m WHEN AVG(v) > 5", Code::InvalidTopicQuery),
        ("CREATE ALERT b ON d.m WHEN v > 5 NOTIFY nobody", Code::IntegrationNotExist),
        ("CREATE ALERT b ON d.m WHEN v > 5 NOTIFY plain", Code::IntegrationConfig),
        ("CREATE TOPIC `_alert.b` AS STABLE d.m", Code::InvalidIdentifier),
        ("DROP ALERT b", Code::RuleNotExist),
    ] {
        assert_eq!(f.error(sql).await.code(), code, "{sql}");
    }

    f.run("REVOKE READ ON d.* FROM u").await;
    f.await_alert("a", "Paused").await;
    f.run("INSERT INTO d.n VALUES (NOW, 6, 0)").await;
    f.run("GRANT READ ON d.* TO u").await;
    f.await_history("a", "n+").await;
    f.run("DROP USER u").await;
    f.await_alert("a", "Paused").await;

    let sql = f.column::<String>("SHOW CREATE ALERT a", "create_sql").await.remove(0);
    f.run(&sql.replace("CREATE", "CREATE OR REPLACE")).await;
    f.await_alert("a", "Active").await;
    f.run("INSERT INTO d.n VALUES (NOW + 1s, 7, 0)").await;
    f.await_history("a", "n+").await;
    assert_eq!(f.error("DROP DATABASE _executor").await.code(), Code::RuleExists);
    f.run("ALTER TABLE d.n DROP COLUMN v").await;
    f.await_alert("a", "Failed").await;
    f.run("DROP TABLE d.n").await;
    f.await_history("a", "n-").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn durations_and_alarms_survive_a_crash_and_a_restart() {
    let mut f = Fixture::start().await;
    f.use_one_partition().await;
    f.run("CREATE STABLE d.q (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    f.run("CREATE TABLE d.q0 USING d.q TAGS (0)").await;
    f.run("CREATE ALERT hot ON d.m WHEN v > 50").await;
    f.run("CREATE ALERT held ON d.m WHEN v > 50 FOR 2s").await;
    f.run("CREATE ALERT silent ON d.q WHEN NO DATA FOR 1s").await;
    f.run("CREATE TABLE d.q1 USING d.q TAGS (1)").await;
    f.await_history("silent", "q0+ q1+").await;
    f.report(0, &[(0, "60"), (1, "40"), (2, "70")]).await;
    f.await_history("hot", "t0- t0+").await;

    f.server.kill();
    f.server.start_again();
    f.session = Session(connect(&f.server).await);
    f.await_history("held", "t0+").await;
    f.run("INSERT INTO d.q0 VALUES (NOW, 1)").await;
    f.run("DROP TABLE d.q1").await;
    f.await_history("silent", "q0- q0+ q1-").await;

    f.server.terminate();
    f.server.start_again();
    f.session = Session(connect(&f.server).await);
    f.report(0, &[(1, "30"), (3, "80"), (4, "30")]).await;
    f.await_history("held", "t0-").await;
    f.await_history("hot", "t0- t0-").await;
    f.await_history("silent", "q0- q0+ q1-").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alert_that_asks_for_it_sends_each_activity_event_once() {
    let (mut f, receiver) = (Fixture::start().await, Receiver::start());
    f.run("ALTER QUEUE Main SET ('partitions' = 1, 'packProcessingTimeout' = 60000)").await;
    let chain = Chain::new("Presence")
        .node("type", "filter.TbMsgTypeSwitchNode", json!({}))
        .script(
            "wrap",
            "transform.TbTransformMsgNode",
            "return {msg: {state: msg, about: metadata, kind: msgType}};",
        )
        .post("tell", &receiver.url())
        .link("type", "Inactivity Event", "wrap")
        .link("type", "Activity Event", "wrap")
        .link("wrap", "Success", "tell");
    f.set_root("Main", &chain).await;
    f.run("CREATE ALERT plain ON d.t1 WHEN NO DATA FOR 1s").await;
    f.run("CREATE ALERT offline ON d.t0 WHEN NO DATA FOR 1s WITH ACTIVITY EVENTS").await;
    let sql = f.column::<String>("SHOW CREATE ALERT offline", "create_sql").await.remove(0);
    assert!(sql.ends_with(" WITH ACTIVITY EVENTS"), "{sql}");
    f.await_history("plain", "t1+").await;
    wait_for("the silence is reported", || async { !receiver.accepted().is_empty() }).await;
    // Otherwise the queue could run the event again after the crash.
    f.drain("Main").await;

    f.server.kill();
    f.server.start_again();
    f.session = Session(connect(&f.server).await);
    f.await_alert("offline", "Active").await;
    f.report(0, &[(5, "1")]).await;
    wait_for("the row and the next silence are reported", || async { receiver.accepted().len() >= 3 }).await;
    f.drain("Main").await;

    let mut events = Vec::from_iter(receiver.accepted().into_iter().map(|request| request.body));
    let time = |event: &serde_json::Value, key: &str| event["state"][key].as_i64().unwrap();
    events.sort_by_key(|event| (time(event, "lastInactivityAlarmTime"), time(event, "lastActivityTime")));
    let kinds = Vec::from_iter(events.iter().map(|event| &event["kind"]));
    assert_eq!(kinds, ["INACTIVITY_EVENT", "ACTIVITY_EVENT", "INACTIVITY_EVENT"]);
    let state = json!({
        "active": true, "lastConnectTime": 0, "lastDisconnectTime": 0, "lastActivityTime": 1_700_000_005_000_i64,
        "lastInactivityAlarmTime": time(&events[0], "lastInactivityAlarmTime"), "inactivityTimeout": 1_000,
    });
    assert_eq!(events[1]["state"], state);
    let about = ["deviceName", "deviceType", "scope", "tm_alert"].map(|key| &events[0]["about"][key]);
    assert_eq!(about, ["t0", "m", "SERVER_SCOPE", "offline"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alert_follows_a_split_and_a_failover() {
    let mut cluster = Cluster::start().await;
    let session = Session(cluster.connect().await);
    session.prepare("VGROUPS 1 REPLICA 3").await;
    session.use_one_partition().await;
    session.run("CREATE ALERT hot ON d.m WHEN v > 50").await;
    session.report(0, &[(0, "60"), (1, "40"), (2, "70")]).await;
    let vgroup_of =
        |name: &str| format!("SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = '{name}'");
    session.run(&format!("SPLIT VGROUP {}", number(&session.0, &vgroup_of("d")).await)).await;
    session.report(1, &[(0, "60")]).await;
    session.await_history("hot", "t0- t0+ t1+").await;

    let leader = cluster.leader(number(&session.0, &vgroup_of("_executor")).await as u32).await;
    cluster.kill(leader);
    let session = Session(cluster.connect_to(cluster.up()[0]).await);
    session.report(0, &[(3, "40")]).await;
    session.report(2, &[(0, "60")]).await;
    session.await_history("hot", "t0- t0- t1+ t2+").await;
    session.await_alert("hot", "Active").await;
}
