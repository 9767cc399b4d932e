//! InfluxQL's continuous queries on a held clock, across restarts, and across a failover.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::cluster::http::post;
use crate::support::{Cluster, Server, wait_for};

const HOUR: Duration = Duration::from_hours(1);
/// Adds 1 to the point of each second, which therefore counts the runs that have computed it.
const COUNTER: &str = "CREATE CONTINUOUS QUERY counter ON d BEGIN SELECT max(v) + 1 AS v INTO runs FROM runs GROUP BY time(1s) END";

/// The result of the last statement, by root.
fn result(node: &Server, statements: &str) -> Value {
    let encoded: Vec<String> = statements.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let response = post(node, &format!("/query?db=d&epoch=s&q={}", encoded.concat()), "");
    let body: Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
    body["results"].as_array().and_then(|results| results.last()).unwrap_or(&body).clone()
}

fn execute(node: &Server, statements: &str) {
    let result = result(node, statements);
    assert!(result["error"].is_null(), "{result}");
}

fn rows(node: &Server, select: &str) -> Vec<Value> {
    result(node, select)["series"][0]["values"].as_array().cloned().unwrap_or_default()
}

/// A column of a query's row in the database `d`.
fn status(node: &Server, name: &str, column: &str) -> Value {
    let result = result(node, "SHOW CONTINUOUS QUERIES STATUS");
    let series = result["series"].as_array().unwrap().iter().find(|series| series["name"] == "d").unwrap();
    let index = series["columns"].as_array().unwrap().iter().position(|found| found == column).unwrap();
    series["values"].as_array().unwrap().iter().find(|row| row[0] == name).unwrap()[index].clone()
}

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn write(node: &Server, lines: impl Iterator<Item = String>) {
    let response = post(node, "/write?db=d&precision=s", &Vec::from_iter(lines).join("\n"));
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
}

fn start_counter(node: &Server) {
    let start_s = now_s();
    write(node, (0..900).map(|second| format!("runs v=0 {}", start_s + second)));
    execute(node, COUNTER);
}

/// Waits until the counter has computed a second after `after_s`, and returns the condition for the seconds from its first.
async fn await_count(node: &Server, after_s: u64) -> String {
    let time = |call: &str| rows(node, &format!("SELECT {call}(v) FROM runs WHERE v > 0")).pop()?[0].as_u64();
    wait_for("the counter runs", || async { time("last") > Some(after_s) }).await;
    format!("time >= {}s AND time <= {}s", time("first").unwrap(), time("last").unwrap())
}

/// Each second was computed once, or the statements in the status compute it. Returns how many they had to.
async fn check_counter(node: &Server, seconds: &str) -> usize {
    let skipped = || rows(node, &format!("SELECT v FROM runs WHERE v = 0 AND {seconds}")).len();
    assert_eq!(rows(node, "SELECT v FROM runs WHERE v > 1"), [Value::Null; 0]);
    let count = skipped();
    wait_for("the status has all skipped seconds", || async {
        if let Some(fills) = status(node, "counter", "missed").as_str() {
            execute(node, fills);
        }
        skipped() == 0
    })
    .await;
    count
}

#[tokio::test(flavor = "multi_thread")]
async fn rollups_follow_the_clock_and_an_outage_is_reported_after_restarts() {
    let mut server = Server::start_on_held_clock();
    execute(&server, "CREATE DATABASE d");
    start_counter(&server);
    await_count(&server, 0).await;
    server.kill();
    let killed_s = now_s();
    wait_for("two seconds are missed", || async { now_s() > killed_s + 2 }).await;
    server.start_again();
    let seconds = await_count(&server, now_s()).await;
    assert!(check_counter(&server, &seconds).await >= 2);
    let missed = status(&server, "counter", "missed");
    assert!(server.terminate().success());
    server.start_again();
    let until_first_end = |fills: &Value| fills.as_str().unwrap().split(';').next().unwrap().to_owned();
    assert_eq!(until_first_end(&status(&server, "counter", "missed")), until_first_end(&missed));
    execute(&server, "DROP CONTINUOUS QUERY counter ON d");

    // The clock is a little after a full hour. The second query reads what the first writes, and sorts before it.
    let start_s = now_s().next_multiple_of(3_600);
    server.advance(Duration::from_secs(start_s + 60 - now_s()));
    write(&server, (0..6).map(|half| format!("m v={half} {}", start_s + half * 1_800)));
    for (name, select) in
        [("z", "sum(v) AS v INTO hourly FROM m"), ("a", "max(v) AS v INTO copy FROM hourly")]
    {
        execute(
            &server,
            &format!("CREATE CONTINUOUS QUERY {name} ON d BEGIN SELECT {select} GROUP BY time(1h) END"),
        );
    }
    let hour = |index: u64| json!([start_s + index * 3_600, 4 * index + 1]);
    let await_hours = async |hours: &[u64]| {
        let expected = Vec::from_iter(hours.iter().copied().map(hour));
        wait_for("the rollup is written", || async { rows(&server, "SELECT v FROM copy") == expected }).await;
    };
    server.advance(HOUR);
    await_hours(&[0]).await;

    // A failed run is not repeated.
    server.sql("CREATE USER ann PASS 'Reader-pass-2'; GRANT ALL ON d.* TO ann");
    let create =
        "CREATE+CONTINUOUS+QUERY+hers+ON+d+BEGIN+SELECT+sum(v)+INTO+hers+FROM+m+GROUP+BY+time(1h)+END";
    let request = format!("POST /query?u=ann&p=Reader-pass-2&q={create} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n");
    let mut stream = std::net::TcpStream::connect(server.http_address()).unwrap();
    std::io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
    std::io::read_to_string(stream).unwrap();
    assert!(server.sql_error("DROP USER ann").contains("hers ON d"));
    server.sql("REVOKE WRITE ON d.* FROM ann");
    server.advance(HOUR);
    await_hours(&[0, 1]).await;
    wait_for("the failure is shown", || async { status(&server, "hers", "status") == "failing" }).await;
    assert!(server.log().contains("a continuous query is failing"));
    server.sql("GRANT WRITE ON d.* TO ann");
    server.advance(HOUR);
    await_hours(&[0, 1, 2]).await;
    wait_for("it runs again", || async { status(&server, "hers", "status") == "ok" }).await;
    assert_eq!(status(&server, "hers", "points_written"), 1);
    assert!(status(&server, "hers", "last_error").as_str().unwrap().contains("WRITE"));
    assert_eq!(rows(&server, "SELECT sum FROM hers"), [hour(2)]);
    execute(&server, status(&server, "hers", "missed").as_str().unwrap());
    assert_eq!(rows(&server, "SELECT sum FROM hers"), [hour(1), hour(2)]);
    assert_eq!(status(&server, "z", "missed"), Value::Null);

    // While the clock is behind, nothing is computed again.
    server.jump(-2 * 3_600_000);
    wait_for("it waits", || async { status(&server, "z", "status") == "failing" }).await;
    assert!(status(&server, "z", "last_error").as_str().unwrap().contains("CONFIRM CLOCK"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_daily_sum_over_a_policy_of_one_day_is_complete() {
    let server = Server::start_on_held_clock();
    execute(
        &server,
        "CREATE DATABASE d WITH DURATION 1d; CREATE RETENTION POLICY year ON d DURATION 52w REPLICATION 1",
    );
    let start_s = now_s().next_multiple_of(86_400);
    server.advance(Duration::from_secs(start_s + 60 - now_s()));
    write(&server, (0..24).map(|hour| format!("m v=1 {}", start_s + hour * 3_600)));
    execute(
        &server,
        "CREATE CONTINUOUS QUERY daily ON d BEGIN SELECT sum(v) INTO year.m FROM m GROUP BY time(1d) END",
    );
    server.advance(24 * HOUR);
    wait_for("the rollup is written", || async { !rows(&server, "SELECT sum FROM year.m").is_empty() }).await;
    assert_eq!(rows(&server, "SELECT sum FROM year.m"), [json!([start_s, 24])]);
    assert_eq!(rows(&server, "SELECT count(v) FROM m"), [json!([0, 23])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_runs_a_query_once_and_goes_on_after_a_failover() {
    let mut cluster = Cluster::start_at_previous_level().await;
    let leader = cluster.leader(1).await;
    let follower = leader % 3 + 1;
    cluster.node(follower).sql("CREATE DATABASE d VGROUPS 1 REPLICA 3");
    start_counter(cluster.node(follower));
    await_count(cluster.node(follower), now_s() + 1).await;

    // A frozen leader still takes itself for one when it wakes up.
    let leader = cluster.leader(1).await;
    let follower = leader % 3 + 1;
    cluster.pause(leader);
    await_count(cluster.node(follower), now_s() + 1).await;
    cluster.resume(leader);
    let seconds = await_count(cluster.node(leader), now_s() + 1).await;
    check_counter(cluster.node(leader), &seconds).await;
}
