//! The durations of retention policies apply to SQL, streams and splits, and the tools that copy a database name them. New
//! readers leave out rollups.

use std::time::{SystemTime, UNIX_EPOCH};

use model::ALL_POLICIES;

use super::post;
use crate::support::{Server, connect, number, tidemark, wait_for};

const DAY_S: u64 = 86_400;

fn answer(server: &Server, text: &str) -> String {
    post(server, &format!("/query?db=d&q={}", text.replace(' ', "+")), "")
}

fn influxql(server: &Server, text: &str) {
    let response = answer(server, text);
    assert!(response.contains("statement_id") && !response.contains("\"error\""), "{text}: {response}");
}

fn write(server: &Server, policy: &str, days_ago: &[u64]) -> String {
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let lines =
        Vec::from_iter(days_ago.iter().map(|days| format!("m,h=a v={days} {}", now_s - days * DAY_S)));
    post(server, &format!("/write?db=d&precision=s&rp={policy}"), &lines.join("\n"))
}

fn rows(server: &Server, sql: &str) -> String {
    Vec::from_iter(server.sql(sql).lines().skip(1)).join(" ")
}

fn notes(server: &Server, command: &str, args: &[&str]) -> String {
    let output = server.run(command, args);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// A series in each of two policies, with points of 1, 20 and 60 days ago.
fn with_two_policies() -> Server {
    let server = Server::start();
    server.sql("CREATE DATABASE d VGROUPS 1 DURATION 1d KEEP 90d PRECISION 'ns'");
    influxql(&server, "CREATE RETENTION POLICY year ON d DURATION 365d REPLICATION 1");
    for policy in ["autogen", "year"] {
        assert!(write(&server, policy, &[1, 20, 60]).starts_with("HTTP/1.1 204"));
    }
    server
}

#[test]
fn each_policy_refuses_and_loses_only_its_own_rows() {
    let server = with_two_policies();
    server.sql("CREATE TABLE d.t (`_ts` TIMESTAMP, v INT); INSERT INTO d.t VALUES (NOW - 60d, 60) (NOW, 0)");
    assert!(server.sql_error("INSERT INTO d.t VALUES (NOW - 91d, 91)").contains("retention policy autogen"));
    server.sql("FLUSH DATABASE d");
    let vgroup = rows(&server, "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = 'd'");
    server.sql(&format!("SPLIT VGROUP {vgroup}"));

    influxql(&server, "ALTER RETENTION POLICY autogen ON d DURATION 10d");
    assert!(write(&server, "", &[2, 11]).contains("points beyond retention policy dropped=1"));
    assert!(write(&server, "year", &[100]).starts_with("HTTP/1.1 204"));
    let old = "INSERT INTO d.new USING d.m (`_rp`) TAGS ('year') VALUES (NOW - 366d, 366)";
    assert!(server.sql_error(old).contains("accepted now"));

    // The rows are deleted, so a longer duration does not bring them back.
    server.sql("FLUSH DATABASE d; TRIM DATABASE d");
    influxql(&server, "ALTER RETENTION POLICY autogen ON d DURATION 90d");
    let of = |policy: &str| {
        rows(&server, &format!("SELECT CAST(v AS INT) FROM d.m WHERE `_rp` {policy} ORDER BY v"))
    };
    assert_eq!(
        [of("IS NULL"), of("= 'year'"), rows(&server, "SELECT v FROM d.t")],
        ["1 2", "1 20 60 100", "0"]
    );

    let altered = |keep: &str| notes(&server, "sql", &["-s", &format!("ALTER DATABASE d KEEP {keep}")]);
    assert!(altered("400d").contains("autogen still keeps its rows for 90d"));
    assert!(altered("95d").contains("shortens these retention policies to 95d: year"));
    assert_eq!(of("= 'year'"), "1 20 60");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_keeps_the_results_of_one_policy_and_still_updates_those_of_a_longer_one() {
    let server = with_two_policies();
    let connection = connect(&server).await;
    server.sql(
        "CREATE DATABASE totals VGROUPS 1 PRECISION 'ns'; FLUSH DATABASE d; \
         CREATE STREAM daily TRIGGER AT_ONCE IGNORE EXPIRED 0 IGNORE UPDATE 0 FILL_HISTORY 1 INTO totals.days AS \
           SELECT _wstart AS ts, COUNT(*) AS n FROM d.m WHERE _rp IS NULL OR _rp = 'year' \
           PARTITION BY tbname INTERVAL(1d)",
    );
    let has_total =
        async |expected| number(&connection, "SELECT COUNT(*) FROM totals.days").await == expected;
    wait_for("the history", || has_total(6)).await;

    influxql(&server, "ALTER RETENTION POLICY autogen ON d DURATION 10d");
    server.sql("TRIM DATABASE d");
    influxql(&server, "ALTER RETENTION POLICY autogen ON d DURATION 90d");
    assert_eq!(rows(&server, &format!("SELECT COUNT(*) FROM d.m WHERE {ALL_POLICIES}")), "4");

    // The first of these windows is final, and the second is not.
    write(&server, "autogen", &[40]);
    write(&server, "year", &[40]);
    wait_for("the late point of the longer policy", || has_total(7)).await;
    let status = "SELECT final_changes FROM information_schema.ins_streams";
    wait_for("the ignored point", || async { number(&connection, status).await == 1 }).await;
}

#[test]
fn an_export_and_a_replica_name_the_policies_and_shorten_nothing() {
    let (server, target) = (with_two_policies(), Server::start());
    write(&server, "year", &[200]);
    let listed = "'autogen' 90d DEFAULT, 'year' 365d";
    let dir = server.scratch().join("out").display().to_string();
    assert!(notes(&server, "export", &["d", "--to", &dir]).contains(listed));
    notes(&target, "import", &[&dir, "--into", "imported"]);

    server.sql("CREATE TOPIC all_of_d WITH META AS DATABASE d");
    let mut replicate = tidemark();
    replicate.args(["replicate", "--from", server.address(), "--to", target.address()]);
    let output = replicate.args(["--topic", "all_of_d", "--until-end"]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains(listed), "{output:?}");
    for database in ["imported", "d"] {
        assert_eq!(rows(&target, &format!("SELECT COUNT(*) FROM {database}.m WHERE {ALL_POLICIES}")), "7");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_a_topic_and_an_alert_do_not_take_a_later_rollup_for_readings() {
    let server = Server::start();
    let connection = connect(&server).await;
    server.sql("CREATE DATABASE d VGROUPS 1 PRECISION 'ns'");
    influxql(&server, "CREATE RETENTION POLICY year ON d DURATION 365d REPLICATION 1");
    write(&server, "", &[2]);
    server.sql(
        "USE d; CREATE MATERIALIZED VIEW daily AS SELECT _wstart AS ts, COUNT(*) AS n FROM m INTERVAL(1d); \
         CREATE TOPIC readings AS SELECT v FROM m; CREATE ALERT quiet ON m WHEN NO DATA FOR 1s",
    );
    write(&server, "year", &[2, 20]);
    // Its result shows that the readers have passed the rollup.
    write(&server, "", &[5]);

    wait_for("the view", || async { number(&connection, "SELECT COUNT(*) FROM d.daily").await == 2 }).await;
    assert_eq!(rows(&server, "SELECT n FROM d.daily"), "1 1");
    let args =
        ["readings", "-g", "g", "--from", "earliest", "--limit", "2", "--timeout", "60s", "-o", "json"];
    let delivered = String::from_utf8(server.run("subscribe", &args).stdout).unwrap();
    assert!(delivered.contains(r#""v":5"#) && !delivered.contains(r#""v":20"#), "{delivered}");
    let alarms = "SELECT COUNT(*) FROM _executor.alarms";
    wait_for("the alarm", || async { number(&connection, alarms).await > 0 }).await;
    assert!(!server.sql("SHOW ALARMS").contains("year"));
}

#[test]
fn a_policy_does_not_delete_the_rows_of_tables_from_sql() {
    const SHORTEN: &str = "ALTER RETENTION POLICY autogen ON d DURATION 10d";
    const DROP: &str = "DROP RETENTION POLICY autogen ON d";
    let server = with_two_policies();
    server.sql(
        "USE d; CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (k INT); CREATE TABLE n (ts TIMESTAMP, v INT); \
         INSERT INTO s1 USING s TAGS (1) VALUES (NOW - 30d, 1) n VALUES (NOW - 30d, 1)",
    );
    let assert_refused = |statement: &str, table: &str| {
        let refusal = answer(&server, statement);
        assert!(refusal.contains(&format!("the table {table},")) && refusal.contains("KEEP"), "{refusal}");
    };
    assert_refused(DROP, "s");
    assert_refused("ALTER RETENTION POLICY autogen ON d DURATION 40d", "s");
    for (table, remedy) in [("s", "ALTER TABLE d.s1 KEEP 90d"), ("n", "ALTER TABLE d.n KEEP 90d")] {
        assert_refused(SHORTEN, table);
        server.sql(remedy);
    }
    influxql(&server, SHORTEN);
    influxql(&server, "DROP RETENTION POLICY year ON d");
    assert_eq!(rows(&server, "SELECT v FROM d.s UNION ALL SELECT v FROM d.n"), "1 1");
    server.sql("DELETE FROM d.s");
    influxql(&server, DROP);
}

#[test]
fn a_measurement_of_another_policy_does_not_decide_the_type_of_a_field() {
    let server = with_two_policies();
    post(&server, "/write?db=d", r#"kind_a v="text""#);
    post(&server, "/write?db=d&rp=year", "kind_b v=1.5");
    let selected = answer(&server, "SELECT v FROM /kind/");
    assert!(selected.contains(r#","text"]"#), "{selected}");
}
