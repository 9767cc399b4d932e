//! Guesses a mapping from one message.

use model::{Precision, Zone, parse_timestamp};
use query::ast::PayloadFormat;
use serde_json::{Map, Value};

use super::draft::Draft;

/// Levels that say what a message is about. Any other level after the first is taken to name a device.
const KIND_LEVELS: &str = "air battery binary_sensor building buildings climate co2 data device devices emeter energy \
    environment event events humidity json measurement measurements meter meters metrics node nodes power pressure \
    reading readings relay result room rooms rpc sensor sensors site sites state status switch telemetry temp \
    temperature up value values weather";
/// Keys that name the device of a topic which all devices share.
const DEVICE_KEYS: [&str; 9] =
    ["device", "device_id", "deviceId", "sensor", "sensor_id", "sensorId", "id", "mac", "name"];
const TIME_KEYS: [&str; 4] = ["ts", "timestamp", "time", "Time"];
const CELLS_MAX: usize = 64;

type Object = Map<String, Value>;

/// A draft without a database. `is_taken` says whether a mapping or a super table has a name.
pub(super) fn propose(topic: &str, payload: &str, is_taken: &dyn Fn(&str) -> bool) -> Draft {
    let (mut draft, document) = (Draft::default(), serde_json::from_str(payload).unwrap_or(Value::Null));
    let object = document.as_object().or_else(|| document.get(0)?.as_object());
    propose_columns(&mut draft, payload.trim(), &document, object);

    let levels = Vec::from_iter(topic.split('/'));
    let is_plain = draft.format == PayloadFormat::Text;
    let devices = device_levels(&levels, is_plain);
    draft.filter = filter(&levels, &devices, is_plain);
    for (rank, &at) in devices.iter().enumerate() {
        let before = at.checked_sub(1).and_then(|before| levels.get(before)).filter(|level| is_kind(level));
        let mut tag = match before {
            _ if rank + 1 == devices.len() => "device".to_owned(),
            Some(kind) => kind.to_lowercase().trim_end_matches('s').to_owned(),
            None => format!("level{at}"),
        };
        while object.is_some_and(|it| it.contains_key(&tag))
            || draft.tags.iter().any(|(name, _)| *name == tag)
        {
            tag.push_str("_name");
        }
        draft.tags.push((tag, format!("${{topic[{at}]}}")));
    }
    let is_label =
        |key: &&str| object.and_then(|it| it.get(*key)).is_some_and(|it| it.is_string() || it.is_number());
    if let Some(key) = DEVICE_KEYS.into_iter().find(is_label).filter(|_| devices.is_empty()) {
        draft.tags.push((key.to_lowercase(), format!("$[{key}]")));
    }

    let mut fixed = levels.iter().enumerate().filter(|(at, _)| !devices.contains(at));
    let stem = fixed.find_map(|(_, level)| identifier(level)).unwrap_or_else(|| "sensors".to_owned());
    let mut names =
        (1..10_000).map(|number| if number == 1 { stem.clone() } else { format!("{stem}{number}") });
    draft.name = names.find(|name| !is_taken(name)).unwrap_or_default();
    draft.stable.clone_from(&draft.name);
    let parts = Vec::from_iter(draft.tags.iter().map(|(_, template)| template.as_str())).join("_");
    draft.table = format!("{}_{}", draft.name, if parts.is_empty() { "all" } else { parts.as_str() });
    draft
}

fn propose_columns(draft: &mut Draft, payload: &str, document: &Value, object: Option<&Object>) {
    let numbered = |count: usize| {
        Vec::from_iter((0..count.min(CELLS_MAX)).map(|at| (format!("v{at}"), format!("$[{at}]"))))
    };
    let cells = Vec::from_iter(payload.lines().next().unwrap_or_default().split(','));
    let is_number = |cell: &&str| cell.trim().parse::<f64>().is_ok();
    // The mapping also reads what strict JSON forbids, such as a bare `nan`.
    if object.is_some() || payload.starts_with('{') {
        draft.takes_all_keys = true;
        object.into_iter().for_each(|object| propose_time(draft, object));
    } else if let Some(items) = document.as_array().filter(|items| !items.is_empty()) {
        draft.columns = numbered(items.len());
    } else if cells.len() > 1 && cells.iter().any(is_number) {
        (draft.format, draft.columns) = (PayloadFormat::Csv, numbered(cells.len()));
    } else {
        (draft.format, draft.takes_all_keys) = (PayloadFormat::Text, true);
    }
}

/// Takes a key as the time only if its unit and zone are certain. The receive time is better than a wrong one.
fn propose_time(draft: &mut Draft, object: &Object) {
    for (key, value) in TIME_KEYS.into_iter().filter_map(|key| Some((key, object.get(key)?))) {
        let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
        let units = [("s", 1e9_f64), ("ms", 1e12), ("us", 1e15), ("ns", 1e18)];
        let unit =
            units.into_iter().find(|(_, least)| number.is_some_and(|it| (*least..4.0 * least).contains(&it)));
        let in_zone = |zone| parse_timestamp(value.as_str()?, Precision::Ms, zone);
        let has_offset = in_zone(Zone::UTC).is_some() && in_zone(Zone::UTC) == in_zone(Zone::Fixed(3_600));
        if unit.is_some() || has_offset {
            draft.columns.push(("ts".to_owned(), format!("$[{key}]")));
            let unit = unit.map(|(unit, _)| unit).filter(|unit| *unit != "ms");
            return draft.options.extend(unit.map(|unit| ("timeUnit".to_owned(), unit.to_owned())));
        }
        // Otherwise `*` would take an uptime for the row's time.
        if key == "ts" && number.is_some() {
            draft.columns.push(("device_ts".to_owned(), "$[ts]".to_owned()));
        }
    }
}

/// The positions of the levels that name the device. The last level of a plain value names its column.
fn device_levels(levels: &[&str], is_plain: bool) -> Vec<usize> {
    let root = levels.iter().position(|level| !level.is_empty()).unwrap_or_default();
    let end = levels.len().saturating_sub(usize::from(is_plain));
    let is_name = |at: &usize| levels.get(*at).is_some_and(|level| !level.is_empty() && !is_kind(level));
    // In `shellies/kettle/relay/0/power`, all from `relay` on belongs to the column.
    let is_open = |at: &usize| !is_plain || is_name(at);
    let found =
        Vec::from_iter((root + 1..end).skip_while(|at| !is_name(at)).take_while(is_open).filter(is_name));
    if found.is_empty() && levels.len() > root + 2 && is_name(&root) { vec![root] } else { found }
}

fn filter(levels: &[&str], devices: &[usize], is_plain: bool) -> String {
    let level = |(at, level): (usize, &&str)| {
        if devices.contains(&at) { "+".to_owned() } else { (*level).to_owned() }
    };
    let mut filter = Vec::from_iter(levels.iter().enumerate().map(level));
    if is_plain && levels.len() > 1 {
        // One fixed level keeps `+/#` from matching every topic.
        let kept = devices.last().map_or(levels.len() - 1, |last| (last + 1).max(2));
        filter.truncate(kept);
        filter.push(if devices.is_empty() { "+" } else { "#" }.to_owned());
    }
    filter.join("/")
}

fn is_kind(level: &str) -> bool {
    KIND_LEVELS.split_whitespace().any(|kind| kind.eq_ignore_ascii_case(level))
}

/// A name that SQL takes without quotes, if the level has one.
fn identifier(level: &str) -> Option<String> {
    let words = level.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let name = Vec::from_iter(words).join("_").to_ascii_lowercase();
    (name.starts_with(|c: char| c.is_ascii_lowercase()) && name.len() <= 40).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_devices_get_a_table_each() {
        let object = r#"{"v":1}"#;
        for (topic, payload, filter, table) in [
            ("zigbee2mqtt/hall 1.2", object, "zigbee2mqtt/+", "zigbee2mqtt_${topic[1]}"),
            ("tele/washer/SENSOR", object, "tele/+/SENSOR", "tele_${topic[1]}"),
            ("boiler/events/rpc", object, "+/events/rpc", "events_${topic[0]}"),
            ("/f/sites/a/meter/7", object, "/f/sites/+/meter/+", "f_${topic[3]}_${topic[5]}"),
            ("rtl_433/events", r#"[{"id":7,"v":1}]"#, "rtl_433/events", "rtl_433_$[id]"),
            ("shellies/kettle/relay/0/power", "2011.5", "shellies/+/#", "shellies_${topic[1]}"),
            ("cellar/sensor/temperature/state", "12", "+/sensor/#", "sensor_${topic[0]}"),
            ("home/temperature", "21.5", "home/+", "home2_all"),
            ("温度", "1,2", "温度", "sensors_all"),
            ("/", "", "/+", "sensors_all"),
        ] {
            let draft = Draft { database: "d".into(), ..propose(topic, payload, &|name| name == "home") };
            assert_eq!((draft.filter.as_str(), draft.table.as_str()), (filter, table));
            assert!(draft.definition().unwrap().filter.matches(topic), "{topic}");
        }
    }

    #[test]
    fn the_payload_decides_the_format_and_only_a_certain_time_is_taken() {
        for (payload, clauses) in [
            (r#"{"time":1777874400.5}"#, "(*, ts = '$[time]') WITH ('timeUnit' = 's')"),
            (r#"{"timestamp":"2026-05-04T08:00:00+02:00"}"#, "(*, ts = '$[timestamp]')"),
            (r#"{"Time":"2026-05-04T08:00:00"}"#, "(*)"),
            (r#"{"ts":5021}"#, "(*, device_ts = '$[ts]')"),
            (r#"{"v":nan}"#, "(*)"),
            ("[1,2]", "(v0 = '$[0]', v1 = '$[1]')"),
            ("a,2\nb,3", "(v0 = '$[0]', v1 = '$[1]') FORMAT CSV"),
            ("hello, world", "(*) FORMAT TEXT"),
        ] {
            let sql = propose("a/b", payload, &|_| false).sql().replace("\n  ", " ");
            assert_eq!(sql.split_once("COLUMNS ").unwrap().1, clauses);
        }
    }
}
