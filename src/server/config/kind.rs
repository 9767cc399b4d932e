//! The kinds of settings: how each is read from a flag or a variable, parsed and printed.

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

use clap::{Arg, ArgAction, ArgMatches, value_parser};
use model::{Code, Error, Result};
use serde::Serialize;
use wal::ReadMode;

use super::address::{listen_address, node_address, optional_address, web_origin};
use super::kafka::Advertised;
use super::roles::{Role, Roles};
use super::setting::{Setting, quoted};

/// Takes the name and the text of a variable.
type ParseVariable<W> = Box<dyn Fn(&str, &str) -> Result<W>>;

/// A kind of setting that is written as a `W` in every source, and is a `V` once it is parsed.
pub(super) struct Kind<W, V = W> {
    /// The flag, still without its name and help.
    flag: Option<Arg>,
    flag_value: fn(&ArgMatches, &str) -> Option<W>,
    parse_variable: ParseVariable<W>,
    /// Takes the key for its errors.
    to_value: fn(&str, W) -> Result<V>,
    to_toml: fn(&V) -> String,
}

impl<W, V> Kind<W, V> {
    pub fn without_flag(self) -> Self {
        Self { flag: None, ..self }
    }

    /// `help` has the lines of a doc comment.
    pub fn into_flag(self, key: &'static str, help: &[&str]) -> Option<Arg> {
        let flag = self.flag?;
        // clap takes only static names. A process defines its flags at most twice.
        let long: &'static str = key.replace('_', "-").leak();
        let help: Vec<&str> = help.iter().map(|line| line.trim()).collect();
        Some(flag.id(key).long(long).help(help.join("\n")))
    }

    pub fn read_flag(&self, key: &str, matches: &ArgMatches) -> Option<W> {
        if self.flag.is_some() { (self.flag_value)(matches, key) } else { None }
    }

    pub fn read_variable(&self, key: &str, lookup: &dyn Fn(&str) -> Option<String>) -> Result<Option<W>> {
        let name = variable_name(key);
        lookup(&name).map(|text| (self.parse_variable)(&name, &text)).transpose()
    }

    pub fn parse(&self, key: &str, written: W) -> Result<V> {
        (self.to_value)(key, written)
    }

    pub fn line(&self, key: &str, setting: &Setting<V>) -> String {
        setting.line(key, self.to_toml)
    }

    /// A kind that is written like this one, and parsed into another type.
    fn parsed<T>(self, to_value: fn(&str, W) -> Result<T>, to_toml: fn(&T) -> String) -> Kind<W, T> {
        let Self { flag, flag_value, parse_variable, .. } = self;
        Kind { flag, flag_value, parse_variable, to_value, to_toml }
    }
}

/// A value that is used as it is written.
fn plain<T: Clone + Send + Sync + 'static>(
    flag: Arg,
    parse_variable: impl Fn(&str, &str) -> Result<T> + 'static,
    to_toml: fn(&T) -> String,
) -> Kind<T> {
    Kind {
        flag: Some(flag),
        flag_value: |matches, key| matches.get_one::<T>(key).cloned(),
        parse_variable: Box::new(parse_variable),
        to_value: |_, value| Ok(value),
        to_toml,
    }
}

/// An array in the file, and comma-separated elsewhere.
fn list<T: Clone + Send + Sync + 'static, V>(
    flag: Arg,
    split: fn(&str) -> Result<Vec<T>>,
    to_value: fn(&str, Vec<T>) -> Result<V>,
    to_toml: fn(&V) -> String,
) -> Kind<Vec<T>, V> {
    Kind {
        flag: Some(flag.action(ArgAction::Append).value_delimiter(',')),
        flag_value: |matches, key| matches.get_many::<T>(key).map(|values| values.cloned().collect()),
        parse_variable: Box::new(move |_: &str, text: &str| split(text)),
        to_value,
        to_toml,
    }
}

/// Its flag takes no value, and can only turn it on.
pub(super) fn switch() -> Kind<bool> {
    let kind = plain(Arg::default().action(ArgAction::SetTrue), parse_boolean, bool::to_string);
    Kind { flag_value: |matches, key| matches.get_flag(key).then_some(true), ..kind }
}

/// The error for a wrong variable suggests `example`.
pub(super) fn bytes<T: FromStr + Display + Clone + Send + Sync + 'static>(example: &str) -> Kind<T> {
    let flag = flag_with("BYTES").value_parser(parse_bytes::<T>);
    let unit = format!("bytes, such as {example}");
    plain(flag, move |name, text| parse_number(name, text, &unit), T::to_string)
}

/// The error for a wrong variable suggests `example`.
pub(super) fn milliseconds(example: &str) -> Kind<u64> {
    let flag = flag_with("MS").value_parser(value_parser!(u64));
    let unit = format!("milliseconds, such as {example}");
    plain(flag, move |name, text| parse_number(name, text, &unit), u64::to_string)
}

pub(super) fn connections() -> Kind<usize> {
    let flag = flag_with("N").value_parser(value_parser!(usize));
    plain(flag, |name, text| parse_number(name, text, "connections"), usize::to_string)
}

pub(super) fn text(value_name: &'static str) -> Kind<String> {
    plain(flag_with(value_name), |_, text| Ok(text.to_owned()), quoted)
}

pub(super) fn path(value_name: &'static str) -> Kind<PathBuf> {
    let flag = flag_with(value_name).value_parser(value_parser!(PathBuf));
    plain::<PathBuf>(flag, |_, text| Ok(PathBuf::from(text)), |path| quoted(&path.display()))
}

/// Empty text stands for `None`.
pub(super) fn optional_path(value_name: &'static str) -> Kind<PathBuf, Option<PathBuf>> {
    path(value_name).parsed(
        |_, path| Ok(non_empty(path)),
        |path: &Option<PathBuf>| quoted(&path.clone().unwrap_or_default().display()),
    )
}

pub(super) fn listener() -> Kind<String, SocketAddr> {
    text("ADDR").parsed(|key, text| listen_address(key, &text), quoted)
}

/// `off` stands for `None`.
pub(super) fn optional_listener() -> Kind<String, Option<SocketAddr>> {
    text("ADDR").parsed(|key, text| optional_address(key, &text), |address| quoted_or(address, "off"))
}

pub(super) fn optional_node_address() -> Kind<String, Option<String>> {
    text("ADDR").parsed(|key, text| node_address(key, &text), |address| quoted_or(address, ""))
}

pub(super) fn kafka_address() -> Kind<String, Option<Advertised>> {
    text("ADDR").parsed(|_, text| Advertised::parse(&text), |address| quoted_or(address, ""))
}

pub(super) fn read_mode() -> Kind<String, ReadMode> {
    let to_value = |key: &str, text: String| {
        ReadMode::from_str(&text)
            .map_err(|hint| Error::with(Code::InvalidConfig, format!("{key}={text}")).hint(hint))
    };
    text("MODE").parsed(to_value, quoted)
}

pub(super) fn node_addresses() -> Kind<Vec<String>> {
    list::<String, Vec<String>>(
        flag_with("ADDRS"),
        split_at_commas,
        |key, texts| texts.iter().filter_map(|text| node_address(key, text).transpose()).collect(),
        array,
    )
}

pub(super) fn web_origins() -> Kind<Vec<String>> {
    list::<String, Vec<String>>(
        flag_with("ORIGINS"),
        split_at_commas,
        |key, texts| texts.iter().map(|text| web_origin(key, text)).collect(),
        array,
    )
}

pub(super) fn roles() -> Kind<Vec<Role>, Roles> {
    list::<Role, Roles>(
        flag_with("ROLES").value_parser(value_parser!(Role)),
        |text| Role::parse_all(text.split_terminator(',')),
        |_, roles| Roles::of(&roles),
        |roles| array(&roles.names()),
    )
}

/// The environment variable of a dotted key or a flag.
pub(super) fn variable_name(key: &str) -> String {
    format!("TIDEMARK_{}", key.replace(['.', '-'], "_").to_ascii_uppercase())
}

/// The whole number in the variable `name`.
pub(super) fn parse_number<T: FromStr>(name: &str, text: &str, unit: &str) -> Result<T> {
    text.parse().map_err(|_| {
        Error::with(Code::InvalidConfig, format!("{name}={text}")).hint(format!("write a number of {unit}"))
    })
}

pub(super) fn parse_boolean(name: &str, text: &str) -> Result<bool> {
    match text {
        "1" | "true" => Ok(true),
        "0" | "false" | "" => Ok(false),
        _ => Err(Error::with(Code::InvalidConfig, format!("{name}={text}")).hint("write true or false")),
    }
}

pub(super) fn non_empty(path: PathBuf) -> Option<PathBuf> {
    (!path.as_os_str().is_empty()).then_some(path)
}

fn flag_with(value_name: &'static str) -> Arg {
    Arg::default().value_name(value_name)
}

fn parse_bytes<T: FromStr>(text: &str) -> Result<T, String> {
    text.parse()
        .map_err(|_| format!("`{text}` is not a number of bytes: use an integer such as {}", 8_u64 << 30))
}

fn split_at_commas(text: &str) -> Result<Vec<String>> {
    Ok(text.split_terminator(',').map(str::to_owned).collect())
}

fn quoted_or<T: Display>(value: &Option<T>, absent: &str) -> String {
    value.as_ref().map_or_else(|| quoted(&absent), quoted)
}

fn array<T: Serialize>(texts: &T) -> String {
    serde_json::json!(texts).to_string()
}
