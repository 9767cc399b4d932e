//! The SQL answers captured from TDengine. `tests/oracle/README.md` describes their format.

use client::{Connection, Rows, Value};
use serde_json::Value as Json;

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../oracle/sql.jsonl");

/// All captured cases.
pub fn sql_cases() -> Vec<Json> {
    let text = std::fs::read_to_string(CASES).expect("the captured answers");
    text.lines().map(|line| serde_json::from_str(line).expect("a JSON line")).collect()
}

/// The text of a field, or an empty one.
pub fn text<'a>(case: &'a Json, key: &str) -> &'a str {
    case[key].as_str().unwrap_or_default()
}

/// The items of an array, or none.
pub fn items(array: &Json) -> &[Json] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// Runs the statement of a case whose setup has run. `Err` says how the answer differs from the captured one.
pub async fn check(connection: &Connection, case: &Json) -> Result<(), String> {
    let answer = async {
        let result = connection.sql(text(case, "sql")).await?;
        if case.get("affected").is_none() {
            return result.rows().await.map(Answer::Rows);
        }
        let mut result = result;
        while result.next_batch().await?.is_some() {}
        Ok::<_, client::Error>(Answer::Affected(result.affected_rows()))
    };
    match (answer.await, case["error"]["code"].as_str()) {
        (Err(error), Some(code)) if format!("0x{:04X}", error.code().number()) == code => Ok(()),
        (Err(error), code) => Err(format!("{error}, expected {}", code.unwrap_or("an answer"))),
        (Ok(_), Some(code)) => Err(format!("answered, expected {code}")),
        (Ok(Answer::Affected(count)), None) if case["affected"].as_u64() == Some(count) => Ok(()),
        (Ok(Answer::Affected(count)), None) => {
            Err(format!("affected {count}, expected {}", case["affected"]))
        }
        (Ok(Answer::Rows(rows)), None) => check_columns(&rows, case).and_then(|()| check_rows(&rows, case)),
    }
}

enum Answer {
    Rows(Rows),
    Affected(u64),
}

fn check_columns(rows: &Rows, case: &Json) -> Result<(), String> {
    let found: Vec<(&str, &str)> =
        rows.columns().iter().map(|column| (column.name.as_str(), column.data_type.name())).collect();
    let expected: Vec<(&str, &str)> =
        items(&case["columns"]).iter().map(|column| (text(column, "name"), text(column, "type"))).collect();
    if found == expected { Ok(()) } else { Err(format!("columns {found:?}, expected {expected:?}")) }
}

fn check_rows(rows: &Rows, case: &Json) -> Result<(), String> {
    let tolerance = case["tolerance"].as_f64().unwrap_or(1e-9);
    let is_ordered = case["ordered"].as_bool().unwrap_or(true);
    let mut left: Vec<&Json> = items(&case["rows"]).iter().collect();
    if rows.len() != left.len() {
        return Err(format!("{} rows, expected {}", rows.len(), left.len()));
    }
    for row in rows.iter() {
        let values: Vec<Value> = row.values().collect();
        let is_same = |expected: &&Json| {
            values.iter().zip(items(expected)).all(|(value, expected)| is_same(value, expected, tolerance))
        };
        let candidates = if is_ordered { 1 } else { left.len() };
        let Some(position) = left.iter().take(candidates).position(is_same) else {
            return Err(format!("row {values:?}, expected {}", left[0]));
        };
        left.remove(position);
    }
    Ok(())
}

fn is_same(value: &Value, expected: &Json, tolerance: f64) -> bool {
    let is_close = |found: f64| {
        // Infinities and NaN are captured as text.
        let expected = expected.as_f64().or_else(|| expected.as_str()?.parse().ok());
        expected.is_some_and(|expected: f64| {
            if found.is_finite() && expected.is_finite() {
                (found - expected).abs() <= tolerance * found.abs().max(expected.abs())
            } else {
                found.to_string() == expected.to_string()
            }
        })
    };
    match value {
        Value::Null => expected.is_null(),
        Value::Bool(value) => expected.as_bool() == Some(*value),
        Value::Int(value) | Value::Timestamp(value) => expected.as_i64() == Some(*value),
        Value::UInt(value) => expected.as_u64() == Some(*value),
        Value::Float(value) => is_close(value.to_string().parse().expect("a number")),
        Value::Double(value) => is_close(*value),
        Value::Text(value) => expected.as_str() == Some(value.as_str()),
        Value::Bytes(_) => expected.as_str().is_some_and(|hex| hex.eq_ignore_ascii_case(&value.to_string())),
    }
}
