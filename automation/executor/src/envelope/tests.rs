use std::sync::Arc;

use arrow_array::{
    ArrayRef, BinaryArray, Decimal128Array, Float32Array, Float64Array, Int64Array, StringArray, UInt64Array,
};
use model::DataType;
use model::mqtt::{Message, Properties};
use serde_json::{Value, json};

use super::*;
use crate::item::testing::{block, event, published, reading, row};

const ENVELOPE: Format = Format {
    is_payload_only: false,
    is_tbmq: false,
    content_type: ContentType::Binary,
    is_binary_on_failure: true,
};

fn encode(format: Format, item: &Item) -> Result<(Vec<u8>, &'static str)> {
    let encoder =
        Encoder { format, name: "hook".into(), service_id: "e1".into(), metadata: r#"{"line":"7"}"#.into() };
    let mut body = Vec::new();
    let encoded = encoder.encode(item, &mut body);
    assert!(encoded.is_ok() || body.is_empty());
    encoded.map(|media_type| (body, media_type))
}

fn envelope(format: Format, item: &Item) -> Value {
    serde_json::from_slice(&encode(format, item).unwrap().0).unwrap()
}

fn message(payload: &[u8]) -> Message {
    let (topic, client_id) = ("a/b".into(), "c1".into());
    Message {
        topic,
        payload: payload.into(),
        qos: 1,
        client_id,
        received_ns: 5_999_999,
        ..Message::default()
    }
}

#[test]
fn envelopes_of_a_row_a_block_and_an_event() {
    assert_eq!(
        envelope(ENVELOPE, &reading(Some("a"))),
        json!({"eventType": "ROW", "topic": "readings", "db": "power", "stable": null, "table": "d1", "vgroup": 2,
            "version": 7, "ts": 1000, "precision": "ms", "row": {"ts": 1000, "site": "a"}, "metadata": {"line": "7"}})
    );
    let block = envelope(ENVELOPE, &block(&[None, Some("b")]));
    assert_eq!(block["eventType"], "ROWS");
    assert_eq!(block["rows"], json!([{"ts": 1000, "site": null}, {"ts": 1000, "site": "b"}]));
    let meta = envelope(ENVELOPE, &event(&json!({"type": "drop"})));
    assert_eq!(
        json!([meta["eventType"], meta["meta"], meta["ts"], meta["table"]]),
        json!(["META", {"type": "drop"}, 5, null])
    );
}

#[test]
fn values_keep_their_digits_and_their_order() {
    let decimal = Decimal128Array::from(vec![150]).with_precision_and_scale(4, 2).unwrap();
    let item = row(vec![
        ("u", DataType::UBigInt, Arc::new(UInt64Array::from(vec![u64::MAX])) as ArrayRef),
        ("i", DataType::BigInt, Arc::new(Int64Array::from(vec![i64::MIN]))),
        ("f", DataType::Float, Arc::new(Float32Array::from(vec![10.3]))),
        ("nan", DataType::Double, Arc::new(Float64Array::from(vec![f64::NAN]))),
        ("inf", DataType::Float, Arc::new(Float32Array::from(vec![f32::INFINITY]))),
        ("b", DataType::Varbinary(4), Arc::new(BinaryArray::from(vec![&[0, 255][..]]))),
        ("d", DataType::Decimal { precision: 4, scale: 2 }, Arc::new(decimal)),
        ("j", DataType::Json, Arc::new(StringArray::from(vec![r#"{"k":1}"#]))),
        ("\"", DataType::Varchar(4), Arc::new(StringArray::from(vec!["\n"]))),
    ]);
    assert_eq!(
        String::from_utf8(encode(Format { is_payload_only: true, ..ENVELOPE }, &item).unwrap().0).unwrap(),
        r#"{"u":18446744073709551615,"i":-9223372036854775808,"f":10.3,"nan":null,"inf":null,"b":"AP8=","d":"1.50","j":{"k":1},"\"":"\n"}"#
    );
}

#[test]
fn the_envelope_of_an_mqtt_message() {
    assert_eq!(
        envelope(ENVELOPE, &published(&message(b"hi"))),
        json!({"payload": "aGk=", "topicName": "a/b", "clientId": "c1", "eventType": "PUBLISH_MSG", "qos": 1,
            "retain": false, "executorNode": "e1", "node": "n1", "ts": 5, "props": {}, "metadata": {"line": "7"}})
    );
    let user = [("k", "1"), ("l", "2"), ("k", "3")].map(|(name, value)| (name.into(), value.into())).into();
    let properties = Properties { user, client_cert_cn: Some("pump".into()), ..Properties::default() };
    let item = published(&Message { retain: true, properties, ..message(b"") });
    assert_eq!(
        envelope(Format { is_tbmq: true, ..ENVELOPE }, &item),
        json!({"payload": "", "topicName": "a/b", "clientId": "c1", "eventType": "PUBLISH_MSG", "qos": 1,
            "retain": true, "tbmqIeNode": "e1", "tbmqNode": "n1", "ts": 5, "clientCertCn": "pump",
            "props": {"k": "3", "l": "2"}, "metadata": {"line": "7"}})
    );
}

#[test]
fn a_payload_that_lacks_its_content_type_is_binary_or_fails() {
    let binary = "application/octet-stream";
    for (content_type, payload, expected, media_type) in [
        (ContentType::Json, &br#" {"a": 1.50} "#[..], r#"{"a":1.50}"#, "application/json"),
        (ContentType::Json, br#"1,"qos":9"#, r#""MSwicW9zIjo5""#, binary),
        (ContentType::Json, b"", r#""""#, binary),
        (ContentType::Text, b"\"1\"", r#""\"1\"""#, "text/plain; charset=utf-8"),
        (ContentType::Text, b"\xff", r#""/w==""#, binary),
    ] {
        let (format, item) = (Format { content_type, ..ENVELOPE }, published(&message(payload)));
        assert_eq!(envelope(format, &item)["payload"].to_string(), expected);
        assert_eq!(
            encode(Format { is_payload_only: true, ..format }, &item).unwrap(),
            (payload.into(), media_type)
        );
        let strict = encode(Format { is_binary_on_failure: false, ..format }, &item);
        assert_eq!(
            strict.err().map(|error| error.code()),
            (media_type == binary).then_some(Code::PayloadFormat)
        );
    }
}
