//! The SQL mode of a session.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Code, Error, Result, quote_name};

/// The grammar and semantics of queries. The order of the variants is part of the stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SqlDialect {
    /// TDengine's dialect.
    #[default]
    Tdengine,
    /// Standard SQL, as PostgreSQL writes it.
    Standard,
}

impl SqlDialect {
    /// Reads a name in any case.
    ///
    /// # Errors
    /// [`Code::InvalidParameters`] for an unknown name.
    pub fn parse(name: &str) -> Result<Self> {
        let mut dialects = [Self::Tdengine, Self::Standard].into_iter();
        dialects.find(|dialect| name.eq_ignore_ascii_case(dialect.as_str())).ok_or_else(|| {
            Error::with(Code::InvalidParameters, format_args!("unknown SQL dialect '{name}'"))
                .hint("use 'tdengine' or 'standard'")
        })
    }

    /// The name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Tdengine => "tdengine",
            Self::Standard => "standard",
        }
    }

    /// `name` as a quoted identifier of this dialect.
    #[must_use]
    pub fn quote_name(self, name: &str) -> String {
        match self {
            Self::Tdengine => quote_name(name),
            Self::Standard => format!("\"{}\"", name.replace('"', "\"\"")),
        }
    }
}

impl fmt::Display for SqlDialect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
