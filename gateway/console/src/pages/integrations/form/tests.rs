use gateway_http::Params;
use model::Result;
use model::integration::{Direction, SinkType};
use serde_json::{Value, json};

use super::field::{Kind, Sink, multiline};
use super::{Source, apply, text_of};

/// Submits the form of `entity`. `changes` replace all controls of their names.
fn submit(entity: &Value, changes: &[(&str, &str)]) -> Result<Value> {
    let direction = if entity.get("into").is_some() { Direction::Source } else { Direction::Sink };
    let sink = Sink::of(direction, entity["type"].as_str().unwrap().parse().unwrap());
    let source = Source::of(entity);
    let mut fields = Vec::from_iter(sink.texts(entity));
    fields.push(("name".into(), "n".into()));
    fields.extend(source.names.iter().map(|name| (source.key().to_owned(), (*name).to_owned())));
    for list in sink.fields().filter(|field| matches!(field.kind, Kind::Pairs(_) | Kind::Templates(_))) {
        for (name, value) in sink.pairs(list, entity) {
            fields.push((format!("{}:name", list.name()), name.to_owned()));
            fields.push((format!("{}:value", list.name()), multiline(&text_of(value))));
        }
    }
    fields.retain(|(name, _)| changes.iter().all(|(changed, _)| changed != name));
    let body =
        form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).extend_pairs(changes).finish();
    apply(sink, entity, &Params::of_form(body.as_bytes()).unwrap())
}

fn stored(sink: &str, client: Value) -> Value {
    let configuration = json!({"topics": ["t"], "clientConfiguration": client, "delivery": {}});
    json!({"id": "1", "name": "n", "type": sink, "enabled": false, "configuration": configuration})
}

#[test]
fn the_source_changes_between_topics_and_alerts() {
    let topics = stored("HTTP", json!({"restEndpointUrl": "http://hook.example/"}));
    let alerts = submit(&topics, &[("source", "alerts")]).unwrap();
    assert_eq!(
        (&alerts["configuration"]["alerts"], alerts["configuration"].get("topics")),
        (&json!(true), None)
    );
    assert_eq!(submit(&alerts, &[]).unwrap(), alerts);
    assert_eq!(submit(&alerts, &[("source", "topics"), ("topics", "t")]).unwrap(), topics);
}

#[test]
fn names_are_unique_and_conditions_name_a_control() {
    let sources = SinkType::SOURCES.map(|kind| Sink::of(Direction::Source, kind));
    for sink in SinkType::ALL.map(|kind| Sink::of(Direction::Sink, kind)).into_iter().chain(sources) {
        let texts = sink.texts(&Value::Null);
        assert_eq!(texts.len(), sink.fields().count() + 1, "{}", sink.label);
        assert!(sink.fields().filter_map(|field| field.condition).all(|when| texts.contains_key(when.name)));
    }
}

#[test]
fn an_unchanged_form_keeps_the_exact_json() {
    let client = json!({
        "port": "5", "batchSize": 2.0, "ssl": false, "requestMethod": "put", "acks": -1, "key": " a\r\nb ", "topic": "",
        "credentials": {"type": "ANONYMOUS", "password": "***", "caCert": "\na\r\n"}, "unknown": [{"a": null}],
        "headers": {"a": 1, "b": null, " c": "***"}, "otherProperties": {"sasl.mechanism": "***", "x": true},
    });
    for sink in SinkType::ALL {
        let entity = stored(sink.name(), client.clone());
        assert_eq!(submit(&entity, &[]).unwrap(), entity, "{sink}");
    }
}

#[test]
fn a_new_integration_has_only_what_was_entered() {
    let blank = json!({"type": "KAFKA", "configuration": {}});
    let fields = [
        ("topics", "t"),
        ("clientConfiguration.topic", " out "),
        ("clientConfiguration.retries", "2"),
        ("clientConfiguration.bootstrapServers", "kafka.example:1"),
    ];
    let client = json!({"bootstrapServers": "kafka.example:1", "topic": "out", "retries": 2});
    let expected = json!({"topics": ["t"], "clientConfiguration": client});
    assert_eq!(submit(&blank, &fields).unwrap()["configuration"], expected);
    // The executor would fall back to localhost.
    assert!(submit(&blank, &fields[..3]).unwrap_err().message().contains("bootstrapServers is required"));
}

#[test]
fn another_choice_removes_the_fields_that_it_hides() {
    let credentials = json!({"type": "basic", "username": "ann", "password": "***", "other": "***"});
    let entity = stored("HTTP", json!({"credentials": credentials}));
    let changes = [
        ("clientConfiguration.credentials.type", "bearer"),
        ("clientConfiguration.credentials.token", " t "),
    ];
    let expected = stored("HTTP", json!({"credentials": {"type": "bearer", "token": " t ", "other": "***"}}));
    assert_eq!(submit(&entity, &changes).unwrap(), expected);
}

#[test]
fn rows_are_added_removed_and_refused() {
    let entity =
        stored("KAFKA", json!({"otherProperties": {"security.protocol": "SSL", "a": 1, "b": "***"}}));
    let with_rows = |rows: &[(&str, &str)]| {
        let [name, value] =
            ["clientConfiguration.otherProperties:name", "clientConfiguration.otherProperties:value"];
        submit(&entity, &Vec::from_iter(rows.iter().flat_map(|row| [(name, row.0), (value, row.1)])))
    };
    let expected =
        stored("KAFKA", json!({"otherProperties": {"security.protocol": "SSL", "b": "***", "c": ""}}));
    assert_eq!(with_rows(&[("b", "***"), ("", ""), ("c", "")]).unwrap(), expected);
    for (row, problem) in [
        (("a", "2"), "twice"),
        (("", "2"), "without a name"),
        (("renamed", "***"), "no stored secret"),
        (("security.protocol", "SSL"), "field of its own"),
    ] {
        assert!(with_rows(&[("a", "1"), row]).unwrap_err().message().contains(problem), "{problem}");
    }
}

fn source(client: Value, into: Value) -> Value {
    json!({"id": "1", "name": "n", "type": "MQTT", "configuration": {"clientConfiguration": client}, "into": into})
}

#[test]
fn a_source_keeps_its_json_and_the_order_of_its_columns() {
    let column = |name: &str, template: &str| json!({"name": name, "template": template});
    let mapping = |columns: Value| {
        json!({
            "database": "d", "stable": "s", "table": "t", "tags": [], "columns": columns, "allKeys": false,
            "format": "CSV", "options": {"timeUnit": "s", "timeZone": "UTC"},
        })
    };
    let client = json!({"host": "h", "filters": "a/#, b"});
    let entity = source(client.clone(), mapping(json!([column("z", "a\r\n"), column("b", "")])));
    assert_eq!(submit(&entity, &[]).unwrap(), entity);

    let [name, value] = ["into.columns:name", "into.columns:value"];
    let changes = [
        (name, " y "),
        (value, "$[1]"),
        (name, ""),
        (value, ""),
        (name, "b"),
        (value, "$[0]"),
        ("clientConfiguration.filters", "a,b\r\n\r\n c \r\n"),
    ];
    let columns = json!([column("y", "$[1]"), column("b", "$[0]")]);
    let expected = source(json!({"host": "h", "filters": ["a,b", "c"]}), mapping(columns));
    assert_eq!(submit(&entity, &changes).unwrap(), expected);

    let lines = json!({"database": "d", "format": "LINE", "options": {"timeUnit": "s"}});
    assert_eq!(submit(&entity, &[("into.format", "LINE")]).unwrap(), source(client, lines));
    assert!(
        submit(&entity, &[("into.stable", " ")]).unwrap_err().message().contains(" into.stable is required")
    );
}
