//! Offsets: where a source starts, what it commits, and what happens when records are gone.

use std::path::PathBuf;
use std::sync::Arc;

use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::BaseRecord;
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

use super::brokers::{Broker as _, Kafka, TOPIC};
use super::{
    INTO, await_count, await_error_event, await_shown, await_values, create, disable, eventually, reading,
    values,
};
use crate::integrations::executors::{Executor, without_executor};
use crate::integrations::{Fixture, Session};
use crate::mqtt::metric;
use crate::support::{Server, connect};

/// The broker id that stands for all of them.
const ALL_BROKERS: i32 = -1;

async fn await_committed(committed: &impl Fn() -> i64, expected: i64) {
    eventually(async || match committed() {
        found if found == expected => Ok(()),
        found => Err(format!("{found} records are committed instead of {expected}")),
    })
    .await;
}

/// The last segment of the log of each vgroup of `d`, and the end of its records.
fn log_ends(server: &Server) -> [(PathBuf, u64); 2] {
    let disk: Arc<dyn wal::Disk> = Arc::new(wal::StdDisk);
    ["vnode/2", "vnode/3"].map(|log| {
        let last = wal::verify(&disk, &server.data_dir().join(log)).unwrap().pop().unwrap();
        (last.file, last.bytes)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_committed_record_survives_a_power_loss() {
    let (mut fixture, kafka) = (without_executor("").await, Kafka::start(&[TOPIC]));
    let (_executor, committed) = (Executor::start(&fixture.server, "a", ""), kafka.committed());
    create(&fixture, &format!("{} {INTO}", kafka.source(TOPIC, ", 'groupId' = 'g'"))).await;
    kafka.send_readings(0..12);
    await_committed(&committed, 12).await;

    // At WAL_LEVEL 1, the source has to ask for the sync.
    fixture.run("ALTER DATABASE d WAL_LEVEL 1").await;
    let syncs = |server: &Server| metric(server, "wal_fsync_duration_seconds_count");
    let before = syncs(&fixture.server);
    kafka.send_readings(12..60);
    await_committed(&committed, 60).await;
    assert!(syncs(&fixture.server) > before);
    let durable = log_ends(&fixture.server);

    // The executor outlives the server, and remembers rows that the power loss removes.
    let refusals = [RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_COMMIT_OFFSET_SIZE; 100];
    kafka.mock().request_errors(RDKafkaApiKey::OffsetCommit, &refusals);
    kafka.send_readings(60..120);
    await_values(&fixture, "d.s", 0..120).await;
    fixture.server.kill();
    for (file, bytes) in durable {
        std::fs::File::options().write(true).open(file).unwrap().set_len(bytes).unwrap();
    }
    fixture.server.kill_and_restart_on_the_same_port();
    kafka.mock().clear_request_errors(RDKafkaApiKey::OffsetCommit);
    await_committed(&committed, 120).await;
    assert_eq!(values(&Session(connect(&fixture.server).await), "d.s").await, Vec::from_iter(0..120));
}

#[tokio::test]
async fn an_outage_shows_as_degraded_and_heals_and_lag_counts_records() {
    let (fixture, kafka) = (Fixture::start().await, Kafka::start(&[TOPIC]));
    let error =
        fixture.error(&format!("CREATE SOURCE src {} {INTO} CHECK", kafka.source("absent", ""))).await;
    assert!(error.to_string().contains("absent does not exist"), "{error}");
    create(&fixture, &format!("{} {INTO}", kafka.source(TOPIC, ", 'groupId' = 'g'"))).await;
    kafka.send_readings(0..12);
    await_values(&fixture, "d.s", 0..12).await;
    kafka.mock().broker_down(ALL_BROKERS).unwrap();
    await_shown(&fixture, "health", "degraded").await;
    await_shown(&fixture, "reason", "cannot read from Kafka").await;
    kafka.mock().broker_up(ALL_BROKERS).unwrap();
    await_shown(&fixture, "health", "ok").await;
    // If the outage has prevented a commit, those records are read again and count as lag.
    await_committed(&kafka.committed(), 12).await;

    fixture.server.limit_file_bytes_now(Some(1));
    kafka.send_readings(12..40);
    await_count(&fixture, "lag_records", Some(28)).await;
    fixture.server.limit_file_bytes_now(None);
    await_values(&fixture, "d.s", 0..40).await;
    await_count(&fixture, "lag_records", Some(0)).await;
}

#[tokio::test]
async fn latest_skips_only_the_past_and_expired_records_are_reported() {
    let (fixture, kafka) = (Fixture::start().await, Kafka::start(&[TOPIC]));
    let committed = kafka.committed();
    kafka.send_readings(-6..0);
    let source = kafka.source(TOPIC, ", 'from' = 'latest', 'groupId' = 'g'");
    fixture.run(&format!("CREATE SOURCE src {source} {INTO}")).await;
    await_committed(&committed, 6).await;
    disable(&fixture).await;

    // The mock cluster retains 5 MiB of a partition, so the later records push out the first.
    let padded = |v| reading(v) + &" ".repeat(1_500_000);
    for payload in [padded(-7), padded(0), padded(1), padded(2)] {
        kafka.send(TOPIC, &mut [payload].into_iter());
    }
    kafka.send_readings(3..20);
    fixture.run("ENABLE SOURCE src").await;
    await_values(&fixture, "d.s", 0..20).await;
    await_error_event(&fixture, "no longer has the next record").await;
}

#[tokio::test]
async fn latest_reads_a_record_with_an_old_timestamp_that_follows_the_creation() {
    let (fixture, kafka) = (Fixture::start().await, Kafka::start(&[TOPIC]));
    kafka.send_readings(-6..0);
    let source = kafka.source(TOPIC, ", 'from' = 'latest'").replacen("WITH", "DISABLED WITH", 1);
    fixture.run(&format!("CREATE SOURCE src {source} {INTO}")).await;
    let payload = reading(0);
    kafka.producer.send(BaseRecord::<(), _>::to(TOPIC).partition(0).payload(&payload).timestamp(1)).unwrap();
    kafka.flush();
    fixture.run("ENABLE SOURCE src").await;
    await_values(&fixture, "d.s", 0..1).await;
}

#[tokio::test]
async fn placeholders_read_the_record_and_a_tombstone_is_skipped() {
    let (fixture, kafka) = (Fixture::start().await, Kafka::start(&[TOPIC]));
    let headers = OwnedHeaders::new().insert(Header { key: "unit", value: Some("V") });
    let record = || BaseRecord::<str, str>::to(TOPIC).partition(4).key("k7").timestamp(1_700_000_000_123);
    kafka.producer.send(record()).unwrap();
    kafka.producer.send(record().payload(r#"{"v":0}"#).headers(headers)).unwrap();
    kafka.flush();
    let into = "INTO d.s TABLE '${topic}_${key}' TAGS (unit = '${header.unit}') \
        COLUMNS (*, ts = '${timestamp}', place = '${partition}:${offset}')";
    create(&fixture, &format!("{} {into}", kafka.source(TOPIC, ", 'groupId' = 'g'"))).await;
    await_committed(&kafka.committed(), 2).await;
    let rows = fixture.server.sql("SELECT tbname, unit, place FROM d.s WHERE ts = 1700000000123");
    assert_eq!(rows, "tbname,unit,place\r\nin_k7,V,4:1\r\n");
    assert!(fixture.column::<String>("SHOW DEAD LETTERS FROM src", "topic").await.is_empty());
}
