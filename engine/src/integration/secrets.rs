//! Masks the secrets of a configuration, and puts them back when a masked configuration is saved.

use model::Result;
use serde_json::Value;

use super::definition::Object;
use super::invalid;

const MASK: &str = "***";
/// Matched anywhere in a key, so that most misspelled keys stay hidden too.
const SECRET_KEYS: [&str; 6] = ["password", "privatekey", "secret", "token", "authorization", "sasl"];
const SECRET_HEADERS: [&str; 2] = ["cookie", "key"];

/// Replaces each secret with `***`.
pub(super) fn mask(configuration: &mut Object) {
    configuration.iter_mut().for_each(|(key, value)| mask_member("", key, value));
}

fn mask_member(parent: &str, key: &str, value: &mut Value) {
    match value {
        Value::Null => {}
        _ if is_secret(parent, key) => *value = MASK.into(),
        Value::Object(members) => members.iter_mut().for_each(|(name, value)| mask_member(key, name, value)),
        Value::Array(items) => items.iter_mut().for_each(|item| mask_member(parent, key, item)),
        Value::String(text) => {
            if let Some([scheme, _, rest]) = split_user_info(text) {
                *text = format!("{scheme}://{MASK}@{rest}");
            }
        }
        Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Replaces each `***` that stands for a secret with the value at the same place in `stored`.
pub(super) fn unmask(configuration: &mut Object, stored: &Object) -> Result<()> {
    configuration.iter_mut().try_for_each(|(key, value)| unmask_member(key, "", key, value, stored.get(key)))
}

fn unmask_member(
    path: &str,
    parent: &str,
    key: &str,
    value: &mut Value,
    stored: Option<&Value>,
) -> Result<()> {
    let missing =
        || invalid(path, "*** keeps a stored secret, but there is none").hint("give the real value");
    match value {
        Value::String(text) if text == MASK && is_secret(parent, key) => {
            *value = stored.filter(|stored| !stored.is_null()).ok_or_else(missing)?.clone();
        }
        Value::String(text) => {
            if let Some([scheme, MASK, rest]) = split_user_info(text) {
                let [_, user_info, _] =
                    stored.and_then(Value::as_str).and_then(split_user_info).ok_or_else(missing)?;
                *text = format!("{scheme}://{user_info}@{rest}");
            }
        }
        Value::Object(members) => {
            for (name, value) in members {
                let stored = stored.and_then(|stored| stored.get(name));
                unmask_member(&format!("{path}.{name}"), key, name, value, stored)?;
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                unmask_member(path, parent, key, item, stored.and_then(|stored| stored.get(index)))?;
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
    Ok(())
}

fn is_secret(parent: &str, key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let has = |word: &&str| key.contains(word);
    SECRET_KEYS.iter().any(has) || (parent.eq_ignore_ascii_case("headers") && SECRET_HEADERS.iter().any(has))
}

/// The three parts of `scheme://user_info@rest`.
fn split_user_info(url: &str) -> Option<[&str; 3]> {
    let (scheme, after) = url.split_once("://")?;
    let (user_info, _) = after.split(['/', '?', '#']).next()?.rsplit_once('@')?;
    Some([scheme, user_info, after.get(user_info.len() + 1..)?])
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
            "restEndpointUrl": "https://ann:s3@cr3t@sink.test/a@b?c",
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
            "restEndpointUrl": "https://***@sink.test/a@b?c",
            "credentials": {"username": "ann", "password": "***", "privateKey": "***", "privateKeyPassword": "***", "token": "***"},
            "headers": {"AUTHORIZATION": "***", "Cookie": "***", "X-Api-Key": "***", "X-Line": "7"},
            "key": "plain",
            "other": [{"sasl.jaas.config": "***"}, "http://sink.test/a@b"],
        }));
        assert_eq!(shown, expected);
    }

    #[test]
    fn saving_what_was_read_changes_nothing() {
        let mut shown = stored();
        mask(&mut shown);
        unmask(&mut shown, &stored()).unwrap();
        assert_eq!(shown, stored());
    }

    #[test]
    fn new_values_replace_stored_ones() {
        let changed =
            |url| client(json!({"restEndpointUrl": url, "credentials": {"password": "new"}, "key": "***"}));
        let mut given = changed("http://***@other.test");
        unmask(&mut given, &stored()).unwrap();
        assert_eq!(given, changed("http://ann:s3@cr3t@other.test"));
    }

    #[test]
    fn a_mask_without_a_stored_secret_is_refused() {
        for (given, path) in [
            (json!({"credentials": {"password": "***"}}), "clientConfiguration.credentials.password"),
            (json!({"restEndpointUrl": "http://***@sink.test"}), "clientConfiguration.restEndpointUrl"),
        ] {
            let error = unmask(&mut client(given), &Object::new()).unwrap_err();
            assert!(error.message().contains(path), "{error}");
        }
    }
}
