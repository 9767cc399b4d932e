//! The fields of each type of integration. `docs/sinks/` describes their keys.
//!
//! Examples use the reserved domain `.example`. They are placeholders, and are never submitted.

use model::integration::{Direction, SinkType};

use super::field::Kind::{Choice, Flag, Integer, LongText, Pairs, Password, Text, TextArea};
use super::field::{Field, Group, Sink};
use super::shared::{
    ANONYMOUS, BASIC, BASIC_LOGIN, BROKER_SECURITY, CA, CERTIFICATE, CLIENT_CERTIFICATE, CONNECT_TIMEOUT,
    CREDENTIALS_TYPE, DELIVERY, ENVELOPE, PASSWORD, PAYLOAD_ONLY, PAYLOAD_TEMPLATE, RETRIES, TEMPLATE_TYPE,
    TEMPLATES, TLS, USER, authentication,
};
use super::source::{FILTERS, SOURCE};
use super::{brokers, email, inbound};

impl Sink {
    pub const fn of(direction: Direction, kind: SinkType) -> &'static Self {
        match (direction, kind) {
            (Direction::Source, SinkType::Kafka) => &inbound::KAFKA,
            (Direction::Source, _) => &inbound::MQTT,
            (_, SinkType::Http) => &HTTP,
            (_, SinkType::Mqtt) => &MQTT,
            (_, SinkType::Kafka) => &KAFKA,
            (_, SinkType::Postgresql) => &POSTGRESQL,
            (_, SinkType::Redis) => &brokers::REDIS,
            (_, SinkType::Rabbitmq) => &brokers::RABBITMQ,
            (_, SinkType::Email) => &email::EMAIL,
        }
    }
}

#[rustfmt::skip]
const HTTP: Sink = Sink {
    direction: Direction::Sink,
    label: "HTTP",
    summary: "Sends each message or batch to a webhook.",
    groups: &[
        Group::basic("Request", &[&[
            Field::new("restEndpointUrl", "URL", LongText).required("https://receiver.example/alerts/${table}")
                .help("The path and query can have placeholders, such as ${table}, ${topic} or $[column]."),
            Field::new("requestMethod", "Method", Choice(&[
                ("POST", "POST"), ("PUT", "PUT"), ("PATCH", "PATCH"), ("GET", "GET"), ("DELETE", "DELETE"),
            ])).or("POST").help("GET and DELETE have no body. The connection check sends HEAD."),
            PAYLOAD_ONLY,
            Field::new("payloadContentType", "MQTT payloads are", Choice(&[
                ("BINARY", "Binary"), ("JSON", "JSON"), ("TEXT", "Text"),
            ])).or("BINARY").when(SOURCE, &[FILTERS]),
            Field::new("sendBinaryOnParseFailure", "Send other payloads as binary", Flag).or("true")
                .help("Otherwise a payload of another type fails.").when(SOURCE, &[FILTERS]),
            Field::new("headers", "Headers", Pairs("header")).help("Values can have placeholders."),
            Field::new("requestBodyTemplate", "Body template", TextArea)
                .help("Replaces the envelope, as in {\"text\": \"${table} is at $[voltage] V\"}. To send alerts to a \
                       chat, write {\"text\": \"$[text]\"}. Values are escaped for the Content-Type header, which is JSON by default."),
        ]]),
        Group::basic("Credentials and TLS", &[
            &[authentication(&[ANONYMOUS, BASIC, ("bearer", "Bearer token"), CERTIFICATE]).or("anonymous")],
            BASIC_LOGIN,
            &[Field::new("credentials/token", "Token", Password).when(CREDENTIALS_TYPE, &["bearer"])],
            CLIENT_CERTIFICATE,
            &[CA],
        ]),
        RETRIES,
        DELIVERY,
        Group::advanced("Connection", &[&[
            Field::new("batchSize", "Messages in a request", Integer).or("1").help("Above 1, the body is an array."),
            Field::new("maxParallelRequestsCount", "Parallel requests", Integer).or("64").help("Up to 1024."),
            Field::new("connectTimeoutMs", "Connect timeout (ms)", Integer).or("10000"),
            Field::new("readTimeoutMs", "Response timeout (ms)", Integer).or("0")
                .help("With 0, only the pack timeout applies."),
            Field::new("successStatuses", "Other successful statuses", Text)
                .help("Besides 2xx, separated by commas. Google Apps Script answers 302."),
        ]]),
        Group::advanced("Messages", &[ENVELOPE, TEMPLATES]),
    ],
};

#[rustfmt::skip]
const MQTT: Sink = Sink {
    direction: Direction::Sink,
    label: "MQTT",
    summary: "Publishes to a broker, over MQTT 3.1.1 or 5.",
    groups: &[
        Group::basic("Broker", &[&[
            Field::new("host", "Host", Text).required("broker.example"),
            Field::new("port", "Port", Integer).or("1883"),
            Field::new("clientId", "Client id", Text).required("tidemark-alerts")
                .help("No other client of the broker may use it."),
            Field::new("mqttVersion", "Protocol", Choice(&[("4", "MQTT 3.1.1"), ("5", "MQTT 5")])).or("4"),
        ]]),
        Group::basic("Publishing", &[&[
            Field::new("topicName", "MQTT topic", LongText).or("tbmq/messages")
                .help("It can have placeholders, as in alerts/${table}."),
            Field::new("qos", "QoS", Choice(&[
                ("0", "0: at most once"), ("1", "1: at least once"), ("2", "2: exactly once"),
            ])).or("1"),
            Field::new("retained", "Retain", Flag).help("The broker keeps each topic's last message."),
            PAYLOAD_ONLY,
            PAYLOAD_TEMPLATE,
            TEMPLATE_TYPE,
            Field::new("useMsgTopicName", "Keep the message's topic", Flag).or("true")
                .help("Replaces the topic above.").when(SOURCE, &[FILTERS]),
            Field::new("useMsgQoS", "Keep the message's QoS", Flag).or("true").when(SOURCE, &[FILTERS]),
            Field::new("useMsgRetain", "Keep the message's retain flag", Flag).or("true").when(SOURCE, &[FILTERS]),
        ]]),
        BROKER_SECURITY,
        RETRIES,
        DELIVERY,
        Group::advanced("Connection", &[&[
            CONNECT_TIMEOUT,
            Field::new("reconnectPeriodSec", "Reconnect pause (s)", Integer).or("5")
                .help("With 0, only a restart reconnects."),
            Field::new("keepAliveSec", "Keep-alive (s)", Integer).or("60").help("0 turns it off."),
        ]]),
        Group::advanced("Messages", &[ENVELOPE, TEMPLATES]),
    ],
};

const PROTOCOL: &str = "clientConfiguration.otherProperties.security.protocol";
const WITH_SASL: &[&str] = &["SASL_PLAINTEXT", "SASL_SSL"];
const WITH_TLS: &[&str] = &["SSL", "SASL_SSL"];

#[rustfmt::skip]
pub(super) const KAFKA_SECURITY: Group = Group::basic("Credentials and TLS", &[&[
    Field::new("otherProperties/security.protocol", "Security protocol", Choice(&[
        ("PLAINTEXT", "None"), ("SSL", "TLS"), ("SASL_SSL", "SASL with TLS"),
        ("SASL_PLAINTEXT", "SASL without TLS"),
    ])).or("PLAINTEXT"),
    Field::new("otherProperties/sasl.mechanism", "SASL mechanism", Choice(&[
        ("", "Not set"), ("PLAIN", "PLAIN"), ("SCRAM-SHA-256", "SCRAM-SHA-256"),
        ("SCRAM-SHA-512", "SCRAM-SHA-512"),
    ])).when(PROTOCOL, WITH_SASL),
    Field::new("otherProperties/sasl.username", "User name", Text).when(PROTOCOL, WITH_SASL),
    Field::new("otherProperties/sasl.password", "Password", Password).when(PROTOCOL, WITH_SASL),
    Field::new("otherProperties/ssl.truststore.certificates", "CA certificates", TextArea)
        .help(CA.help).when(PROTOCOL, WITH_TLS),
    Field::new("otherProperties/ssl.keystore.certificate.chain", "Client certificate", TextArea)
        .help("PEM text, if the brokers ask for one.").when(PROTOCOL, WITH_TLS),
    Field::new("otherProperties/ssl.keystore.key", "Private key", TextArea).help("PEM text.")
        .when(PROTOCOL, WITH_TLS),
    Field::new("otherProperties/ssl.key.password", "Key password", Password).when(PROTOCOL, WITH_TLS),
]]);

#[rustfmt::skip]
const KAFKA: Sink = Sink {
    direction: Direction::Sink,
    label: "Kafka",
    summary: "Writes each message as a record of a Kafka topic.",
    groups: &[
        Group::basic("Cluster and records", &[&[
            Field::new("bootstrapServers", "Bootstrap servers", LongText).required("kafka.example:9092")
                .help("host:port, separated by commas."),
            Field::new("topic", "Kafka topic", Text).required("alerts").help("It can have placeholders."),
            Field::new("key", "Record key", Text).help("${table}, or ${topic} for MQTT, keeps each device in order."),
            PAYLOAD_ONLY,
            PAYLOAD_TEMPLATE,
            TEMPLATE_TYPE,
            Field::new("kafkaHeaders", "Record headers", Pairs("header")),
        ]]),
        KAFKA_SECURITY,
        RETRIES,
        DELIVERY,
        Group::advanced("Producer", &[&[
            Field::new("acks", "Acknowledged by", Choice(&[
                ("all", "All in-sync replicas"), ("1", "The leader"), ("0", "No broker"),
            ])).or("all").help("The last two can lose records."),
            Field::new("compression", "Compression", Choice(&[
                ("none", "None"), ("gzip", "gzip"), ("snappy", "snappy"), ("lz4", "lz4"), ("zstd", "zstd"),
            ])).or("none"),
            Field::new("recordTime", "Record time", Choice(&[
                ("message", "The message's time"), ("sending", "The time of sending"),
            ])).or("message").help("Kafka's retention goes by it, and a time in the future is refused."),
            Field::new("batchSize", "Batch size (bytes)", Integer).or("16384"),
            Field::new("bufferMemory", "Buffer size (bytes)", Integer).or("33554432"),
            Field::new("linger", "Linger (ms)", Integer).or("0").help("The wait for a fuller batch."),
            Field::new("retries", "Producer retries", Integer).help("By default unlimited if acks is all, and otherwise 0."),
            Field::new("clientIdPrefix", "Client id prefix", Text).or("tidemark"),
            Field::new("kafkaHeadersCharset", "Header encoding", Choice(&[
                ("UTF-8", "UTF-8"), ("US-ASCII", "US-ASCII"), ("ISO-8859-1", "ISO-8859-1"), ("UTF-16", "UTF-16"),
                ("UTF-16BE", "UTF-16BE"), ("UTF-16LE", "UTF-16LE"),
            ])).or("UTF-8"),
            Field::new("otherProperties", "Other producer properties", Pairs("property"))
                .help("Under their Java or librdkafka names. They override the fields above."),
        ]]),
        Group::advanced("Messages", &[ENVELOPE, TEMPLATES]),
    ],
};

#[rustfmt::skip]
const POSTGRESQL: Sink = Sink {
    direction: Direction::Sink,
    label: "PostgreSQL",
    summary: "Inserts each row into a table, exactly once.",
    groups: &[
        Group::basic("Database", &[&[
            Field::new("host", "Host", Text).required("postgres.example"),
            Field::new("port", "Port", Integer).or("5432"),
            Field::new("database", "Database", Text).required("plant"),
            Field::new("table", "Table", Text).required("alerts").help("name or schema.name, case-sensitive."),
            Field::new("createTable", "Create the table", Flag).help("Also adds each column when a row needs it."),
            Field::new("columns", "Columns", Pairs("column")).help(
                "Templates such as $[voltage] or ${ts}. Without any, values go into the columns of the same name.",
            ),
        ]]),
        Group::basic("Credentials and TLS", &[
            &[authentication(&[BASIC, CERTIFICATE]), USER.required(""), PASSWORD],
            CLIENT_CERTIFICATE,
            TLS,
        ]),
        RETRIES,
        DELIVERY,
        Group::advanced("Connection", &[&[
            CONNECT_TIMEOUT,
            Field::new("offsetTable", "Offset table", Text).or("tidemark_offsets")
                .help("Change it only while the lag is 0, or rows are inserted again."),
        ]]),
        Group::advanced("Messages", &[TEMPLATES]),
    ],
};
