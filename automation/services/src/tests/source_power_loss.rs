//! Sources and dead letters on a simulated disk, which fills up or loses its power.

use std::ops::Range;
use std::sync::Arc;

use model::executor::Event;
use model::source_pack::{Messages, WalEpoch};
use model::{Code, Error};
use node::local::data_dir::DataDir;
use wal_sim::SimDisk;

use super::Fixture;
use super::integrations::start_executor;
use super::source_packs::{BY_TOPIC, KAFKA, MQTT, Reader, marks, messages};

async fn on_simulated_disk() -> (Fixture, SimDisk) {
    let disk = SimDisk::new();
    let fixture = Fixture::open(tempfile::tempdir().unwrap(), Arc::new(disk.clone()), |_| {}).await;
    start_executor(&fixture);
    (fixture.populated().await, disk)
}

/// Starts another server on what a power loss leaves of `disk`.
async fn after_power_loss(before: &Fixture, disk: &SimDisk, seed: u64) -> Fixture {
    disk.crash(seed);
    let (files, dir) = (disk.files(), tempfile::tempdir().unwrap());
    drop(DataDir::open(dir.path()).unwrap());
    for (path, content) in files {
        let Ok(relative) = path.strip_prefix(before._dir.path()) else { continue };
        let path = dir.path().join(relative);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
    Fixture::open(dir, Arc::new(wal::StdDisk), |_| {}).await
}

/// One message for each value. Their tables are in all vgroups.
fn readings(values: Range<u64>) -> Messages {
    let payload =
        |value| format!(r#"{{"id":{},"ts":{},"v":{value}}}"#, value % 10, 1_700_000_000_000 + value);
    messages(values.map(|value| (format!("a/{}", value % 10), payload(value))))
}

async fn make_durable(fixture: &Fixture, reader: &Reader) -> WalEpoch {
    let session = fixture.engine.executor_session();
    fixture.services.integrations.make_durable(&session, reader.source.id).await.unwrap()
}

#[tokio::test]
async fn what_was_made_durable_survives_a_power_loss_and_the_epoch_reveals_the_restart() {
    for seed in 0..2 {
        let (f, disk) = on_simulated_disk().await;
        let reader =
            f.source("k", KAFKA, "INTO d.m TABLE 't_$[id]' COLUMNS (ts = '$[ts]', v = '$[v]')").await;
        let epoch = make_durable(&f, &reader).await;
        for first in (0..400).step_by(10) {
            if first == 200 {
                let error = Error::of(Code::MqttPayload);
                let kind = model::dead_letter::of_source(&messages([("k.in", "{oops")]), 0, &error).unwrap();
                let letter = Event { integration: reader.source.id, server: "e".into(), kind };
                f.services
                    .integrations
                    .record_events(&f.engine.executor_session(), vec![letter])
                    .await
                    .unwrap();
                assert_eq!(make_durable(&f, &reader).await, epoch);
            }
            assert_eq!(
                marks(&f.ingest(reader.pack(readings(first..first + 10))).await.unwrap()),
                "+".repeat(10)
            );
        }

        let restarted = after_power_loss(&f, &disk, seed).await;
        assert_eq!(restarted.sql("SELECT COUNT(*) FROM m WHERE v < 200").await, ["200"], "seed {seed}");
        assert_eq!(restarted.sql("SHOW DEAD LETTERS FROM k").await.len(), 1, "seed {seed}");
        assert_ne!(make_durable(&restarted, &reader).await, epoch);
    }
}

#[tokio::test]
async fn recorded_dead_letters_survive_a_power_loss() {
    for seed in 0..2 {
        let (f, disk) = on_simulated_disk().await;
        let integration = f.source("j", MQTT, BY_TOPIC).await.source.id;
        for _ in 0..10 {
            let error = Error::of(Code::MqttPayload);
            let kind = model::dead_letter::of_source(&messages([("a/1", "{oops")]), 0, &error).unwrap();
            f.services
                .logs
                .record_events(vec![Event { integration, server: "e".into(), kind }])
                .await
                .unwrap();
        }
        let restarted = after_power_loss(&f, &disk, seed).await;
        assert_eq!(restarted.sql("SHOW DEAD LETTERS FROM j").await.len(), 10, "seed {seed}");
    }
}

#[tokio::test]
async fn a_full_disk_fails_messages_without_refusing_them() {
    let (f, disk) = on_simulated_disk().await;
    let reader = f.source("j", MQTT, BY_TOPIC).await;
    f.ingest(reader.pack(readings(0..10))).await.unwrap();

    disk.set_capacity(Some(0));
    // The WALs have reserved some space ahead.
    let mut first = 10;
    let failed = loop {
        let outcomes = marks(&f.ingest(reader.pack(readings(first..first + 5_000))).await.unwrap());
        assert!(!outcomes.contains('-') && first < 1_000_000);
        if outcomes.contains('!') {
            break Vec::from_iter(outcomes.match_indices('!').map(|(index, _)| index));
        }
        first += 5_000;
    };

    disk.set_capacity(None);
    let again = readings(first..first + 5_000).select(failed.iter().copied());
    assert_eq!(marks(&f.ingest(reader.pack(again)).await.unwrap()), "+".repeat(failed.len()));
    assert_eq!(f.sql("SELECT COUNT(*) FROM m").await, [(first + 5_000).to_string()]);
}
