use std::sync::Arc;
use std::time::Duration;

use model::integration::SinkType;
use model::{Code, Result};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use serde_json::{Value, json};

use super::{KafkaSource, cluster};
use crate::sink::kafka::{Callbacks, bootstrap};
use crate::source::Client;
use crate::source::testing::{ID, open};

/// Opening does not connect.
fn source(keys: &Value) -> Result<Arc<KafkaSource>> {
    let mut client = json!({"bootstrapServers": "broker.example:9092", "topics": "b, a"});
    client.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    match open(SinkType::Kafka, &json!({"clientConfiguration": client}), &[])?.client {
        Client::Kafka(source) => Ok(source),
        Client::Mqtt(_) => panic!("not Kafka"),
    }
}

#[test]
fn the_default_group_names_the_server_and_the_source() {
    let source = source(&json!({"otherProperties": {"fetch.max.wait.ms": 10}})).unwrap();
    assert_eq!(source.options.properties["group.id"], format!("tidemark-ff-{ID}"));
    assert_eq!(source.options.properties["fetch.wait.max.ms"], "10");
    assert_eq!((source.topics.as_slice(), source.start_ms), (&["a".to_owned(), "b".to_owned()][..], None));
}

#[test]
fn properties_that_would_break_delivery_or_read_files_are_refused() {
    let names = "enable.auto.commit auto.offset.reset isolation.level group.id partition.assignment.strategy \
        allow.auto.create.topics queued.max.messages.kbytes plugin.library.paths ssl.ca.location acks compression.type";
    for name in names.split(' ') {
        let error = source(&json!({"otherProperties": {name: "1"}})).err().unwrap();
        assert!(error.message().contains(&format!("otherProperties.{name} is not")), "{error}");
    }
}

#[test]
fn a_topic_cannot_be_a_pattern() {
    let error = source(&json!({"topics": "^.*"})).err().unwrap();
    assert!(error.code() == Code::IntegrationConfig && error.message().contains("topics must"), "{error}");
}

#[tokio::test]
async fn committed_ends_keep_later_records_with_old_timestamps() {
    let kafka = MockCluster::new(1).unwrap();
    kafka.create_topic("b", 1, 1).unwrap();
    let servers = kafka.bootstrap_servers();
    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", &servers).create().unwrap();
    let source = source(&json!({"bootstrapServers": servers, "topics": "b"})).unwrap();
    // The second call finds the group's offset, and leaves it.
    for _ in 0..2 {
        producer.send(BaseRecord::<(), str>::to("b").payload("1").timestamp(1)).unwrap();
        producer.flush(Duration::from_mins(1)).unwrap();
        Arc::clone(&source).commit_ends().await.unwrap();
    }
    let consumer: BaseConsumer<Callbacks> = source.options.create(|callbacks| callbacks).unwrap();
    bootstrap(consumer.client(), &source.servers);
    assert!(cluster::start_offsets(&consumer, "b", 1_000).unwrap().is_empty());
    assert_eq!(cluster::unread(&consumer, &[("b".to_owned(), 0)]).unwrap(), 1);
}
