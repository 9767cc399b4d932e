//! The PostgreSQL sink against a real server: configuration, types and refused rows.

mod failures;
mod retries;
mod targets;

use client::Code;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::{Fixture, Session};
use crate::support::mosquitto::mosquitto_pub;
use crate::support::postgres::Postgres;
use crate::support::{number, wait_for};

const PASSWORD: &str = "correct-horse";

/// The keys that reach the database `postgres` on this port as `user`.
fn login(port: u16, user: &str, password: &str) -> String {
    format!(
        "'host' = '127.0.0.1', 'port' = {port}, 'database' = 'postgres', 'credentials.type' = 'basic', \
         'credentials.username' = '{user}', 'credentials.password' = '{password}'"
    )
}

/// Creates an integration as `postgres`. `source` follows FROM.
async fn create(session: &Session, name: &str, source: &str, port: u16, keys: &str) {
    let login = login(port, "postgres", PASSWORD);
    session
        .run(&format!("CREATE INTEGRATION {name} TYPE POSTGRESQL FROM {source} WITH ({login}, {keys})"))
        .await;
}

/// Waits until everything is delivered, and the table `readings` has each of `0..rows` once.
async fn await_exactly(session: &Session, postgres: &Postgres, rows: i64) {
    postgres.await_rows("SELECT count(DISTINCT v) FROM readings", &[&rows.to_string()]).await;
    session.await_count("pg", "lag_versions", 0).await;
    assert_eq!(postgres.rows("SELECT count(*), max(v) + 1 FROM readings").await, [format!("{rows}|{rows}")]);
    assert_eq!(session.column::<String>("SHOW DEAD LETTERS FROM pg", "error").await, [""; 0]);
}

/// Splits the first ready vgroup of `d`, and waits until its children have replaced it.
async fn split(session: &Session) {
    let ready = "FROM information_schema.ins_vgroups WHERE db_name = 'd' AND `state` = 'ready'";
    let (first, count) = (format!("SELECT min(vgroup_id) {ready}"), format!("SELECT count(*) {ready}"));
    let before = number(&session.0, &count).await;
    session.run(&format!("SPLIT VGROUP {}", number(&session.0, &first).await)).await;
    wait_for("the split is done", || async { number(&session.0, &count).await == before + 1 }).await;
}

async fn await_reason(session: &Session, name: &str, text: &str) {
    wait_for(&format!("the reason of {name} has {text}"), || async {
        session.shown::<String>(name, "reason").await.is_some_and(|reason| reason.contains(text))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn names_of_over_63_bytes_get_columns_of_their_own() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    let (port, start) = (postgres.port(), "x".repeat(63));
    fixture.run(&format!("CREATE TABLE d.w (ts TIMESTAMP, {start}a INT, {start}b INT, {start} INT)")).await;
    fixture.run(&format!("CREATE TOPIC three AS SELECT {start}a, {start}b, {start} FROM d.w")).await;
    fixture.run(&format!("CREATE TOPIC one AS SELECT {start}b FROM d.w")).await;
    postgres.run(&format!("CREATE TABLE own ({start}b int)")).await;
    create(&fixture, "made", "TOPIC three", port, "'table' = 'made', 'createTable' = true").await;
    create(&fixture, "own", "TOPIC one", port, "'table' = 'own'").await;
    create(&fixture, "ambiguous", "TOPIC three", port, "'table' = 'own'").await;
    fixture.run("INSERT INTO d.w VALUES (1700000000000, 1, 2, 3)").await;
    postgres.await_rows("SELECT * FROM made", &["1|2|3"]).await;
    await_reason(
        &fixture,
        "ambiguous",
        &format!("{start}a because PostgreSQL's names have at most 63 bytes"),
    )
    .await;
    postgres.await_rows("SELECT * FROM own", &["2"]).await;

    fixture.run(&format!("ALTER TABLE d.w MODIFY COLUMN {start}a DOUBLE")).await;
    fixture.run("INSERT INTO d.w VALUES (1700000000001, 1.5, 2, 3)").await;
    postgres.await_rows("SELECT * FROM made ORDER BY 1", &["1|2|3", "1.5|2|3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL and Mosquitto; run tests/clients/run"]
async fn values_keep_their_types_and_text_stays_text() {
    let (fixture, postgres) =
        (Fixture::start_process("", &["--mqtt", "127.0.0.1:0"], None).await, Postgres::start().await);
    let port = postgres.port();
    fixture.run("CREATE DATABASE n PRECISION 'ns' VGROUPS 1").await;
    let columns = "ts TIMESTAMP, b BOOL, u BIGINT UNSIGNED, f FLOAT, d DOUBLE, m DECIMAL(10, 2), `S\"; x` VARCHAR(64), \
        y VARBINARY(8)";
    fixture.run(&format!("CREATE STABLE n.s ({columns}) TAGS (g INT)")).await;
    fixture.run("CREATE TOPIC wide WITH META AS STABLE n.s").await;
    fixture
        .run("CREATE TOPIC special AS SELECT ts, d * 1e308 AS inf, d * 1e308 - d * 1e308 AS nan FROM n.s")
        .await;
    postgres.run("CREATE SCHEMA \"Plant\"; CREATE TABLE mapped (at timestamptz, ns bigint, note text, doc jsonb, d int)").await;
    create(&fixture, "made", "TOPIC wide", port, "'table' = 'Plant.a\"; b', 'createTable' = true").await;
    create(&fixture, "special", "TOPIC special", port, "'table' = 'special', 'createTable' = true").await;
    let mapping = "'table' = 'mapped', 'columns.at' = '$[ts]', 'columns.ns' = '$[ts]', 'columns.d' = '$[d]', \
        'columns.note' = '${table}/$[ts] 100%', 'columns.doc' = '$[*]', 'templateMissing' = 'empty'";
    create(&fixture, "mapped", "TOPIC wide", port, mapping).await;

    // The first write lacks columns that the second one adds.
    fixture.run("INSERT INTO n.t USING n.s TAGS (1) (ts, b) VALUES (1700000000123456789, true)").await;
    let values = r"1700000001000000001, NULL, 18446744073709551615, 10.3, 25, 1.50, 'a\tö\\N\n\\.', '\x00ff'";
    fixture.run(&format!("INSERT INTO n.t VALUES ({values})")).await;
    let made = r#"SELECT ts, tbname, b, u, f, d, m, "S""; x", y FROM "Plant"."a""; b" ORDER BY ts"#;
    let expected = [
        "1700000000123456789|t|t|NULL|NULL|NULL|NULL|NULL|NULL",
        "1700000001000000001|t|NULL|18446744073709551615|10.3|25|1.50|a\tö\\N\n\\.|\\x00ff",
    ];
    postgres.await_rows(made, &expected).await;
    postgres.await_rows("SELECT inf, nan FROM special ORDER BY ts", &["NULL|NULL", "Infinity|NaN"]).await;
    let expected = [
        "2023-11-14 22:13:20.123456+00|1700000000123456789|t/1700000000123456789 100%|true|NULL",
        "2023-11-14 22:13:21+00|1700000001000000001|t/1700000001000000001 100%|NULL|25",
    ];
    postgres.await_rows("SELECT at, ns, note, doc ->> 'b', d FROM mapped ORDER BY ns", &expected).await;

    // Integer columns follow their source when it is widened.
    fixture.run("CREATE TABLE n.w (ts TIMESTAMP, i INT, l BIGINT)").await;
    fixture.run("CREATE TOPIC widened AS SELECT i, l FROM n.w").await;
    create(&fixture, "widened", "TOPIC widened", port, "'table' = 'widened', 'createTable' = true").await;
    fixture.run("INSERT INTO n.w VALUES (1700000000000000000, 1, 2)").await;
    postgres.await_rows("SELECT i, l FROM widened", &["1|2"]).await;
    fixture.run("ALTER TABLE n.w MODIFY COLUMN i DOUBLE").await;
    fixture.run("ALTER TABLE n.w MODIFY COLUMN l DOUBLE").await;
    fixture.run("INSERT INTO n.w VALUES (1700000000000000001, 1.5, 2.5)").await;
    postgres.await_rows("SELECT i, l FROM widened ORDER BY i", &["1|2", "1.5|2.5"]).await;

    // MQTT messages: all default columns, a payload into jsonb and into text, and templates.
    postgres
        .run("CREATE TABLE docs (topic text, payload jsonb); CREATE TABLE texts (topic text, payload text)")
        .await;
    create(&fixture, "raw", "MQTT ('a/#')", port, "'table' = 'raw', 'createTable' = true").await;
    create(&fixture, "docs", "MQTT ('a/json')", port, "'table' = 'docs'").await;
    create(&fixture, "texts", "MQTT ('a/#')", port, "'table' = 'texts', 'retries' = 1").await;
    let mapping =
        "'table' = 'fields', 'createTable' = true, 'columns.kind' = '${topic[1]}', 'columns.v' = '$[x.v]'";
    create(&fixture, "fields", "MQTT ('a/json')", port, mapping).await;
    fixture.run("CREATE USER sensor PASS 'Sensor-pass-1'").await;
    fixture.run("GRANT MQTT PUBLISH '#' TO USER sensor").await;
    let file = fixture.server.scratch().join("payload");
    let mqtt_port = fixture.server.mqtt_address().rsplit(':').next().unwrap().parse().unwrap();
    for (topic, payload) in [("a/nul", "a\0b"), ("b/other", "no"), ("a/json", r#"{"x":{"v":7}}"#)] {
        std::fs::write(&file, payload).unwrap();
        let options = ["-u", "sensor", "-P", "Sensor-pass-1", "-i", "c1", "-q", "1", "-t", topic, "-f"];
        assert!(mosquitto_pub(mqtt_port).args(options).arg(&file).status().unwrap().success());
    }
    let raw =
        "SELECT topic, encode(payload, 'escape'), qos, retain, client_id, pg_typeof(ts) FROM raw ORDER BY ts";
    let expected = [
        r"a/nul|a\000b|1|f|c1|timestamp with time zone",
        r#"a/json|{"x":{"v":7}}|1|f|c1|timestamp with time zone"#,
    ];
    postgres.await_rows(raw, &expected).await;
    postgres.await_rows("SELECT payload -> 'x' ->> 'v' FROM docs", &["7"]).await;
    postgres.await_rows("SELECT kind, v FROM fields", &["json|7"]).await;
    postgres.await_rows("SELECT topic FROM texts", &["a/json"]).await;
    fixture.await_count("texts", "errors", 1).await;
    fixture.await_event("texts", "ERROR", "error", "column payload contains a NUL character").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn a_refused_row_fails_only_itself_and_its_retry_is_no_duplicate() {
    let (mut fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    postgres
        .run("CREATE TABLE readings (ts timestamptz, v int CONSTRAINT c CHECK (v % 100 <> 59), site text)")
        .await;
    let keys = "'table' = 'readings', 'retries' = 0, 'maxPauseBetweenRetriesSec' = 1, 'packMaxMessages' = 7";
    create(&fixture, "pg", "TOPIC readings", postgres.port(), keys).await;
    fixture.write(0..200).await;
    postgres.await_rows("SELECT count(*) FROM readings", &["198"]).await;
    await_reason(&fixture, "pg", "SQLSTATE 23514").await;

    // After a crash, the record is read again, without the rows of the tables that were dropped meanwhile.
    fixture
        .run(&format!("DROP TABLE {}", Vec::from_iter((0..8).map(|n| format!("d.t{n}"))).join(", ")))
        .await;
    fixture.server.kill();
    postgres.run("ALTER TABLE readings DROP CONSTRAINT c").await;
    fixture.server.kill_and_restart_on_the_same_port();
    fixture.session = Session(crate::support::connect(&fixture.server).await);
    await_exactly(&fixture, &postgres, 200).await;

    // SKIP moves past a row that is always refused. The constraint is deferred.
    postgres.run("ALTER TABLE readings ADD UNIQUE (v) DEFERRABLE INITIALLY DEFERRED").await;
    fixture.run("INSERT INTO d.t9 VALUES (1700000001001, 5, 'again') (1700000001002, 200, 'new')").await;
    await_reason(&fixture, "pg", "SQLSTATE 23505").await;
    fixture.run("ALTER INTEGRATION pg SKIP TO LATEST").await;
    fixture.run("INSERT INTO d.t9 VALUES (1700000001003, 201, 'new')").await;
    await_exactly(&fixture, &postgres, 202).await;
    assert_eq!(postgres.rows("SELECT max(cardinality(pending)) FROM tidemark_offsets").await, ["0"]);

    // With a limit, refused rows become dead letters. So do rows with a column that the table lacks.
    fixture.run("ALTER INTEGRATION pg SET ('retries' = 1)").await;
    fixture.run("ALTER STABLE d.m ADD COLUMN extra INT").await;
    let insert = "INSERT INTO d.t9 (ts, v) VALUES (1700000001004, 6) (1700000001005, 202) \
        d.t9 (ts, v, extra) VALUES (1700000001006, 999, 1)";
    fixture.run(insert).await;
    let dead_letters = || fixture.column::<String>("SHOW DEAD LETTERS FROM pg", "error");
    wait_for("two dead letters", || async { dead_letters().await.len() == 2 }).await;
    let errors = dead_letters().await.concat();
    assert!(errors.contains("SQLSTATE 23505") && errors.contains("has no column extra"), "{errors}");
    assert_eq!(postgres.rows("SELECT count(*), max(v) FROM readings").await, ["203|202"]);

    // Their versions lie before the stored position, and a retry inserts them all the same.
    postgres.run("ALTER TABLE readings DROP CONSTRAINT readings_v_key, ADD COLUMN extra int").await;
    fixture.run("RETRY DEAD LETTERS FROM pg").await;
    wait_for("no dead letter", || async { dead_letters().await.is_empty() }).await;
    assert_eq!(postgres.rows("SELECT count(*), max(v) FROM readings").await, ["205|999"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn thousands_of_refused_rows_in_one_write_do_not_hold_up_the_others() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    postgres.run("CREATE TABLE readings (ts timestamptz, v int CHECK (v % 3 <> 0), site text)").await;
    let keys = "'table' = 'readings', 'ackStrategy' = 'SKIP_ALL'";
    create(&fixture, "pg", "TOPIC readings", postgres.port(), keys).await;
    fixture.write(0..6000).await;
    fixture.await_count("pg", "errors", 2000).await;
    fixture.await_count("pg", "processed", 4000).await;
    assert_eq!(postgres.rows("SELECT count(*), count(DISTINCT v) FROM readings").await, ["4000|4000"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn a_late_row_that_is_refused_or_needs_text_repeats_no_earlier_one() {
    // 40,000 has no binary form for a smallint, so its row is sent as text.
    for column in ["int CHECK (v <> 40000)", "smallint"] {
        let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
        postgres.run(&format!("CREATE TABLE readings (ts timestamptz, v {column}, site text)")).await;
        for values in [0..3000, 40_000..40_001, 3000..4000] {
            fixture.write(values).await;
        }
        let keys = "'table' = 'readings', 'ackStrategy' = 'SKIP_ALL', 'from' = 'earliest'";
        create(&fixture, "pg", "TOPIC readings", postgres.port(), keys).await;
        fixture.await_count("pg", "errors", 1).await;
        fixture.await_count("pg", "processed", 4000).await;
        assert_eq!(postgres.rows("SELECT count(*), count(DISTINCT v) FROM readings").await, ["4000|4000"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn values_are_converted_after_a_column_changes_its_type() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    postgres.run("CREATE TABLE readings (ts timestamptz, v int, site text)").await;
    create(&fixture, "pg", "TOPIC readings", postgres.port(), "'table' = 'readings'").await;
    // Both types have four bytes, so PostgreSQL would accept the binary form of one as the other.
    for (round, column_type) in (0..).zip(["int", "real", "int", "real"]) {
        postgres.run(&format!("ALTER TABLE readings ALTER v TYPE {column_type}")).await;
        fixture.write(round * 10..round * 10 + 10).await;
        fixture.await_count("pg", "lag_versions", 0).await;
    }
    await_exactly(&fixture, &postgres, 40).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn bad_keys_and_failed_checks_are_explained_and_save_nothing() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    let statement = |password: &str, keys: &str| {
        let login = login(postgres.port(), "writer", password);
        format!("CREATE INTEGRATION pg TYPE POSTGRESQL FROM TOPIC readings CHECK WITH ({login}, {keys})")
    };
    for (keys, key) in [
        ("'createTable' = true", "table"),
        ("'table' = 'a.b.c'", "table"),
        ("'table' = 't', 'offsetTable' = 't'", "offsetTable"),
        ("'table' = 't', 'connectTimeoutSec' = 0", "connectTimeoutSec"),
        ("'table' = 't', 'columns.v' = '$[v'", "columns.v"),
        ("'table' = 't', 'granularity' = 'block'", "granularity"),
    ] {
        let error = fixture.error(&statement(PASSWORD, keys)).await;
        assert!(
            error.code() == Code::IntegrationConfig && error.to_string().contains(key),
            "{keys}: {error}"
        );
    }
    postgres
        .run(&format!("CREATE USER writer PASSWORD '{PASSWORD}'; REVOKE CREATE ON SCHEMA public FROM PUBLIC"))
        .await;
    let error = fixture.error(&statement("wrong-horse", "'table' = 'readings'")).await.to_string();
    assert!(error.contains("28P01") && error.contains(&format!("127.0.0.1:{}", postgres.port())), "{error}");
    for (problem, remedy) in [
        ("does not exist", "CREATE TABLE readings (ts timestamptz, v int, site text)"),
        ("may not insert", "GRANT INSERT ON readings TO writer"),
        ("permission denied for schema", "GRANT CREATE ON SCHEMA public TO writer"),
    ] {
        let error = fixture.error(&statement(PASSWORD, "'table' = 'readings'")).await;
        assert!(error.code() == Code::ConnectionCheck && error.to_string().contains(problem), "{error}");
        postgres.run(remedy).await;
    }
    assert_eq!(fixture.shown::<String>("pg", "name").await, None);
    fixture.run(&statement(PASSWORD, "'table' = 'readings'").replace("CHECK", "DISABLED CHECK")).await;
    assert_eq!(
        postgres.rows("SELECT to_regclass('tidemark_offsets')").await,
        ["NULL"],
        "a check creates nothing"
    );

    // A problem that is no row's fault gives up no row, whatever the strategy.
    fixture.run("ALTER INTEGRATION pg SET ('ackStrategy' = 'SKIP_ALL')").await;
    fixture.run("ENABLE INTEGRATION pg").await;
    fixture.write(0..50).await;
    await_exactly(&fixture, &postgres, 50).await;
    postgres.run("REVOKE INSERT ON readings FROM writer").await;
    fixture.write(50..100).await;
    await_reason(&fixture, "pg", "may not insert").await;
    fixture.await_shown("pg", "state", "Pending").await;
    postgres.run("GRANT INSERT ON readings TO writer").await;
    await_exactly(&fixture, &postgres, 100).await;
    assert!(!(fixture.server.log() + &fixture.server.sql("SHOW CREATE INTEGRATION pg")).contains("-horse"));

    let strict = Fixture::start_with("integrations.allow_local_network_hosts = false").await;
    let error = strict.error(&statement(PASSWORD, "'table' = 'readings'")).await.to_string();
    assert!(error.contains("allow_local_network_hosts"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn tls_verifies_the_server_and_presents_a_client_certificate() {
    let params = |common_name: &str| {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params
    };
    let [ca, other_ca] = ["ca", "other"].map(|name| {
        let mut params = params(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    });
    let [(server_cert, server_key), (cert, key)] = ["server", "writer"].map(|name| {
        let key = KeyPair::generate().unwrap();
        (params(name).signed_by(&key, &ca).unwrap().pem(), key.serialize_pem())
    });
    let (fixture, mut postgres) = (Fixture::start().await, Postgres::start().await);
    postgres.run("CREATE USER writer; GRANT CREATE ON SCHEMA public TO writer").await;
    let port = postgres.port();
    let statement = |ca: &str| {
        format!(
            "CREATE INTEGRATION pg TYPE POSTGRESQL FROM TOPIC readings CHECK WITH ('host' = '127.0.0.1', 'port' = {port}, \
             'database' = 'postgres', 'table' = 'readings', 'createTable' = true, 'ssl' = true, \
             'credentials.type' = 'cert.PEM', 'credentials.username' = 'writer', 'credentials.caCert' = '{ca}', \
             'credentials.cert' = '{cert}', 'credentials.privateKey' = '{key}')"
        )
    };
    let error = fixture.error(&statement(&ca.pem())).await.to_string();
    assert!(error.contains("does not support TLS"), "{error}");

    postgres.kill();
    postgres.file("server.crt", &server_cert);
    postgres.file("server.key", &server_key);
    postgres.file("ca.crt", &ca.pem());
    postgres
        .file("pg_hba.conf", "host all postgres 127.0.0.1/32 trust\nhostssl all writer 127.0.0.1/32 cert\n");
    postgres.configure("ssl = on\nssl_ca_file = 'ca.crt'");
    postgres.start_again().await;
    let error = fixture.error(&statement(&other_ca.pem())).await.to_string();
    assert!(error.contains("invalid peer certificate"), "{error}");
    fixture.run(&statement(&ca.pem())).await;
    fixture.write(0..100).await;
    await_exactly(&fixture, &postgres, 100).await;
}
