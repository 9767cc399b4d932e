//! Numbers in JSON that devices may send as strings.

use serde_json::Value;

/// A finite number, or a string that spells one.
pub(crate) fn parse(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.trim().parse().ok()).filter(|number| number.is_finite())
}
