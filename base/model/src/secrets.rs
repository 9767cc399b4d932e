//! Masks the secrets of a configuration, and puts them back when a masked configuration is saved.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::{Map, Value};

use crate::error::{Code, Error, Result};

type Object = Map<String, Value>;

const MASK: &str = "***";
/// Matched anywhere in a name, so that most misspelled keys stay hidden too.
const SECRET_WORDS: [&str; 9] =
    ["passw", "passphrase", "privatekey", "secret", "token", "authorization", "sasl", "ssl.key", "apikey"];
/// Further words for the names of headers and URL parameters, which users choose freely.
const SECRET_PARAMETER_WORDS: [&str; 7] = ["cookie", "key", "auth", "pass", "pwd", "signature", "credential"];
/// Too short to match anywhere in a name.
const SECRET_PARAMETERS: [&str; 4] = ["sig", "code", "jwt", "p"];
/// Any other member of `credentials` is a secret, or a misspelled one.
const PUBLIC_CREDENTIALS: [&str; 4] = ["type", "username", "cert", "cacert"];

/// What the keys on the way to a value say about it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Plain,
    /// Its members are headers.
    Headers,
    /// Its members are query parameters, or it is a list of `{"key": .., "value": ..}`.
    Parameters,
    /// Its members are columns, whose names do not make their templates secret.
    Columns,
    Credentials,
    Secret,
}

impl Scope {
    fn enter(self, key: &str) -> Self {
        let key = key.to_ascii_lowercase();
        match (self, key.as_str()) {
            (Self::Columns | Self::Secret, _) => self,
            (Self::Credentials, key) if !PUBLIC_CREDENTIALS.contains(&key) => Self::Secret,
            (Self::Headers | Self::Parameters, _) if is_secret_parameter(&key) => Self::Secret,
            _ if SECRET_WORDS.iter().any(|word| key.contains(word)) => Self::Secret,
            (_, "headers" | "kafkaheaders") => Self::Headers,
            (_, "queryparams") => Self::Parameters,
            (_, "columns") => Self::Columns,
            (_, "credentials") => Self::Credentials,
            _ => Self::Plain,
        }
    }

    /// Gives the scope of each key of `members`.
    fn of_members(self, members: &Object) -> impl Fn(&str) -> Self + use<> {
        let is_pair = self == Self::Parameters && members.contains_key("value");
        let value =
            members.get("key").and_then(Value::as_str).filter(|_| is_pair).map(|name| self.enter(name));
        move |key| match (value, key) {
            (Some(scope), "value") => scope,
            (Some(_), "key") => Self::Plain,
            _ => self.enter(key),
        }
    }
}

fn is_secret_parameter(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_PARAMETERS.contains(&name.as_str())
        || SECRET_WORDS.iter().chain(&SECRET_PARAMETER_WORDS).any(|word| name.contains(word))
}

/// A private key can also be part of a PEM text that is meant for certificates.
fn has_private_key(value: &Value) -> bool {
    value.as_str().is_some_and(|text| text.contains("PRIVATE KEY-----"))
}

/// Replaces each secret with `***`.
pub fn mask(configuration: &mut Object) {
    configuration.iter_mut().for_each(|(key, value)| mask_value(Scope::Plain.enter(key), value));
}

fn mask_value(scope: Scope, value: &mut Value) {
    match value {
        Value::Null => {}
        Value::Object(members) => {
            let scope_of = scope.of_members(members);
            members.iter_mut().for_each(|(key, value)| mask_value(scope_of(key), value));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| mask_value(scope, item)),
        _ if scope == Scope::Secret || has_private_key(value) => *value = MASK.into(),
        Value::String(text) => {
            for (_, range) in url_secrets(text).into_iter().rev() {
                text.replace_range(range, MASK);
            }
        }
        Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Replaces each `***` that stands for a secret with the value at the same place in `stored`. Returns their paths.
///
/// # Errors
/// `code` if `stored` has no such value.
pub fn unmask(code: Code, configuration: &mut Object, stored: &Object) -> Result<Vec<String>> {
    let mut kept = Vec::new();
    for (key, value) in configuration {
        unmask_value(code, key, Scope::Plain.enter(key), value, stored.get(key), &mut kept)?;
    }
    Ok(kept)
}

fn unmask_value(
    code: Code,
    path: &str,
    scope: Scope,
    value: &mut Value,
    stored: Option<&Value>,
    kept: &mut Vec<String>,
) -> Result<()> {
    let missing = || {
        Error::with(code, format_args!("{path}: *** keeps a stored secret, but there is none"))
            .hint("give the real value")
    };
    match value {
        Value::String(text)
            if text == MASK && (scope == Scope::Secret || stored.is_some_and(has_private_key)) =>
        {
            *value = stored.filter(|stored| !stored.is_null()).ok_or_else(missing)?.clone();
            kept.push(path.to_owned());
        }
        Value::String(text) => {
            let stored = stored.and_then(Value::as_str).unwrap_or_default();
            let known = url_secrets(stored);
            for (place, range) in url_secrets(text).into_iter().rev() {
                if text.get(range.clone()) == Some(MASK) {
                    let found = known.iter().find(|(known, _)| *known == place);
                    let secret =
                        found.and_then(|(_, range)| stored.get(range.clone())).ok_or_else(missing)?;
                    text.replace_range(range, secret);
                    kept.push(path.to_owned());
                }
            }
        }
        Value::Object(members) => {
            let scope_of = scope.of_members(members);
            for (key, value) in members {
                let stored = stored.and_then(|stored| stored.get(key));
                unmask_value(code, &format!("{path}.{key}"), scope_of(key), value, stored, kept)?;
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                unmask_value(code, path, scope, item, stored.and_then(|stored| stored.get(index)), kept)?;
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
    Ok(())
}

/// The first of the `destination` paths, such as `credentials/caCert`, that differs between two configurations. Such a
/// change can send their secrets to another receiver.
#[must_use]
pub fn changed_destination(destination: &[&str], new: Option<&Value>, old: Option<&Value>) -> Option<String> {
    let differs = |path: &&&str| {
        let [new, old] = [new, old].map(|side| side?.pointer(&format!("/{path}")));
        new != old
    };
    destination.iter().find(differs).map(|path| path.replace('/', "."))
}

/// Which part of a URL holds a secret.
#[derive(PartialEq, Eq)]
enum UrlPlace {
    UserInfo,
    /// A query parameter's name, and how many earlier parameters have that name.
    Parameter(String, usize),
}

/// The secret parts of a URL with their byte ranges, from left to right. Empty for any other text.
fn url_secrets(url: &str) -> Vec<(UrlPlace, Range<usize>)> {
    let mut found = Vec::new();
    let Some((scheme, after)) = url.split_once("://") else { return found };
    let authority = scheme.len() + "://".len();
    if let Some(end) = after.split(['/', '?', '#']).next().and_then(|authority| authority.rfind('@')) {
        found.push((UrlPlace::UserInfo, authority..authority + end));
    }
    let Some((before, query)) = after.split_once('?') else { return found };
    let (mut start, mut counts) = (authority + before.len() + 1, BTreeMap::new());
    for pair in query.split('&') {
        if let Some((name, value)) = pair.split_once('=').filter(|(name, _)| is_secret_parameter(name)) {
            let count = counts.entry(name).or_insert(0);
            if !value.is_empty() && !is_placeholder(value) {
                found.push((
                    UrlPlace::Parameter(name.to_owned(), *count),
                    start + name.len() + 1..start + pair.len(),
                ));
            }
            *count += 1;
        }
        start += pair.len() + 1;
    }
    found
}

/// Whether `text` is exactly one template placeholder.
fn is_placeholder(text: &str) -> bool {
    [("${", '}'), ("$[", ']')].into_iter().any(|(open, close)| {
        text.strip_prefix(open)
            .and_then(|rest| rest.split_once(close))
            .is_some_and(|(_, after)| after.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn client(value: Value) -> Object {
        Object::from_iter([("clientConfiguration".to_owned(), value)])
    }

    fn stored() -> Object {
        client(json!({
            "restEndpointUrl": "https://ann:s3@cr3t@sink.test/a@b?c&api_key=s3&key=${table}&sig=é&zone=7&sig=s3",
            "otherProperties": {"ssl.keystore.key": "s3", "ssl.key.pem": "s3", "sasl.username": "s3", "linger.ms": 5},
            "kafkaHeaders": {"api-key": "s3", "line": "7"},
            "columns": {"token": "$[token]"},
            "cert": "-----BEGIN EC PRIVATE KEY-----",
            "credentials": {"username": "ann", "password": "s3", "privateKey": "s3", "privateKeyPassword": 53, "token": "s3"},
            "headers": {"AUTHORIZATION": "s3", "Cookie": "s3", "X-Api-Key": "s3", "X-Line": "7"},
            "key": "plain",
            "other": [{"sasl.jaas.config": "s3"}, "http://sink.test/a@b"],
        }))
    }

    #[test]
    fn only_secrets_are_masked() {
        let mut shown = stored();
        mask(&mut shown);
        let expected = client(json!({
            "restEndpointUrl": "https://***@sink.test/a@b?c&api_key=***&key=${table}&sig=***&zone=7&sig=***",
            "otherProperties": {"ssl.keystore.key": "***", "ssl.key.pem": "***", "sasl.username": "***", "linger.ms": 5},
            "kafkaHeaders": {"api-key": "***", "line": "7"},
            "columns": {"token": "$[token]"},
            "cert": "***",
            "credentials": {"username": "ann", "password": "***", "privateKey": "***", "privateKeyPassword": "***", "token": "***"},
            "headers": {"AUTHORIZATION": "***", "Cookie": "***", "X-Api-Key": "***", "X-Line": "7"},
            "key": "plain",
            "other": [{"sasl.jaas.config": "***"}, "http://sink.test/a@b"],
        }));
        assert_eq!(shown, expected);
    }

    #[test]
    fn a_misspelled_credential_is_masked() {
        let mut shown = client(json!({"credentials": {"type": "basic", "pasword": "s3", "caCert": "pem"}}));
        mask(&mut shown);
        assert_eq!(
            shown,
            client(json!({"credentials": {"type": "basic", "pasword": "***", "caCert": "pem"}}))
        );
    }

    #[test]
    fn query_parameters_are_masked_by_their_names() {
        let parameters = |secret| {
            let pairs = json!([{"key": "sig", "value": secret}, {"key": "zone", "value": "7"}]);
            client(json!([{"queryParams": pairs}, {"queryParams": {"key": secret, "zone": "7"}}]))
        };
        let mut shown = parameters("s3");
        mask(&mut shown);
        assert_eq!(shown, parameters(MASK));
        unmask(Code::NodeConfig, &mut shown, &parameters("s3")).unwrap();
        assert_eq!(shown, parameters("s3"));
    }

    #[test]
    fn saving_what_was_read_changes_nothing() {
        let mut shown = stored();
        mask(&mut shown);
        unmask(Code::IntegrationConfig, &mut shown, &stored()).unwrap();
        assert_eq!(shown, stored());
    }

    #[test]
    fn new_values_replace_stored_ones() {
        let changed =
            |url| client(json!({"restEndpointUrl": url, "credentials": {"password": "new"}, "key": "***"}));
        let mut given = changed("http://***@other.test?sig=new&sig=***");
        assert_eq!(
            unmask(Code::IntegrationConfig, &mut given, &stored()).unwrap(),
            ["clientConfiguration.restEndpointUrl"; 2]
        );
        assert_eq!(given, changed("http://ann:s3@cr3t@other.test?sig=new&sig=s3"));
        let changed = |new: &Object| {
            let key = "clientConfiguration";
            changed_destination(&["host", "restEndpointUrl"], new.get(key), stored().get(key))
        };
        assert_eq!(changed(&given).unwrap(), "restEndpointUrl");
        assert_eq!(changed(&stored()), None);
    }

    #[test]
    fn a_mask_without_a_stored_secret_is_refused() {
        for (given, path) in [
            (json!({"credentials": {"password": "***"}}), "clientConfiguration.credentials.password"),
            (json!({"restEndpointUrl": "http://***@sink.test"}), "clientConfiguration.restEndpointUrl"),
            (json!({"restEndpointUrl": "http://sink.test?token=***"}), "clientConfiguration.restEndpointUrl"),
        ] {
            let error = unmask(Code::IntegrationConfig, &mut client(given), &Object::new()).unwrap_err();
            assert!(error.message().contains(path), "{error}");
        }
    }
}
