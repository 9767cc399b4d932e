//! Maps the flat keys of WITH, SET and UNSET to places in the JSON configuration, and back.

use std::collections::BTreeSet;

use model::integration::Integration;
use model::{Error, Result};
use query::ast::IntegrationSetting;
use serde_json::Value;

use crate::definition::{CLIENT, Object, invalid, masked_configuration};

const DELIVERY_KEYS: [&str; 11] = [
    "ackStrategy",
    "retries",
    "pauseBetweenRetriesSec",
    "maxPauseBetweenRetriesSec",
    "packMaxMessages",
    "packProcessingTimeoutMs",
    "pollIntervalMs",
    "ordering",
    "spread",
    "granularity",
    "from",
];
/// The objects in `clientConfiguration` whose members' names may contain dots.
const MAPS: [&str; 4] = ["headers", "kafkaHeaders", "otherProperties", "columns"];
const KEY_LEVELS_MAX: usize = 8;

/// Sets each key, and leaves the others as they are.
pub(crate) fn set(configuration: &mut Object, settings: &[IntegrationSetting]) -> Result<()> {
    let mut seen = BTreeSet::new();
    for IntegrationSetting { key, value } in settings {
        let path = path_of(key)?;
        let Some((last, parents)) = path.split_last() else { continue };
        let mut object = &mut *configuration;
        for parent in parents {
            let member = object.entry(*parent).or_insert(Value::Null);
            if member.is_null() {
                *member = Object::new().into();
            }
            object = member
                .as_object_mut()
                .ok_or_else(|| invalid(key, format_args!("{parent} is not an object")))?;
        }
        object.insert((*last).to_owned(), serde_json::from_str(&value.0).map_err(Error::internal)?);
        if !seen.insert(path) {
            return Err(invalid(key, "the key is given twice").hint("give each key once"));
        }
    }
    Ok(())
}

/// Removes each key, and the objects that this leaves empty.
pub(crate) fn unset(configuration: &mut Object, keys: &[String]) -> Result<()> {
    keys.iter().try_for_each(|key| {
        remove(configuration, &path_of(key)?).ok_or_else(|| {
            invalid(key, "the key is not set")
                .hint("SHOW CREATE INTEGRATION or SHOW CREATE SOURCE lists the keys")
        })
    })
}

fn remove(object: &mut Object, path: &[&str]) -> Option<()> {
    let (first, rest) = path.split_first()?;
    if !rest.is_empty() {
        let inner = object.get_mut(*first)?.as_object_mut()?;
        remove(inner, rest)?;
        if !inner.is_empty() {
            return Some(());
        }
    }
    object.remove(*first).map(drop)
}

fn path_of(key: &str) -> Result<Vec<&str>> {
    let path = match key.split_once('.') {
        // Reaches a sink's key that has the name of a delivery key, such as Kafka's `retries`.
        Some((CLIENT, name)) => client_path(name),
        Some((group @ ("metadata" | "delivery"), name)) => vec![group, name],
        None if key == "metadata" => vec![key],
        None if DELIVERY_KEYS.contains(&key) => vec!["delivery", key],
        _ => client_path(key),
    };
    if path.contains(&"") || path.len() > KEY_LEVELS_MAX + 1 {
        return Err(invalid(
            &format!("'{key}'"),
            format_args!("expected 1 to {KEY_LEVELS_MAX} names separated by dots"),
        ));
    }
    Ok(path)
}

fn client_path(key: &str) -> Vec<&str> {
    match key.split_once('.') {
        Some((map, name)) if MAPS.contains(&map) => vec![CLIENT, map, name],
        _ => [CLIENT].into_iter().chain(key.split('.')).collect(),
    }
}

/// The keys and values of an integration's WITH clause, with secrets masked.
pub(crate) fn to_settings(integration: &Integration) -> Result<Vec<(String, Value)>> {
    masked_configuration(integration).map(flatten)
}

fn flatten(mut configuration: Object) -> Vec<(String, Value)> {
    let mut settings = Vec::new();
    for group in [CLIENT, "delivery", "metadata"] {
        let Some(Value::Object(members)) = configuration.remove(group) else { continue };
        for (name, value) in members {
            let is_bare = name != "delivery"
                && path_of(&name).is_ok_and(|path| path.first() == Some(&group) && path.len() > 1);
            push_leaves(if is_bare { name } else { format!("{group}.{name}") }, value, &mut settings);
        }
    }
    settings
}

fn push_leaves(key: String, value: Value, settings: &mut Vec<(String, Value)>) {
    match value {
        Value::Null => {}
        Value::Object(members) => {
            members
                .into_iter()
                .for_each(|(name, value)| push_leaves(format!("{key}.{name}"), value, settings));
        }
        leaf => settings.push((key, leaf)),
    }
}

#[cfg(test)]
mod tests {
    use model::Code;
    use model::integration::SecretJson;
    use serde_json::json;

    use super::*;

    fn with<K: AsRef<str>>(mut configuration: Object, pairs: &[(K, Value)]) -> Result<Object> {
        let setting = |(key, value): &(K, Value)| IntegrationSetting {
            key: key.as_ref().to_owned(),
            value: SecretJson(value.to_string()),
        };
        set(&mut configuration, &Vec::from_iter(pairs.iter().map(setting))).map(|()| configuration)
    }

    fn example() -> Object {
        let pairs = [
            ("credentials.type", json!("basic")),
            ("credentials.username", json!("ann")),
            ("headers.X.Y", json!("z")),
            ("metadata.site.name", json!("north")),
            ("retries", json!(3)),
            ("sendOnlyMsgPayload", json!(true)),
        ];
        with(Object::new(), &pairs).unwrap()
    }

    #[test]
    fn keys_go_to_their_groups() {
        let expected = json!({
            "clientConfiguration": {
                "credentials": {"type": "basic", "username": "ann"},
                "headers": {"X.Y": "z"},
                "sendOnlyMsgPayload": true,
            },
            "delivery": {"retries": 3},
            "metadata": {"site.name": "north"},
        });
        assert_eq!(Value::from(example()), expected);
    }

    #[test]
    fn flattened_keys_rebuild_the_configuration() {
        assert_eq!(with(Object::new(), &flatten(example())).unwrap(), example());
    }

    #[test]
    fn map_members_keep_their_dots_and_a_prefix_reaches_the_sinks_own_key() {
        let keys =
            ["otherProperties.linger.ms", "kafkaHeaders.a.b", "columns.x.y", "clientConfiguration.retries"];
        let pairs =
            Vec::from_iter(keys.into_iter().chain(["retries", "packMaxMessages"]).map(|key| (key, json!(1))));
        let configuration = with(Object::new(), &pairs).unwrap();
        let client = json!({"otherProperties": {"linger.ms": 1}, "kafkaHeaders": {"a.b": 1}, "columns": {"x.y": 1}, "retries": 1});
        let expected =
            json!({"clientConfiguration": client, "delivery": {"retries": 1, "packMaxMessages": 1}});
        assert_eq!(Value::from(configuration.clone()), expected);
        assert_eq!(with(Object::new(), &flatten(configuration.clone())).unwrap(), configuration);
    }

    #[test]
    fn set_and_unset_leave_other_keys_alone() {
        let mut changed = with(example(), &[("credentials.username", json!("bob"))]).unwrap();
        unset(&mut changed, &["headers.X.Y", "retries", "metadata"].map(String::from)).unwrap();
        let client = json!({"credentials": {"type": "basic", "username": "bob"}, "sendOnlyMsgPayload": true});
        assert_eq!(Value::from(changed), json!({"clientConfiguration": client}));
    }

    #[test]
    fn bad_keys_are_refused_by_name() {
        for key in ["", "a..b", "headers.", "credentials.type.x", "a.b.c.d.e.f.g.h.i"] {
            let error = with(example(), &[(key, json!(1))]).unwrap_err();
            assert!(error.code() == Code::IntegrationConfig && error.message().contains(key), "{error}");
        }
        assert!(with(example(), &[("retries", json!(1)), ("delivery.retries", json!(2))]).is_err());
        assert!(unset(&mut example(), &["credentials.password".into()]).is_err());
    }
}
