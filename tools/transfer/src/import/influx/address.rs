//! The URL of a database of InfluxDB. No error quotes it, because it may hold a password.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use url::{Position, Url};

const FORM: &str = "write http[s]://[USER:PASSWORD@]HOST:PORT/DB, with special characters percent-encoded";

/// Where the database is, and how to log in.
pub(super) struct Address {
    /// The URL without the login.
    pub shown: String,
    /// The URL of `/query`.
    pub endpoint: String,
    pub database: String,
    pub is_tls: bool,
    /// The value of the header.
    pub authorization: Option<String>,
}

/// Whether `file` starts with a scheme.
pub fn is_url(file: &Path) -> bool {
    let text = file.to_string_lossy();
    text.split_once("://").is_some_and(|(scheme, _)| scheme.chars().all(|c| c.is_ascii_alphanumeric()))
}

impl Address {
    /// What the URL lacks of a login comes from the variables of InfluxDB's shell.
    pub fn of(file: &Path) -> Result<Self, String> {
        let variable = |name: &str| std::env::var(name).unwrap_or_default();
        Self::parse(&file.to_string_lossy(), &variable("INFLUX_USERNAME"), &variable("INFLUX_PASSWORD"))
    }

    fn parse(text: &str, user: &str, password: &str) -> Result<Self, String> {
        let invalid = |cause: &str| format!("invalid URL of InfluxDB: {cause}; {FORM}");
        let url = Url::parse(text).map_err(|cause| invalid(&cause.to_string()))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(invalid("the scheme is not http or https"));
        }
        // These may be the rest of a password.
        if url.query().is_some() || url.fragment().is_some() || url.path().contains('@') {
            return Err(invalid("it has ?, # or @ after the host"));
        }
        let Some((prefix, name)) = url.path().trim_end_matches('/').rsplit_once('/') else {
            return Err(invalid("it names no database"));
        };
        let database = percent_decode_str(name).decode_utf8().map_err(|_| invalid("it is not UTF-8"))?;
        let base = format!("{}://{}{prefix}", url.scheme(), &url[Position::BeforeHost..Position::AfterPort]);
        let (user, password) =
            (given_or(url.username(), user), given_or(url.password().unwrap_or(""), password));
        let login = [user.as_slice(), password.as_slice()].join(&b':');
        Ok(Self {
            shown: format!("{base}/{name}"),
            endpoint: format!("{base}/query"),
            database: database.into_owned(),
            is_tls: url.scheme() == "https",
            authorization: (!user.is_empty()).then(|| format!("Basic {}", STANDARD.encode(login))),
        })
    }
}

fn given_or(encoded: &str, default: &str) -> Vec<u8> {
    if encoded.is_empty() { default.as_bytes().to_vec() } else { percent_decode_str(encoded).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_gives_the_endpoint_the_database_and_the_login() {
        let address = Address::parse("https://u:p%2F@[::1]:8086/influx/a%20b/", "other", "other").unwrap();
        assert_eq!(address.shown, "https://[::1]:8086/influx/a%20b");
        assert_eq!(address.endpoint, "https://[::1]:8086/influx/query");
        assert_eq!(address.database, "a b");
        assert_eq!(address.authorization.as_deref(), Some("Basic dTpwLw=="));
    }

    #[test]
    fn the_variables_complete_the_login() {
        let login = |url: &str, user: &str| Address::parse(url, user, "p/").unwrap().authorization;
        assert_eq!(login("http://h/d", "u").as_deref(), Some("Basic dTpwLw=="));
        assert_eq!(login("http://u@h/d", "other").as_deref(), Some("Basic dTpwLw=="));
        assert_eq!(login("http://h/d", ""), None);
    }

    #[test]
    fn an_invalid_url_is_not_quoted() {
        for url in [
            "http://u:secret@h",
            "ftp://u:secret@h/d",
            "http://u:1/secret@h/d",
            "http://u:secret#@h/d",
            "http://h/d?p=secret",
        ] {
            assert!(is_url(Path::new(url)));
            assert!(Address::parse(url, "", "").is_err_and(|text| !text.contains("secret")), "{url}");
        }
    }
}
