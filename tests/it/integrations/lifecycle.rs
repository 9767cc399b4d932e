//! Disabling, changing and dropping an integration, and restarts of the server.

use tokio::time::Instant;

use super::receiver::{Answer, OK, Receiver};
use super::{Fixture, RETRY_FOR_EVER, create_statement, sink_keys};
use crate::mqtt::metric;
use crate::support::{connect, number, wait_for};

async fn disable(fixture: &Fixture) {
    fixture.run("DISABLE INTEGRATION hook").await;
    fixture.await_event("hook", "LC_EVENT", "event", "STOPPED").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_written_while_disabled_arrive_after_enable() {
    let settings = "integrations.cleanup_period_sec = 1\nintegrations.cleanup_ttl_sec = 0";
    let (fixture, receiver) = (Fixture::start_with(settings).await, Receiver::start());
    fixture.create("hook", &receiver, "").await;
    fixture.write(0..20).await;
    receiver.await_values(0..20).await;
    disable(&fixture).await;
    fixture.write(20..320).await;
    assert_eq!(fixture.shown::<String>("hook", "state").await.unwrap(), "Disabled");
    assert_eq!(receiver.requests().len(), 20);
    fixture.run("ENABLE INTEGRATION hook").await;
    receiver.await_values(0..320).await;
    assert_eq!(receiver.values(), Vec::from_iter(0..320));
}

#[tokio::test(flavor = "multi_thread")]
async fn four_groups_of_statistics_are_logged() {
    let (fixture, receiver) = (Fixture::start_with("stats.print_interval_ms = 200").await, Receiver::start());
    fixture.create("hook", &receiver, "").await;
    fixture.write(0..1).await;
    for line in [
        r#"integration statistics integration="hook" totalMsgs=1"#,
        r#"integration activity sink="HTTP" name="start" state="success" count=1"#,
        r#"integration activity sink="HTTP" name="msg_uplink" state="success" count=1"#,
        r#"integration states sink="HTTP" state="started" count=1"#,
        "event queue statistics queueSize=",
    ] {
        fixture.server.await_log(line);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_and_gauges_follow_the_state_and_the_backlog() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    fixture.create("hook", &receiver, "").await;
    fixture.await_event("hook", "LC_EVENT", "event", "STARTED").await;
    let events = fixture.column::<String>("SHOW INTEGRATION hook EVENTS TYPE LC_EVENT", "event").await;
    assert_eq!(events, ["STARTED", "CREATED"]);
    let vgroups = fixture.column::<i64>("SHOW d.VGROUPS", "vgroup_id").await;
    let sum = |name| -> f64 {
        let series = |vgroup| format!("integration_{name}{{integration=\"hook\",vgroup=\"{vgroup}\"}}");
        vgroups.iter().map(|vgroup| metric(&fixture.server, &series(vgroup))).sum()
    };
    let disabled = || metric(&fixture.server, r#"integration_state{type="HTTP",state="disabled"}"#);
    fixture.write(0..10).await;
    fixture.await_count("hook", "lag_versions", 0).await;

    disable(&fixture).await;
    let before = Instant::now();
    fixture.write(10..11).await;
    wait_for("the row has an age", || async { sum("oldest_seconds") > 0.0 }).await;
    let oldest_ms = fixture.shown::<i64>("hook", "oldest_ms").await.unwrap();
    assert!(oldest_ms <= before.elapsed().as_millis() as i64 + 1, "the earlier commit does not count");
    assert!(sum("lag_versions") >= 1.0 && disabled() == 1.0);

    fixture.run("ENABLE INTEGRATION hook").await;
    fixture.await_count("hook", "lag_versions", 0).await;
    assert_eq!([sum("lag_versions"), sum("oldest_seconds"), disabled()], [0.0; 3]);
    disable(&fixture).await;
    assert_eq!(disabled(), 1.0);
    fixture.run("DROP INTEGRATION hook").await;
    assert_eq!(disabled(), 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backlog_of_a_long_disabled_integration_is_dropped() {
    let settings = "integrations.cleanup_period_sec = 1\nintegrations.cleanup_ttl_sec = 1";
    let (fixture, receiver) = (Fixture::start_with(settings).await, Receiver::start());
    fixture.create("hook", &receiver, "").await;
    disable(&fixture).await;
    fixture.write(0..20).await;
    fixture.await_event("hook", "LC_EVENT", "event", "BACKLOG_DROPPED").await;
    fixture.run("ENABLE INTEGRATION hook").await;
    fixture.write(20..40).await;
    receiver.await_values(20..40).await;
    assert_eq!(receiver.values(), Vec::from_iter(20..40));
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_that_retention_deleted_is_reported() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    fixture.create("hook", &receiver, "").await;
    disable(&fixture).await;
    fixture.write(0..20).await;
    fixture.run("ALTER DATABASE d WAL_RETENTION_PERIOD 1").await;
    let first = "SELECT MIN(wal_first) FROM information_schema.ins_vgroups WHERE db_name = 'd'";
    let before = number(&fixture.0, first).await;
    wait_for("retention", || async {
        fixture.run("FLUSH DATABASE d").await;
        fixture.run("TRIM DATABASE d WAL").await;
        number(&fixture.0, first).await > before
    })
    .await;
    fixture.run("ALTER DATABASE d WAL_RETENTION_PERIOD 3600").await;
    fixture.write(20..40).await;
    fixture.run("ENABLE INTEGRATION hook").await;
    receiver.await_values(20..40).await;
    fixture.await_event("hook", "ERROR", "error", "0x710b").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_url_gets_the_rows_that_the_old_one_did_not_accept() {
    let (fixture, old, new) = (Fixture::start().await, Receiver::start(), Receiver::start());
    fixture.create("hook", &old, RETRY_FOR_EVER).await;
    fixture.write(0..100).await;
    fixture.await_count("hook", "lag_versions", 0).await;
    old.answer(|_| Answer::Status(503));
    fixture.write(100..200).await;
    fixture.await_shown("hook", "health", "degraded").await;
    fixture.run(&format!("ALTER INTEGRATION hook SET ('restEndpointUrl' = '{}')", new.url())).await;
    new.await_values(100..200).await;
    assert_eq!((old.values(), new.values()), (Vec::from_iter(0..100), Vec::from_iter(100..200)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_integration_leaves_no_offsets_to_its_namesake() {
    let (fixture, down, receiver) = (Fixture::start().await, Receiver::closed(), Receiver::start());
    fixture.create("hook", &down, RETRY_FOR_EVER).await;
    fixture.write(0..20).await;
    fixture.await_shown("hook", "health", "degraded").await;
    fixture.run("DROP INTEGRATION hook").await;
    wait_for("the group is gone", || async {
        fixture.column::<String>("SHOW SUBSCRIPTIONS", "consumer_group").await.is_empty()
    })
    .await;
    fixture.create("hook", &receiver, "").await;
    fixture.write(20..40).await;
    receiver.await_values(20..40).await;
    assert_eq!(receiver.values(), Vec::from_iter(20..40));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_server_resumes_delivery_and_keeps_each_state() {
    let (mut fixture, receiver, unused) = (Fixture::start().await, Receiver::start(), Receiver::start());
    fixture.create("hook", &receiver, RETRY_FOR_EVER).await;
    fixture.run(&create_statement("off", &unused.url(), "").replace(" WITH", " DISABLED WITH")).await;
    let closed = Receiver::closed();
    let keys = sink_keys("MQTT", closed.address().port());
    fixture.run(&format!("CREATE INTEGRATION down TYPE MQTT FROM TOPIC readings WITH ({keys})")).await;
    fixture.await_shown("down", "state", "Failed").await;
    fixture.stall_halfway(&receiver).await;
    fixture.server.kill_and_restart_on_the_same_port();
    receiver.answer(|_| OK);
    receiver.await_values(0..400).await;
    assert!(receiver.values().len() <= 400 + 2 * 70, "each vgroup repeats at most a pack and a WAL record");
    fixture.await_shown("hook", "state", "Active").await;
    fixture.await_shown("off", "state", "Disabled").await;
    fixture.await_shown("down", "state", "Failed").await;
    assert!(unused.requests().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_restart_repeats_nothing() {
    let (mut fixture, receiver) = (Fixture::start().await, Receiver::start());
    fixture.create("hook", &receiver, "").await;
    fixture.write(0..40).await;
    receiver.await_values(0..40).await;
    assert!(fixture.server.terminate().success());
    fixture.server.start_again();
    fixture.session.0 = connect(&fixture.server).await;
    fixture.write(40..60).await;
    receiver.await_values(0..60).await;
    assert_eq!(receiver.values(), Vec::from_iter(0..60));
}
