//! A value with its source, and its printed form.

use std::fmt;

/// Where a setting's value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Built in.
    Default,
    /// The backup that the data directory was restored from.
    Backup,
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
            Self::Backup => "restored backup",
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

impl<T> Setting<T> {
    pub(super) const fn by_default(value: T) -> Self {
        Self { value, origin: Origin::Default }
    }

    /// A line of a configuration file, with the source as a comment.
    pub(super) fn line(&self, key: &str, to_toml: impl Fn(&T) -> String) -> String {
        format!("{key} = {}  # {}\n", to_toml(&self.value), self.origin)
    }
}

/// `text` as a TOML basic string, which is always one line in double quotes.
pub(super) fn quoted(text: &impl fmt::Display) -> String {
    // TOML has all the escapes that JSON uses, and needs one for DEL as well.
    serde_json::Value::from(text.to_string()).to_string().replace('\x7f', r"\u007F")
}
