//! Where the cluster secret comes from, and the second one that is accepted while it changes.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use model::{Code, Error, Result};
use node::cluster::ClusterSecret;

use super::config::{Config, read_file};

/// Not settings, so that `--print-config` and `ps` never show them.
const VARIABLE: &str = "TIDEMARK_CLUSTER_SECRET";
const SECOND_VARIABLE: &str = "TIDEMARK_CLUSTER_SECOND_SECRET";

/// Returns the value of an environment variable.
pub(super) type Environment<'a> = &'a dyn Fn(&str) -> Option<OsString>;

pub(super) struct SecretSources {
    first: Source,
    second: Option<Source>,
}

enum Source {
    Variable { name: &'static str, text: String },
    File(PathBuf),
}

impl SecretSources {
    /// `None` without a secret. The server then has no peer services.
    pub fn of(config: &Config, environment: Environment<'_>) -> Result<Option<Self>> {
        let (file, second_file) =
            (&config.cluster_secret_file.value, &config.cluster_second_secret_file.value);
        let first = Source::of(environment, VARIABLE, "cluster_secret_file", file.as_deref())?;
        let second =
            Source::of(environment, SECOND_VARIABLE, "cluster_second_secret_file", second_file.as_deref())?;
        let hint = "set TIDEMARK_CLUSTER_SECRET or cluster_secret_file, to the same secret on every node";
        match first {
            Some(first) => Ok(Some(Self { first, second })),
            None if second.is_some() => {
                Err(invalid("a second cluster secret is set, but the first is not", hint))
            }
            None if config.join.value.is_empty() && config.advertise.value.is_none() => Ok(None),
            None => Err(invalid("join and advertise need a cluster secret", hint)),
        }
    }

    /// An empty file means no second secret, so that one can be added and removed without a restart.
    pub fn read(&self) -> Result<ClusterSecret> {
        let secret = ClusterSecret::new(&self.first.read()?).map_err(|error| self.first.name_in(error))?;
        let Some(second) = &self.second else { return Ok(secret) };
        match second.read()?.trim() {
            "" => Ok(secret),
            text => secret.with_second(text).map_err(|error| second.name_in(error)),
        }
    }
}

impl Source {
    fn of(
        environment: Environment<'_>,
        name: &'static str,
        setting: &str,
        file: Option<&Path>,
    ) -> Result<Option<Self>> {
        match (environment(name).filter(|text| !text.is_empty()), file) {
            (Some(_), Some(_)) => Err(invalid(&format!("both {name} and {setting} are set"), "set only one")),
            (Some(text), None) => match text.into_string() {
                Ok(text) => Ok(Some(Self::Variable { name, text })),
                Err(_) => {
                    Err(invalid(&format!("{name} is not UTF-8"), "generate one with openssl rand -hex 32"))
                }
            },
            (None, file) => Ok(file.map(|file| Self::File(file.to_owned()))),
        }
    }

    fn read(&self) -> Result<String> {
        match self {
            Self::Variable { text, .. } => Ok(text.clone()),
            Self::File(path) => read_file(path),
        }
    }

    fn name_in(&self, error: Error) -> Error {
        match self {
            Self::Variable { name, .. } => error.about(format_args!("variable={name}")),
            Self::File(path) => error.about(format_args!("path={}", path.display())),
        }
    }
}

fn invalid(detail: &str, hint: &str) -> Error {
    Error::with(Code::InvalidConfig, detail).hint(hint)
}

#[cfg(test)]
mod tests {
    use super::super::config::{Layer, Origin};
    use super::*;

    const SECRET: &str = "0123456789abcdef";

    /// The executors' passwords, which stand for the first and the second secret.
    fn read(layer: Layer, variables: &[(&str, &str)]) -> Result<Vec<String>, Code> {
        let config = Config::merge(vec![(Origin::Flag, layer)]).unwrap();
        let environment = |name: &str| {
            variables.iter().find(|(set, _)| *set == name).map(|(_, text)| OsString::from(*text))
        };
        let Some(sources) = SecretSources::of(&config, &environment).map_err(|error| error.code())? else {
            return Ok(Vec::new());
        };
        let secret = sources.read().map_err(|error| error.code())?;
        Ok([secret.executor_password()].into_iter().chain(secret.second_executor_password()).collect())
    }

    fn passwords(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| ClusterSecret::new(text).unwrap().executor_password()).collect()
    }

    #[test]
    fn a_cluster_needs_exactly_one_secret() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("\u{feff}{SECRET}\r\n")).unwrap();
        let with_file = || Layer { cluster_secret_file: Some(file.path().into()), ..Layer::default() };
        let joining = || Layer { join: Some(vec!["127.0.0.1:1".into()]), ..Layer::default() };
        assert_eq!(read(Layer::default(), &[(VARIABLE, "")]), Ok(Vec::new()));
        assert_eq!(read(with_file(), &[]), Ok(passwords(&[SECRET])));
        assert_eq!(read(joining(), &[(VARIABLE, SECRET)]), Ok(passwords(&[SECRET])));
        assert_eq!(read(joining(), &[]), Err(Code::InvalidConfig));
        assert_eq!(read(with_file(), &[(VARIABLE, SECRET)]), Err(Code::InvalidConfig));

        let lines = format!("{SECRET}\nthe second line of one secret");
        std::fs::write(&file, &lines).unwrap();
        assert_eq!(read(with_file(), &[]), Ok(passwords(&[&lines])));
    }

    #[test]
    fn a_second_secret_is_optional_and_needs_a_first() {
        const SECOND: &str = "another secret of this length";
        let file = tempfile::NamedTempFile::new().unwrap();
        let with_file = || Layer { cluster_second_secret_file: Some(file.path().into()), ..Layer::default() };
        let both = [(VARIABLE, SECRET), (SECOND_VARIABLE, SECOND)];
        assert_eq!(read(Layer::default(), &both), Ok(passwords(&[SECRET, SECOND])));
        assert_eq!(read(Layer::default(), &both[1..]), Err(Code::InvalidConfig));
        assert_eq!(read(with_file(), &both), Err(Code::InvalidConfig));
        for (text, expected) in [
            ("\n", Ok(passwords(&[SECRET]))),
            (SECOND, Ok(passwords(&[SECRET, SECOND]))),
            ("short", Err(Code::InvalidConfig)),
        ] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(read(with_file(), &both[..1]), expected, "{text:?}");
        }
    }
}
