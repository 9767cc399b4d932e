//! The packs of sources with a mapping, as an executor sends them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::util::display::array_value_to_string;
use model::integration::Integration;
use model::source_pack::{KafkaRecord, Message, Messages, Outcome, Pack};
use model::{Code, Result, Zone};

use super::integrations::start_executor;
use super::{Fixture, PASSWORD, log_in};

pub(super) const MQTT: &str = "TYPE MQTT WITH ('host' = 'broker', 'filters' = 'a/+, $share/g/b/+/#')";
pub(super) const KAFKA: &str = "TYPE KAFKA WITH ('bootstrapServers' = 'broker:9092', 'topics' = 'k.in')";
pub(super) const BY_TOPIC: &str = "INTO d.m TABLE 't_${topic[1]}' TAGS (name = '${topic[1]}') COLUMNS (*)";

/// Sends the packs of one source.
pub(super) struct Reader {
    pub source: Arc<Integration>,
    sequence: AtomicU64,
}

impl Reader {
    pub fn of(fixture: &Fixture, name: &str) -> Self {
        let source = Arc::clone(fixture.engine.metadata().integration(name).unwrap());
        Self { source, sequence: AtomicU64::new(0) }
    }

    pub fn pack(&self, messages: Messages) -> Pack {
        Pack {
            source: self.source.id,
            revision: self.source.revision,
            reader: u64::from_le_bytes(*self.source.id.0.first_chunk().unwrap()),
            sequence: self.sequence.fetch_add(1, Ordering::Relaxed),
            messages: Arc::new(messages),
        }
    }
}

pub(super) fn messages<T: AsRef<str>, P: AsRef<[u8]>>(all: impl IntoIterator<Item = (T, P)>) -> Messages {
    let mut messages = Messages::default();
    for (topic, payload) in all {
        messages.push(Message { topic: topic.as_ref(), payload: payload.as_ref(), record: None });
    }
    messages
}

/// `+` for each stored message, `-` for a refused one and `!` for a failed one.
pub(super) fn marks(outcomes: &[Outcome]) -> String {
    let mark = |outcome: &Outcome| match outcome {
        Outcome::Stored => '+',
        Outcome::Refused(_) => '-',
        Outcome::Failed(_) => '!',
    };
    outcomes.iter().map(mark).collect()
}

pub(super) fn refusal(outcome: &Outcome) -> &model::Error {
    let Outcome::Refused(error) = outcome else { panic!("{outcome:?}") };
    error
}

impl Fixture {
    pub(super) async fn for_sources() -> Self {
        let fixture = Self::new().await;
        start_executor(&fixture);
        fixture
    }

    pub(super) async fn source(&self, name: &str, broker: &str, target: &str) -> Reader {
        self.sql(&format!("CREATE SOURCE {name} {broker} {target}")).await;
        Reader::of(self, name)
    }

    pub(super) async fn ingest(&self, pack: Pack) -> Result<Vec<Outcome>> {
        self.services.integrations.ingest(&self.engine.executor_session(), pack).await
    }

    /// Sends topics and payloads as one pack.
    pub(super) async fn send_pack(&self, reader: &Reader, all: &[(&str, &str)]) -> Vec<Outcome> {
        self.ingest(reader.pack(messages(all.iter().copied()))).await.unwrap()
    }

    /// Each row with `|` between its values.
    pub(super) async fn joined_rows(&self, sql: &str) -> Vec<String> {
        let cx = self.engine.context(Some("d".into()), Zone::UTC);
        let engine::Outcome::Rows(rows) = self.engine.execute(&self.root, &cx, sql).await.unwrap() else {
            panic!("{sql}")
        };
        let mut joined = Vec::new();
        for batch in rows.query.collect().await.unwrap() {
            for row in 0..batch.num_rows() {
                let values = batch.columns().iter().map(|column| array_value_to_string(column, row).unwrap());
                joined.push(Vec::from_iter(values).join("|"));
            }
        }
        joined
    }

    /// The rejected log, oldest first, from `protocol` to `value`.
    pub(super) async fn rejected_rows(&self) -> Vec<String> {
        let rows = self.joined_rows("SHOW REJECTED VALUES").await;
        rows.iter().rev().map(|row| Vec::from_iter(row.split('|').skip(1).take(9)).join("|")).collect()
    }
}

#[tokio::test]
async fn json_csv_and_text_become_rows_and_a_new_field_adds_a_column() {
    let f = Fixture::for_sources().await;
    let json = f.source("j", MQTT, BY_TOPIC).await;
    let first = [("a/x", r#"{"ts":1700000000000,"v":1}"#), ("a/y", r#"[{"ts":1700000000001,"v":2}]"#)];
    assert_eq!(marks(&f.send_pack(&json, &first).await), "++");
    let second = [("a/x", r#"{"ts":1700000000002,"v":3,"unit":"V"}"#), first[0]];
    assert_eq!(marks(&f.send_pack(&json, &second).await), "++");
    let rows = f.joined_rows("SELECT tbname, name, v, unit FROM m ORDER BY ts").await;
    assert_eq!(rows, ["t_x|x|1.0|", "t_y|y|2.0|", "t_x|x|3.0|V"]);

    let target =
        "INTO d.c TABLE 'c_$[0]' COLUMNS (ts = '$[1]', v = '$[2]') FORMAT CSV WITH ('timeUnit' = 's')";
    let csv = f.source("c", KAFKA, target).await;
    assert_eq!(marks(&f.send_pack(&csv, &[("k.in", "p,1700000000,1.5\nq,1700000001,2.5")]).await), "+");
    let rows = f.joined_rows("SELECT tbname, CAST(ts AS BIGINT), v FROM c ORDER BY ts").await;
    assert_eq!(rows, ["c_p|1700000000000|1.5", "c_q|1700000001000|2.5"]);

    let text = f.source("t", MQTT, "INTO d.plain TABLE 'p_${topic[1]}' COLUMNS (*) FORMAT TEXT").await;
    let values = [("b/k/relay/0", "on"), ("b/k/relay/1", "off"), ("a/power", "7")];
    assert_eq!(marks(&f.send_pack(&text, &values).await), "+++");
    let last = f.joined_rows("SELECT LAST(`relay.0`), LAST(`relay.1`), LAST(power) FROM plain").await;
    assert_eq!(last, ["on|off|7.0"]);
}

#[tokio::test]
async fn templates_read_the_key_position_time_and_headers_of_a_kafka_record() {
    let f = Fixture::for_sources().await;
    let target = "INTO d.m TABLE 'k_${key}' TAGS (site = '${header.site}', origin = '${topic}') \
        COLUMNS (ts = '${timestamp}', part = '${partition}', pos = '${offset}', v = '$[*]') FORMAT TEXT";
    let (reader, mut all) = (f.source("k", KAFKA, target).await, Messages::default());
    let keys: [Option<&[u8]>; 4] = [Some(b"007"), None, Some(b"\xff"), Some(b"b")];
    for (offset, key) in (40..).zip(keys) {
        let record =
            KafkaRecord { key, partition: 2, offset, timestamp_ms: Some(1_700_000_000_000 + offset) };
        all.push(Message { topic: "k.in", payload: b"1.5", record: Some(record) });
        if offset == 40 {
            all.push_header("site", b"old");
            all.push_header("site", b"12");
        }
    }
    let outcomes = f.ingest(reader.pack(all)).await.unwrap();
    assert_eq!(marks(&outcomes), "+--+");
    assert!(refusal(&outcomes[1]).message().starts_with("malformed payload: TABLE needs a value"));
    let sql = "SELECT tbname, site, origin, CAST(ts AS BIGINT), part, pos, v FROM m ORDER BY ts";
    let expected = ["k_007|12|k.in|1700000000040|2.0|40.0|1.5", "k_b||k.in|1700000000043|2.0|43.0|1.5"];
    assert_eq!(f.joined_rows(sql).await, expected);
}

#[tokio::test]
async fn a_bad_value_costs_itself_and_a_message_without_a_row_is_refused_alone() {
    let f = Fixture::for_sources().await;
    f.sql("ALTER DATABASE d KEEP 3650").await;
    f.sql("CREATE TABLE t_taken (ts TIMESTAMP, v INT)").await;
    let reader = f.source("j", MQTT, BY_TOPIC).await;
    let pack = [
        ("a/x", r#"{"v":1,"w":1}"#),
        ("a/bad", "{oops"),
        ("a/x", r#"{"v":"text","w":2}"#),
        ("a/old", r#"{"ts":100000000000,"v":3}"#),
        ("a/x", "{}"),
        ("a/x", ""),
        ("a/taken", r#"{"v":4}"#),
        ("a/x", r#"{"v":5}"#),
    ];
    let outcomes = f.send_pack(&reader, &pack).await;
    assert_eq!(marks(&outcomes), "+-+--+-+");
    assert_eq!(refusal(&outcomes[3]).code(), Code::TimestampOutOfRange);
    assert!(refusal(&outcomes[4]).message().contains("no column of the mapping has a value"));
    assert!(refusal(&outcomes[6]).message().contains("table=t_taken"));
    assert_eq!(f.joined_rows("SELECT v, w FROM m ORDER BY ts").await, ["1.0|1.0", "|2.0", "5.0|"]);
    let mut logged = f.rejected_rows().await;
    logged.sort();
    let expected = [
        "source|d|m|root||j|a/bad||{oops",
        r#"source|d|m|root||j|a/taken||{"v":4}"#,
        r#"source|d|t_old|root||j|a/old||{"ts":100000000000,"v":3}"#,
        "source|d|t_x|root||j|a/x|v|text",
    ];
    assert_eq!(logged, expected);
}

#[tokio::test]
async fn a_super_table_that_cannot_be_created_refuses_only_messages_with_values() {
    let f = Fixture::for_sources().await;
    let reader = f.source("j", MQTT, BY_TOPIC).await;
    f.sql("CREATE TABLE m (ts TIMESTAMP, v INT)").await;
    let pack = [("a/x", r#"{"v":1}"#), ("a/x", ""), ("a/y", r#"{"v":2}"#)];
    assert_eq!(marks(&f.send_pack(&reader, &pack).await), "-+-");
    f.sql("DROP TABLE m").await;
    assert_eq!(marks(&f.send_pack(&reader, &pack).await), "+++");
}

#[tokio::test]
async fn long_messages_and_ambiguous_table_names_keep_their_rows() {
    let f = Fixture::for_sources().await;
    let target = "INTO d.m TABLE '$[0]_$[1]' COLUMNS (ts = '$[2]', v = '$[3]') FORMAT CSV";
    let reader = f.source("c", KAFKA, target).await;
    let long = String::from_iter((0..4_000).map(|row| format!("l,l,{},1\n", 1_700_000_000_000_u64 + row)));
    let pack = [("k.in", "a_b,c,1700000000000,2"), ("k.in", &long), ("k.in", "a,b_c,1700000000000,3")];
    assert_eq!(marks(&f.send_pack(&reader, &pack).await), "+++");
    let rows = f.joined_rows("SELECT v, COUNT(*) FROM m GROUP BY v ORDER BY v").await;
    assert_eq!(rows, ["1.0|4000", "2.0|1", "3.0|1"]);
    assert_eq!(f.sql("SELECT v FROM a_b_c").await, ["2.0"]);
}

#[tokio::test]
async fn packs_that_overtake_each_other_are_stored_in_their_order() {
    let f = Fixture::for_sources().await;
    let reader = f.source("j", MQTT, BY_TOPIC).await;
    let pack = |number: u32| {
        reader.pack(messages((0..300).map(|row| ("a/x", format!(r#"{{"v":{}}}"#, number * 300 + row)))))
    };
    let packs = Vec::from_iter((0..4).map(pack));
    let all =
        futures::future::try_join_all(packs.into_iter().rev().map(|pack| f.ingest(pack))).await.unwrap();
    assert_eq!(marks(&all.concat()), "+".repeat(1_200));
    let values = f.sql("SELECT CAST(v AS INT) FROM m ORDER BY ts").await;
    assert_eq!(values, Vec::from_iter((0..1_200).map(|value| value.to_string())));
}

#[tokio::test]
async fn each_pack_needs_the_owners_write_and_uses_the_current_mapping() {
    let f = Fixture::for_sources().await;
    f.sql("GRANT CREATE INTEGRATION TO u").await;
    f.sql("GRANT WRITE ON d.* TO u").await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    for (name, target) in [("j", BY_TOPIC), ("l", "INTO DATABASE d FORMAT LINE")] {
        f.try_sql(&user, &format!("CREATE SOURCE {name} {MQTT} {target}")).await.unwrap();
    }
    let (json, lines) = (Reader::of(&f, "j"), Reader::of(&f, "l"));
    let packs = || [json.pack(messages([("a/x", r#"{"v":1}"#)])), lines.pack(messages([("a/x", "p v=1")]))];
    for (change, expected) in [
        ("REVOKE WRITE ON d.* FROM u", false),
        ("GRANT WRITE ON d.* TO u", true),
        ("ALTER USER u ENABLE 0", false),
        ("ALTER USER u ENABLE 1", true),
    ] {
        f.sql(change).await;
        for pack in packs() {
            assert_eq!(f.ingest(pack).await.is_ok(), expected, "{change}");
        }
    }
    assert_eq!(
        [f.sql("SELECT COUNT(*) FROM m").await, f.sql("SELECT COUNT(*) FROM p").await],
        [["2"], ["2"]]
    );

    f.sql("ALTER SOURCE j INTO d.other TABLE 'o' COLUMNS (*)").await;
    f.send_pack(&json, &[("a/x", r#"{"v":7}"#)]).await;
    assert_eq!(f.sql("SELECT v FROM other").await, ["7.0"]);

    let [pack, _] = packs();
    let integrations = &f.services.integrations;
    assert_eq!(integrations.ingest(&f.root, pack.clone()).await.unwrap_err().code(), Code::NoPrivilege);
    assert_eq!(integrations.make_durable(&f.root, pack.source).await.unwrap_err().code(), Code::NoPrivilege);
    assert_eq!(
        f.ingest(Pack { revision: u64::MAX, ..pack.clone() }).await.unwrap_err().code(),
        Code::Conflict
    );
    f.sql("DROP SOURCE l").await;
    let dropped = Pack { source: lines.source.id, ..pack };
    assert_eq!(f.ingest(dropped).await.unwrap_err().code(), Code::IntegrationNotExist);
}

#[tokio::test]
async fn a_source_cannot_write_to_the_servers_databases_or_use_fields_that_its_format_lacks() {
    let f = Fixture::for_sources().await;
    f.source("j", MQTT, BY_TOPIC).await;
    for target in [
        "INTO DATABASE _executor FORMAT LINE",
        "INTO _executor.m TABLE 't' COLUMNS (*)",
        "INTO d.m TABLE 't' COLUMNS (*) FORMAT CSV",
        "INTO d.s TABLE 't' COLUMNS (k = '$[k]')",
        "INTO d.m TABLE 't' COLUMNS (*) WITH ('timeUnit' = 'h')",
    ] {
        let error = f.try_sql(&f.root, &format!("CREATE SOURCE x {MQTT} {target}")).await.unwrap_err();
        assert_eq!(error.code(), Code::IntegrationConfig, "{target}");
    }
}
