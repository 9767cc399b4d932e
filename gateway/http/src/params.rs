//! The parameters of a query string or a form.

use axum::http::Uri;
use model::{Code, Error, Result, Zone};

/// An empty field takes far more memory than its one byte of the body.
const FIELDS_MAX: usize = 10_000;

/// Decoded parameters. It has no `Debug`, because they can hold a password.
pub struct Params(Vec<(String, String)>);

impl Params {
    /// The parameters of the query string.
    pub fn of(uri: &Uri) -> Self {
        Self(form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()).into_owned().collect())
    }

    /// The fields of a URL-encoded body.
    pub fn of_form(body: &[u8]) -> Result<Self> {
        let fields: Vec<_> = form_urlencoded::parse(body).into_owned().take(FIELDS_MAX + 1).collect();
        if fields.len() > FIELDS_MAX {
            return Err(Error::with(
                Code::RequestTooLarge,
                format!("a form has at most {FIELDS_MAX} fields"),
            )
            .hint("send fewer fields"));
        }
        Ok(Self(fields))
    }

    /// Like [`Self::of`], but fails for a parameter that is not one of `known`.
    pub fn only(uri: &Uri, known: &[&str]) -> Result<Self> {
        let params = Self::of(uri);
        if let Some((name, _)) = params.0.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            let names = if known.is_empty() { "no parameters".to_owned() } else { known.join(", ") };
            return Err(Error::with(Code::InvalidParameters, format!("unknown parameter {name}"))
                .hint(format!("this route takes {names}")));
        }
        Ok(params)
    }

    /// The first value of a parameter. An empty value counts as absent.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, value)| key == name && !value.is_empty()).map(|(_, value)| value.as_str())
    }

    /// As [`Self::get`], for a parameter that must be present.
    pub fn required(&self, name: &str) -> Result<&str> {
        self.get(name).ok_or_else(|| {
            Error::with(Code::InvalidParameters, format!("{name} is missing")).hint(format!("give a {name}"))
        })
    }

    /// All names and values in their order, empty values included.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Parses a parameter if it is present. `expected` completes the hint "write ...".
    pub fn parse<T>(
        &self,
        name: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        let invalid = |text| {
            Error::with(Code::InvalidParameters, format!("{name}={text}")).hint(format!("write {expected}"))
        };
        self.get(name).map(|text| parse(text).ok_or_else(|| invalid(text))).transpose()
    }

    /// A boolean parameter, false by default.
    pub fn flag(&self, name: &str) -> Result<bool> {
        let flag = self.parse(name, "true or false", |text| match text.to_ascii_lowercase().as_str() {
            "1" | "t" | "true" => Some(true),
            "0" | "f" | "false" => Some(false),
            _ => None,
        });
        flag.map(Option::unwrap_or_default)
    }
}

/// Parses the time zone that a client gave as the option `name`.
pub fn parse_zone(name: &str, text: &str) -> Result<Zone> {
    // A query string decodes the unescaped sign of `+08:00` as a space.
    Zone::parse(&text.replace(' ', "+")).ok_or_else(|| {
        Error::with(Code::InvalidParameters, format!("{name}={text}"))
            .hint("write UTC, an offset such as +08:00, or a name such as Asia/Shanghai")
    })
}
