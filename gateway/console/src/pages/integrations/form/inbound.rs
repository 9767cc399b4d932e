//! The fields of each type of source. `docs/sources.md` and `docs/sources/` describe their keys.

use model::integration::Direction;

use super::field::Kind::{Choice, Flag, Integer, Lines, LongText, Pairs, Templates, Text};
use super::field::{Field, Group, Sink};
use super::shared::{BROKER_SECURITY, CONNECT_TIMEOUT};
use super::sinks::KAFKA_SECURITY;

const FORMAT: &str = "into.format";
/// The formats that have a mapping.
const MAPPED: &[&str] = &["JSON", "TEXT", "CSV"];

#[rustfmt::skip]
const TARGET: &[Field] = &[
    Field::new("/into/format", "Payload format", Choice(&[
        ("JSON", "JSON"), ("TEXT", "One value as text"), ("CSV", "CSV"), ("LINE", "Line protocol"),
    ])).or("JSON"),
    Field::new("/into/database", "Database", Text).required("power").help("It must exist."),
    Field::new("/into/stable", "Super table", Text).required("meters").help("The first message creates it.")
        .when(FORMAT, MAPPED),
];

const TABLE: Field = Field::new("/into/table", "Child table", Text).when(FORMAT, MAPPED);

#[rustfmt::skip]
const COLUMNS: &[Field] = &[
    Field::new("/into/allKeys", "Store all keys", Flag).help("Each key that is not listed below becomes a column.")
        .when(FORMAT, MAPPED),
    Field::new("/into/tags", "Tags", Templates("tag")).help("Values have the same placeholders as the child table.")
        .when(FORMAT, MAPPED),
    Field::new("/into/options/updateTags", "A changed tag value", Choice(&[
        ("", "Default: is logged"), ("true", "Replaces the tag"), ("false", "Is logged"),
    ])).when(FORMAT, MAPPED),
    Field::new("/into/columns", "Columns", Templates("column")).when(FORMAT, MAPPED)
        .help("Such as voltage with $[data.u], or $[1] for CSV. The column ts is the row's time."),
];

#[rustfmt::skip]
const TIME: Group = Group::advanced("Time in the payload", &[&[
    Field::new("/into/options/timeUnit", "Unit of a number", Choice(&[
        ("", "Default"), ("s", "Seconds"), ("ms", "Milliseconds"), ("us", "Microseconds"), ("ns", "Nanoseconds"),
    ])),
    Field::new("/into/options/timeZone", "Time zone", Text).help("Of a text without an offset, such as Europe/Berlin.")
        .when(FORMAT, MAPPED),
    Field::new("/into/options/timeFormat", "Time format", Text).help("Such as %d.%m.%Y %H:%M.").when(FORMAT, MAPPED),
]]);

#[rustfmt::skip]
const DELIVERY: Group = Group::advanced("Delivery", &[&[
    Field::new("/delivery/packMaxMessages", "Messages in a pack", Integer).or("10000").help("Up to 10,000."),
    Field::new("/delivery/spread", "Spread over all executors", Flag).help("The executors share the messages."),
]]);

#[rustfmt::skip]
pub(super) const MQTT: Sink = Sink {
    direction: Direction::Source,
    label: "MQTT",
    summary: "Subscribes to a broker, in a persistent session.",
    groups: &[
        Group::basic("Broker", &[&[
            Field::new("host", "Host", Text).required("broker.example"),
            Field::new("port", "Port", Integer).or("1883"),
            Field::new("mqttVersion", "Protocol", Choice(&[("4", "MQTT 3.1.1"), ("5", "MQTT 5")])).or("4")
                .help("MQTT 5 is faster."),
            Field::new("filters", "Topic filters", Lines).required("plant/+/power").help("One on each line."),
        ]]),
        Group::basic("Tables", &[
            TARGET,
            &[TABLE.required("m_${topic[1]}").help("${topic[n]} is a level of the topic, and $[key] a value of the payload.")],
            COLUMNS,
        ]),
        BROKER_SECURITY,
        TIME,
        Group::advanced("Session", &[&[
            Field::new("clientId", "Client id", Text).or("Automatic").help("No other client of the broker may use it."),
            Field::new("qos", "QoS", Choice(&[("0", "0: at most once"), ("1", "1: at least once")])).or("1"),
            Field::new("storeRetained", "Store retained messages", Flag).help("The broker repeats them at each connect."),
            CONNECT_TIMEOUT,
            Field::new("reconnectPeriodSec", "Reconnect pause (s)", Integer).or("5"),
            Field::new("keepAliveSec", "Keep-alive (s)", Integer).or("60"),
        ]]),
        DELIVERY,
    ],
};

#[rustfmt::skip]
pub(super) const KAFKA: Sink = Sink {
    direction: Direction::Source,
    label: "Kafka",
    summary: "Reads topics in a consumer group.",
    groups: &[
        Group::basic("Cluster", &[&[
            Field::new("bootstrapServers", "Bootstrap servers", LongText).required("kafka.example:9092")
                .help("host:port, separated by commas."),
            Field::new("topics", "Kafka topics", Lines).required("readings").help("One on each line."),
            Field::new("/delivery/from", "Start with", Choice(&[
                ("earliest", "All that Kafka retains"), ("latest", "New records"),
            ])).or("earliest").help("Applies where the group has no offset."),
            Field::new("groupId", "Consumer group", Text).or("Automatic"),
        ]]),
        Group::basic("Tables", &[
            TARGET,
            &[TABLE.required("r_${key}").help("It can have ${key}, ${topic}, ${header.NAME}, and $[key] of the payload.")],
            COLUMNS,
        ]),
        KAFKA_SECURITY,
        TIME,
        Group::advanced("Consumer", &[&[
            Field::new("clientIdPrefix", "Client id prefix", Text).or("tidemark"),
            Field::new("otherProperties", "Other consumer properties", Pairs("property"))
                .help("Under their Java or librdkafka names."),
        ]]),
        DELIVERY,
    ],
};
