//! A copy, such as `SELECT * INTO p.:MEASUREMENT FROM /.*/`, runs once for each measurement.
//!
//! One statement would read each field as one type in all measurements. It would turn integers into floats and skip strings,
//! and each of its rows would have the columns of all measurements.

use std::collections::BTreeSet;

use model::Result;

use crate::context::Context;
use crate::scalar::Regexes as _;
use crate::source::{self, Purpose};
use crate::syntax::ast::{ExprKind, Field, Fill, Measurement, MeasurementName, Select, SelectInto, Source};

/// The names of the measurements that a copy may read. Empty if the statement is no copy.
pub(super) async fn measurements(cx: &Context, into: &SelectInto) -> Result<BTreeSet<String>> {
    let select = &into.select;
    let is_wildcard = |field: &Field| matches!(field.expr.kind, ExprKind::Wildcard(_) | ExprKind::Regex(_));
    let from: Vec<Measurement> = named_sources(select).cloned().collect();
    let is_copy = into.target.name.is_none()
        && select.fields.iter().all(is_wildcard)
        && select.fill == Fill::Null
        && from.len() == select.sources.len();
    if !is_copy {
        return Ok(BTreeSet::new());
    }
    let found = source::measurements(cx, None, &from, Purpose::Show).await?;
    Ok(found.into_iter().map(|measurement| measurement.name).collect())
}

/// The copy of the measurement `name`.
pub(super) fn narrowed(cx: &Context, select: &Select, name: &str) -> Result<Select> {
    let mut sources = Vec::new();
    for source in named_sources(select) {
        let has_name = match &source.name {
            MeasurementName::Exact(exact) => exact == name,
            MeasurementName::Regex(regex) => cx.compile(regex)?.matches(name)?,
        };
        if has_name {
            let name = MeasurementName::Exact(name.to_owned());
            sources.push(Source::Measurement(Measurement { name, ..source.clone() }));
        }
    }
    Ok(Select { sources, ..select.clone() })
}

fn named_sources(select: &Select) -> impl Iterator<Item = &Measurement> {
    select.sources.iter().filter_map(|source| match source {
        Source::Measurement(measurement) => Some(measurement),
        Source::Subquery(_) => None,
    })
}
