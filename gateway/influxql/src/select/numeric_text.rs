//! Warns if a string field returns numbers or booleans. InfluxDB may have had them with those types, in some of its shards.

use model::{DataType, is_missing_marker, number_in_text};

use super::store::Request;
use crate::context::Context;
use crate::plan::{Call, conversion};
use crate::scalar::{Key, Kind, Type, Value};
use crate::source::{Batch, Measurement};

/// A field is judged by this many values at most, from the first batch that has any.
const SAMPLED_MAX: usize = 100;

/// Watches the rows of one read.
pub(super) struct NumericText<'a> {
    cx: &'a Context,
    measurement: &'a Measurement,
    /// The string fields that have had no value yet, each with its position in a row.
    unseen: Vec<(usize, &'a str)>,
}

impl<'a> NumericText<'a> {
    /// `is_aggregated` tells whether the rows have the results of the calls, or their arguments.
    pub fn new(
        cx: &'a Context,
        measurement: &'a Measurement,
        request: Request<'a>,
        is_aggregated: bool,
    ) -> Self {
        let Request { plan, input, .. } = request;
        let returns_text = |call: &Call| call.data_type() == Some(Type::String);
        let calls = input.calls.iter().enumerate().filter_map(|(result, &(index, argument))| {
            let call = plan.calls.get(index).filter(|call| returns_text(call))?;
            Some((if is_aggregated { result } else { argument }, &call.key))
        });
        let keys_at = if is_aggregated { input.calls.len() } else { input.arguments };
        let is_watched =
            |key: &Key| key.kind == Kind::Field(Type::String) && !plan.cast_to_string.contains(&key.name);
        let unseen = calls.chain((keys_at..).zip(&plan.keys)).filter(|(_, key)| is_watched(key));
        Self { cx, measurement, unseen: unseen.map(|(at, key)| (at, key.name.as_str())).collect() }
    }

    pub fn is_done(&self) -> bool {
        self.unseen.is_empty()
    }

    pub fn check(&mut self, batch: &Batch) {
        let (cx, Measurement { database, stable, .. }) = (self.cx, self.measurement);
        self.unseen.retain(|&(position, name)| {
            let texts = batch.rows().filter_map(|(_, row)| match row.get(position) {
                Some(Value::String(text)) if !is_missing_marker(text) => Some(&**text),
                _ => None,
            });
            let mut texts = texts.take(SAMPLED_MAX).peekable();
            if texts.peek().is_none() {
                return true;
            }
            if texts.all(is_number_or_boolean)
                && let Some(remedy) = conversion(database, stable, name)
            {
                cx.warn(format!(
                    "{name} is a string field, so its numbers and booleans are returned as text. If you want text, \
                     add ::string to its name. {remedy}"
                ));
            }
            false
        });
    }
}

fn is_number_or_boolean(text: &str) -> bool {
    text.eq_ignore_ascii_case("true")
        || text.eq_ignore_ascii_case("false")
        || number_in_text(text, DataType::Double).is_some()
}
