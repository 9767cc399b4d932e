//! Divides telemetry into the messages that a rule chain gets: one for each timestamp, and one for each entry without one.

use std::collections::BTreeMap;
use std::sync::Arc;

use ingest::messages::json::{self, Entry};
use ingest::messages::{Rejections, second_time};
use ingest::{Datum, MESSAGE_TIME, RejectedValue, TimeRules};
use model::Precision;
use serde_json::Value as Json;

use super::decode::document;

/// The values of a device at one time.
#[derive(Debug, PartialEq)]
pub(super) struct Reading {
    /// `None` if the device has sent none that can be read.
    pub ts_ns: Option<i64>,
    /// A JSON object.
    pub values: Arc<str>,
}

/// How the times of a device are read.
#[derive(Clone, Copy)]
pub(super) struct Times<'a> {
    pub rules: &'a TimeRules,
    /// The start of its database's KEEP.
    pub oldest_ns: i64,
    /// The receive time, which resolves a local time that occurs twice.
    pub received_ns: i64,
}

/// Adds the readings of one payload in time order. Entries without values are left out.
pub(super) fn push_readings(
    payload: &[u8],
    times: Times<'_>,
    all: &mut Vec<Reading>,
    rejected: &mut Rejections,
) {
    match json::flat_object(payload) {
        Some(values) => all.push(Reading { ts_ns: None, values: values.into() }),
        None => push_document(&document(payload, rejected), times, all, rejected),
    }
}

/// The same for a payload that is parsed already.
pub(super) fn push_document(
    document: &Json,
    times: Times<'_>,
    all: &mut Vec<Reading>,
    rejected: &mut Rejections,
) {
    let (mut readings, mut by_time) = (Vec::<(_, BTreeMap<&String, &Json>)>::new(), BTreeMap::new());
    for entry in Vec::from_iter(json::entries(document, rejected)) {
        let (ts_ns, keeps_ts) = time_ns(&entry, times, rejected);
        let values = entry.members.iter().filter(|(key, _)| keeps_ts || *key != MESSAGE_TIME);
        if values.clone().all(|(_, value)| value.is_null()) {
            continue;
        }
        let index = ts_ns.map_or(readings.len(), |ts_ns| *by_time.entry(ts_ns).or_insert(readings.len()));
        match readings.get_mut(index) {
            Some((_, known)) => known.extend(values.filter(|(_, value)| !value.is_null())),
            None => readings.push((ts_ns, values.collect())),
        }
    }
    // They are saved in several writes, so an alert would ignore those that follow a newer one. The sort is stable.
    readings.sort_by_key(|(ts_ns, _)| ts_ns.unwrap_or(times.received_ns));
    // A map with string keys always has a JSON form.
    let text = |values| serde_json::to_string(&values).unwrap_or_default().into();
    all.extend(readings.into_iter().map(|(ts_ns, values)| Reading { ts_ns, values: text(values) }));
}

/// Also returns whether the member `ts` is a value. A `ts` that is a valid time is never a value, because the rule chain
/// would save it as the timestamp.
fn time_ns(entry: &Entry<'_>, times: Times<'_>, rejected: &mut Rejections) -> (Option<i64>, bool) {
    let ticks = |time: &Datum<'_>| times.rules.ticks(time, Precision::Ns, times.received_ns);
    let mut reject =
        |time: &Datum<'_>, reason| rejected.push("", RejectedValue::of_datum(MESSAGE_TIME, time, reason));
    // ThingsBoard's SDK repeats the time among the values.
    let member = entry.members.get(MESSAGE_TIME).filter(|member| Some(*member) != entry.time);
    let member = member.and_then(Datum::of_json);
    let is_time = |time: &Datum<'_>| ticks(time).is_ok_and(|ns| ns.is_none_or(|ns| ns >= times.oldest_ns));
    let keeps_ts = member.as_ref().is_some_and(|member| !is_time(member));
    let mut given = entry.time.and_then(Datum::of_json).into_iter().chain(member.filter(|_| !keeps_ts));
    let Some(time) = given.next() else { return (None, keeps_ts) };
    given.for_each(|second| reject(&second, second_time()));
    (ticks(&time).map_err(|reason| reject(&time, reason)).ok().flatten(), keeps_ts)
}

#[cfg(test)]
mod tests {
    use model::Zone;
    use serde_json::json;

    use super::*;

    const RECEIVED_NS: i64 = 2_500_000;

    /// The readings, and the rejected values.
    fn read(document: &Json) -> (Vec<(Option<i64>, Json)>, Vec<String>) {
        let (mut all, mut rejected) = (Vec::new(), Rejections::default());
        push_readings(
            document.to_string().as_bytes(),
            Times { rules: &TimeRules::in_zone(Zone::UTC), oldest_ns: 0, received_ns: RECEIVED_NS },
            &mut all,
            &mut rejected,
        );
        let text = |(_, value): &(_, RejectedValue)| String::from_utf8(value.value.clone()).unwrap();
        let readings = all.into_iter().map(|reading| (reading.ts_ns, reading.values.parse().unwrap()));
        (readings.collect(), rejected.entries().iter().map(text).collect())
    }

    #[test]
    fn telemetry_becomes_one_reading_for_each_timestamp() {
        let document = json!([
            {"ts": 2, "values": {"a": 1, "b": 1}},
            {"a": 2, "values": 3},
            {"ts": 1, "a": 3},
            {"ts": 2, "values": {"a": 4, "b": null}},
            {"ts": 3, "values": {"a": null}},
            {"a": 5},
        ]);
        let expected = vec![
            (Some(1_000_000), json!({"a": 3})),
            (Some(2_000_000), json!({"a": 4, "b": 1})),
            (None, json!({"a": 2, "values": 3})),
            (None, json!({"a": 5})),
        ];
        assert_eq!(read(&document), (expected, vec![]));
    }

    #[test]
    fn the_order_of_an_upload_does_not_matter() {
        let entries =
            [json!({"ts": 1, "a": 1}), json!({"ts": 2, "a": 2}), json!({"a": 3}), json!({"ts": 4, "a": 4})];
        let (expected, _) = read(&json!(entries));
        assert_eq!(expected.len(), entries.len());
        for keys in 0..256_u32 {
            let mut shuffled = Vec::from_iter((0..4_u32).zip(&entries));
            shuffled.sort_by_key(|(place, _)| (keys >> (2 * *place)) & 3);
            let document = Json::Array(shuffled.into_iter().map(|(_, entry)| entry.clone()).collect());
            assert_eq!(read(&document).0, expected, "{document}");
        }
    }

    #[test]
    fn a_bad_entry_or_time_costs_only_itself() {
        let (readings, rejected) =
            read(&json!([7, {"ts": "soon", "values": {"a": 1}}, {"ts": 1, "values": {"ts": 2, "a": 2}}]));
        assert_eq!(readings, [(Some(1_000_000), json!({"a": 2})), (None, json!({"a": 1}))]);
        assert_eq!(rejected, ["7", "soon", "2"]);
    }

    #[test]
    fn a_key_ts_that_cannot_be_the_time_is_a_value() {
        let document = json!([{"ts": -1, "a": 1}, {"ts": "soon"}, {"ts": 1, "values": {"ts": 1, "a": 2}, "metadata": {}}]);
        let expected = vec![
            (Some(1_000_000), json!({"a": 2})),
            (None, json!({"ts": -1, "a": 1})),
            (None, json!({"ts": "soon"})),
        ];
        assert_eq!(read(&document), (expected, vec![]));
    }
}
