//! Runs statements over a store in memory.

mod memory;

use model::{Code, Error, Result};

use self::memory::{InMemory, SECOND_NS};
use super::budget::Budget;
use super::job::Job;
use super::open::Opener;
use crate::scalar::Value;
use crate::syntax::ast::Statement;
use crate::syntax::{Parameters, parse};

/// One line for each series that has rows.
async fn answer_within(text: &str, bytes_max: usize) -> Result<Vec<String>> {
    let statements = parse(text, &Parameters::default())?;
    let [Statement::Select(select)] = statements.as_slice() else { panic!("not a SELECT: {text}") };
    let resize =
        move |bytes: usize| if bytes <= bytes_max { Ok(()) } else { Err(Error::of(Code::OutOfMemory)) };
    let budget = Budget::new(Box::new(resize));
    let mut store = InMemory;
    let job = Job::new(&mut store, &budget, select, 1_000 * SECOND_NS).await?;
    let opener = Opener { store: &store, budget: &budget, outermost: &job.plan };
    let mut cursor = opener.statement(&job).await?;
    let mut lines = Vec::new();
    while let Some(head) = cursor.next_series().await? {
        let mut rows = Vec::new();
        while let Some(batch) = cursor.next_batch().await? {
            for (time, values) in batch.rows() {
                let values: Vec<String> = values.iter().map(shown).collect();
                rows.push(format!("{} {}", time / SECOND_NS, values.join(" ")));
            }
        }
        let mut words = vec![head.name.to_string()];
        words.extend(job.plan.dimensions.iter().zip(&head.tags).map(|(key, tag)| format!("{key}={tag}")));
        if !rows.is_empty() {
            lines.push(format!("{}: {}", words.join(" "), rows.join("; ")));
        }
    }
    Ok(lines)
}

async fn answer(text: &str) -> Result<Vec<String>> {
    answer_within(text, usize::MAX).await
}

fn shown(value: &Value) -> String {
    match value {
        Value::Float(float) if !float.is_nan() => ((float * 1e6).round() / 1e6 + 0.0).to_string(),
        Value::Null | Value::Float(_) => "null".to_owned(),
        Value::Integer(integer) => integer.to_string(),
        Value::Unsigned(integer) => integer.to_string(),
        Value::String(text) => format!("{text:?}"),
        Value::Boolean(boolean) => boolean.to_string(),
    }
}

async fn assert_answers(file: &str) {
    let mut lines = file.lines().peekable();
    while let Some(text) = lines.find(|line| line.starts_with("SELECT")) {
        let mut expected = Vec::new();
        while let Some(series) = lines.next_if(|line| line.starts_with(' ')) {
            expected.push(series.trim());
        }
        assert_eq!(answer(text).await.unwrap(), expected, "{text}");
    }
}

#[tokio::test]
async fn answers_equal_those_of_influxdb() {
    assert_answers(include_str!("answers.txt")).await;
}

#[tokio::test]
async fn bugs_of_influxdb_are_corrected() {
    assert_answers(include_str!("corrected.txt")).await;
}

/// InfluxDB 1.6 repeats or drops rows in these cases, by no simple rule.
#[tokio::test]
async fn faults_of_influxdb_are_not_imitated() {
    for (text, expected) in [
        (
            "SELECT sum(x) FROM (SELECT mean(v) AS x FROM m GROUP BY time(1m), h fill(previous)) \
             WHERE time >= 0s AND time < 240s GROUP BY time(1m)",
            "m: 0 4; 60 11; 120 11; 180 6",
        ),
        ("SELECT percentile(v, 20) FROM m GROUP BY h ORDER BY time DESC", "m h=a: 0 1"),
    ] {
        assert_eq!(answer(text).await.unwrap(), [expected], "{text}");
    }
}

#[tokio::test]
async fn too_many_windows_fail_before_they_are_filled() {
    let text = "SELECT count(v) FROM m WHERE time >= 0s AND time < 240s GROUP BY time(1ns)";
    assert_eq!(answer(text).await.unwrap_err().code(), Code::RequestTooLarge);
    assert_eq!(answer(&format!("{text} LIMIT 2")).await.unwrap(), ["m: 0 1; 0 0"]);
    assert_eq!(answer(&format!("{text} fill(none) OFFSET 5")).await.unwrap(), ["m: 190 1"]);
}

#[tokio::test]
async fn buffered_rows_are_charged() {
    let inner = "SELECT count(v) FROM m WHERE time >= 0s AND time < 240s GROUP BY time(10ms), h fill(0)";
    let streamed = answer_within(&format!("SELECT sum(count) FROM ({inner}) GROUP BY h"), 256 << 10).await;
    assert_eq!(streamed.unwrap(), ["m h=a: 0 4", "m h=b: 0 2"]);
    for outer in ["SELECT sum(count) FROM ($)", "SELECT percentile(count, 50) FROM ($) GROUP BY h"] {
        let buffered = answer_within(&outer.replace('$', inner), 256 << 10).await;
        assert_eq!(buffered.unwrap_err().code(), Code::OutOfMemory, "{outer}");
    }
}

#[tokio::test]
async fn subqueries_cannot_multiply_without_bound() {
    let mut text = "SELECT mean(v) AS v FROM m GROUP BY time(1m)".to_owned();
    for _ in 0..12 {
        text = format!("SELECT mean(v) + difference(mean(v)) AS v FROM ({text}) GROUP BY time(1m)");
    }
    let error = answer(&format!("SELECT v FROM ({text}) WHERE time >= 0s")).await.unwrap_err();
    assert_eq!(error.code(), Code::RequestTooLarge);
}
