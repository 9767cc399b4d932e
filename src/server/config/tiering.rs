//! The `[tiering]` table.

use std::fmt;

use model::{Code, Error, Result};
use node::local::tier::{StoreAddress, TierSettings, Tiering};
use serde::Deserialize;

use super::layer::{boolean, number};
use super::{Origin, Setting, lay, print, quoted};

/// The keys that one source gives. [`TieringConfig`] documents them.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "the table [tiering] with the key url")]
pub struct TieringLayer {
    url: Option<String>,
    endpoint: Option<String>,
    instance_credentials: Option<bool>,
    cache_bytes: Option<u64>,
    file_bytes_min: Option<u64>,
    quiet_ms: Option<u64>,
    unused_ms: Option<u64>,
    sweep_period_ms: Option<u64>,
    timeout_ms: Option<u64>,
}

/// The settings of tiering. The numbers are those of [`TierSettings`].
#[derive(Clone, Debug)]
pub struct TieringConfig {
    /// A bucket or a directory. Empty if tiering is off.
    url: Setting<String>,
    /// Empty for that of the environment, or for AWS.
    endpoint: Setting<String>,
    /// Whether to ask AWS for the credentials of the instance, container or pod.
    instance_credentials: Setting<bool>,
    cache_bytes: Setting<u64>,
    file_bytes_min: Setting<u64>,
    quiet_ms: Setting<u64>,
    unused_ms: Setting<u64>,
    sweep_period_ms: Setting<u64>,
    timeout_ms: Setting<u64>,
}

impl TieringLayer {
    pub(super) fn from_environment(lookup: &impl Fn(&str) -> Option<String>) -> Result<Self> {
        let bytes = |name: &str| number::<u64>(lookup, name, "bytes, such as 1073741824");
        let milliseconds = |name: &str| number::<u64>(lookup, name, "milliseconds, such as 3600000");
        Ok(Self {
            url: lookup("TIDEMARK_TIERING_URL"),
            endpoint: lookup("TIDEMARK_TIERING_ENDPOINT"),
            instance_credentials: boolean(lookup, "TIDEMARK_TIERING_INSTANCE_CREDENTIALS")?,
            cache_bytes: bytes("TIDEMARK_TIERING_CACHE_BYTES")?,
            file_bytes_min: bytes("TIDEMARK_TIERING_FILE_BYTES_MIN")?,
            quiet_ms: milliseconds("TIDEMARK_TIERING_QUIET_MS")?,
            unused_ms: milliseconds("TIDEMARK_TIERING_UNUSED_MS")?,
            sweep_period_ms: milliseconds("TIDEMARK_TIERING_SWEEP_PERIOD_MS")?,
            timeout_ms: milliseconds("TIDEMARK_TIERING_TIMEOUT_MS")?,
        })
    }
}

impl fmt::Debug for TieringLayer {
    /// The addresses are not checked yet, and may hold a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TieringLayer").finish_non_exhaustive()
    }
}

impl TieringConfig {
    pub(super) fn defaults() -> Self {
        let settings = TierSettings::default();
        Self {
            url: Setting::by_default(String::new()),
            endpoint: Setting::by_default(String::new()),
            instance_credentials: Setting::by_default(false),
            cache_bytes: Setting::by_default(settings.cache_bytes),
            file_bytes_min: Setting::by_default(settings.file_bytes_min),
            quiet_ms: Setting::by_default(settings.quiet_ms),
            unused_ms: Setting::by_default(settings.unused_ms),
            sweep_period_ms: Setting::by_default(settings.sweep_period_ms),
            timeout_ms: Setting::by_default(settings.timeout_ms),
        }
    }

    /// Overrides the keys that `layer` has.
    pub(super) fn lay(&mut self, origin: Origin, layer: TieringLayer) {
        lay(&mut self.url, origin, layer.url);
        lay(&mut self.endpoint, origin, layer.endpoint);
        lay(&mut self.instance_credentials, origin, layer.instance_credentials);
        lay(&mut self.cache_bytes, origin, layer.cache_bytes);
        lay(&mut self.file_bytes_min, origin, layer.file_bytes_min);
        lay(&mut self.quiet_ms, origin, layer.quiet_ms);
        lay(&mut self.unused_ms, origin, layer.unused_ms);
        lay(&mut self.sweep_period_ms, origin, layer.sweep_period_ms);
        lay(&mut self.timeout_ms, origin, layer.timeout_ms);
    }

    /// After this, the settings hold no password and can be printed.
    pub(super) fn check(&self) -> Result<()> {
        if !(100..=3_600_000).contains(&self.timeout_ms.value) {
            return Err(Error::with(
                Code::InvalidConfig,
                format!("tiering.timeout_ms={}", self.timeout_ms.value),
            )
            .hint("write a number from 100 to 3600000"));
        }
        self.address().map(drop)
    }

    fn address(&self) -> Result<Option<StoreAddress>> {
        match (self.url.value.as_str(), self.endpoint.value.as_str()) {
            ("", "") => Ok(None),
            ("", _) => {
                Err(Error::with(Code::InvalidConfig, "tiering.endpoint is set, but tiering.url is not")
                    .hint("also set tiering.url, as in s3://BUCKET/PREFIX, or remove tiering.endpoint"))
            }
            (url, endpoint) => StoreAddress::parse(url, endpoint).map(Some),
        }
    }

    /// The store, with the credentials of the environment. `None` if tiering is off. Makes no request.
    ///
    /// # Errors
    /// As [`Tiering::open`].
    pub fn open(&self) -> Result<Option<Tiering>> {
        let Some(address) = self.address()? else { return Ok(None) };
        let settings = TierSettings {
            cache_bytes: self.cache_bytes.value,
            file_bytes_min: self.file_bytes_min.value,
            quiet_ms: self.quiet_ms.value,
            unused_ms: self.unused_ms.value,
            sweep_period_ms: self.sweep_period_ms.value,
            timeout_ms: self.timeout_ms.value,
        };
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Tiering::open(address, variables.collect(), self.instance_credentials.value, settings).map(Some)
    }
}

impl fmt::Display for TieringConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        print(f, "tiering.url", &self.url, quoted)?;
        print(f, "tiering.endpoint", &self.endpoint, quoted)?;
        print(f, "tiering.instance_credentials", &self.instance_credentials, ToString::to_string)?;
        print(f, "tiering.cache_bytes", &self.cache_bytes, ToString::to_string)?;
        print(f, "tiering.file_bytes_min", &self.file_bytes_min, ToString::to_string)?;
        print(f, "tiering.quiet_ms", &self.quiet_ms, ToString::to_string)?;
        print(f, "tiering.unused_ms", &self.unused_ms, ToString::to_string)?;
        print(f, "tiering.sweep_period_ms", &self.sweep_period_ms, ToString::to_string)?;
        print(f, "tiering.timeout_ms", &self.timeout_ms, ToString::to_string)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Config, Layer};
    use super::*;

    fn load(file: &str, variable: (&str, &str)) -> Result<Config> {
        let environment =
            Layer::from_environment(|name| (name == variable.0).then(|| variable.1.to_owned()))?;
        Config::merge(vec![(Origin::File, toml::from_str(file).unwrap()), (Origin::Environment, environment)])
    }

    #[test]
    fn tiering_is_off_without_a_url_and_its_keys_are_layered() {
        let printed = load("", ("", "")).unwrap().to_string();
        assert!(load(&printed, ("", "")).unwrap().tiering.open().unwrap().is_none());

        let file = "[tiering]\nurl = '/mnt/cold'\nquiet_ms = 1\nunused_ms = 2\n";
        let config = load(file, ("TIDEMARK_TIERING_UNUSED_MS", "3")).unwrap();
        assert!(config.to_string().contains("tiering.unused_ms = 3  # environment"));
        let tiering = config.tiering.open().unwrap().unwrap();
        assert_eq!(tiering.url, "/mnt/cold");
        assert_eq!(tiering.settings, TierSettings { quiet_ms: 1, unused_ms: 3, ..TierSettings::default() });
    }

    #[test]
    fn a_string_in_the_wrong_place_is_not_repeated() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, expected) in [
            ("tiering = 's3://id:hunter2@bucket'", "expected the table [tiering]"),
            ("[tiering]\ninstance_credentials = 'id:hunter2'", "expected a boolean"),
        ] {
            std::fs::write(file.path(), text).unwrap();
            let error = Layer::from_file(file.path()).unwrap_err();
            assert!(
                error.message().contains(expected) && !format!("{error:?}").contains("hunter2"),
                "{error}"
            );
        }
    }

    #[test]
    fn a_wrong_value_is_refused_by_its_key_and_shows_no_password() {
        for (keys, expected) in [
            ("url = 's3://id:hunter2@bucket'", "tiering.url"),
            ("url = 's3://bucket//a?token=hunter2'", "tiering.url"),
            ("url = 'https://127.0.0.1/hunter2'", "tiering.url: unsupported scheme"),
            ("url = 'id:hunter2'", "tiering.url: the path is not absolute"),
            (
                "url = 's3://bucket'\nendpoint = 'http://id:hunter2@127.0.0.1:1'",
                "tiering.endpoint: malformed",
            ),
            ("url = '/mnt/cold'\nendpoint = 'http://id:hunter2@127.0.0.1:1'", "is a directory"),
            ("endpoint = 'http://id:hunter2@127.0.0.1:1'", "tiering.url is not"),
            ("timeout_ms = 0", "tiering.timeout_ms=0"),
        ] {
            let error = load(&format!("[tiering]\n{keys}"), ("", "")).unwrap_err();
            assert_eq!(error.code(), Code::InvalidConfig);
            assert!(
                error.message().contains(expected) && !format!("{error:?}").contains("hunter2"),
                "{error}"
            );
        }
    }
}
