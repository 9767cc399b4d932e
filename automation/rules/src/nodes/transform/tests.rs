use std::assert_matches;

use model::Code;
use model::rules::{Alarm, Call, EntityType, Message, Reply, Severity, Uuid};
use serde_json::{Value, json};

use crate::Output;
use crate::nodes::common::testing::{node, refusal, table, with_metadata};
use crate::testing::{TestNode, TestServices, device, message};

fn input() -> Message {
    let data = r#"{"t1": 9007199254740993, "t2": "x", "at1": {"b": 1}}"#;
    Message { is_stored: true, ..with_metadata(data, &[("m", "1"), ("mm", "2")]) }
}

fn pairs(message: &Message) -> Vec<(&str, &str)> {
    message.metadata.iter().collect()
}

#[tokio::test]
async fn copy_matches_whole_keys() {
    let output = node("copy key-value pairs", json!({"keys": [r"t\d"]})).output(input()).await;
    assert_eq!(pairs(&output), [("m", "1"), ("mm", "2"), ("t1", "9007199254740993"), ("t2", "x")]);
    assert!(output.is_stored);
    for (key, value) in
        [("copyFrom", json!("METADATA")), ("fromMetadata", json!(true)), ("fromMetadata", json!("METADATA"))]
    {
        let output = node("copy key-value pairs", json!({key: value, "keys": ["m|x"]})).output(input()).await;
        assert_eq!(&*output.data, r#"{"at1":{"b":1},"m":"1","t1":9007199254740993,"t2":"x"}"#);
        assert!(!output.is_stored);
    }
    for pattern in ["a)|(b", "(?!a)b"] {
        assert!(refusal("copy key-value pairs", json!({"keys": ["a", pattern]})).contains("keys[1]"));
    }
}

#[tokio::test]
async fn delete_removes_matching_keys() {
    let delete = |config| node("delete key-value pairs", config);
    assert_eq!(&*delete(json!({"keys": ["t.*"]})).output(input()).await.data, r#"{"at1":{"b":1}}"#);
    assert_eq!(delete(json!({"keys": ["m"], "fromMetadata": false})).output(input()).await, input());
    assert_eq!(
        pairs(&delete(json!({"keys": ["m"], "dataToFetch": "METADATA"})).output(input()).await),
        [("mm", "2")]
    );
}

#[tokio::test]
async fn rename_can_swap_keys() {
    let mapping = json!({"a": "b", "b": "a", "m": "n"});
    let in_data = node("rename keys", json!({"renameKeysMapping": mapping}));
    assert_eq!(&*in_data.output(message(r#"{"a":1,"b":2}"#)).await.data, r#"{"a":2,"b":1}"#);
    assert_eq!(in_data.output(input()).await, input());
    let in_metadata = node("rename keys", json!({"renameKeysMapping": mapping, "renameIn": "METADATA"}));
    assert_eq!(pairs(&in_metadata.output(input()).await), [("mm", "2"), ("n", "1")]);
    assert!(refusal("rename keys", json!({})).contains("must have an entry"));
}

#[tokio::test]
async fn json_path_gives_a_value_or_an_array() {
    let data = r#"{"a":[{"v":1},{"v":2.0}],"x,*":"s"}"#;
    for (path, expected) in [
        ("$", data),
        ("$.a[0]", r#"{"v":1}"#),
        ("a[-1].v", "2.0"),
        ("$['x,*']", r#""s""#),
        ("$..v", "[1,2.0]"),
        ("$.a[?(@.v == 2)].v", "[2.0]"),
        ("$.a[?@.v > 5]", "[]"),
    ] {
        assert_eq!(&*node("json path", json!({"jsonPath": path})).output(message(data)).await.data, expected);
    }
    let missing = node("json path", json!({"jsonPath": "$.b"}));
    missing.assert_fails(message(data), &TestServices::default(), "not in the data").await;
    assert!(refusal("json path", json!({"jsonPath": "$.a.length()"})).contains("not a JSONPath query"));
    assert!(
        refusal("json path", json!({"jsonPath": format!("$[?{}", "(".repeat(500))})).contains("too complex")
    );
}

#[tokio::test]
async fn split_gives_each_element_an_id() {
    let (split, services) = (node("split array", json!({})), TestServices::default());
    let Ok(Output::Split(parts)) = split.process(message(r#"[{"a":1},"b"]"#), &services).await else {
        panic!()
    };
    assert_eq!(Vec::from_iter(parts.iter().map(|part| &*part.data)), [r#"{"a":1}"#, r#""b""#]);
    assert_ne!(parts[0].id, parts[1].id);
    assert_matches!(split.process(message("[]"), &services).await, Ok(Output::Done));
    split.assert_fails(message("{}"), &services, "not a JSON array").await;
    split.assert_fails(message(&json!(vec![0; 10_001]).to_string()), &services, "too long").await;
}

#[tokio::test]
async fn values_stay_text_in_an_html_email() {
    let config = json!({
        "fromTemplate": "a@example.com", "toTemplate": "b@example.com", "bodyTemplate": "<b>$[s]</b>", "mailBodyType": true,
    });
    let output = node("to email", config).output(message(r#"{"s":"<a href='x'>&"}"#)).await;
    assert_eq!(output.data.parse::<Value>().unwrap()["body"], "<b>&lt;a href=&#39;x&#39;&gt;&amp;</b>");
}

#[tokio::test]
async fn only_a_placeholder_that_stands_alone_can_add_recipients() {
    let email = |to: &str| node("to email", json!({"fromTemplate": "a@example.com", "toTemplate": to}));
    let (data, services) =
        (r#"{"a":"x@other.example,ops","b":"x@other.example>","q":"\",\\"}"#, TestServices::default());
    for to in
        ["$[a]@example.com", "ops@$[a]", "Ops <$[b]>", "b@example.com, $[a] <c@example.com>", "$[a]$[a]"]
    {
        email(to).assert_fails(message(data), &services, "a comma, semicolon, quote").await;
    }
    for (to, expected) in [
        ("b@example.com, $[a] ,$[a] ", "b@example.com, x@other.example,ops ,x@other.example,ops "),
        (r#"",$[q]," <b@example.com>"#, r#"",\",\\," <b@example.com>"#),
    ] {
        assert_eq!(email(to).output(message(data)).await.data.parse::<Value>().unwrap()["to"], expected);
    }
}

#[tokio::test]
async fn email_addresses_are_strict_and_its_text_is_not() {
    let config = json!({
        "fromTemplate": "a@example.com", "toTemplate": "${to}", "ccTemplate": "", "subjectTemplate": "$[s] ${none}",
        "bodyTemplate": "$[s]", "mailBodyType": "dynamic", "isHtmlTemplate": "$[html]",
    });
    let (email, data) = (node("to email", config), r#"{"s":"a\nb","html":true}"#);
    let output = email.output(with_metadata(data, &[("to", "b@example.com")])).await;
    let expected = json!({
        "from": "a@example.com", "to": "b@example.com", "cc": null, "bcc": null,
        "subject": "a b ${none}", "body": "a\nb", "html": true,
    });
    assert_eq!((&*output.kind, output.data.parse::<Value>().unwrap()), ("SEND_EMAIL", expected));
    let services = TestServices::default();
    email.assert_fails(message(data), &services, "template=toTemplate field=${to}").await;
    email
        .assert_fails(
            with_metadata(data, &[("to", "b@example.com\r\nBcc: c")]),
            &services,
            "control character",
        )
        .await;
}

#[tokio::test]
async fn originator_changes_to_a_database_a_table_or_that_of_an_alarm() {
    let change =
        |source| node("change originator", json!({"originatorSource": source, "entityNamePattern": "d$[n]"}));
    let output = change("TENANT").output(input()).await;
    assert_eq!(
        (output.originator.entity, output.originator.name.as_str(), output.is_stored),
        (EntityType::Tenant, "db", false)
    );

    let services = TestServices::answering(|call| match call {
        Call::Device { database, name } if database == "db" && name == "d2" => Ok(table("d2", &[])),
        _ => Ok(Reply::Device(None)),
    });
    assert_eq!(change("ENTITY").next(message(r#"{"n":2}"#), &services).await.1.originator, device("d2"));
    change("ENTITY").assert_fails(message(r#"{"n":3}"#), &services, "database=db table=d3").await;

    let alarm = Alarm {
        id: Uuid::default(),
        originator: device("d4"),
        kind: "Hot".to_owned(),
        severity: Severity::Major,
        start_ms: 1,
        end_ms: 1,
        ack_ms: None,
        clear_ms: None,
        details: "{}".to_owned(),
        cause: 0,
    };
    let data = alarm.to_json();
    assert_eq!(change("ALARM_ORIGINATOR").output(message(&data)).await.originator, device("d4"));
    change("ALARM_ORIGINATOR").assert_fails(message("{}"), &services, "not an alarm").await;

    let dashboard = json!({"originatorSource": "ENTITY", "entityType": "DASHBOARD"});
    assert_eq!(TestNode::build("change originator", dashboard).err().unwrap().code(), Code::NodeUnsupported);
}
