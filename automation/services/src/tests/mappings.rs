//! Mappings, from the statement to the rows.

use std::assert_matches;
use std::sync::Arc;

use arrow::util::display::array_value_to_string;
use engine::Outcome;
use model::mqtt::{Message, Properties};
use model::{Clock as _, Code, Value, Zone};
use query::ast::{MqttStatement, Statement};

use super::Fixture;

const MANUAL: &str = include_str!("../../../../docs/mqtt-storing.md");

async fn publish(f: &Fixture, topic: &str, payload: &str) {
    let message = Message {
        topic: topic.into(),
        payload: payload.into(),
        qos: 1,
        retain: false,
        client_id: "hub".into(),
        received_ns: f.engine.clock().now_ns(),
        properties: Properties::default(),
        queued_for: Default::default(),
        charge: Default::default(),
    };
    let stored =
        f.services.mqtt.store().submit(&crate::MqttClient::Anonymous.publisher(), vec![Arc::new(message)]);
    stored.await.await.await.remove(0).unwrap();
}

/// The cells of each row, joined by commas. NULL is empty.
async fn rows(f: &Fixture, sql: &str) -> Vec<String> {
    let cx = f.engine.context(Some("d".into()), Zone::UTC);
    let Outcome::Rows(result) = f.engine.execute(&f.root, &cx, sql).await.unwrap() else { panic!("{sql}") };
    let mut rows = Vec::new();
    for batch in result.query.collect().await.unwrap() {
        for row in 0..batch.num_rows() {
            let cells = batch.columns().iter().map(|column| array_value_to_string(column, row).unwrap());
            rows.push(Vec::from_iter(cells).join(","));
        }
    }
    rows
}

#[tokio::test]
async fn the_devices_in_the_manual_each_need_one_statement() {
    let f = Fixture::new().await;
    // The examples have fixed dates.
    f.sql("CREATE DATABASE home VGROUPS 1 KEEP 36500").await;
    let (examples, mut results) = (MANUAL.split_once("## Syntax").unwrap().0, Vec::new());
    for block in examples.split("```").skip(1).step_by(2) {
        let (language, text) = block.split_once('\n').unwrap();
        if language == "text" {
            for (topic, payload) in text.lines().map(|line| line.split_once("  ").unwrap()) {
                publish(&f, topic, payload.trim()).await;
            }
        } else if text.starts_with("SELECT") {
            results.push(rows(&f, text).await);
        } else {
            f.sql(&text[text.find("CREATE MQTT").unwrap()..]).await;
        }
    }
    let expected = [
        &["desk lamp,,,0.46", "front_door,,false,", "hall sensor 1.2,20.4,,"][..],
        &["2026-05-04T06:00:00,washer,1830.0,", "2026-05-04T06:00:05,blinds,,74.0"],
        &["2026-05-04T06:00:00.250,1975.5,", "2026-05-04T06:01:00,,812.4"],
        &["kettle,on,2011.5,true"],
    ];
    assert_eq!(results, expected);
    assert_eq!(f.sql("SELECT battery FROM home.`z_hall sensor 1.2`").await, ["87.0"]);
    assert_eq!(f.sql("SHOW REJECTED VALUES").await, [""; 0]);
}

#[tokio::test]
async fn times_follow_the_options_and_seconds_never_become_1970() {
    let f = Fixture::new().await;
    for (name, options, time) in [
        ("zone", "'timeZone' = 'Asia/Shanghai'", r#""2026-05-04 08:00:00""#),
        ("unit", "'timeUnit' = 's'", "1777852800"),
        ("format", "'timeFormat' = '%d.%m.%Y %H:%M', 'timeZone' = '+02:00'", r#""04.05.2026 02:00""#),
    ] {
        let target = format!("INTO m TABLE 't_{name}' COLUMNS (*, ts = '$[at]') WITH ({options})");
        f.sql(&format!("CREATE MQTT MAPPING m_{name} FOR '{name}' {target}")).await;
        publish(&f, name, &format!(r#"{{"at":{time},"v":1}}"#)).await;
    }
    assert_eq!(f.sql("SELECT CAST(ts AS BIGINT) FROM m").await, ["1777852800000"; 3]);
    let options = f.column(&f.root, "SHOW MQTT MAPPINGS", 10).await.unwrap();
    assert_eq!(options[1], r#"{"timeUnit":"s"}"#);

    publish(&f, "zone", r#"{"at":1777852800,"v":2}"#).await;
    assert_eq!(f.sql("SELECT COUNT(*) FROM m WHERE v = 2 AND ts > NOW - 1h").await, ["1"]);
    let rejected = rows(&f, "SHOW REJECTED VALUES").await;
    assert_matches!(&rejected[..], [only] if only.contains("1777852800") && only.contains("timeUnit"), "{rejected:?}");

    for rest in [
        "WITH ('timeUnit' = 'days')",
        "WITH ('timeZone' = 'Mars/Olympus')",
        "WITH ('timeFormat' = '%Q')",
        "FORMAT CSV",
    ] {
        let sql = format!("CREATE MQTT MAPPING bad FOR 'a' INTO m TABLE 't' COLUMNS (*) {rest}");
        assert_eq!(f.try_sql(&f.root, &sql).await.unwrap_err().code(), Code::MqttDefinition, "{rest}");
    }
}

#[tokio::test]
async fn topics_that_spell_one_name_get_their_own_tables() {
    let f = Fixture::new().await;
    let create =
        "CREATE MQTT MAPPING m FOR 'site/+/+' INTO meters TABLE 'm_${topic[1]}_${topic[2]}' COLUMNS (*)";
    f.sql(create).await;
    publish(&f, "site/a_b/c", r#"{"v":1}"#).await;
    publish(&f, "site/a/b_c", r#"{"v":2}"#).await;
    // A new mapping remembers nothing, as after a restart.
    f.sql("DROP MQTT MAPPING m").await;
    f.sql(create).await;
    publish(&f, "site/a/b_c", r#"{"v":2}"#).await;
    publish(&f, "site/a_b/c", r#"{"v":"bad"}"#).await;
    publish(&f, "site/a_b/c", r#"{"v":1}"#).await;
    publish(&f, "site/a/b", r#"{"v":3}"#).await;
    let sums = rows(&f, "SELECT tbname, SUM(v) FROM meters GROUP BY tbname ORDER BY 1").await;
    assert_eq!(sums, ["m_a_b,3.0", "m_a_b_c,2.0", "m_a_b_c~82cf6d85,4.0"]);
    assert_eq!(f.column(&f.root, "SHOW REJECTED VALUES", 3).await.unwrap(), ["m_a_b_c"]);
}

#[tokio::test]
async fn an_existing_table_keeps_the_topic_that_its_tags_show() {
    let f = Fixture::new().await;
    for sql in [
        "CREATE STABLE meters (ts TIMESTAMP, v INT) TAGS (site NCHAR(16))",
        "CREATE TABLE m_a_b_c USING meters TAGS ('a_b') m_x_y_z USING meters TAGS ('renamed')",
        "CREATE MQTT MAPPING m FOR '+/+' INTO meters TABLE 'm_${topic[0]}_${topic[1]}' \
         TAGS (site = '${topic[0]}') COLUMNS (*)",
    ] {
        f.sql(sql).await;
    }
    for (v, topic) in ["a/b_c", "a_b/c", "x_y/z"].into_iter().enumerate() {
        publish(&f, topic, &format!(r#"{{"v":{v}}}"#)).await;
    }
    let found = rows(&f, "SELECT tbname, site FROM meters ORDER BY v").await;
    assert_eq!(found, ["m_a_b_c~82cf6d85,a", "m_a_b_c,a_b", "m_x_y_z,renamed"]);
}

fn preview(f: &Fixture, sql: &str, payload: &str) -> model::Result<crate::MappingPreview> {
    let Statement::Mqtt(statement) = query::parser::parse(sql).unwrap() else { panic!("{sql}") };
    let MqttStatement::CreateMapping(create) = *statement else { panic!("{sql}") };
    let message = Message { topic: "a/b_c/d".into(), payload: payload.into(), ..Message::default() };
    f.services.mqtt.preview_mapping(&f.root, create, &message)
}

#[tokio::test]
async fn a_preview_has_the_types_and_rows_of_the_write_and_changes_nothing() {
    let f = Fixture::new().await;
    let create = "CREATE MQTT MAPPING m FOR 'a/+/+' INTO fresh.m TABLE '${topic[1]}_${topic[2]}' \
                  TAGS (site = '${topic[1]}') COLUMNS (*)";
    let payload = r#"[{"v":1,"state":"on"},{"v":2.5,"open":true},7]"#;
    let shown = preview(&f, create, payload).unwrap();
    assert!(f.engine.metadata().catalog().database("fresh").is_err());
    let (text, null) = (|text: &str| Value::Text(text.into()), || Value::Null);
    assert_eq!(shown.rows[0].values, [null(), text("b_c"), text("on"), Value::Double(1.0), null()]);
    assert_eq!((shown.row_count, shown.rows[1].table.as_str(), shown.rejected.len()), (2, "b_c_d", 1));

    f.sql("CREATE DATABASE fresh VGROUPS 1").await;
    f.sql(create).await;
    publish(&f, "a/b_c/d", payload).await;
    let metadata = f.engine.metadata();
    let schema = &metadata.catalog().database("fresh").unwrap().stables.get("m").unwrap().schema;
    assert_eq!(shown.columns.len(), schema.columns.len() + schema.tags.len());
    for column in &shown.columns {
        let stored = if column.is_tag { schema.tag(&column.name) } else { schema.column(&column.name) };
        assert_eq!(stored.unwrap().1.data_type, column.data_type, "{}", column.name);
    }

    // The table's types now decide.
    let shown = preview(&f, create, r#"{"v":"error","extra":1}"#).unwrap();
    assert_eq!((shown.rejected[0].key.as_str(), shown.columns[2].name.as_str()), ("v", "extra"));
    assert!(f.try_sql(&f.root, "SELECT extra FROM fresh.m").await.is_err());
    let internal = preview(&f, &create.replace("fresh", "`_mqtt`"), payload);
    assert_eq!(internal.unwrap_err().code(), Code::MqttDefinition);
}

#[tokio::test]
async fn counts_outlast_other_changes_and_end_with_their_mapping() {
    let f = Fixture::new().await;
    let counts = || {
        let counts = f.services.mqtt.mappings(&f.root).unwrap().remove(0).counts;
        (counts.messages, counts.without_rows, counts.rejected)
    };
    f.sql("CREATE MQTT MAPPING m FOR 'a' INTO m TABLE 't' COLUMNS (*)").await;
    for payload in [r#"{"v":1}"#, r#"{"v":"error","w":2}"#, "{}"] {
        publish(&f, "a", payload).await;
    }
    assert_eq!(counts(), (3, 1, 1));
    f.sql("DROP MQTT MAPPING m").await;
    f.sql("CREATE MQTT MAPPING m FOR 'b' INTO m TABLE 't' COLUMNS (*)").await;
    assert_eq!(counts(), (0, 0, 0));
}
