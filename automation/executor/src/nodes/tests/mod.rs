mod brokers;
mod email;
mod rest;

use std::sync::Arc;

use async_trait::async_trait;
use model::fields::Fields;
use model::rules::{ChainLevel, EntityType, Message, NodeId, Originator, Reply, Request, Uuid};
use model::{Code, Error, Result};
use rules::{Context, Node, NodeInfo, Output, Services, Setup};
use serde_json::{Value, json};

use super::TYPES;
use crate::Settings;
use crate::sink::testing::closed_address;

struct Subject {
    node: Box<dyn Node>,
    info: NodeInfo,
    warnings: Vec<String>,
    is_dry_run: bool,
}

#[async_trait]
impl Services for Subject {
    async fn call(&self, _: Request) -> Result<Reply> {
        Err(Error::of(Code::Unreachable))
    }

    fn now_ns(&self) -> i64 {
        1_700_000_000_000_000_000
    }

    fn new_id(&self) -> Uuid {
        Uuid([7; 16])
    }

    fn service_id(&self) -> &str {
        "e1"
    }

    fn is_dry_run(&self) -> bool {
        self.is_dry_run
    }
}

impl Subject {
    fn build(alias: &str, configuration: &Value, settings: Settings) -> Result<Self> {
        Self::build_at(ChainLevel::Current, alias, configuration, settings)
    }

    fn build_at(level: ChainLevel, alias: &str, configuration: &Value, settings: Settings) -> Result<Self> {
        let id = NodeId { chain: Uuid([1; 16]), node: 1 };
        let info = NodeInfo { id, name: "n".into(), chain_name: "c".into(), level, queue_name: None };
        let mut config = Fields::parse(Code::NodeConfig, "configuration", &configuration.to_string())?;
        let settings = Arc::new(settings);
        let mut setup = Setup {
            info: &info,
            config: &mut config,
            version: 0,
            scripts: &settings.script,
            checks_scripts: true,
        };
        let node = (TYPES.iter().find(|node| node.alias == alias).unwrap().build)(&mut setup, &settings)?;
        Ok(Self { node, info, warnings: config.finish(), is_dry_run: false })
    }

    fn new(alias: &str, configuration: &Value) -> Self {
        Self::build(alias, configuration, Settings::default()).unwrap()
    }

    async fn process(&self, message: Message) -> Result<Output> {
        let cx = Context {
            services: self,
            node: &self.info,
            queue: None,
            callers: &[],
            executions: 0,
            attempt: None,
        };
        self.node.process(message, &cx).await
    }

    async fn succeed(&self, message: Message) -> Message {
        match self.process(message).await.unwrap() {
            Output::Next(message, relation) if relation == "Success" => message,
            other => panic!("{other:?}"),
        }
    }
}

fn message(data: &Value) -> Message {
    let (database, name, stable) = ("d".into(), "t1".into(), "m".into());
    Message {
        id: Uuid([2; 16]),
        ts_ns: 1_700_000_000_000_000_000,
        kind: "SEND_EMAIL".into(),
        originator: Arc::new(Originator { entity: EntityType::Device, database, name, stable }),
        data: data.to_string().into(),
        metadata: [("deviceName", "t1"), ("path", "a/b c")].into_iter().collect(),
        is_stored: false,
    }
}

/// The least configuration of each node, for this port of 127.0.0.1.
fn configurations(port: u16) -> [(&'static str, Value); 4] {
    let fast = json!({"delivery.timeout.ms": "1500"});
    [
        ("rest api call", json!({"restEndpointUrlPattern": format!("http://127.0.0.1:{port}/")})),
        ("mqtt", json!({"host": "127.0.0.1", "port": port})),
        ("kafka", json!({"bootstrapServers": format!("127.0.0.1:{port}"), "otherProperties": fast})),
        ("send email", json!({"useSystemSmtpSettings": false, "smtpHost": "127.0.0.1", "smtpPort": port})),
    ]
}

fn email() -> Message {
    message(&json!({"from": "a@example.com", "to": "b@example.com", "subject": "s", "body": "b"}))
}

#[tokio::test]
async fn a_closed_port_fails_the_message_with_the_address() {
    let address = closed_address();
    for (alias, configuration) in configurations(address.port()) {
        let error = Subject::new(alias, &configuration).process(email()).await.unwrap_err();
        assert_eq!(error.code(), Code::DeliveryFailed, "{alias}: {error}");
        assert!(error.message().contains(&address.to_string()), "{alias}: {error}");
    }
}

#[tokio::test]
async fn neither_a_dry_run_nor_a_refused_address_connects() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut strict = Settings::default();
    strict.integrations.allow_local_network_hosts = false;
    for (alias, configuration) in configurations(listener.local_addr().unwrap().port()) {
        let dry = Subject { is_dry_run: true, ..Subject::new(alias, &configuration) };
        assert_eq!(dry.succeed(email()).await, email());
        let guarded = Subject::build(alias, &configuration, strict.clone()).unwrap();
        let error = guarded.process(email()).await.unwrap_err();
        assert!(error.message().contains("allow_local_network_hosts"), "{alias}: {error}");
    }
    assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn exported_configurations_are_read_without_unknown_keys() {
    let exported = [
        json!({
            "requestMethod": "POST", "useSimpleClientHttpFactory": false, "trimDoubleQuotes": false,
            "ignoreRequestBody": false, "enableProxy": false, "useSystemProxyProperties": false, "proxyScheme": null,
            "proxyHost": null, "proxyPort": 0, "proxyUser": null, "proxyPassword": null, "readTimeoutMs": 0,
            "maxParallelRequestsCount": 0, "headers": {"Content-Type": "application/json"}, "queryParams": [],
            "useRedisQueueForMsgPersistence": false, "trimQueue": false, "maxQueueSize": 0,
            "credentials": {"type": "anonymous"},
        }),
        json!({
            "topicPattern": "my-topic", "connectTimeoutSec": 10, "clientId": null, "appendClientIdSuffix": false,
            "cleanSession": true, "retainedMessage": false, "ssl": false, "protocolVersion": "MQTT_5",
            "credentials": {"type": "basic", "username": "u", "password": "p"},
        }),
        json!({
            "topicPattern": "my-topic", "keyPattern": null, "retries": 0, "batchSize": 16384, "linger": 0,
            "bufferMemory": 33_554_432, "acks": "-1", "keySerializer": "x.Y", "valueSerializer": "x.Y",
            "addMetadataKeyValuesAsKafkaHeaders": false, "kafkaHeadersCharset": "UTF-8",
        }),
        json!({
            "smtpProtocol": "smtp", "timeout": 10000, "enableTls": false, "tlsVersion": "TLSv1.2",
            "enableProxy": false, "proxyHost": null, "proxyPort": "", "username": null, "password": null,
        }),
    ];
    for ((alias, mut configuration), more) in
        configurations(closed_address().port()).into_iter().zip(exported)
    {
        configuration.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        assert_eq!(Subject::new(alias, &configuration).warnings, [""; 0], "{alias}");
    }
}

#[test]
fn invalid_values_are_refused_naming_the_key() {
    let least = configurations(closed_address().port());
    for (node, key, value) in [
        (0, "restEndpointUrlPattern", json!("http://${host}/")),
        (0, "queryParams", json!([{"key": "a"}])),
        (0, "requestMethod", json!("BREW")),
        (1, "topicPattern", json!("a/#")),
        (1, "protocolVersion", json!("MQTT_6")),
        (1, "host", json!("tcp://a")),
        (2, "topicPattern", json!("a b")),
        (2, "keyPattern", json!("${open")),
        (2, "otherProperties", json!({"plugin.library.paths": "x"})),
        (3, "enableProxy", json!(true)),
        (3, "caCert", json!("ca.pem")),
        (3, "smtpPort", json!(0)),
    ] {
        let (alias, mut configuration) = least[node].clone();
        configuration[key] = value;
        let error = Subject::build(alias, &configuration, Settings::default()).err().unwrap();
        assert!(error.code() == Code::NodeConfig && error.message().contains(key), "{key}: {error}");
    }
}

#[test]
fn a_restore_knows_every_node_that_calls_other_systems() {
    let types = Vec::from_iter(TYPES.iter().map(|kind| (kind.class, kind.alias)));
    assert_eq!(types, model::rules::OUTBOUND_NODES);
}
