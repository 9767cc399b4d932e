//! Builds the option structs by complete literals, by field assignment, by their methods and by type inference.

use std::time::Duration;

use client::{
    AutoOffsetReset, Code, ConnectOptions, Connection, Consumer, ConsumerConfig, Result, RetryPolicy,
};

/// Needs a server at `host` whose self-signed certificate is in `ca_file`.
pub async fn run(host: &str, ca_file: &str) -> Result<()> {
    let plain = ConnectOptions {
        host: host.into(),
        user: "root".into(),
        password: "taosdata".into(),
        database: String::new(),
        zone: String::new(),
        connect_timeout: Duration::from_secs(30),
        retry: RetryPolicy { attempts: 3, pause_first: Duration::ZERO, pause_max: Duration::from_secs(1) },
        replicates: false,
    };
    let untrusted = plain.clone().with_tls();
    assert_eq!(untrusted.host, format!("https://{host}"));
    assert!(Connection::connect(untrusted).await.is_err(), "the system does not trust the certificate");

    let connection = Connection::connect(plain.with_tls_ca(ca_file)).await?;
    let options: &ConnectOptions = connection.options();
    assert_eq!(options.host, format!("https://{host}?ca={ca_file}"));
    for sql in [
        "CREATE DATABASE d VGROUPS 1",
        "CREATE TABLE d.t (ts TIMESTAMP, v INT)",
        "INSERT INTO d.t VALUES (now, 7)",
        "CREATE TOPIC stored AS SELECT v FROM d.t",
    ] {
        connection.sql(sql).await?;
    }
    let created = connection.sql("CREATE TOKEN reader FROM USER root").await?.rows().await?;
    let token: String = created.iter().next().expect("the secret").get(0)?;
    let mut connect = options.clone();
    connect.password = "wrong".into();
    assert_eq!(Connection::connect(connect.clone()).await.unwrap_err().code(), Code::AuthFailure);

    let mut config = ConsumerConfig {
        connect: connect.with_token(token),
        group: "readers".into(),
        client_id: String::new(),
        auto_offset_reset: AutoOffsetReset::Earliest,
        enable_auto_commit: false,
        auto_commit_interval_ms: 5_000,
        session_timeout_ms: 60_000,
        heartbeat_interval_ms: 3_000,
        max_poll_interval_ms: 300_000,
        fetch_max_wait_ms: 1_000,
        min_poll_rows: 4_096,
        with_table_name: false,
        enable_replay: false,
        batch_meta: false,
        exclude_replicated: false,
        wal_marker: false,
        reconnect: true,
        messages_ahead: 16,
        on_auto_commit: None,
    };
    config.fetch_max_wait_ms = 200;
    let consumer = Consumer::new(config.with_snapshot().with("fetch.max.wait.ms", "300")?).await?;
    let config: &ConsumerConfig = consumer.config();
    assert!(config.is_snapshot_enabled());
    consumer.subscribe(["stored"]).await?;
    let message = consumer.poll(Duration::from_secs(60)).await?.expect("the stored row");
    assert!(message.is_snapshot());
    assert_eq!(message.rows().map(|row| row.get(0)).collect::<Result<Vec<i32>>>()?, [7]);
    consumer.close().await?;

    // The parameter types drive these inferences. The closure is only compiled.
    let _defaults = || (Connection::connect(Default::default()), Consumer::new(Default::default()));
    assert_eq!(connection.consumer(Default::default()).unwrap_err().code(), Code::InvalidParameters);
    Connection::connect(Address(options.host.clone()).into()).await?.ping().await
}

/// An application's own type that converts into the options.
struct Address(String);

impl From<Address> for ConnectOptions {
    fn from(address: Address) -> Self {
        Self { host: address.0, ..Default::default() }
    }
}
