use arrow_array::{Float64Array, StringArray, TimestampMillisecondArray};
use serde_json::json;

use super::*;
use crate::item::testing;

fn entry(item: Item, is_query: bool) -> Entry {
    Entry { item, form: Form::Reading { kind: "KIND".into(), is_query } }
}

#[test]
fn a_row_becomes_a_message_without_its_time_table_and_nulls() {
    let item = testing::row(vec![
        ("ts", DataType::Timestamp, Arc::new(TimestampMillisecondArray::from(vec![1_500]))),
        ("tbname", DataType::Varchar(8), Arc::new(StringArray::from(vec!["d1"]))),
        ("absent", DataType::Double, Arc::new(Float64Array::from(vec![None]))),
        ("volts", DataType::Double, Arc::new(Float64Array::from(vec![1.5]))),
        ("since", DataType::Timestamp, Arc::new(TimestampMillisecondArray::from(vec![7]))),
    ]);
    let entry = entry(item, true);
    let Queued { message, route } = entry.queued().unwrap();
    assert_eq!(
        (&*message.data, message.ts_ns, &*message.kind),
        (r#"{"volts":1.5,"since":7}"#, 1_500_000_000, "KIND")
    );
    assert_eq!(
        (message.originator.entity, route, message.is_stored),
        (EntityType::Device, Route::default(), true),
        "saving the row would overwrite its source"
    );
    let expected = json!({"db": "power", "deviceName": "d1", "deviceType": "", "tm_topic": "readings",
        "tm_version": "7", "tm_vgroup": "2", "ts": "1500"});
    assert_eq!(json!(message.metadata), expected);
    assert_eq!(entry.queued().unwrap().message, message, "a retry sees the same message");
}

#[test]
fn a_damaged_row_of_the_log_is_an_error_and_its_dead_letter_shows_the_row() {
    let entry = Entry { item: testing::reading(Some("north")), form: Form::Logged };
    assert!(entry.queued().is_err());
    assert_eq!(entry.describe(), r#"{"ts":1000,"site":"north"}"#);
}

#[test]
fn events_about_tables_become_messages_and_schema_changes_do_not() {
    let child = |name| json!({"tableName": name, "using": "m"});
    let metas = json!({"metas": [
        {"type": "create", "tableType": "super", "tableName": "m"},
        {"type": "create", "tableType": "child", "tableName": "a", "using": "m", "createList": [child("a"), child("b")]},
        {"type": "create", "tableType": "child", "tableName": "c", "using": "m", "createList": []},
        {"type": "alter", "tableType": "normal", "tableName": "n", "alterType": 5, "colName": "x"},
        {"type": "alter", "tableType": "child", "tableName": "a", "colName": "s", "colValue": "\"say \"5\"\""},
        {"type": "alter", "tableType": "child", "tableName": "b",
            "tags": [{"colName": "g", "colValue": "1.500000e+00"}, {"colName": "s", "colValueNull": true}]},
        {"type": "delete", "sql": "delete from `a` where `ts` >= -5 and `ts` <= 9"},
        {"type": "drop", "tableNameList": ["c"]},
        {"type": "drop", "tableType": "super", "tableName": "m"},
    ]});
    let item = testing::event(&metas);
    let events = events::parse(&metas.to_string()).into_iter().enumerate();
    let messages = Vec::from_iter(events.map(|(index, event)| event.message(&item, index)));
    let shown = |message: &Message| format!("{} {} {}", message.kind, message.originator.name, message.data);
    let expected = [
        r#"ENTITY_CREATED a {"name":"a","type":"m"}"#,
        r#"ENTITY_CREATED b {"name":"b","type":"m"}"#,
        r#"ENTITY_CREATED c {"name":"c","type":"m"}"#,
        r#"ATTRIBUTES_UPDATED a {"s":"say \"5\""}"#,
        r#"ATTRIBUTES_UPDATED b {"g":1.5}"#,
        r#"ATTRIBUTES_DELETED b {"attributes":["s"]}"#,
        r#"TIMESERIES_DELETED a {"endTs":9,"startTs":-5}"#,
        r#"ENTITY_DELETED c {"name":"c"}"#,
    ];
    assert_eq!(Vec::from_iter(messages.iter().map(shown)), expected);
    assert!(messages.windows(2).all(|pair| pair[0].id != pair[1].id));
}
