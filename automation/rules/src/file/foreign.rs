//! Tells a configuration that ThingsBoard accepts, and that cannot run here, from a mistake.

use serde_json::{Map, Value};

const URL_KEY: &str = "restEndpointUrlPattern";
/// The members that say where a node sends.
const ADDRESSES: [&str; 6] = [URL_KEY, "host", "bootstrapServers", "smtpHost", "fromTemplate", "toTemplate"];
/// Members of `credentials`. They are often blank on purpose.
const CERTIFICATES: [&str; 3] = ["caCert", "cert", "privateKey"];
const MARKS: [&str; 8] = ["<", "**", "...", "xxx", "your", "redacted", "changeme", "placeholder"];

/// Whether an invalid configuration makes its node a stub: its author has removed an address before publishing it, or
/// it uses what only ThingsBoard allows.
pub(super) fn is_foreign(config: &Map<String, Value>) -> bool {
    let text = |key: &str| config.get(key).and_then(Value::as_str);
    let mut addresses = ADDRESSES.into_iter().filter_map(text);
    let mut certificates =
        CERTIFICATES.into_iter().filter_map(|key| config.get("credentials")?.get(key)?.as_str());
    addresses.any(|address| address.trim().is_empty() || is_redacted(address))
        || certificates.any(|pem| !pem.contains("-----BEGIN") && is_redacted(pem))
        || text(URL_KEY).is_some_and(has_variable_host)
        || text("topicPattern").is_some_and(is_reserved_topic)
        || config.get("enableProxy") == Some(&Value::Bool(true))
        || config.get("otherProperties").and_then(Value::as_object).is_some_and(|java| !java.is_empty())
}

/// Such as `<host>`, `****` or `SERVER_URL`.
fn is_redacted(text: &str) -> bool {
    let start = text.split(['/', ':']).next().unwrap_or_default();
    let is_variable = !text.contains("://")
        && start.contains(|c: char| c.is_ascii_uppercase())
        && start.chars().all(|c| c.is_ascii_uppercase() || "_- {}[]".contains(c));
    let lower = text.to_ascii_lowercase();
    is_variable || lower.contains("{{") || MARKS.iter().any(|mark| lower.contains(mark))
}

fn has_variable_host(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    url.starts_with('$') || rest.split('/').next().is_some_and(|authority| authority.contains('$'))
}

/// Such as `$aws/things/..`.
fn is_reserved_topic(topic: &str) -> bool {
    topic.strip_prefix('$').is_some_and(|rest| rest.starts_with(char::is_alphabetic))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn redacted_and_foreign_values_are_told_from_mistakes() {
        for (config, expected) in [
            (json!({"host": "********"}), true),
            (json!({"toTemplate": ""}), true),
            (json!({URL_KEY: "SERVER_URL/api/login"}), true),
            (json!({URL_KEY: "http://${host}:8080/a"}), true),
            (json!({"credentials": {"caCert": "<ca>"}}), true),
            (json!({"topicPattern": "$aws/things/a"}), true),
            (json!({"otherProperties": {"ssl.truststore.location": "/a"}}), true),
            (json!({"host": "tcp://a", "topicPattern": "${open", "credentials": {"caCert": ""}}), false),
            (json!({URL_KEY: "htp://a/${name}", "enableProxy": false, "otherProperties": {}}), false),
        ] {
            assert_eq!(is_foreign(config.as_object().unwrap()), expected, "{config}");
        }
    }
}
