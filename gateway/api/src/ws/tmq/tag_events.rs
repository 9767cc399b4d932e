//! The events of SET TAG in the forms of TDengine 3.4: `alterType` 19 for listed tables, and 20 for a super table.
//!
//! The server has one event of type 4 or 15 for each child table. Statements that earlier versions of TDengine lack add
//! the member `batch`, and their events are always converted.

use serde_json::{Map, Value, json};

const BATCH_MEMBER: &str = r#""batch":{"#;
const CHILD_CHANGE: &str = r#""type":"alter","tableType":"child""#;

/// Converts one event or a list of events. `None` if it has nothing to convert. With `all`, that includes the events of a
/// plain SET TAG.
pub(super) fn convert(json: &str, all: bool) -> Option<String> {
    if !json.contains(if all { CHILD_CHANGE } else { BATCH_MEMBER }) {
        return None;
    }
    let mut document: Value = serde_json::from_str(json).ok()?;
    let newer = |event: Value| newer_event(&event, all).unwrap_or(event).to_string();
    Some(match document.get_mut("metas").map(Value::take) {
        Some(Value::Array(events)) => {
            format!(
                "{}{}]}}",
                super::split::BATCH_PREFIX,
                Vec::from_iter(events.into_iter().map(newer)).join(",")
            )
        }
        _ => newer(document),
    })
}

fn newer_event(event: &Value, all: bool) -> Option<Value> {
    let (batch, table) = (event.get("batch"), event.get("tableName")?.as_str()?);
    let mut tags = match event.get("alterType")?.as_u64()? {
        _ if batch.is_none() && !all => return None,
        4 => {
            let member = |name: &&str| Some(((*name).to_owned(), event.get(*name)?.clone()));
            vec![Value::Object(Map::from_iter(
                ["colName", "colValue", "colValueNull"].iter().filter_map(member),
            ))]
        }
        15 => event.get("tags")?.as_array()?.clone(),
        _ => return None,
    };
    let Some(stable) = batch.and_then(|batch| batch.get("using")) else {
        let tables = json!([{ "tableName": table, "tags": tags }]);
        return Some(
            json!({ "type": "alter", "tableType": "child", "tableName": "", "alterType": 19, "tables": tables }),
        );
    };
    for replacement in batch?.get("replacements")?.as_array()? {
        let named = tags.iter_mut().filter(|tag| tag.get("colName") == replacement.get("colName"));
        for tag in named.filter_map(Value::as_object_mut) {
            tag.extend(replacement.as_object()?.clone());
        }
    }
    // The event is about one child, so a consumer that applies it changes no other.
    let condition = format!("tbname = '{}'", table.replace('\\', "\\\\").replace('\'', "''"));
    Some(json!({
        "type": "alter", "tableType": "super", "tableName": stable, "alterType": 20, "tags": tags, "where": condition,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: &str = r#"{"type":"alter","tableType":"child","tableName":"a'b","alterType":4,"colName":"g","colValue":"1","colValueNull":false"#;

    fn converted(json: &str, all: bool) -> Option<Value> {
        convert(json, all).map(|json| serde_json::from_str(&json).unwrap())
    }

    #[test]
    fn a_plain_set_tag_is_converted_only_on_request() {
        let (plain, listed) = (format!("{START}}}"), format!(r#"{START},"batch":{{}}}}"#));
        let tables = json!([{ "tableName": "a'b", "tags": [{ "colName": "g", "colValue": "1", "colValueNull": false }] }]);
        let expected = json!({ "type": "alter", "tableType": "child", "tableName": "", "alterType": 19, "tables": tables });
        assert_eq!(converted(&plain, false), None);
        assert_eq!(converted(&plain, true).as_ref(), Some(&expected));
        assert_eq!(converted(&listed, false).as_ref(), Some(&expected));

        let list =
            converted(&format!("{}{plain},{listed}]}}", super::super::split::BATCH_PREFIX), false).unwrap();
        assert_eq!((&list["metas"][0]["alterType"], &list["metas"][1]), (&json!(4), &expected));
    }

    #[test]
    fn a_change_through_the_super_table_names_its_child_in_the_condition() {
        let batch = r#"{"using":"s","replacements":[{"colName":"g","regexp":"x+","replacement":"1"}]}"#;
        let tag = json!({ "colName": "g", "colValue": "1", "colValueNull": false, "regexp": "x+", "replacement": "1" });
        let expected = json!({
            "type": "alter", "tableType": "super", "tableName": "s", "alterType": 20, "tags": [tag], "where": "tbname = 'a''b'",
        });
        assert_eq!(converted(&format!(r#"{START},"batch":{batch}}}"#), false), Some(expected));
    }
}
