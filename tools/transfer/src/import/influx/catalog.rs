//! The retention policies, measurements and fields of the source.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use import::excerpt;
use model::{Code, DatabaseOptions, Error, Precision, Result, Zone, parse_timestamp};
use serde_json::Value as Json;

use super::field::{Field, Kind};
use super::http::{Influx, unexpected};

/// A query opens all series in all of its shards at once, which can exhaust InfluxDB's memory.
const SHARDS_PER_QUERY: usize = 4;
/// A query gets InfluxDB's own columns under these names.
const SYSTEM_FIELDS: [&str; 5] = ["_name", "_fieldKey", "_seriesKey", "_tagKey", "_tagValue"];
/// InfluxDB stores points under these names, but refuses to query them.
const SYSTEM_MEASUREMENTS: [&str; 5] = ["_fieldKeys", "_measurements", "_series", "_tagKeys", "_tags"];
/// In Tidemark, this is another name for the default policy `autogen`.
const DEFAULT_ALIAS: &str = "default";

/// The types of each field, by measurement.
type Kinds = BTreeMap<String, BTreeMap<String, BTreeSet<Kind>>>;

pub(super) struct Catalog {
    pub policies: Vec<Rc<Policy>>,
    pub parts: Vec<Part>,
    /// The fields that no query can name.
    pub unreadable: Vec<Error>,
}

#[derive(Default)]
pub(super) struct Policy {
    pub name: String,
    /// Its name in Tidemark.
    pub stored_name: String,
    pub is_default: bool,
    /// 0 if it keeps points for ever.
    pub duration_ns: i64,
    pub shard_duration_ns: i64,
    /// Ascending times that no query should cross. Only an admin sees the shards, so there may be none.
    pub cuts_ns: Vec<i64>,
}

/// The points of one measurement in one retention policy.
pub(super) struct Part {
    pub policy: Rc<Policy>,
    pub measurement: String,
    pub fields: Vec<Field>,
}

impl Part {
    /// Its place in messages.
    pub fn label(&self) -> String {
        label(&self.policy, &self.measurement)
    }
}

impl Catalog {
    pub async fn read(source: &Influx) -> Result<Self> {
        let policies = policies(source).await?;
        let (mut by_policy, mut merged) = (Vec::new(), Kinds::new());
        for policy in &policies {
            let kinds = kinds(source, policy).await?;
            for (measurement, fields) in &kinds {
                let all = merged.entry(measurement.clone()).or_default();
                for (name, kinds) in fields {
                    all.entry(name.clone()).or_default().extend(kinds.iter().copied());
                }
            }
            by_policy.push((Rc::clone(policy), kinds));
        }
        let mut catalog = Self { policies, parts: Vec::new(), unreadable: Vec::new() };
        for (policy, kinds) in by_policy {
            catalog.add(&policy, kinds, &merged)?;
        }
        Ok(catalog)
    }

    /// The name that the target must have for its default policy.
    pub fn default_policy(&self) -> &str {
        let default = self.policies.iter().find(|policy| policy.is_default);
        default.map_or(DatabaseOptions::AUTOGEN, |policy| policy.name.as_str())
    }

    /// `merged` has the types of all policies, because they share the columns.
    fn add(&mut self, policy: &Rc<Policy>, kinds: Kinds, merged: &Kinds) -> Result<()> {
        for (measurement, own) in kinds {
            let mut fields = Vec::new();
            for (name, kinds) in own {
                if !is_readable(&measurement, &name) {
                    let place = format!("{} field={}", label(policy, &measurement), excerpt(&name));
                    let error =
                        Error::text(Code::InvalidIdentifier, format!("InfluxQL cannot select {place}"));
                    self.unreadable.push(error.hint("--on-error skip leaves the field out"));
                    continue;
                }
                let all = merged.get(&measurement).and_then(|fields| fields.get(&name));
                let all = all.ok_or_else(|| Error::internal("a field without a type"))?;
                fields.push(Field::new(name, kinds, all.clone()));
            }
            if !fields.is_empty() {
                self.parts.push(Part { policy: Rc::clone(policy), measurement, fields });
            }
        }
        Ok(())
    }
}

/// A name in InfluxQL. InfluxDB 1.6 has no parameters for names.
pub(super) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"))
}

fn is_readable(measurement: &str, field: &str) -> bool {
    let is_system = SYSTEM_MEASUREMENTS.contains(&measurement) || SYSTEM_FIELDS.contains(&field);
    !is_system && is_quotable(measurement) && is_quotable(field)
}

/// InfluxQL reads CR as LF and NUL as its end. JSON replaces bytes that are not UTF-8.
fn is_quotable(name: &str) -> bool {
    !name.contains(['\r', '\0', char::REPLACEMENT_CHARACTER])
}

fn label(policy: &Policy, measurement: &str) -> String {
    format!("policy={} measurement={}", excerpt(&policy.name), excerpt(measurement))
}

async fn rows(source: &Influx, query: &str) -> Result<Vec<Vec<Json>>> {
    Ok(source.all(query).await?.into_iter().flat_map(|series| series.values).collect())
}

async fn policies(source: &Influx) -> Result<Vec<Rc<Policy>>> {
    let database = source.address.database.as_str();
    let listed = rows(source, &format!("SHOW RETENTION POLICIES ON {}", quote(database))).await?;
    let shards = match rows(source, "SHOW SHARD GROUPS").await {
        Err(error) if error.code() == Code::NoPrivilege => Vec::new(),
        shards => shards?,
    };
    let names: Vec<&str> = listed.iter().filter_map(|row| row.first()?.as_str()).collect();
    // There is none after the default policy was dropped.
    let default = listed.iter().find(|row| row.last() == Some(&Json::Bool(true)));
    let default = default.and_then(|row| row.first()?.as_str()).unwrap_or(DatabaseOptions::AUTOGEN);
    let mut policies = Vec::new();
    for row in &listed {
        let invalid = || unexpected("a retention policy", &source.address.shown);
        let [Json::String(name), Json::String(duration), Json::String(shard), .., Json::Bool(_)] =
            row.as_slice()
        else {
            return Err(invalid());
        };
        policies.push(Rc::new(Policy {
            name: name.clone(),
            stored_name: stored_name(name, default, &names),
            is_default: name == default,
            duration_ns: duration_ns(duration).ok_or_else(invalid)?,
            shard_duration_ns: duration_ns(shard).ok_or_else(invalid)?,
            cuts_ns: cuts(&shards, database, name),
        }));
    }
    Ok(policies)
}

/// Reads Go's notation of a duration that is 0 or at least a second, such as `72h0m0s`.
fn duration_ns(text: &str) -> Option<i64> {
    let (hours, rest) = text.split_once('h').unwrap_or(("0", text));
    let (minutes, rest) = rest.split_once('m').unwrap_or(("0", rest));
    let minutes = hours.parse::<u64>().ok()?.checked_mul(60)?.checked_add(minutes.parse().ok()?)?;
    let seconds = Duration::try_from_secs_f64(rest.strip_suffix('s')?.parse().ok()?).ok()?;
    i64::try_from(u128::from(minutes) * 60_000_000_000 + seconds.as_nanos()).ok()
}

/// The name in Tidemark of one of the policies `names`.
fn stored_name(name: &str, default: &str, names: &[&str]) -> String {
    let mut stored = name.to_owned();
    while name == DEFAULT_ALIAS && default == DatabaseOptions::AUTOGEN && names.contains(&stored.as_str()) {
        stored.push_str("_old");
    }
    stored
}

fn cuts(shards: &[Vec<Json>], database: &str, policy: &str) -> Vec<i64> {
    let starts = shards.iter().filter_map(|row| match row.as_slice() {
        [_, Json::String(owner), Json::String(name), Json::String(start), ..]
            if owner == database && name == policy =>
        {
            parse_timestamp(start, Precision::Ns, Zone::UTC)
        }
        _ => None,
    });
    BTreeSet::from_iter(starts).into_iter().step_by(SHARDS_PER_QUERY).skip(1).collect()
}

async fn kinds(source: &Influx, policy: &Policy) -> Result<Kinds> {
    let invalid = || unexpected("a field and its type", &source.address.shown);
    let mut kinds = Kinds::new();
    for series in source.all(&format!("SHOW FIELD KEYS FROM {}./.*/", quote(&policy.name))).await? {
        let fields = kinds.entry(series.name).or_default();
        for row in &series.values {
            let [Json::String(name), Json::String(kind)] = row.as_slice() else { return Err(invalid()) };
            fields.entry(name.clone()).or_default().insert(Kind::parse(kind).ok_or_else(invalid)?);
        }
    }
    Ok(kinds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_end_its_quotes() {
        assert_eq!(quote("a\\\"\n,'"), r#""a\\\"\n,'""#);
    }

    #[test]
    fn a_policy_is_renamed_only_if_its_name_means_the_default_one() {
        let names = ["autogen", "default", "default_old", "year"];
        assert_eq!(stored_name("autogen", "year", &names), "autogen");
        assert_eq!(stored_name("default", "year", &names), "default");
        assert_eq!(stored_name("default", "autogen", &names), "default_old_old");
    }

    #[test]
    fn durations_are_read_as_go_prints_them() {
        assert_eq!(duration_ns("0s"), Some(0));
        assert_eq!(duration_ns("1h30m0.5s"), Some(5_400_500_000_000));
        assert_eq!(duration_ns("2562047h47m16.854775807s"), Some(i64::MAX));
        for text in ["", "1h", "-1h0m0s", "2562048h0m0s"] {
            assert_eq!(duration_ns(text), None, "{text}");
        }
    }

    #[test]
    fn cuts_are_at_the_shards_of_one_policy() {
        let shard = |day: u32| format!(r#"[1,"d","p","1970-01-{day:02}T00:00:00Z","",""]"#);
        let shards: Vec<Vec<Json>> =
            (1..10).rev().map(|day| serde_json::from_str(&shard(day)).unwrap()).collect();
        assert_eq!(cuts(&shards, "d", "p"), [4, 8].map(|days: i64| days * 86_400_000_000_000));
        assert!(cuts(&shards, "d", "other").is_empty());
    }
}
