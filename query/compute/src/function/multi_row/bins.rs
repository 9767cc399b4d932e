//! Parses the bin description of HISTOGRAM into bin edges.

use model::{Code, Error, Result};
use serde_json::{Map, Value as Json};

use crate::function::call::value_error;

const BINS_MAX: u16 = 1_000;

/// At least two edges, in ascending or descending order.
pub(super) fn edges(bin_type: &str, description: &str) -> Result<Vec<f64>> {
    let json: Option<Json> = serde_json::from_str(description).ok();
    let object = json.as_ref().and_then(Json::as_object);
    let (edges, example) = match bin_type.to_ascii_lowercase().as_str() {
        "user_input" => (json.as_ref().and_then(listed), "ascending numbers such as [1, 3, 5]"),
        "linear_bin" => (
            object.and_then(|object| series(object, "width", linear)),
            r#"{"start": 0, "width": 5, "count": 4, "infinity": false}"#,
        ),
        "log_bin" => (
            object.and_then(|object| series(object, "factor", logarithmic)),
            r#"{"start": 1, "factor": 2, "count": 4, "infinity": false}"#,
        ),
        _ => return Err(value_error("histogram").hint("use 'user_input', 'linear_bin' or 'log_bin'")),
    };
    edges.ok_or_else(|| {
        Error::text(Code::FunctionFailed, "HISTOGRAM function invalid format for binDesc parameter")
            .hint(format!("describe 1 to {BINS_MAX} bins with {example}"))
    })
}

fn listed(json: &Json) -> Option<Vec<f64>> {
    let edges: Vec<f64> = json.as_array()?.iter().map(Json::as_f64).collect::<Option<_>>()?;
    ((2..=usize::from(BINS_MAX) + 1).contains(&edges.len()) && edges.is_sorted_by(|a, b| a < b))
        .then_some(edges)
}

fn linear(start: f64, width: f64, index: f64) -> f64 {
    start + index * width
}

fn logarithmic(start: f64, factor: f64, index: f64) -> f64 {
    if factor > 0.0 { start * factor.powf(index) } else { f64::NAN }
}

/// The edges `edge(start, step, i)` for `i` in `0..=count`.
fn series(object: &Map<String, Json>, step: &str, edge: fn(f64, f64, f64) -> f64) -> Option<Vec<f64>> {
    let member =
        |name: &str| object.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value);
    let (start, step) = (member("start")?.as_f64()?, member(step)?.as_f64()?);
    let (count, has_infinity) = (member("count")?.as_f64()?, member("infinity")?.as_bool()?);
    if object.len() != 4 || !(1.0..=f64::from(BINS_MAX)).contains(&count) {
        return None;
    }
    let indices = (0..=BINS_MAX).map(f64::from).take_while(|index| *index <= count);
    let mut edges: Vec<f64> = indices.map(|index| edge(start, step, index)).collect();
    let ascends = edges.is_sorted_by(|a, b| a < b);
    if !(ascends || edges.is_sorted_by(|a, b| a > b)) || edges.iter().any(|edge| !edge.is_finite()) {
        return None;
    }
    if has_infinity {
        let last = if ascends { f64::INFINITY } else { f64::NEG_INFINITY };
        edges.insert(0, -last);
        edges.push(last);
    }
    Some(edges)
}
