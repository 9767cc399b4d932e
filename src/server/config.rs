//! Settings of `tidemark serve`: file, then environment, then flags; the last that speaks wins.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use model::{Code, Error, Place, Result};
use query::engine::EngineSettings;
use serde::Deserialize;
use wal::ReadMode;

use super::machine;
use crate::text_reader::TextReader;

/// Assumed where the machine's memory cannot be read.
const ASSUMED_MACHINE_BYTES: usize = 4 << 30;
/// Longest configuration file.
const FILE_BYTES_MAX: usize = 1 << 20;
/// With less no file could be written, and no query answered.
const MEMORY_BYTES_MIN: usize = 32 << 20;
const QUERY_MEMORY_BYTES_MIN: usize = 1 << 20;
/// Ten minutes: longer than anybody looks at a page of rows before asking for the next.
const RESULT_IDLE_TIMEOUT_MS: u64 = 600_000;

/// Where a setting's value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Built in.
    Default,
    /// The configuration file.
    File,
    /// `TIDEMARK_*`.
    Environment,
    /// The command line.
    Flag,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Default => "default",
            Self::File => "file",
            Self::Environment => "environment",
            Self::Flag => "flag",
        })
    }
}

/// A value and who gave it.
#[derive(Clone, Debug)]
pub struct Setting<T> {
    /// In force.
    pub value: T,
    /// From where.
    pub origin: Origin,
}

/// Settings in force.
#[derive(Clone, Debug)]
pub struct Config {
    /// Where everything is stored.
    pub data_dir: Setting<PathBuf>,
    /// Address of the gRPC listener; port 0 lets the system choose.
    pub grpc: Setting<SocketAddr>,
    /// Address of the HTTP listener. Accepted, not yet served.
    pub http: Setting<SocketAddr>,
    /// Listen beyond loopback although root still has the default password.
    pub insecure: Setting<bool>,
    /// Memory for rows that are not yet in files, caches and queries together, in bytes.
    pub memory_bytes: Setting<usize>,
    /// The share of `memory_bytes` for queries. A query that exceeds it fails with [`Code::OutOfMemory`].
    pub query_memory_bytes: Setting<usize>,
    /// Queries whose results stay unread this long are cancelled with [`Code::Terminated`].
    pub result_idle_timeout_ms: Setting<u64>,
    /// How sealed WAL segments are read.
    pub wal_read_mode: Setting<ReadMode>,
    /// Filter of the log on stderr, as `tracing` writes it.
    pub log: Setting<String>,
}

/// One source of settings: what it says, and nothing of what it does not.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Layer {
    /// See [`Config`].
    pub data_dir: Option<PathBuf>,
    /// See [`Config`].
    pub grpc: Option<String>,
    /// See [`Config`].
    pub http: Option<String>,
    /// See [`Config`].
    pub insecure: Option<bool>,
    /// See [`Config`].
    pub memory_bytes: Option<usize>,
    /// See [`Config`].
    pub query_memory_bytes: Option<usize>,
    /// See [`Config`].
    pub result_idle_timeout_ms: Option<u64>,
    /// See [`Config`].
    pub wal_read_mode: Option<String>,
    /// See [`Config`].
    pub log: Option<String>,
}

impl Layer {
    /// The layer of a TOML file.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] naming file, line and cause; [`Code::Io`].
    pub fn from_file(path: &Path) -> Result<Self> {
        let text = read_file(path)?;
        toml::from_str(&text).map_err(|e| {
            let Place { line, column } = Place::of(&text, e.span().map_or(0, |span| span.start));
            let detail = format!("path={} line={line} column={column} cause={}", path.display(), e.message());
            let written = text.lines().nth((line as usize).saturating_sub(1)).unwrap_or_default();
            let hint = match written.chars().find(|c| !c.is_ascii() && !c.is_alphanumeric()) {
                Some(c) => format!(
                    "the line has the character U+{:04X}: TOML takes only plain spaces and straight quotes",
                    u32::from(c)
                ),
                None => "write `name = value` with quotes around text but not numbers, as tidemark serve --print-config does"
                    .to_owned(),
            };
            Error::with(Code::InvalidConfig, detail).hint(hint)
        })
    }

    /// The layer of the environment; `lookup` answers for a variable.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] naming the variable.
    pub fn from_environment(lookup: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let insecure = match lookup("TIDEMARK_INSECURE").as_deref() {
            None => None,
            Some("1" | "true") => Some(true),
            Some("0" | "false" | "") => Some(false),
            Some(other) => {
                return Err(Error::with(Code::InvalidConfig, format!("TIDEMARK_INSECURE={other}"))
                    .hint("write true or false"));
            }
        };
        Ok(Self {
            data_dir: lookup("TIDEMARK_DATA_DIR").map(PathBuf::from),
            grpc: lookup("TIDEMARK_GRPC"),
            http: lookup("TIDEMARK_HTTP"),
            insecure,
            memory_bytes: number(&lookup, "TIDEMARK_MEMORY_BYTES", "bytes, such as 8589934592")?,
            query_memory_bytes: number(&lookup, "TIDEMARK_QUERY_MEMORY_BYTES", "bytes, such as 1073741824")?,
            result_idle_timeout_ms: number(
                &lookup,
                "TIDEMARK_RESULT_IDLE_TIMEOUT_MS",
                "milliseconds, such as 600000",
            )?,
            wal_read_mode: lookup("TIDEMARK_WAL_READ_MODE"),
            log: lookup("TIDEMARK_LOG"),
        })
    }
}

impl Config {
    /// Lays the layers over the built-in values, weakest first.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] where a value does not read, or one does not go with another.
    pub fn merge(layers: Vec<(Origin, Layer)>) -> Result<Self> {
        Self::merge_for(machine::memory_bytes().unwrap_or(ASSUMED_MACHINE_BYTES), layers)
    }

    fn merge_for(machine_bytes: usize, layers: Vec<(Origin, Layer)>) -> Result<Self> {
        let mut config = Self {
            data_dir: Setting { value: PathBuf::from("tidemark-data"), origin: Origin::Default },
            grpc: Setting { value: SocketAddr::from(([127, 0, 0, 1], 6030)), origin: Origin::Default },
            http: Setting { value: SocketAddr::from(([127, 0, 0, 1], 6041)), origin: Origin::Default },
            insecure: Setting { value: false, origin: Origin::Default },
            memory_bytes: Setting {
                value: (machine_bytes / 2).max(MEMORY_BYTES_MIN),
                origin: Origin::Default,
            },
            query_memory_bytes: Setting {
                value: EngineSettings::default().memory_bytes,
                origin: Origin::Default,
            },
            result_idle_timeout_ms: Setting { value: RESULT_IDLE_TIMEOUT_MS, origin: Origin::Default },
            wal_read_mode: Setting { value: ReadMode::default(), origin: Origin::Default },
            log: Setting { value: "info,openraft=warn".to_owned(), origin: Origin::Default },
        };
        for (origin, layer) in layers {
            lay(&mut config.data_dir, origin, layer.data_dir);
            lay(&mut config.grpc, origin, address("grpc", layer.grpc)?);
            lay(&mut config.http, origin, address("http", layer.http)?);
            lay(&mut config.insecure, origin, layer.insecure);
            lay(&mut config.memory_bytes, origin, layer.memory_bytes);
            lay(&mut config.query_memory_bytes, origin, layer.query_memory_bytes);
            lay(&mut config.result_idle_timeout_ms, origin, layer.result_idle_timeout_ms);
            lay(&mut config.wal_read_mode, origin, read_mode(layer.wal_read_mode)?);
            lay(&mut config.log, origin, layer.log);
        }
        config.share_memory()?;
        Ok(config)
    }

    /// Queries have a part of the memory, and leave one.
    fn share_memory(&mut self) -> Result<()> {
        let (all, queries) = (&mut self.memory_bytes, &mut self.query_memory_bytes);
        if queries.origin == Origin::Default {
            queries.value = queries.value.min(all.value / 2);
        } else if all.origin == Origin::Default {
            all.value = all.value.max(queries.value.saturating_mul(2));
        }
        let (all, queries) = (all.value, queries.value);
        let text = format!("memory_bytes={all} query_memory_bytes={queries}");
        if all < MEMORY_BYTES_MIN || queries < QUERY_MEMORY_BYTES_MIN {
            let hint = format!(
                "set memory_bytes to at least {MEMORY_BYTES_MIN} and query_memory_bytes to at least \
                 {QUERY_MEMORY_BYTES_MIN}"
            );
            return Err(Error::with(Code::InvalidConfig, text).hint(hint));
        }
        if queries >= all {
            return Err(Error::with(Code::InvalidConfig, text)
                .hint("set query_memory_bytes below memory_bytes, or leave it unset"));
        }
        Ok(())
    }
}

/// The text of a configuration file, with LF line ends.
fn read_file(path: &Path) -> Result<String> {
    let name = path.display().to_string();
    let file = std::fs::File::open(path).map_err(|e| {
        Error::text(Code::Io, format!("cannot read the configuration: path={name} cause={e}")).caused_by(e)
    })?;
    let mut reader = TextReader::new(file, &name, None);
    let mut text = String::new();
    while let Some(chunk) = reader.next_chunk()? {
        text.push_str(&chunk);
        if text.len() > FILE_BYTES_MAX {
            let detail = format!("path={name} is longer than the limit of {FILE_BYTES_MAX} bytes");
            return Err(
                Error::with(Code::InvalidConfig, detail).hint("check that --config names the right file")
            );
        }
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// `text` as a TOML basic string, which is always one line in double quotes.
fn toml_string(text: &str) -> String {
    // TOML has all the escapes that JSON uses, and needs one for DEL as well.
    serde_json::Value::from(text).to_string().replace('\x7f', r"\u007F")
}

/// The whole number in a variable of the environment.
fn number<T: FromStr>(lookup: &impl Fn(&str) -> Option<String>, name: &str, unit: &str) -> Result<Option<T>> {
    let Some(text) = lookup(name) else { return Ok(None) };
    match text.parse() {
        Ok(number) => Ok(Some(number)),
        Err(_) => Err(Error::with(Code::InvalidConfig, format!("{name}={text}"))
            .hint(format!("write a number of {unit}"))),
    }
}

fn lay<T>(setting: &mut Setting<T>, origin: Origin, value: Option<T>) {
    if let Some(value) = value {
        *setting = Setting { value, origin };
    }
}

fn address(name: &str, text: Option<String>) -> Result<Option<SocketAddr>> {
    let Some(text) = text else { return Ok(None) };
    let text = text.replace("localhost", "127.0.0.1");
    match text.parse() {
        Ok(address) => Ok(Some(address)),
        Err(_) => Err(Error::with(Code::InvalidConfig, format!("{name}={text} is not a valid address"))
            .hint("write HOST:PORT with a numeric host, such as 127.0.0.1:6030")),
    }
}

fn read_mode(text: Option<String>) -> Result<Option<ReadMode>> {
    let Some(text) = text else { return Ok(None) };
    let invalid = |hint| Error::with(Code::InvalidConfig, format!("wal_read_mode={text}")).hint(hint);
    ReadMode::from_str(&text).map(Some).map_err(invalid)
}

impl fmt::Display for Config {
    /// The settings as a configuration file, each with its source as a comment.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "data_dir = {}  # {}",
            toml_string(&self.data_dir.value.to_string_lossy()),
            self.data_dir.origin
        )?;
        writeln!(f, "grpc = \"{}\"  # {}", self.grpc.value, self.grpc.origin)?;
        writeln!(f, "http = \"{}\"  # {}", self.http.value, self.http.origin)?;
        writeln!(f, "insecure = {}  # {}", self.insecure.value, self.insecure.origin)?;
        writeln!(f, "memory_bytes = {}  # {}", self.memory_bytes.value, self.memory_bytes.origin)?;
        writeln!(
            f,
            "query_memory_bytes = {}  # {}",
            self.query_memory_bytes.value, self.query_memory_bytes.origin
        )?;
        writeln!(
            f,
            "result_idle_timeout_ms = {}  # {}",
            self.result_idle_timeout_ms.value, self.result_idle_timeout_ms.origin
        )?;
        writeln!(f, "wal_read_mode = \"{}\"  # {}", self.wal_read_mode.value, self.wal_read_mode.origin)?;
        writeln!(f, "log = {}  # {}", toml_string(&self.log.value), self.log.origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_layer_that_speaks_wins() {
        let file = Layer { grpc: Some("127.0.0.1:1".into()), log: Some("debug".into()), ..Layer::default() };
        let environment =
            Layer::from_environment(|name| (name == "TIDEMARK_GRPC").then(|| "localhost:2".into())).unwrap();
        let flags = Layer { insecure: Some(true), query_memory_bytes: Some(1 << 20), ..Layer::default() };
        let config = Config::merge(vec![
            (Origin::File, file),
            (Origin::Environment, environment),
            (Origin::Flag, flags),
        ])
        .unwrap();
        let text = config.to_string();
        assert!(text.contains("\nmemory_bytes = "), "{text}");
        assert!(text.contains("grpc = \"127.0.0.1:2\"  # environment"), "{text}");
        assert!(text.contains("log = \"debug\"  # file"), "{text}");
        assert!(text.contains("insecure = true  # flag"), "{text}");
        assert!(text.contains("query_memory_bytes = 1048576  # flag"), "{text}");
        assert!(text.contains("http = \"127.0.0.1:6041\"  # default"), "{text}");
        let again: Layer = toml::from_str(&text).unwrap();
        assert_eq!(again.insecure, Some(true), "what is printed can be used as a file");
    }

    #[test]
    fn a_wrong_file_names_line_and_cause() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.toml");
        std::fs::write(&path, "log = \"info\"\ngrcp = \"127.0.0.1:1\"\n").unwrap();
        let error = Layer::from_file(&path).unwrap_err();
        assert_eq!(error.code(), Code::InvalidConfig);
        assert!(error.message().contains("line=2"), "{error}");
        assert!(error.message().contains("grcp"), "{error}");
        let bad = Layer { grpc: Some("here".into()), ..Layer::default() };
        assert_eq!(Config::merge(vec![(Origin::Flag, bad)]).unwrap_err().code(), Code::InvalidConfig);
    }

    #[test]
    fn queries_have_a_part_of_the_memory() {
        let merge = |all, queries| {
            let flags = Layer { memory_bytes: all, query_memory_bytes: queries, ..Layer::default() };
            let config = Config::merge(vec![(Origin::Flag, flags)])?;
            Ok::<_, Error>((config.memory_bytes.value, config.query_memory_bytes.value))
        };
        assert_eq!(merge(Some(100 << 20), None).unwrap(), (100 << 20, 50 << 20));
        assert_eq!(merge(Some(100 << 20), Some(70 << 20)).unwrap(), (100 << 20, 70 << 20));
        assert_eq!(merge(Some(100 << 20), Some(100 << 20)).unwrap_err().code(), Code::InvalidConfig);
        assert_eq!(merge(Some(100), None).unwrap_err().code(), Code::InvalidConfig);
        assert_eq!(merge(None, Some(10)).unwrap_err().code(), Code::InvalidConfig);
        assert_eq!(merge(None, Some(1 << 50)).unwrap(), (1 << 51, 1 << 50), "who asks for much gets it");
    }

    #[test]
    fn defaults_stay_within_a_small_memory_limit() {
        let defaults = |machine_bytes| {
            let config = Config::merge_for(machine_bytes, Vec::new()).unwrap();
            (config.memory_bytes.value, config.query_memory_bytes.value)
        };
        assert_eq!(defaults(512 << 20), (256 << 20, 128 << 20));
        assert_eq!(defaults(16 << 30), (8 << 30, 1 << 30));
    }
}
