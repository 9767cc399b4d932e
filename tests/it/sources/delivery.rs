//! What both kinds of source do while nothing fails.

use model::Code;

use super::brokers::{Broker, Kafka, TOPIC};
use super::{INTO, await_count, await_shown, await_values, create, disable, reading, untimed};
use crate::integrations::Fixture;
use crate::support::mosquitto::Mosquitto;
use crate::support::number;

const FORMATS: [&str; 3] = ["json", "csv", "line"];

async fn every_format_becomes_rows(broker: &dyn Broker) {
    let fixture = Fixture::start().await;
    let csv = "INTO d.csv TABLE 'c_$[1]' TAGS (id = '$[1]') COLUMNS (ts = '$[0]', v = '$[2]') FORMAT CSV";
    for (format, into) in FORMATS.into_iter().zip([INTO, csv, "INTO DATABASE d FORMAT LINE"]) {
        fixture.run(&format!("CREATE SOURCE from_{format} {} {into} CHECK", broker.source(format, ""))).await;
    }
    super::eventually(async || {
        let states = fixture.column::<String>("SHOW SOURCES", "state").await;
        (states == ["Active"; 3]).then_some(()).ok_or(format!("{states:?}"))
    })
    .await;
    broker.send("json", &mut (0..20).map(reading));
    broker.send("csv", &mut (0..20).map(|v| format!("{},a,{v}", 1_700_000_000_000_i64 + v)));
    broker.send("line", &mut (0..20).map(|v| format!("cpu,host=a v={v}i 17000000{v:02}000000000")));
    for stable in ["d.s", "d.csv", "d.cpu"] {
        await_values(&fixture, stable, 0..20).await;
    }

    // A new field adds a column.
    broker.send("json", &mut [reading(20).replace('}', r#","extra":7}"#)].into_iter());
    broker.send("line", &mut ["cpu,host=a v=20i,extra=7i 1700000020000000000".to_owned()].into_iter());
    for stable in ["d.s", "d.cpu"] {
        await_values(&fixture, stable, 0..21).await;
        assert_eq!(number(&fixture.0, &format!("SELECT COUNT(*) FROM {stable} WHERE extra = 7")).await, 1);
    }
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn json_csv_and_lines_from_mqtt_become_rows() {
    every_format_becomes_rows(&Mosquitto::start()).await;
}

#[tokio::test]
async fn json_csv_and_lines_from_kafka_become_rows() {
    every_format_becomes_rows(&Kafka::start(&FORMATS)).await;
}

/// Returns the server, whose source has one dead letter.
async fn a_stop_and_a_bad_message_cost_nothing_else(broker: &dyn Broker, keys: &str) -> Fixture {
    let fixture = Fixture::start().await;
    create(&fixture, &format!("{} {INTO}", broker.source(TOPIC, keys))).await;
    broker.send(TOPIC, &mut (0..30).map(untimed));
    await_values(&fixture, "d.s", 0..30).await;

    // These rows have no timestamps, so a repeat would show.
    disable(&fixture).await;
    let bad = ["{not json".to_owned()];
    broker.send(TOPIC, &mut (30..44).map(untimed).chain(bad).chain((44..60).map(untimed)));
    fixture.run("ENABLE SOURCE src").await;
    await_count(&fixture, "errors", Some(1)).await;
    await_count(&fixture, "processed", Some(30)).await;
    await_values(&fixture, "d.s", 0..60).await;
    await_shown(&fixture, "health", "ok").await;
    assert_eq!(fixture.column::<String>("SHOW DEAD LETTERS FROM src", "topic").await, [TOPIC]);
    assert_eq!(fixture.column::<String>("SHOW DEAD LETTERS FROM src", "message").await, ["{not json"]);
    fixture
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn mqtt_queues_for_a_disabled_source_and_a_bad_message_is_one_dead_letter() {
    a_stop_and_a_bad_message_cost_nothing_else(&Mosquitto::start(), ", 'mqttVersion' = 5").await;
}

#[tokio::test]
async fn kafka_keeps_the_offsets_of_a_disabled_source_and_a_bad_record_is_one_dead_letter() {
    let kafka = Kafka::start(&[TOPIC]);
    let fixture = a_stop_and_a_bad_message_cost_nothing_else(&kafka, "").await;
    // It is the 15th record of its round, after 5 in each partition.
    assert_eq!(fixture.column::<i64>("SHOW DEAD LETTERS FROM src", "vgroup").await, [2]);
    assert_eq!(fixture.column::<i64>("SHOW DEAD LETTERS FROM src", "version").await, [7]);
    await_count(&fixture, "lag_records", Some(0)).await;
}

#[tokio::test]
#[ignore = "extended suite: tests/clients/kafka/tansu starts the broker"]
async fn extended_a_broker_process_delivers_every_format_and_keeps_offsets() {
    let kafka =
        Kafka::with(std::env::var("KAFKA_PLAINTEXT").expect("tests/clients/kafka/tansu sets it"), None);
    every_format_becomes_rows(&kafka).await;
    a_stop_and_a_bad_message_cost_nothing_else(&kafka, "").await;
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn the_guard_refuses_local_brokers_and_secrets_are_masked() {
    let fixture = Fixture::start_with("integrations.allow_local_network_hosts = false").await;
    let (mosquitto, kafka) = (Mosquitto::start(), Kafka::start(&[TOPIC]));
    let login =
        ", 'credentials.type' = 'basic', 'credentials.username' = 'u', 'credentials.password' = 'hunter2'";
    let sasl = ", 'otherProperties.security.protocol' = 'SASL_PLAINTEXT', 'otherProperties.sasl.mechanism' = 'PLAIN', \
        'otherProperties.sasl.username' = 'u', 'otherProperties.sasl.password' = 'hunter2'";
    for source in [mosquitto.source(TOPIC, login), kafka.source(TOPIC, sasl)] {
        fixture.run(&format!("CREATE SOURCE src {source} {INTO}")).await;
        let error = fixture.error("CHECK SOURCE src").await;
        let is_refusal = error.to_string().contains("allow_local_network_hosts");
        assert!(error.code() == Code::ConnectionCheck && is_refusal, "{error}");
        await_shown(&fixture, "reason", "allow_local_network_hosts").await;
        for sql in ["SHOW CREATE SOURCE src", "SHOW CREATE SOURCE src AS JSON"] {
            let text = fixture.server.sql(sql);
            assert!(text.contains("***") && !text.contains("hunter2"), "{text}");
        }
        fixture.run("DROP SOURCE src").await;
    }
    assert!(!mosquitto.log().contains("tidemark-"), "{}", mosquitto.log());
    assert!(!fixture.server.log().contains("hunter2"));
}
