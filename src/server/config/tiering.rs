//! The `[tiering]` table.

use std::fmt;

use model::{Code, Error, Result};
use node::local::tier::{StoreAddress, TierSettings, Tiering};

use super::kind::{bytes, milliseconds, switch, text};
use super::settings_macro::settings;

settings! {
    /// The settings of tiering. [`TierSettings`] documents the numbers.
    struct TieringConfig;
    /// The keys that one source gives.
    #[serde(expecting = "the table [tiering] with the key url")]
    struct TieringLayer;
    prefix = "tiering.";

    /// A bucket or a directory. Empty if tiering is off.
    url: String = String::new(), text("URL");
    /// Empty for that of the environment, or for AWS.
    endpoint: String = String::new(), text("URL");
    /// Whether to ask AWS for the credentials of the instance, container or pod.
    instance_credentials: bool = false, switch();
    cache_bytes: u64 = TierSettings::default().cache_bytes, bytes("1073741824");
    file_bytes_min: u64 = TierSettings::default().file_bytes_min, bytes("1073741824");
    quiet_ms: u64 = TierSettings::default().quiet_ms, milliseconds("3600000");
    unused_ms: u64 = TierSettings::default().unused_ms, milliseconds("3600000");
    sweep_period_ms: u64 = TierSettings::default().sweep_period_ms, milliseconds("3600000");
    timeout_ms: u64 = TierSettings::default().timeout_ms, milliseconds("3600000");
}

impl fmt::Debug for TieringLayer {
    /// The addresses are not checked yet, and may hold a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TieringLayer").finish_non_exhaustive()
    }
}

impl TieringConfig {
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

#[cfg(test)]
mod tests {
    use super::super::{Config, Layer, Origin};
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
