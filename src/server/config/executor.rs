//! The `[executor]` table. Its keys, types and defaults come from [`executor::Settings`] and, for
//! `[executor.mqtt]`, from [`ListenerKeys`] and [`MqttSettings`].

use std::collections::BTreeMap;
use std::fmt;

use executor::Settings;
use gateway_mqtt::MqttSettings;
use model::{Code, Error, Result};
use serde::Deserialize as _;
use toml::de::{DeTable, DeValue, ValueDeserializer};
use toml::{Table, Value};

use super::kind::{parse_boolean, parse_number, variable_name};
use super::mqtt::{ListenerKeys, MqttConfig, MqttPort};
use super::setting::{Origin, Setting, quoted};

/// The executor's settings, and the source of each.
#[derive(Clone, Debug)]
pub struct ExecutorConfig {
    /// In force.
    pub settings: Settings,
    /// `[executor.mqtt]`.
    pub mqtt: MqttConfig,
    /// By dotted key, such as `integrations.limit`.
    values: BTreeMap<String, Setting<Value>>,
}

impl ExecutorConfig {
    pub(super) fn defaults() -> Result<Self> {
        let values = default_values()?.into_iter().map(|(key, value)| (key, Setting::by_default(value)));
        Ok(Self { settings: Settings::default(), mqtt: MqttConfig::default(), values: values.collect() })
    }

    /// Overrides the keys that `table` has.
    pub(super) fn apply(&mut self, origin: Origin, table: Table) -> Result<()> {
        self.values.extend(flatten(table).into_iter().map(|(key, value)| (key, Setting { value, origin })));
        let mut merged = Table::new();
        self.values.iter().for_each(|(key, setting)| insert(&mut merged, key, setting.value.clone()));
        let (settings, listeners, mqtt) =
            settings(merged).map_err(|cause| Error::with(Code::InvalidConfig, cause))?;
        (self.settings, self.mqtt) = (settings, MqttConfig::new(listeners, mqtt)?);
        Ok(())
    }
}

impl fmt::Display for ExecutorConfig {
    /// Uses dotted keys, so that other settings can still be appended to the output.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let to_toml = |value: &Value| value.as_str().map_or_else(|| value.to_string(), |text| quoted(&text));
        self.values
            .iter()
            .try_for_each(|(key, setting)| f.write_str(&setting.line(&format!("executor.{key}"), to_toml)))
    }
}

/// The keys that variables such as `TIDEMARK_EXECUTOR_INTEGRATIONS_LIMIT` set. `TIDEMARK_MQTT` and its
/// siblings stand for the flags.
pub(super) fn from_environment(lookup: &impl Fn(&str) -> Option<String>) -> Result<Table> {
    let mut table = MqttPort::executor_table(|flag| lookup(&variable_name(flag)));
    for (key, default) in default_values()? {
        let name = variable_name(&format!("executor.{key}"));
        let Some(text) = lookup(&name) else { continue };
        let value = match default {
            Value::Boolean(_) => Value::Boolean(parse_boolean(&name, &text)?),
            Value::Integer(_) => {
                Value::Integer(parse_number(&name, &text, "digits only, without a unit or separators")?)
            }
            _ => Value::String(text),
        };
        insert(&mut table, &key, value);
        settings(table.clone()).map_err(|cause| {
            Error::with(Code::InvalidConfig, format!("{name} cause={cause}"))
                .hint("`tidemark manual configuration` lists the values")
        })?;
    }
    Ok(table)
}

/// Checks the `[executor]` table of a file. Unlike those of [`settings`], its errors have a position in `text`.
pub(super) fn check_file(text: &str) -> Result<(), toml::de::Error> {
    let Some(mut executor) = DeTable::parse(text)?.into_inner().remove("executor") else { return Ok(()) };
    if let DeValue::Table(table) = executor.get_mut()
        && let Some(mut mqtt) = table.remove("mqtt")
    {
        ListenerKeys::deserialize(ValueDeserializer::from(mqtt.clone()))?;
        if let DeValue::Table(table) = mqtt.get_mut() {
            ListenerKeys::NAMES.into_iter().for_each(|key| drop(table.remove(key)));
        }
        MqttSettings::deserialize(ValueDeserializer::from(mqtt))?;
    }
    Settings::deserialize(ValueDeserializer::from(executor)).map(drop)
}

fn settings(mut table: Table) -> Result<(Settings, ListenerKeys, MqttSettings), String> {
    let mqtt = table.remove("mqtt").unwrap_or_else(|| Table::new().into());
    let typed = || {
        let mut mqtt: Table = mqtt.try_into()?;
        let listeners = mqtt.clone().try_into()?;
        mqtt.retain(|key, _| !ListenerKeys::NAMES.contains(&key));
        Ok((table.try_into()?, listeners, mqtt.try_into()?))
    };
    typed().map_err(|error: toml::de::Error| error.message().to_owned())
}

fn default_values() -> Result<Vec<(String, Value)>> {
    let mut mqtt = Table::try_from(ListenerKeys::default()).map_err(Error::internal)?;
    mqtt.extend(Table::try_from(MqttSettings::default()).map_err(Error::internal)?);
    let mut table = Table::try_from(Settings::default()).map_err(Error::internal)?;
    table.insert("mqtt".to_owned(), mqtt.into());
    Ok(flatten(table))
}

fn flatten(table: Table) -> Vec<(String, Value)> {
    let leaves = |(name, value): (String, Value)| match value {
        Value::Table(inner) => {
            flatten(inner).into_iter().map(|(key, value)| (format!("{name}.{key}"), value)).collect()
        }
        value => vec![(name, value)],
    };
    table.into_iter().flat_map(leaves).collect()
}

fn insert(table: &mut Table, key: &str, value: Value) {
    let Some((name, rest)) = key.split_once('.') else {
        table.insert(key.to_owned(), value);
        return;
    };
    if let Value::Table(inner) = table.entry(name).or_insert_with(|| Table::new().into()) {
        insert(inner, rest, value);
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Config, Layer};
    use super::*;

    fn load(file: &str, variables: &[(&str, &str)]) -> Result<Config> {
        let saved = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&saved, file).unwrap();
        let lookup =
            |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).into());
        Config::merge(vec![
            (Origin::File, Layer::from_file(saved.path())?),
            (Origin::Environment, Layer::from_environment(lookup)?),
        ])
    }

    #[test]
    fn each_key_is_layered_and_printed_with_its_source() {
        let file =
            "[executor]\nservice_id = 'a'\n[executor.integrations]\nlimit = 3\ncheck_timeout_sec = 7\n";
        let config = load(file, &[("TIDEMARK_EXECUTOR_INTEGRATIONS_LIMIT", "4")]).unwrap();
        let text = config.to_string();
        for line in [
            "executor.service_id = \"a\"  # file",
            "executor.integrations.check_timeout_sec = 7  # file",
            "executor.integrations.limit = 4  # environment",
            "executor.integrations.reinit_enabled = true  # default",
        ] {
            assert!(text.contains(line), "{text}");
        }
        assert_eq!(load(&text, &[]).unwrap().executor.settings, config.executor.settings);
    }

    #[test]
    fn mqtt_is_off_unless_an_address_is_given() {
        assert_eq!(load("", &[]).unwrap().executor.mqtt, MqttConfig::default());
        let file = "[executor.mqtt]\nbind = 'localhost:1'\nmax_levels = 9\n";
        let config = load(file, &[("TIDEMARK_EXECUTOR_MQTT_MAX_CONNECTIONS", "7")]).unwrap();
        let mqtt = &config.executor.mqtt;
        assert_eq!(Vec::from_iter(mqtt.addresses()), ["127.0.0.1:1".parse().unwrap()]);
        assert_eq!((mqtt.settings.max_levels, mqtt.settings.max_connections), (9, 7));
        assert_eq!(&load(&config.to_string(), &[]).unwrap().executor.mqtt, mqtt);
        for variable in ["TIDEMARK_MQTT", "TIDEMARK_EXECUTOR_MQTT_BIND"] {
            let text = load(file, &[(variable, "off")]).unwrap().to_string();
            assert!(text.contains("executor.mqtt.bind = \"off\"  # environment"), "{text}");
        }
    }

    #[test]
    fn each_mqtt_listener_has_its_key_and_variable() {
        let certificate = "tls_cert = 'cert.pem'\ntls_key = 'key.pem'\n";
        for (key, variable) in [
            ("bind", "TIDEMARK_MQTT"),
            ("tls_bind", "TIDEMARK_MQTT_TLS"),
            ("ws_bind", "TIDEMARK_MQTT_WS"),
            ("wss_bind", "TIDEMARK_MQTT_WSS"),
        ] {
            let by_key = load(&format!("{certificate}executor.mqtt.{key} = '127.0.0.1:1'"), &[]).unwrap();
            let by_variable = load(certificate, &[(variable, "127.0.0.1:1")]).unwrap();
            assert_eq!(by_key.executor.mqtt, by_variable.executor.mqtt);
            assert_eq!(
                Vec::from_iter(by_key.executor.mqtt.listeners.iter().map(|(port, _)| port.key)),
                [key]
            );
        }
    }

    #[test]
    fn http_takes_device_tokens_only_where_mqtt_does() {
        for (keys, http, cause) in [
            ("", "127.0.0.1:2", Some("listeners are off")),
            ("http_devices = 'on'", "0.0.0.0:2", None),
            ("bind = '0.0.0.0:1', http_devices = 'off'", "0.0.0.0:2", Some("http_devices=off")),
            ("bind = '0.0.0.0:1'", "192.0.2.1:2", None),
            ("bind = '0.0.0.0:1'", "[::]:2", Some("IP address")),
            ("bind = '127.0.0.1:1'", "[::1]:2", None),
            ("bind = '127.0.0.1:1'", "0.0.0.0:2", Some("IP address")),
            ("bind = '192.0.2.1:1'", "192.0.2.2:2", Some("IP address")),
            ("tls_bind = '0.0.0.0:1'", "0.0.0.0:2", None),
            ("tls_bind = '0.0.0.0:1', tls_client_ca = 'ca'", "0.0.0.0:2", Some("client certificate")),
            (
                "bind = '127.0.0.1:1', tls_bind = '0.0.0.0:3', tls_client_ca = 'ca'",
                "0.0.0.0:2",
                Some("IP address"),
            ),
        ] {
            let (_, listeners, mqtt) =
                settings(toml::from_str(&format!("mqtt = {{ {keys} }}")).unwrap()).unwrap();
            let refusal = MqttConfig::new(listeners, mqtt).unwrap().http_refusal(http.parse().unwrap());
            assert_eq!(refusal.is_some(), cause.is_some(), "{keys} {http}");
            assert!(
                refusal.zip(cause).is_none_or(|(error, cause)| error.message().contains(cause)),
                "{keys}"
            );
        }
    }

    #[test]
    fn anonymous_mqtt_beyond_loopback_needs_insecure() {
        let file = "executor.mqtt = { bind = '0.0.0.0:1', anonymous = true }";
        assert!(load(file, &[]).unwrap_err().help().contains("--insecure"));
        load(file, &[("TIDEMARK_INSECURE", "1")]).unwrap();
        load(file, &[("TIDEMARK_MQTT", "127.0.0.1:1")]).unwrap();
    }

    #[test]
    fn a_bad_value_is_named_with_its_place() {
        for (file, variable, expected) in [
            ("[executor.integrations]\nlimt = 3", None, "line=2"),
            ("\n\nexecutor.integrations.limit = 'many'", None, "line=3"),
            ("[executor.mqtt]\nbind = 'off'\nmax_level = 3", None, "line=3"),
            ("[executor.mqtt]\nbind = 1883", None, "line=2"),
            ("executor.mqtt = 1", None, "line=1"),
            ("executor.mqtt.bind = '1883'", None, "executor.mqtt.bind=1883"),
            ("executor.mqtt.max_connections = 0", None, "max_connections"),
            ("executor.mqtt.tls_bind = '127.0.0.1:1'", None, "needs a certificate"),
            ("executor.mqtt.wss_bind = '127.0.0.1:1'", None, "wss_bind needs a certificate"),
            ("executor.mqtt = { ws_bind = '0.0.0.0:1', anonymous = true }", None, "not a loopback address"),
            ("executor.mqtt.tls_client_ca = 'ca.pem'", None, "needs the TLS listener"),
            ("roles = ['executor']", Some(("TIDEMARK_MQTT", "127.0.0.1:1")), "no MQTT listener"),
            ("executor.integrations.supported = 'FTP'", None, "supported"),
            (
                "",
                Some(("TIDEMARK_EXECUTOR_INTEGRATIONS_LIMIT", "-1")),
                "TIDEMARK_EXECUTOR_INTEGRATIONS_LIMIT",
            ),
            (
                "",
                Some(("TIDEMARK_EXECUTOR_SESSION_TIMEOUT_MS", "6s")),
                "TIDEMARK_EXECUTOR_SESSION_TIMEOUT_MS",
            ),
        ] {
            let error = load(file, variable.as_slice()).unwrap_err();
            assert!(error.code() == Code::InvalidConfig && error.message().contains(expected), "{error}");
        }
    }
}
