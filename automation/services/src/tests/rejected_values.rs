//! The rejected log: its rows, its limits and who may read it.

use engine::{IngestProtocol, RejectedSource};
use ingest::RejectedValue;
use model::{Code, Error};
use system_logs::RejectedLog;

use super::{Fixture, PASSWORD, log_in};

const SHOW: &str = "SHOW REJECTED VALUES";
const VALUE_COLUMN: usize = 9;

fn value(text: &[u8]) -> RejectedValue {
    RejectedValue::new("t", text, Error::text(Code::MqttPayload, "not a number").hint("send one"))
}

fn source<'a>(database: &'a str, device: &'a str) -> RejectedSource<'a> {
    RejectedSource { device, ..RejectedSource::new(IngestProtocol::Mqtt, database) }
}

impl Fixture {
    async fn rejected_values(&self, clauses: &str) -> Vec<String> {
        self.column(&self.root, &format!("{SHOW} {clauses}"), VALUE_COLUMN).await.unwrap()
    }
}

#[tokio::test]
async fn values_are_shown_with_their_source_newest_first_and_filtered() {
    let f = Fixture::new().await;
    assert_eq!(f.rejected_values("").await, [""; 0]);
    assert!(f.engine.metadata().catalog().database("_ingest").is_err());

    let full = RejectedSource { table: "pump", user: "u", client: "c'1", topic: "a/b", ..source("d", "p1") };
    f.engine.record_rejected(&full, &value(b"<b>\xff"));
    let mut row = Vec::new();
    for column in 1..=12 {
        row.extend(f.column(&f.root, SHOW, column).await.unwrap());
    }
    assert_eq!(row.join("|"), r"mqtt|d|pump|u|p1|c'1|a/b|t|<b>\xff|0x7142|not a number|send one");
    assert_eq!(f.engine.metadata().catalog().database("_ingest").unwrap().info.vgroups.len(), 1);

    f.engine.record_rejected(&source("d", "p2"), &value(b"second"));
    f.engine.record_rejected(&source("d", &"é".repeat(999)), &value(&[b'x'; 70_000]));
    let long = format!("{}…", "x".repeat(1_021));
    for (clauses, expected) in [
        ("", &[long.as_str(), "second", r"<b>\xff"][..]),
        ("FROM d LIMIT 1 OFFSET 1", &["second"]),
        ("WHERE client = 'c''1'", &[r"<b>\xff"]),
        ("WHERE device LIKE 'p%' AND topic != 'a/b' AND ts > NOW - 1h", &["second"]),
        ("WHERE value NOT LIKE '%x%' AND ts >= '2020-01-01'", &["second"]),
        ("WHERE ts < NOW - 1h", &[]),
    ] {
        assert_eq!(f.rejected_values(clauses).await, expected, "{clauses}");
    }
}

#[tokio::test]
async fn only_readers_of_the_same_database_see_a_value() {
    let f = Fixture::new().await;
    let create = "CREATE DATABASE e VGROUPS 1";
    f.sql(create).await;
    for database in ["d", "e", "missing"] {
        f.engine.record_rejected(&source(database, "p"), &value(database.as_bytes()));
    }
    let user = log_in(&f.engine, "u", PASSWORD).await;
    let seen = async || f.column(&user, SHOW, VALUE_COLUMN).await.unwrap();
    assert_eq!(f.rejected_values("").await, ["missing", "e", "d"]);
    assert_eq!(seen().await, [""; 0]);

    f.sql("GRANT WRITE ON d.* TO u").await;
    f.sql("GRANT READ ON e.* TO u").await;
    assert_eq!(seen().await, ["e"]);
    let refusal = f.try_sql(&user, &format!("{SHOW} FROM d")).await.unwrap_err();
    assert_eq!(refusal.code(), Code::PermissionDenied);
    f.try_sql(&user, "SELECT * FROM _ingest.rejected_values").await.unwrap_err();

    for sql in ["DROP DATABASE e", create, "GRANT READ ON e.* TO u"] {
        f.sql(sql).await;
    }
    assert_eq!(seen().await, [""; 0]);
}

#[tokio::test]
async fn a_flood_is_bounded_and_hides_no_other_device_also_after_a_restart() {
    let f = Fixture::new().await;
    let flood = |log: &RejectedLog, count: usize| {
        (0..count).for_each(|n| log.record(&source("d", "loud"), &value(n.to_string().as_bytes())));
    };
    let most_of_a_day = async || {
        f.sql("SELECT COUNT(*) c FROM _ingest.rejected_values INTERVAL(1d) ORDER BY c DESC LIMIT 1").await
    };
    let log = &f.services.rejected;
    log.record(&source("d", "quiet"), &value(b"first"));
    flood(log, 3_000);
    assert_eq!(f.rejected_values("").await.len(), 2_000);

    // A second log knows only what is stored. Midnight may start a new day during the loop.
    let restarted = RejectedLog::new(f.engine.clone());
    while most_of_a_day().await != ["10000"] {
        flood(log, 2_000);
        log.flush().await;
    }
    flood(&restarted, 1_000);
    restarted.record(&source("d", "quiet"), &value(b"last"));
    restarted.flush().await;
    assert_eq!(most_of_a_day().await, ["10000"]);
    assert_eq!(f.rejected_values("WHERE device = 'quiet'").await, ["last", "first"]);
    assert_eq!(f.rejected_values("WHERE device = 'loud' LIMIT 1").await, ["999"]);
}

#[tokio::test]
async fn the_log_returns_after_a_drop_and_never_uses_a_foreign_database() {
    let f = Fixture::new().await;
    f.engine.record_rejected(&source("d", "p"), &value(b"dropped"));
    assert_eq!(f.rejected_values("").await, ["dropped"]);
    f.sql("DROP DATABASE _ingest").await;
    f.sql("CREATE DATABASE _ingest VGROUPS 1").await;
    f.engine.record_rejected(&source("d", "p"), &value(b"lost"));
    assert_eq!(f.try_sql(&f.root, SHOW).await.unwrap_err().code(), Code::DatabaseExists);
    assert_eq!(f.sql("SHOW _ingest.STABLES").await, [""; 0]);

    f.sql("DROP DATABASE _ingest").await;
    f.engine.record_rejected(&source("d", "p"), &value(b"kept"));
    assert_eq!(f.rejected_values("").await, ["kept"]);
}
