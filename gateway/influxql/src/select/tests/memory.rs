//! A store with a few points in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures::future::{BoxFuture, ready};
use model::Result;

use crate::eval::window::Windows;
use crate::plan::{Aggregate, Checked, Schema};
use crate::scalar::{Key, Kind, Regexes, Value};
use crate::select::cursor::{BoxCursor, Cursor, Head};
use crate::select::job::Named;
use crate::select::store::{Request, Store};
use crate::source::Batch;
use crate::syntax::ast::{Measurement, MeasurementName};

pub(super) const SECOND_NS: i64 = 1_000_000_000;

const NAMES: [&str; 3] = ["k", "m", "z"];

/// The measurement, the tag `h`, the second and the fields, in the order of time. `z` lies around Berlin's clock changes of 2026.
const POINTS: [(&str, &str, i64, &str); 14] = [
    ("m", "a", 0, "v=1 n=1 s=x"),
    ("m", "a", 10, "v=3 n=4"),
    ("m", "b", 20, "v=2 w=5"),
    ("k", "a", 30, "v=7"),
    ("m", "a", 70, "v=9 s=y"),
    ("m", "b", 130, "v=2 n=7"),
    ("m", "b", 140, "w=6"),
    ("m", "a", 190, "v=4 n=9"),
    ("z", "a", 1_774_740_000, "v=1"),
    ("z", "a", 1_774_745_800, "w=1 n=1"),
    ("z", "a", 1_774_746_030, "w=2 n=2"),
    ("z", "a", 1_774_821_000, "v=2"),
    ("z", "a", 1_774_821_600, "v=4"),
    ("z", "a", 1_792_967_000, "v=8"),
];

/// `n` is an integer, `s` a string, and any other field a float.
fn fields(text: &str) -> BTreeMap<&str, Value> {
    let mut fields = BTreeMap::new();
    for field in text.split(' ') {
        let (name, text) = field.split_once('=').unwrap();
        let value = match name {
            "n" => Value::Integer(text.parse().unwrap()),
            "s" => Value::String(text.into()),
            _ => Value::Float(text.parse().unwrap()),
        };
        fields.insert(name, value);
    }
    fields
}

type Rows = Vec<(i64, Vec<Value>)>;

/// It aggregates only `count`, and ignores `SLIMIT`.
pub(super) struct InMemory;

fn read(request: Request<'_>) -> BTreeMap<Head, Rows> {
    let Request { plan, input, measurement, .. } = request;
    let mut series: BTreeMap<Head, Rows> = BTreeMap::new();
    for (name, tag, second, text) in POINTS {
        let (time, fields) = (second * SECOND_NS, fields(text));
        let value = |key: &Key| match key.kind {
            Kind::Field(to) => {
                fields.get(key.name.as_str()).map_or(Value::Null, |value| value.clone().cast(to))
            }
            Kind::Tag if key.name == "h" => Value::String(tag.into()),
            Kind::Tag | Kind::Unknown => Value::Null,
        };
        let tested: Vec<Value> = plan.filter.keys.iter().map(value).collect();
        let has_field = |key: &Key| key.kind != Kind::Tag && !value(key).is_null();
        if name == &*measurement.name
            && (input.time.first..=input.time.last).contains(&time)
            && input.stored_keys.iter().take(input.required()).any(has_field)
            && plan.filter.holds(name, &tested).unwrap()
        {
            let tags =
                plan.dimensions.iter().map(|key| Arc::from(if key == "h" { tag } else { "" })).collect();
            let row = input.stored_keys.iter().map(value).collect();
            series.entry(Head { name: name.into(), tags }).or_default().push((time, row));
        }
    }
    series
}

fn count(request: Request<'_>, points: &Rows) -> Rows {
    let Request { plan, input, .. } = request;
    let mut windows: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
    for (time, row) in points {
        let start = Windows::of_plan(plan).map_or(input.time.first, |windows| windows.of(*time).start);
        let counts = windows.entry(start).or_insert_with(|| vec![0; input.calls.len()]);
        for (count, &(_, position)) in counts.iter_mut().zip(&input.calls) {
            *count += i64::from(!row[position].is_null());
        }
    }
    let value = |count: i64| if count == 0 { Value::Null } else { Value::Integer(count) };
    windows.into_iter().map(|(start, counts)| (start, counts.into_iter().map(value).collect())).collect()
}

impl Store for InMemory {
    fn find<'a>(
        &'a mut self,
        from: &'a [Measurement],
        _: &'a Checked,
        schema: &'a mut Schema,
    ) -> BoxFuture<'a, Result<Vec<Named>>> {
        let mut found = Vec::new();
        for source in from {
            for (id, name) in NAMES.into_iter().enumerate() {
                let is_named = match &source.name {
                    MeasurementName::Exact(exact) => exact == name,
                    MeasurementName::Regex(regex) => {
                        self.regexes().compile(regex).unwrap().matches(name).unwrap()
                    }
                };
                if is_named {
                    found.push(Named { name: name.into(), id });
                    add_keys(name, schema);
                }
            }
        }
        Box::pin(ready(Ok(found)))
    }

    fn regexes(&self) -> &dyn Regexes {
        &()
    }

    fn warn(&self, _: &str) {}

    fn points<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<BoxCursor<'a>>> {
        let mut series = read(request);
        let limit = request.points_max().map_or(usize::MAX, |limit| usize::try_from(limit).unwrap());
        for rows in series.values_mut() {
            if request.plan.descending {
                rows.drain(..rows.len().saturating_sub(limit));
            }
            rows.truncate(limit);
        }
        Box::pin(ready(Ok(Listed::boxed(series, request.plan.descending))))
    }

    fn aggregates<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<BoxCursor<'a>>>> {
        let is_count = request.input.aggregates.iter().all(|call| call.aggregate == Some(Aggregate::Count));
        let series =
            read(request).into_iter().map(|(head, points)| (head, count(request, &points))).collect();
        Box::pin(ready(Ok(is_count.then(|| Listed::boxed(series, request.plan.descending)))))
    }
}

fn add_keys(measurement: &str, schema: &mut Schema) {
    schema.tags.insert("h".to_owned());
    for (_, _, _, text) in POINTS.into_iter().filter(|point| point.0 == measurement) {
        for (name, value) in fields(text) {
            schema.fields.insert(name.to_owned(), value.data_type().unwrap());
        }
    }
}

/// Each row is a batch of its own.
struct Listed {
    series: VecDeque<(Head, Rows)>,
    rows: VecDeque<(i64, Vec<Value>)>,
    descending: bool,
}

impl Listed {
    fn boxed<'a>(series: BTreeMap<Head, Rows>, descending: bool) -> BoxCursor<'a> {
        Box::new(Self { series: series.into_iter().collect(), rows: VecDeque::new(), descending })
    }
}

impl Cursor for Listed {
    fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Head>>> {
        let next = if self.descending { self.series.pop_back() } else { self.series.pop_front() };
        let (head, rows) = next.unzip();
        self.rows = rows.unwrap_or_default().into();
        Box::pin(ready(Ok(head)))
    }

    fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        let next = if self.descending { self.rows.pop_back() } else { self.rows.pop_front() };
        Box::pin(ready(Ok(next.map(|(time, values)| Batch {
            times: vec![time],
            width: values.len(),
            values,
        }))))
    }
}
