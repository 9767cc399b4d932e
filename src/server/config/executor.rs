//! The `[executor]` table. Its keys, types and defaults come from [`executor::Settings`].

use std::collections::BTreeMap;
use std::fmt;

use executor::Settings;
use model::{Code, Error, Result};
use toml::{Table, Value};

use super::{Origin, Setting, print, quoted};

/// The executor's settings, and the source of each.
#[derive(Clone, Debug)]
pub struct ExecutorConfig {
    /// In force.
    pub settings: Settings,
    /// By dotted key, such as `integrations.limit`.
    values: BTreeMap<String, Setting<Value>>,
}

impl ExecutorConfig {
    pub(super) fn defaults() -> Result<Self> {
        let values = default_values()?.into_iter().map(|(key, value)| (key, Setting::by_default(value)));
        Ok(Self { settings: Settings::default(), values: values.collect() })
    }

    /// Overrides the keys that `table` has.
    pub(super) fn lay(&mut self, origin: Origin, table: Table) -> Result<()> {
        self.values.extend(flatten(table).into_iter().map(|(key, value)| (key, Setting { value, origin })));
        let mut merged = Table::new();
        self.values.iter().for_each(|(key, setting)| insert(&mut merged, key, setting.value.clone()));
        self.settings = settings(merged).map_err(|cause| Error::with(Code::InvalidConfig, cause))?;
        Ok(())
    }
}

impl fmt::Display for ExecutorConfig {
    /// Uses dotted keys, so that other settings can still be appended to the output.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let to_toml = |value: &Value| value.as_str().map_or_else(|| value.to_string(), |text| quoted(&text));
        self.values
            .iter()
            .try_for_each(|(key, setting)| print(f, &format!("executor.{key}"), setting, to_toml))
    }
}

/// The keys that variables such as `TIDEMARK_EXECUTOR_INTEGRATIONS_LIMIT` set.
pub(super) fn from_environment(lookup: &impl Fn(&str) -> Option<String>) -> Result<Table> {
    let mut table = Table::new();
    for (key, default) in default_values()? {
        let name = format!("TIDEMARK_EXECUTOR_{}", key.replace('.', "_").to_ascii_uppercase());
        let value = match default {
            Value::Boolean(_) => super::layer::boolean(lookup, &name)?.map(Value::Boolean),
            Value::Integer(_) => {
                super::layer::number(lookup, &name, "the key's unit, in digits only")?.map(Value::Integer)
            }
            _ => lookup(&name).map(Value::String),
        };
        let Some(value) = value else { continue };
        insert(&mut table, &key, value);
        settings(table.clone()).map_err(|cause| {
            Error::with(Code::InvalidConfig, format!("{name} cause={cause}"))
                .hint("docs/configuration.md lists the values")
        })?;
    }
    Ok(table)
}

fn settings(table: Table) -> Result<Settings, String> {
    table.try_into().map_err(|error: toml::de::Error| error.message().to_owned())
}

fn default_values() -> Result<Vec<(String, Value)>> {
    Table::try_from(Settings::default()).map(flatten).map_err(Error::internal)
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
    fn a_bad_value_is_named_with_its_place() {
        for (file, variable, expected) in [
            ("[executor.integrations]\nlimt = 3", None, "line=2"),
            ("\n\nexecutor.integrations.limit = 'many'", None, "line=3"),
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
